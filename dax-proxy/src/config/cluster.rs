//! Flags of a cluster of several nodes.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use stator_dax_cluster::peer::Peer;

use super::{ConfigError, table_name};
use crate::run::{ClusterOptions, PrimaryOptions};

/// A DAX client uses a list of nodes for about four seconds, and a node passes one on for three.
const CLUSTER_LAME_DUCK: Duration = Duration::from_secs(10);

/// The flags that make a node part of a cache cluster.
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    /// All nodes of the cache cluster, including this one: NAME=HOST:PORT of their peer ports, separated by commas.
    /// Without it, this node runs standalone.
    #[arg(long, env = "STATOR_PEERS", value_delimiter = ',')]
    peers: Vec<Peer>,
    /// This node's name among the peers.
    #[arg(long, env = "STATOR_NODE_NAME")]
    node_name: Option<String>,
    /// Address that this node advertises to clients. The default is the listen address.
    #[arg(long, env = "STATOR_ADVERTISE")]
    advertise: Option<IpAddr>,
    /// Name of the lease that the nodes use to elect a primary: a Lease in the pod's namespace, or an item of --lease-table.
    /// Without both flags, the first peer is always the primary. While that peer is unreachable, the others read from the
    /// upstream. They accept writes only if they can confirm that it is not running.
    #[arg(long, env = "STATOR_LEASE")]
    lease: Option<String>,
    /// Table of the upstream in which the nodes keep their lease, without Kubernetes. They create it if it is missing. Its item
    /// is called `cache`, unless --lease names another.
    #[arg(long, env = "STATOR_LEASE_TABLE", value_parser = table_name)]
    lease_table: Option<String>,
    /// Directory with ca.crt, tls.crt and tls.key of the nodes, for mutual TLS between them. They are read again when they
    /// change.
    #[arg(long, env = "STATOR_PEER_TLS_DIR")]
    peer_tls_dir: Option<PathBuf>,
    /// Let nodes connect to each other without TLS. Anyone who can reach the peer port can then write as any caller.
    #[arg(long, env = "STATOR_INSECURE_PEERS", value_parser = BoolishValueParser::new())]
    insecure_peers: bool,
    /// Milliseconds between SIGTERM and the closing of the ports. New clients are still served in that time, so that load
    /// balancers and DAX clients can move to other nodes. The default is 10000 with --peers, and else 0.
    #[arg(long, env = "STATOR_LAME_DUCK_MILLIS", value_parser = clap::value_parser!(u64).range(..=60_000))]
    lame_duck_millis: Option<u64>,
}

impl ClusterArgs {
    /// How long the node serves on after SIGTERM. A primary hands its lease over in that time, so a stop without a lame duck
    /// can fail the writes that replicas have forwarded.
    pub(super) fn lame_duck(&self) -> Duration {
        let default = if self.peers.is_empty() { Duration::ZERO } else { CLUSTER_LAME_DUCK };
        self.lame_duck_millis.map_or(default, Duration::from_millis)
    }

    /// `None` without peers. `insecure` is for peers on loopback, which need no TLS.
    pub(super) fn options(
        self,
        peer_listen: SocketAddr,
        listen: SocketAddr,
        insecure: bool,
    ) -> Result<Option<ClusterOptions>, ConfigError> {
        let Self {
            peers,
            node_name,
            advertise,
            lease,
            lease_table,
            peer_tls_dir,
            insecure_peers,
            lame_duck_millis: _,
        } = self;
        let Some(first) = peers.first().map(|peer| peer.name.clone()) else {
            return match lease.or(lease_table) {
                Some(_) => Err(ConfigError::UnusedLease),
                None => Ok(None),
            };
        };
        let mut seen = BTreeSet::new();
        for text in peers.iter().flat_map(|peer| [&peer.name, &peer.address]) {
            if !seen.insert(text) {
                return Err(ConfigError::SamePeer(text.clone()));
            }
        }
        let name = node_name.ok_or(ConfigError::NoNodeName)?;
        if !peers.iter().any(|peer| peer.name == name) {
            return Err(ConfigError::NodeName(name));
        }
        let advertise = match advertise {
            Some(address) => address,
            None if listen.ip().is_unspecified() => return Err(ConfigError::Advertise(listen)),
            None => listen.ip(),
        };
        if peer_tls_dir.is_none() && !insecure && !insecure_peers {
            return Err(ConfigError::PeersInTheClear);
        }
        Ok(Some(ClusterOptions {
            listen: peer_listen,
            name,
            peers,
            advertise,
            primary: match (lease_table, lease) {
                (Some(table), name) => PrimaryOptions::Table {
                    table,
                    name: name.unwrap_or_else(|| "cache".to_owned()),
                },
                (None, Some(lease)) => PrimaryOptions::Kubernetes(lease),
                (None, None) => PrimaryOptions::Fixed(first),
            },
            tls_dir: peer_tls_dir,
        }))
    }
}
