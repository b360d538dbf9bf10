//! Whether this node is fit to lead, and which others are. [`judge`] decides, and `upkeep/fitness.rs` acts.

pub(in crate::cluster) mod judge;

use std::time::Duration;

use self::judge::Trouble;
use crate::cluster::handle::Cluster;
use crate::cluster::handle::obstacle::{Extent, Obstacle};
use crate::replication::NodeId;

/// After this long, every request that has waited for the disk has failed.
const HANGS_AFTER: Duration = Duration::from_secs(5);

impl Cluster {
    /// Why other nodes should lead in place of this one.
    pub(in crate::cluster) fn trouble(&self) -> Option<Trouble> {
        self.fitness.lock().trouble()
    }

    /// Whether another node has just answered that it is fit to lead.
    pub(in crate::cluster) fn is_fit(&self, node: NodeId) -> bool {
        self.fitness.lock().is_fit(node.0)
    }

    pub(super) fn hanging_disk(&self) -> Option<Obstacle> {
        let waiting = self.replication.sync_times().waiting()?;
        (waiting > HANGS_AFTER).then(|| Obstacle {
            reason: "the disk of this node does not finish a write".to_owned(),
            cause: stator_model::admin::NodeCause::Other,
            extent: Extent::Whole,
        })
    }
}
