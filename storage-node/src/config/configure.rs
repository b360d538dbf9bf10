//! The flags of `configure`.

use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand};

use super::is_node_name;

/// Flags of `configure`.
#[derive(Debug, Args)]
pub struct ConfigureArgs {
    /// Which files to generate.
    #[command(subcommand)]
    pub command: ConfigureCommand,
}

/// The commands of `configure`.
#[derive(Debug, Subcommand)]
pub enum ConfigureCommand {
    /// Create a directory with a CA, an access key, and the files of each node.
    New {
        /// The directory to create.
        dir: PathBuf,
        /// Three or more nodes, each `NAME=HOST` or `NAME=HOST@RACK`. A node listens on its HOST if that is an IP address, and
        /// otherwise on all IPv4 addresses. By default, each node is a rack of its own.
        #[arg(value_name = "NODE", required = true)]
        machines: Vec<Machine>,
        /// Flags of `serve` for all nodes, after `--`. Each node gets a copy of the backup stores' secrets and CAs.
        #[arg(value_name = "SERVE_FLAG", last = true)]
        serve_flags: Vec<String>,
    },
    /// Create the files of a node that joins the running cluster. It gets the keys and settings of the first node by name.
    AddNode {
        /// The directory of `configure new`.
        dir: PathBuf,
        /// `NAME=HOST` or `NAME=HOST@RACK`.
        #[arg(value_name = "NODE")]
        machine: Machine,
    },
    /// Issue each node a new certificate from the same CA, valid for ten years. The old one moves aside.
    Renew {
        /// The directory of `configure new`.
        dir: PathBuf,
    },
}

/// One node in the arguments of `configure`: `NAME=HOST` or `NAME=HOST@RACK`.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The node's name in the cluster.
    pub name: String,
    /// A DNS name, or an IP address without brackets.
    pub host: String,
    /// The node's failure domain. By default, its name.
    pub rack: String,
}

impl Machine {
    pub(crate) fn names_a_rack(&self) -> bool {
        self.rack != self.name
    }

    pub(crate) fn address(&self, port: u16) -> String {
        let host = &self.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl FromStr for Machine {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, rest) =
            text.split_once('=').ok_or("expected NAME=HOST, such as db1=10.0.0.11")?;
        let (host, rack) = rest.split_once('@').unwrap_or((rest, name));
        if !is_label(name) || !is_label(rack) {
            return Err(
                "a name or rack begins with a letter or digit, and may also have - _ and .",
            );
        }
        let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => address.to_string(),
            Err(_) if is_dns_name(host) => host.to_ascii_lowercase(),
            _ => return Err("HOST must be the machine's IP address or DNS name, without a port"),
        };
        Ok(Self { name: name.to_owned(), host, rack: rack.to_owned() })
    }
}

fn is_label(text: &str) -> bool {
    is_node_name(text) && text.starts_with(|c: char| c.is_ascii_alphanumeric())
}

/// Whether `host` is a DNS name. One that ends in a number counts as a mistyped IP address.
fn is_dns_name(host: &str) -> bool {
    host.split('.').all(is_label)
        && host.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_err())
}
