//! The flags of the program.
//!
//! An environment variable, mostly `STATOR_*`, can stand in for each flag. The program validates everything before it binds a
//! port.

mod access;
mod admin;
mod backup_store;
mod backups;
mod configure;
mod dynamodb_local;
mod engine;
mod mirrors;
mod quotas;
mod upkeep;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use stator_kit::memory::MemoryArgs;
use stator_kit::ops::OpsArgs;
use stator_kit::telemetry::TelemetryArgs;
use stator_model::wording::Wording;
use stator_throttle::Throttling;
pub(crate) use stator_volume::identity::names::is_node_name;
use stator_volume::identity::names::{is_address, is_region};

pub use self::access::{AccessArgs, AccessOptions};
pub use self::admin::{
    AdminArgs, ChooseStateArgs, KeepNodeArgs, RaiseFormatsArgs, RemoveNodeArgs, ReplaceNodeArgs,
    ScrubArgs,
};
pub use self::backup_store::{AdoptCopyArgs, BackupStoreArgs, BackupStoreCommand};
pub use self::backups::BackupArgs;
pub use self::configure::{ConfigureArgs, ConfigureCommand, Machine};
pub use self::dynamodb_local::explain_dynamodb_local;
pub use self::engine::EngineArgs;
pub use self::mirrors::{MirrorArgs, MirrorSettings};
pub use self::quotas::QuotaArgs;
pub use self::upkeep::UpkeepArgs;

/// The default limit of client connections.
pub const CONNECTIONS_MAX: u32 = 4_096;

/// The port of node-to-node RPC, unless told otherwise.
pub(crate) const RPC_PORT: u16 = 7000;

/// A node of a replicated DynamoDB-compatible database.
#[derive(Debug, Parser)]
#[command(name = "storage-node", version)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
    /// Wording of error messages for which DynamoDB has two: `classic` or `current`. Use the same on all nodes of a cluster.
    #[arg(long, env = "STATOR_WORDING", default_value_t = Wording::Current, global = true)]
    pub wording: Wording,
    /// Flags for logs and traces.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}

/// The commands of the program.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Command {
    /// Run one node for local development. It accepts any key that it has not issued itself, and by default listens on loopback only.
    Dev(DevArgs),
    /// Run a node of a cluster. A cluster begins with one node, or with three or more, and others join it later. The node verifies
    /// every signature.
    Serve(ServeArgs),
    /// Generate the access key, certificates and node settings of a cluster without Kubernetes. It overwrites no file.
    Configure(ConfigureArgs),
    /// Raise the format level of a running cluster or `dev`. This cannot be undone: older programs refuse the volumes
    /// afterwards.
    RaiseFormats(RaiseFormatsArgs),
    /// Replace a node that has lost its volume. The node must be running with an empty volume. It rebuilds its replicas from the other
    /// nodes.
    ReplaceNode(ReplaceNodeArgs),
    /// Resume a cluster after several volumes were rolled back to snapshots or copies. All nodes restart.
    ChooseState(ChooseStateArgs),
    /// Remove a node from its cluster. Its replicas move to other nodes first. Waits until the node has left.
    RemoveNode(RemoveNodeArgs),
    /// Cancel the removal of a node.
    KeepNode(KeepNodeArgs),
    /// Check the backup store of a running cluster, or recover from its loss.
    BackupStore(BackupStoreArgs),
    /// Turn a copy of a cluster's volumes into a separate cluster, such as staging from production. Run it before the copy first starts.
    AdoptCopy(AdoptCopyArgs),
    /// Have all nodes verify their files and compare their replicas now. Waits, and fails unless all data is healthy.
    Scrub(ScrubArgs),
    /// Exit with 0 if the node with this ops port is ready, and else with 1. It is the health check of the image for `dev`.
    Ready(OpsArgs),
}

/// Flags of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Data directory. Created when missing.
    #[arg(long, env = "STATOR_DATA_DIR", default_value = ".stator/dev")]
    pub data_dir: PathBuf,
    /// Address of the DynamoDB API. Must be loopback, unless there is a credentials file or `--allow-remote`.
    #[arg(
        long,
        env = "STATOR_LISTEN",
        default_value = "127.0.0.1:8000",
        default_value_if("allow_remote", "true", "0.0.0.0:8000")
    )]
    pub listen: SocketAddr,
    /// Serve other hosts too, as in a container: `--listen` defaults to 0.0.0.0:8000. Without a credentials file, anybody who
    /// reaches the port can read and write all tables.
    #[arg(long, env = "STATOR_ALLOW_REMOTE")]
    pub allow_remote: bool,
    /// Serve the same tables in all Regions, like `-sharedDb` of DynamoDB Local. Existing tables of other Regions are hidden, not deleted.
    #[arg(long, env = "STATOR_SHARED_DB", conflicts_with = "credentials_file")]
    pub shared_db: bool,
    /// Address of the ops port: liveness, readiness, metrics, log filter.
    #[arg(long, env = "STATOR_OPS_LISTEN", default_value = "127.0.0.1:9090")]
    pub ops_listen: SocketAddr,
    /// Keep all data in memory. It is lost when the process ends.
    #[arg(long, env = "STATOR_IN_MEMORY")]
    pub in_memory: bool,
    /// Region of a new data directory, as in ARNs. An existing directory keeps its Region. Callers who sign for another Region
    /// get separate tables.
    #[arg(long, env = "STATOR_REGION", default_value = "us-east-1")]
    pub region: String,
    /// Account of a new data directory, twelve digits. An existing directory keeps its account.
    #[arg(long, env = "STATOR_ACCOUNT_ID", default_value = "000000000000")]
    pub account_id: String,
    /// Credentials file. With it, `dev` verifies signatures as `serve` does.
    #[arg(long, env = "STATOR_CREDENTIALS_FILE")]
    pub credentials_file: Option<PathBuf>,
    /// Accepted for compatibility with `serve`. It has no effect, because a single node is its own majority.
    #[arg(long, env = "STATOR_READ_LEASES")]
    pub read_leases: bool,
    /// Throughput limits to enforce. By default `dev` enforces none, so that it does not slow local programs down.
    #[arg(long, env = "STATOR_THROTTLING", value_enum, default_value_t = Throttling::Off)]
    pub throttling: Throttling,
    /// Flags for TLS towards clients, identity providers and the audit log.
    #[command(flatten)]
    pub access: AccessArgs,
    /// Flags for the memory of requests in flight.
    #[command(flatten)]
    pub memory: MemoryArgs,
    /// Flags for the memory and threads of the storage engine.
    #[command(flatten)]
    pub engine: EngineArgs,
    /// Flags for the console.
    #[command(flatten)]
    pub console: ConsoleArgs,
    /// Flags for backups and recovery.
    #[command(flatten)]
    pub backups: BackupArgs,
    /// Flags for encryption at rest.
    #[command(flatten)]
    pub keys: stator_keys::KeyArgs,
    /// Flags for background work.
    #[command(flatten)]
    pub upkeep: UpkeepArgs,
}

/// What the console shows beside the node's own cluster.
#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// Ops ports of caches in front of this cluster, `host:port,...`. The console shows their hits and misses. A host may have an
    /// address for each cache node.
    #[arg(long, env = "STATOR_CACHE_METRICS", value_delimiter = ',', value_parser = parse_address)]
    pub cache_metrics: Vec<String>,
}

/// Flags of `serve`.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Data directory, on a volume that only this node uses. Created when missing.
    #[arg(long, env = "STATOR_DATA_DIR")]
    pub data_dir: PathBuf,
    /// This node's name. It never changes, unless the node is alone. In Kubernetes, it is the pod's name.
    #[arg(long, env = "STATOR_NODE_NAME")]
    pub node_name: String,
    /// Failure domain of this node, such as a zone.
    #[arg(long, env = "STATOR_RACK", default_value = "default")]
    pub rack: String,
    /// Nodes of the cluster: `name=host:port,...`, with the RPC port. For a new cluster, all initial nodes, including this one.
    /// For a node that joins a cluster, itself and any existing members.
    #[arg(long, env = "STATOR_PEERS", value_delimiter = ',', value_parser = parse_peer, required = true)]
    pub peers: Vec<Peer>,
    /// Where other nodes reach this one, `host:port`. Default: its own entry in `--peers`.
    #[arg(long, env = "STATOR_ADDRESS", value_parser = parse_address)]
    pub address: Option<String>,
    /// Region of the cluster, as in ARNs and signatures. It never changes.
    #[arg(long, env = "STATOR_REGION", default_value = "us-east-1")]
    pub region: String,
    /// Account of the cluster, twelve digits. It never changes.
    #[arg(long, env = "STATOR_ACCOUNT_ID", default_value = "000000000000")]
    pub account_id: String,
    /// Credentials file, which lists the administrators. Reloaded when it changes.
    #[arg(long, env = "STATOR_CREDENTIALS_FILE")]
    pub credentials_file: PathBuf,
    /// Directory with ca.crt, tls.crt and tls.key for the RPC port. Reloaded when they change.
    #[arg(
        long,
        env = "STATOR_TLS_DIR",
        conflicts_with = "insecure",
        required_unless_present_any = ["insecure", "no_rpc"]
    )]
    pub tls_dir: Option<PathBuf>,
    /// Use no TLS between nodes. Then anybody who reaches the RPC port can read and write everything.
    #[arg(long, env = "STATOR_INSECURE")]
    pub insecure: bool,
    /// Open no RPC port while `--peers` names only this node and there is no `--tls-dir`. No other node can join it.
    #[arg(long, env = "STATOR_NO_RPC")]
    pub no_rpc: bool,
    /// Address of the DynamoDB API.
    #[arg(long, env = "STATOR_API_LISTEN", default_value = "0.0.0.0:8000")]
    pub api_listen: SocketAddr,
    /// Address of node-to-node RPC. Default: 0.0.0.0:7000, or 127.0.0.1:7000 if `--peers` names only this node and there is no TLS.
    #[arg(long, env = "STATOR_RPC_LISTEN")]
    pub rpc_listen: Option<SocketAddr>,
    /// Address of the admin API.
    #[arg(long, env = "STATOR_ADMIN_LISTEN", default_value = "0.0.0.0:7001")]
    pub admin_listen: SocketAddr,
    /// Address of the replication port, on which paired Regions read global tables. By convention `0.0.0.0:7002`.
    #[arg(long, env = "STATOR_REPLICATION_LISTEN")]
    pub replication_listen: Option<SocketAddr>,
    /// Address of the ops port: liveness, readiness, metrics, log filter.
    #[arg(long, env = "STATOR_OPS_LISTEN", default_value = "0.0.0.0:9090")]
    pub ops_listen: SocketAddr,
    /// Maximum number of client connections. At the limit, a new client takes the place of the longest idle connection.
    #[arg(long, env = "STATOR_CONNECTIONS_MAX", default_value_t = CONNECTIONS_MAX,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub connections_max: u32,
    /// Number of data groups of a new cluster, 1 to 256. With this flag, tables use all groups evenly. Default: one for every three
    /// nodes, and partitions on the same nodes share a group. Either way, a cluster adds groups when it needs them.
    #[arg(long, env = "STATOR_GROUPS", value_parser = clap::value_parser!(u32).range(1..=256))]
    pub groups: Option<u32>,
    /// Serve strongly consistent reads under a leader lease of half a second. The nodes' clocks must run at about the same
    /// speed. By default, the leader confirms its leadership with a majority before each such read.
    #[arg(long, env = "STATOR_READ_LEASES")]
    pub read_leases: bool,
    /// Throughput limits to enforce: none, those that tables set (provisioned units and OnDemandThroughput), or also
    /// DynamoDB's own limits for partitions and on-demand tables.
    #[arg(long, env = "STATOR_THROTTLING", value_enum, default_value_t = Throttling::Configured)]
    pub throttling: Throttling,
    /// Flags for TLS towards clients, identity providers and the audit log.
    #[command(flatten)]
    pub access: AccessArgs,
    /// Flags for the memory of requests in flight.
    #[command(flatten)]
    pub memory: MemoryArgs,
    /// Flags for the memory and threads of the storage engine.
    #[command(flatten)]
    pub engine: EngineArgs,
    /// Flags for the console.
    #[command(flatten)]
    pub console: ConsoleArgs,
    /// Flags for backups and recovery.
    #[command(flatten)]
    pub backups: BackupArgs,
    /// Flags for encryption at rest.
    #[command(flatten)]
    pub keys: stator_keys::KeyArgs,
    /// Flags for background work.
    #[command(flatten)]
    pub upkeep: UpkeepArgs,
}

/// One node in `--peers`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The node's name, as in its own `--node-name`.
    pub name: String,
    /// Its RPC port, `host:port`. Every connect looks the host up again.
    pub address: String,
}

fn parse_peer(text: &str) -> Result<Peer, String> {
    let (name, address) = text.split_once('=').ok_or("expected name=host:port")?;
    if name.is_empty() || !is_address(address) {
        return Err("expected name=host:port".to_owned());
    }
    Ok(Peer { name: name.to_owned(), address: address.to_owned() })
}

fn parse_address(text: &str) -> Result<String, String> {
    if is_address(text) { Ok(text.to_owned()) } else { Err("expected host:port".to_owned()) }
}

/// Why the flags make no sense, alone or together.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// `dev` on an address that others can reach.
    #[error(
        "dev accepts any caller, so it listens on loopback only, not on {0}; add --allow-remote, or use serve"
    )]
    NotLoopback(IpAddr),
    /// `--peers` has this name twice.
    #[error("--peers names {0} twice")]
    PeerTwice(String),
    /// Neither `--peers` nor `--address` says where other nodes reach the node of this name.
    #[error(
        "--peers does not name this node, {0}, and --address does not say where others reach it"
    )]
    NotAPeer(String),
    /// The RPC port would be open with neither `--tls-dir` nor `--insecure`.
    #[error(
        "the RPC port needs --tls-dir or --insecure; --no-rpc closes it only while --peers names no other node"
    )]
    RpcUnsecured,
    /// This account id is not twelve digits.
    #[error("--account-id must be twelve digits, not {0:?}")]
    AccountId(String),
    /// This Region is empty, or has other characters than letters, digits and dashes.
    #[error("--region must be letters, digits and dashes, not {0:?}")]
    Region(String),
    /// The URLs of the second store and of the first overlap. Different servers do not help: a restore tells stores apart by URL.
    #[error(
        "--backup-copy-store {0} and --backup-store {1} overlap; choose another bucket or folder, even if the servers differ"
    )]
    MirrorInStore(String, String),
    /// A second store is given without a first one.
    #[error("--backup-copy-store copies the backups in --backup-store, which is not given")]
    CopiesOfNothing,
    /// A backup schedule is given without a backup store.
    #[error("--backup-schedule needs --backup-store")]
    ScheduleWithoutStore,
}

impl DevArgs {
    /// Checks the address, the stores, the Region and the account.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn validate(&self) -> Result<(), ConfigError> {
        if !self.listen.ip().is_loopback() && self.credentials_file.is_none() && !self.allow_remote
        {
            return Err(ConfigError::NotLoopback(self.listen.ip()));
        }
        self.backups.mirror.check(self.backups.store().as_ref())?;
        check_place(&self.region, &self.account_id)
    }
}

impl ServeArgs {
    /// Checks the flags, and returns the peers in name order.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn validate(&self) -> Result<Vec<Peer>, ConfigError> {
        let mut peers = self.peers.clone();
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        for pair in peers.windows(2) {
            if let [a, b] = pair
                && a.name == b.name
            {
                return Err(ConfigError::PeerTwice(a.name.clone()));
            }
        }
        if self.address.is_none() && !peers.iter().any(|peer| peer.name == self.node_name) {
            return Err(ConfigError::NotAPeer(self.node_name.clone()));
        }
        if self.has_rpc() && self.tls_dir.is_none() && !self.insecure {
            return Err(ConfigError::RpcUnsecured);
        }
        check_place(&self.region, &self.account_id)?;
        let store = self.backups.store();
        if store.is_none() && self.backups.mirror.mirror().is_some() {
            return Err(ConfigError::CopiesOfNothing);
        }
        if store.is_none() && self.backups.backup_schedule.is_some() {
            return Err(ConfigError::ScheduleWithoutStore);
        }
        self.backups.mirror.check(store.as_ref())?;
        Ok(peers)
    }

    /// The address of node-to-node RPC. A node that is alone did not need the port before others could join it, so without TLS it
    /// opens it to this machine only.
    #[must_use]
    pub fn rpc_listen(&self) -> SocketAddr {
        let host = if self.is_alone() && self.insecure { [127, 0, 0, 1] } else { [0; 4] };
        self.rpc_listen.unwrap_or_else(|| SocketAddr::from((host, RPC_PORT)))
    }

    /// Whether the node opens its RPC port.
    #[must_use]
    pub fn has_rpc(&self) -> bool {
        !(self.no_rpc && self.is_alone() && self.tls_dir.is_none())
    }

    fn is_alone(&self) -> bool {
        self.peers.iter().all(|peer| peer.name == self.node_name)
    }
}

fn check_place(region: &str, account_id: &str) -> Result<(), ConfigError> {
    if account_id.len() != 12 || !account_id.bytes().all(|b| b.is_ascii_digit()) {
        return Err(ConfigError::AccountId(account_id.to_owned()));
    }
    if !is_region(region) {
        return Err(ConfigError::Region(region.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serve(extra: &[&str]) -> Result<ServeArgs, clap::Error> {
        let mut line =
            vec!["storage-node", "serve", "--data-dir", "/d", "--credentials-file", "/c"];
        line.extend(extra);
        let cli = Cli::try_parse_from(line)?;
        match cli.command {
            Command::Serve(args) => Ok(args),
            other => panic!("parsed as {other:?}"),
        }
    }

    const THREE: &str = "--peers=b=h:1,a=h:2,c=h:3";

    #[test]
    fn peers_come_back_in_name_order() {
        let args = serve(&["--node-name=a", THREE, "--insecure"]).unwrap();
        let names: Vec<_> = args.validate().unwrap().into_iter().map(|p| p.name).collect();
        assert_eq!(names, ["a", "b", "c"]);
    }

    #[test]
    fn mistakes_are_named() {
        let check = |extra: &[&str]| serve(extra).unwrap().validate().unwrap_err();
        assert_eq!(
            check(&["--node-name=x", THREE, "--insecure"]),
            ConfigError::NotAPeer("x".to_owned())
        );
        assert_eq!(
            check(&["--node-name=a", "--peers=a=h:1,a=h:2,b=h:3", "--insecure"]),
            ConfigError::PeerTwice("a".to_owned())
        );
        assert_eq!(
            check(&["--node-name=a", THREE, "--insecure", "--account-id=12"]),
            ConfigError::AccountId("12".to_owned())
        );
    }

    #[test]
    fn serve_without_certificates_needs_an_explicit_insecure() {
        assert!(serve(&["--node-name=a", THREE]).is_err());
        assert!(serve(&["--node-name=a", THREE, "--tls-dir=/t"]).is_ok());
        assert!(serve(&["--node-name=a", "--peers=a", "--insecure"]).is_err());
    }

    #[test]
    fn no_rpc_needs_no_other_flag_while_the_node_is_alone() {
        let alone = serve(&["--node-name=a", "--peers=a=h:1", "--no-rpc"]).unwrap();
        assert!(alone.validate().is_ok() && !alone.has_rpc());
        let with_peers = serve(&["--node-name=a", THREE, "--no-rpc"]).unwrap();
        assert_eq!(with_peers.validate().unwrap_err(), ConfigError::RpcUnsecured);
    }

    #[test]
    fn a_node_that_joins_says_where_it_is_in_its_peers_or_in_its_address() {
        let d = |extra: &[&str]| serve(&[&["--node-name=d", "--insecure"], extra].concat());
        assert!(d(&["--peers=a=h:1,d=h:2"]).unwrap().validate().is_ok());
        assert!(d(&["--peers=a=h:1", "--address=h:2"]).unwrap().validate().is_ok());
        assert!(d(&["--peers=a=h:1"]).unwrap().validate().is_err());
        assert!(d(&["--peers=a=h:1", "--address=h"]).is_err());
    }

    #[test]
    fn without_tls_a_node_that_is_alone_opens_its_port_to_this_machine_only() {
        let check = |extra: &[&str], expected: &str| {
            let args = serve(&[&["--node-name=a"], extra].concat()).unwrap();
            assert_eq!(args.rpc_listen(), expected.parse().unwrap(), "{extra:?}");
        };
        check(&["--peers=a=h:1", "--insecure"], "127.0.0.1:7000");
        check(&["--peers=a=h:1", "--insecure", "--rpc-listen=0.0.0.0:1"], "0.0.0.0:1");
        check(&["--peers=a=h:1", "--tls-dir=/t"], "0.0.0.0:7000");
        check(&[THREE, "--insecure"], "0.0.0.0:7000");
    }

    #[test]
    fn allow_remote_alone_opens_dev_to_other_hosts() {
        for (flag, listen) in
            [("--allow-remote", "0.0.0.0:8000"), ("--shared-db", "127.0.0.1:8000")]
        {
            let cli = Cli::try_parse_from(["storage-node", "dev", flag]).unwrap();
            let Command::Dev(args) = cli.command else { panic!("parsed as serve") };
            assert_eq!((args.listen, args.validate()), (listen.parse().unwrap(), Ok(())));
        }
    }

    #[test]
    fn dev_refuses_an_address_that_others_can_reach() {
        let cli = Cli::try_parse_from(["storage-node", "dev", "--listen", "0.0.0.0:8000"]).unwrap();
        let Command::Dev(args) = cli.command else { panic!("parsed as serve") };
        assert!(matches!(args.validate(), Err(ConfigError::NotLoopback(_))));
    }
}
