//! Handles damage found during startup and shutdown, when the scrub is not running (ADR 0031).
//!
//! A node whose volume is incomplete never serves or votes (ADR 0034). It notes the damage and restarts, and asks for a repair before it
//! opens the volume again. While the others refuse, it repeats these steps.

use std::sync::Arc;

use stator_engine::{Engine, FileState};
use stator_kit::clock::WallClock;
use stator_kit::rng::RandomSource;
use stator_kit::task::boxed;
use stator_replication::rpc::Transport;
use stator_volume::identity::{Bootstrap, BootstrapError};

use super::state::Scrub;

/// What a node needs to record and repair damage.
#[derive(Clone)]
pub struct Repair {
    /// The scrub of the volume, which records the damage.
    pub scrub: Arc<Scrub>,
    /// Knows the volume's identity, and asks the peers for a repair.
    pub bootstrap: Arc<Bootstrap>,
    /// Dates findings and repairs.
    pub clock: Arc<dyn WallClock>,
}

impl Repair {
    /// Discards the volume's data, if it is damaged and the other nodes agree.
    #[boxed]
    pub async fn before_start(
        &self,
        transport: &dyn Transport,
        random: &dyn RandomSource,
    ) -> Result<(), BootstrapError> {
        let (Some((found_by, damage)), Some(node_id)) =
            (self.scrub.damage(), self.bootstrap.node_id())
        else {
            return Ok(());
        };
        // If the ids differ, the previous process already wrote the new identity.
        if found_by == node_id.0 {
            tracing::error!(description = damage.description, "the data of this node is damaged");
            let renewal =
                self.bootstrap.renew(damage.found_at_millis, random.next_u128(), transport);
            if !self.is_possible() || !renewal.await? {
                return Ok(());
            }
        }
        self.bootstrap.end_renewal()?;
        self.scrub.note_repair(self.clock.now_unix_millis());
        self.scrub.save();
        Ok(())
    }

    /// Records that the volume does not open because of `loss`. Returns a message with the remedy, or `None` if the volume has no
    /// identity yet.
    pub fn refuse_start(&self, loss: &str) -> Option<String> {
        let node_id = self.bootstrap.node_id()?;
        let description = format!("the volume does not open: {loss}");
        let remedy = if self.is_possible() {
            self.scrub.note_failed_start(node_id.0, &description, self.clock.now_unix_millis());
            "The node asks its peers for a repair"
        } else if self.bootstrap.has_peers() {
            "Put the file back, or start the node with --scrub-repair=true"
        } else {
            "Put the file back, or the whole directory. If a file of engine/ is lost, move that directory away, and the node tries to \
             rebuild it from its log. If that fails too, keep this volume and start with an empty one. Then restore the tables with `stator recover`, or run `stator replace-node` if the cluster has other nodes"
        };
        Some(format!("{description}. {remedy}; see docs/how-to/replace-a-node.md"))
    }

    /// Withdraws what [`Self::refuse_start`] has noted in an earlier process: somebody has put the file back.
    pub fn note_start(&self) {
        self.scrub.note_start();
        self.scrub.save();
    }

    /// Looks for a damaged file after the node has failed. A compaction that reads such a file
    /// stops the node after every start, before a pass can find it. Blocks until it finds one or
    /// has read all files.
    pub fn examine(&self, engine: &dyn Engine) {
        if engine.read_errors() == 0 || self.scrub.damage().is_some() {
            return;
        }
        tracing::warn!("the engine has failed; verifying its files before the node exits");
        for file in engine.files().into_iter().rev() {
            if let Ok(FileState::Damaged(description)) = engine.verify(file, &mut || {}) {
                return self.note(description);
            }
        }
    }

    /// Whether a new start would ask for a repair, and the last one did not.
    pub fn needs_new_start(&self) -> bool {
        let is_news = self.scrub.is_news() && self.scrub.damage().is_some();
        is_news && self.scrub.save() && self.is_possible()
    }

    fn is_possible(&self) -> bool {
        self.scrub.options.repairs && self.bootstrap.has_peers()
    }

    fn note(&self, description: String) {
        if let Some(node_id) = self.bootstrap.node_id() {
            self.scrub.note_damage(node_id.0, description, None, self.clock.now_unix_millis());
        }
    }
}
