//! [`Cluster`]: what every room needs. It knows no room.

pub(super) mod change;
pub(super) mod clocks;
pub(super) mod disks;
pub(super) mod groups;
mod keys;
pub(super) mod metrics;
pub(super) mod nodes;
pub(super) mod obstacle;
pub(super) mod reach;
pub(super) mod reports;
pub(super) mod room;
pub(super) mod routing;

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::task::TaskOwner;

use self::clocks::Clocks;
use self::disks::Disks;
use self::groups::Groups;
use self::metrics::TableMetrics;
use self::reach::Reach;
use self::room::Rooms;
use crate::checked_clock::CheckedClock;
use crate::cluster::catalog::Catalog;
use crate::cluster::catalog::sizes::Sizes;
use crate::engine::Engine;
use crate::formats::FormatLevel;
use crate::identity::VolumeIdentity;
use crate::replication::{NodeId, Replication, RequestId};
use crate::rpc::Transport;

/// The catalog, the replica groups and the peers, as this node sees them.
pub struct Cluster {
    pub(super) identity: VolumeIdentity,
    pub(super) levels: Levels,
    pub(super) catalog: Catalog,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) disks: Disks,
    pub(super) replication: Replication,
    pub(super) groups: Groups,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) reach: Reach,
    pub(super) clock: Arc<CheckedClock>,
    pub(super) clocks: Clocks,
    pub(super) random: Arc<dyn RandomSource>,
    pub(super) tasks: TaskOwner,
    pub(super) metrics: TableMetrics,
    pub(super) rooms: Weak<dyn Rooms>,
}

pub(super) struct Levels {
    /// The newest format level that this program knows.
    pub(super) newest: FormatLevel,
    /// Number of the level that the volume demands of its program.
    pub(super) volume: AtomicU8,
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

    pub(in crate::cluster) fn node_id(&self) -> NodeId {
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
    pub(crate) fn demanded_level(&self) -> FormatLevel {
        self.catalog.current().formats.demanded
    }

    /// The level that this node's volume demands of its program.
    pub(crate) fn volume_level(&self) -> FormatLevel {
        FormatLevel::of(self.levels.volume.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// Notes that the volume demands `level` from now on, durably.
    pub(crate) fn volume_was_raised(&self, level: FormatLevel) {
        self.levels.volume.store(level.number(), Ordering::Relaxed);
    }

    /// Number and bytes of the items of all tables, as last counted.
    pub(in crate::cluster) fn sizes(&self) -> Arc<Sizes> {
        Arc::clone(&self.catalog.sizes.lock())
    }
}
