//! [`Cluster`]: what every room needs. It knows no room.

pub mod change;
pub mod clocks;
pub mod disks;
mod groups;
mod keys;
pub mod metrics;
mod nodes;
pub mod obstacle;
pub mod options;
mod reach;
pub mod reports;
pub mod room;
pub mod routing;

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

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

use self::clocks::Clocks;
use self::disks::Disks;
use self::groups::Groups;
use self::metrics::TableMetrics;
use self::reach::Reach;
use self::room::Rooms;

/// The catalog, the replica groups and the peers, as this node sees them.
pub struct Cluster {
    pub identity: VolumeIdentity,
    pub levels: Levels,
    pub catalog: Catalog,
    pub engine: Arc<dyn Engine>,
    pub disks: Disks,
    pub replication: Replication,
    pub groups: Groups,
    pub transport: Arc<dyn Transport>,
    pub reach: Reach,
    pub clock: Arc<CheckedClock>,
    pub clocks: Clocks,
    pub random: Arc<dyn RandomSource>,
    pub tasks: TaskOwner,
    pub metrics: TableMetrics,
    pub rooms: Weak<dyn Rooms>,
}

pub struct Levels {
    /// The newest format level that this program knows.
    pub newest: FormatLevel,
    /// Number of the level that the volume demands of its program.
    pub volume: AtomicU8,
}

impl Cluster {
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub fn identity(&self) -> &VolumeIdentity {
        &self.identity
    }

    pub fn region(&self) -> &str {
        &self.identity.founding.region
    }

    pub fn account_id(&self) -> &str {
        &self.identity.founding.account_id
    }

    /// The pause of a periodic task. It may be shorter than `period`, so that the tasks of this node wake together.
    pub fn tick(&self, period: std::time::Duration) -> tokio::time::Sleep {
        self.replication.ticker().tick(period)
    }

    pub fn random(&self) -> &dyn RandomSource {
        &*self.random
    }

    pub fn node_id(&self) -> NodeId {
        self.identity.node_id
    }

    /// Milliseconds since 1970.
    pub fn now_millis(&self) -> u64 {
        self.clock.now_unix_millis()
    }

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
