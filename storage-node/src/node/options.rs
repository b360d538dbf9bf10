//! What a node is started with.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stator_backups::schedule::BackupSchedule;
use stator_core::addresses::{Addresses, OwnAddress};
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::telemetry::LogFilterHandle;
use stator_replication::rpc::AddressBook;
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;

use super::backups::BackupPlace;
use super::regions::Regions;
use crate::config::{AccessOptions, EngineArgs, Peer};

/// Where a node keeps its data.
#[derive(Debug, Clone)]
pub enum DataDir {
    /// Data in this directory, which is created when it is missing.
    Disk(PathBuf),
    /// Data in memory, until the process ends.
    Memory,
}

/// How nodes protect their calls to each other.
#[derive(Debug, Clone)]
pub enum Security {
    /// Plain text, and anybody may call.
    Insecure,
    /// Mutual TLS with the files in this directory.
    Tls(PathBuf),
}

/// The settings of one node, from the flags of `serve` or `dev`.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Where the node keeps its data.
    pub data: DataDir,
    /// This node's name.
    pub name: String,
    /// This node's failure domain.
    pub rack: String,
    /// The nodes that it was told of, in name order. If it is one of them and there is no cluster yet, they begin one. Otherwise it
    /// joins theirs.
    pub peers: Vec<Peer>,
    /// Where other nodes reach this one. Without it, its entry in `peers` says so.
    pub address: Option<String>,
    /// The cluster's Region, as in ARNs and signatures.
    pub region: String,
    /// The cluster's account id, twelve digits.
    pub account_id: String,
    /// The Regions that callers may sign for.
    pub regions: Regions,
    /// With [`Regions::Every`]: callers of all Regions get the node's own tables.
    pub shared_db: bool,
    /// The number of data groups of a new cluster, which tables then use evenly. With `None`, groups follow need.
    pub groups: Option<u32>,
    /// Lists the administrators. Without it, anybody is one.
    pub credentials_file: Option<PathBuf>,
    /// TLS towards clients, identity providers and the audit log.
    pub access: AccessOptions,
    /// How calls between nodes are protected.
    pub security: Security,
    /// The address of the DynamoDB API.
    pub api_listen: Option<SocketAddr>,
    /// The address of node-to-node RPC. Without it, the node stays alone.
    pub rpc_listen: Option<SocketAddr>,
    /// The address of the admin API.
    pub admin_listen: Option<SocketAddr>,
    /// Where paired Regions call this node.
    pub replication_listen: Option<SocketAddr>,
    /// The address of the ops port.
    pub ops_listen: Option<SocketAddr>,
    /// The ops ports of caches, `host:port`, whose metrics the admin API passes on.
    pub cache_metrics: Vec<String>,
    /// Whether leaders answer strongly consistent reads by leases, as far as clocks and formats allow it.
    pub read_leases: bool,
    /// The budget for requests in flight. Without it, the budget follows the memory limit of the process.
    pub request_memory_bytes: Option<usize>,
    /// The most connections to the DynamoDB port.
    pub connections_max: u32,
    /// The memory and threads of the storage engine.
    pub engine: EngineArgs,
    /// The limits to which tables are held.
    pub throttling: Throttling,
    /// What the node does with settings that nothing stands behind.
    pub unsupported_settings: UnsupportedSettings,
    /// The longest time that a read of a global index waits for changes that were acknowledged before it.
    pub index_wait: Duration,
    /// Master keys and the key service.
    pub keys: Arc<stator_keys::KeySource>,
    /// Times of background work.
    pub upkeep: Upkeep,
    /// Where backups go.
    pub backups: BackupPlace,
    /// Days of recovery for tables that never set it.
    pub recovery_days: Option<u32>,
    /// When to back up all tables, and which of these backups to keep. `None` for no scheduled backups.
    pub backup_schedule: Option<BackupSchedule>,
    /// The newest level of formats that this program knows: [`FormatLevel::NEWEST`], unless a test plays a later release.
    pub newest_level: FormatLevel,
}

impl NodeOptions {
    /// Whether it was told of no other node. It can have others nevertheless, which have joined it.
    pub(super) fn is_alone(&self) -> bool {
        self.peers.iter().all(|peer| peer.name == self.name)
    }

    /// Returns the node addresses from the flags, together with the transport's address `book`.
    pub(super) fn addresses(&self, book: AddressBook) -> Addresses {
        let listed = self.peers.iter().map(|peer| (peer.name.clone(), peer.address.clone()));
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let host = host.map(|host| host.trim().to_owned());
        Addresses { book, listed: listed.collect(), own: self.own_address(), host }
    }

    /// Where other nodes reach this one.
    pub(super) fn own_address(&self) -> OwnAddress {
        let listed = self.peers.iter().find(|peer| peer.name == self.name);
        OwnAddress {
            advertised: self.address.clone(),
            listed: listed.map(|peer| peer.address.clone()),
        }
    }
}

/// What a node takes from its surroundings, so that tests can replace it.
#[derive(Clone)]
pub struct Seams {
    /// The machine's wall clock, before other nodes have checked it.
    pub clock: Arc<dyn WallClock>,
    /// The source of ids, tokens and jitter.
    pub random: Arc<dyn RandomSource>,
    /// The log filter behind the ops port.
    pub log_filter: LogFilterHandle,
}
