//! Checks the clock, the disks and the fitness of this node, and moves its leaderships when it should not lead.

mod clocks;
mod disks;
pub mod fitness;
mod jumps;
mod leaders;
pub mod metrics;
mod obstacle;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use stator_core::Cluster;
use stator_core::room::Room;
use stator_replication::GroupId;
use tokio::time::Instant;

use self::fitness::judge::Judge;
use self::metrics::HealthMetrics;

/// The room that watches this node's clock, disks and fitness, and moves its leaderships.
pub struct Health {
    cluster: Arc<Cluster>,
    fitness: Mutex<Judge>,
    opened_at: Instant,
    /// Set while this node hands its leaderships away and takes no new ones.
    draining: AtomicBool,
    drained_at: Mutex<Option<Instant>>,
    /// See [`Health::gives_up`].
    gives_up: Mutex<Option<GroupId>>,
    metrics: HealthMetrics,
}

impl Room for Health {
    fn start(self: Arc<Self>) {
        self.cluster.run("follow disks", &self, async |room| room.follow_disks().await);
        self.cluster.run("compare clocks", &self, async |room| room.compare_clocks().await);
        self.cluster.run("watch for jumps", &self, async |room| room.watch_for_jumps().await);
        self.cluster.run("watch fitness", &self, async |room| room.watch_fitness().await);
        self.cluster.run("spread leaders", &self, async |room| room.spread_leaders().await);
    }
}

impl Health {
    /// Creates the room for a node that is fit and does not drain.
    pub fn new(cluster: &Arc<Cluster>, metrics: HealthMetrics) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            fitness: Mutex::new(Judge::new(cluster.node_id())),
            opened_at: Instant::now(),
            draining: AtomicBool::new(false),
            drained_at: Mutex::default(),
            gives_up: Mutex::default(),
            metrics,
        })
    }
}
