//! The flags of the commands that call the admin API of a running node.

use std::path::PathBuf;

use clap::Args;
use stator_kit::sigv4::AccessKeyArgs;
use stator_kit::tls::SYSTEM_CA_FILE;

/// Where a command finds a running node.
#[derive(Debug, Args)]
pub struct AdminArgs {
    /// URL of the admin API of any node. For `dev`, that of its DynamoDB API, such as http://127.0.0.1:8000.
    #[arg(long, env = "STATOR_ADMIN", default_value = "http://127.0.0.1:7001")]
    pub admin: String,
    /// CA certificates for an `https` URL, in PEM.
    #[arg(long, env = "AWS_CA_BUNDLE", default_value = SYSTEM_CA_FILE)]
    pub ca_file: PathBuf,
    /// Region of the cluster.
    #[arg(long, env = "AWS_REGION", default_value = "us-east-1")]
    pub region: String,
    /// A key that the cluster accepts. `dev` without a credentials file needs none.
    #[command(flatten)]
    pub key: AccessKeyArgs,
}

/// Flags of `raise-formats`.
#[derive(Debug, Args)]
pub struct RaiseFormatsArgs {
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
    /// The format level to raise the cluster to. Default: the newest that this program knows.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
    pub level: Option<u8>,
}

/// Flags of `replace-node`.
#[derive(Debug, Args)]
pub struct ReplaceNodeArgs {
    /// Name of the node that has lost its volume, as in `--peers`.
    pub name: String,
    /// Where the process with the empty volume runs, if that is a new machine. The node has this address from then on.
    #[arg(long, value_name = "HOST:PORT")]
    pub address: Option<String>,
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Flags of `choose-state`.
#[derive(Debug, Args)]
pub struct ChooseStateArgs {
    /// The node whose history continues. Required only if the cluster has two histories.
    pub node: Option<String>,
    /// Erase the data of nodes that have another history or do not answer. Their replicas are rebuilt.
    #[arg(long)]
    pub discard: bool,
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Flags of `remove-node`.
#[derive(Debug, Args)]
pub struct RemoveNodeArgs {
    /// Name of the node.
    pub name: String,
    /// Return as soon as the removal has begun.
    #[arg(long)]
    pub no_wait: bool,
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Flags of `keep-node`.
#[derive(Debug, Args)]
pub struct KeepNodeArgs {
    /// Name of the node.
    pub name: String,
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Flags of `scrub`.
#[derive(Debug, Args)]
pub struct ScrubArgs {
    /// Return as soon as the nodes have begun.
    #[arg(long)]
    pub no_wait: bool,
    /// The node to ask, and the key to sign with.
    #[command(flatten)]
    pub admin: AdminArgs,
}
