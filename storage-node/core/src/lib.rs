//! What every room of a node needs: the catalog, the replica groups, the routing of requests, the clock and the tasks.
//!
//! [`Cluster`] holds them all. It knows no room, and calls the rooms only through the hooks in [`room`].

pub mod addresses;
pub mod change;
pub mod clocks;
pub mod disks;
mod groups;
mod keys;
mod load;
pub mod metrics;
mod nodes;
pub mod obstacle;
pub mod options;
pub mod reach;
pub mod reports;
pub mod room;
pub mod routing;
mod strangers;

pub use stator_group::request_stage as stage;

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use stator_catalog::Catalog;
use stator_catalog::sizes::Sizes;
use stator_engine::Engine;
use stator_formats::FormatLevel;
use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::task::TaskOwner;
use stator_replication::rpc::Transport;
use stator_replication::{NodeId, Replication, RequestId};
use stator_volume::checked_clock::CheckedClock;
use stator_volume::identity::VolumeIdentity;
use tokio::time::Instant;

use self::clocks::Clocks;
use self::disks::Disks;
use self::groups::Groups;
use self::metrics::TableMetrics;
use self::reach::Reach;
use self::room::Rooms;

/// The catalog, the replica groups and the peers, as this node sees them.
pub struct Cluster {
    /// Who this node is, as its volume said at the start.
    pub identity: VolumeIdentity,
    /// The format levels of this program and of its volume.
    pub levels: Levels,
    /// This node's view of the catalog. It may lag behind the meta group.
    pub catalog: Catalog,
    /// The storage engine, which all groups of this node share.
    pub engine: Arc<dyn Engine>,
    /// Which disks of the cluster are short of space.
    pub disks: Disks,
    /// Runs this node's Raft groups and their log.
    pub replication: Replication,
    /// The groups that have a replica on this node.
    pub groups: Groups,
    /// Sends messages to other nodes.
    pub transport: Arc<dyn Transport>,
    /// Where the other nodes are, which of them answer, and which node led each group last.
    pub reach: Reach,
    /// The wall clock, as far as other nodes confirm it.
    pub clock: Arc<CheckedClock>,
    /// How this node's clock compares with those of other nodes, and whether it has jumped.
    pub clocks: Clocks,
    /// The source of request ids and jitter. Simulations seed it.
    pub random: Arc<dyn RandomSource>,
    /// Owns the background work of the rooms.
    pub tasks: TaskOwner,
    /// The metrics that have a label for the table.
    pub metrics: TableMetrics,
    /// The rooms of this node. The reference is weak, because the rooms hold the cluster.
    pub rooms: Weak<dyn Rooms>,
}

/// The format levels of this node, which may differ from the level of the cluster.
pub struct Levels {
    /// The newest format level that this program knows.
    pub newest: FormatLevel,
    /// Number of the level that the volume demands of its program.
    pub volume: AtomicU8,
}

impl Cluster {
    /// Returns this node's view of the catalog, which may lag behind the meta group.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns who this node is, as its volume said at the start.
    pub fn identity(&self) -> &VolumeIdentity {
        &self.identity
    }

    /// Returns the cluster's Region, as in ARNs and signatures.
    pub fn region(&self) -> &str {
        &self.identity.founding.region
    }

    /// Returns the cluster's account id, twelve digits.
    pub fn account_id(&self) -> &str {
        &self.identity.founding.account_id
    }

    /// The pause of a periodic task. It may be shorter than `period`, so that the tasks of this node wake together.
    pub fn tick(&self, period: Duration) -> tokio::time::Sleep {
        self.replication.ticker().tick(period)
    }

    /// Returns the size limit for a batch of background work: what this node's links carry in time and the pace of the
    /// disks allows, at most `bytes_max`.
    pub fn batch_bytes(&self, bytes_max: usize) -> usize {
        let carried = self.replication.links().batch_bytes(bytes_max);
        self.disks.burst_bytes().map_or(carried, |burst| burst.min(carried))
    }

    /// Returns the timeout for a call to `node`: `limit`, which suits a fast network, plus two round trips.
    pub fn time_for(&self, node: NodeId, limit: Duration) -> Duration {
        limit + self.replication.links().round_trip(node) * 2
    }

    /// Returns the deadline that is `limit` from now, plus `round_trips` round trips to the slowest peer that answers.
    pub fn deadline_after(&self, limit: Duration, round_trips: u32) -> Instant {
        Instant::now() + limit + self.slowest_round_trip() * round_trips
    }

    /// Returns the round trip to the slowest peer that answers.
    pub fn slowest_round_trip(&self) -> Duration {
        let heard = self.other_nodes().filter(|node| !self.reach.is_silent(*node));
        heard.map(|node| self.replication.links().round_trip(node)).max().unwrap_or_default()
    }

    /// Returns the node's source of random numbers. Simulations seed it.
    pub fn random(&self) -> &dyn RandomSource {
        &*self.random
    }

    /// Returns this node's id. A node that replaces another one has a new id.
    pub fn node_id(&self) -> NodeId {
        self.identity.node_id
    }

    /// Milliseconds since 1970.
    pub fn now_millis(&self) -> u64 {
        self.clock.now_unix_millis()
    }

    /// Returns a new random id, by which a group recognizes the retries of one request.
    pub fn request_id(&self) -> RequestId {
        RequestId(self.random.next_u128())
    }

    /// The level of the formats to write. A node that learns late of a new level goes on writing the one before, which
    /// every node can read.
    #[must_use]
    pub fn format_level(&self) -> FormatLevel {
        self.catalog.current().formats.level
    }

    /// The level that the cluster demands of this node's volume.
    pub fn demanded_level(&self) -> FormatLevel {
        self.catalog.current().formats.demanded
    }

    /// The level that this node's volume demands of its program.
    pub fn volume_level(&self) -> FormatLevel {
        FormatLevel::of(self.levels.volume.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// Notes that the volume demands `level` from now on, durably.
    pub fn volume_was_raised(&self, level: FormatLevel) {
        self.levels.volume.store(level.number(), Ordering::Relaxed);
    }

    /// Number and bytes of the items of all tables, as last counted.
    pub fn sizes(&self) -> Arc<Sizes> {
        Arc::clone(&self.catalog.sizes.lock())
    }
}
