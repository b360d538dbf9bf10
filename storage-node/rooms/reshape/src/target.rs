//! What the leader of a migration target does: it takes batches, and then it serves.

use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ItemBatch, ReshapeAnswer, ReshapeName};
use stator_catalog::rows::PartitionRow;
use stator_group::latch::Latch;
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::log_queue::Payer;
use stator_group::stage::{Stage, stage_of};
use stator_group::state::delivery_mark;
use stator_types::Hlc;
use tokio::time::Instant;

use super::{Reshape, Reshaper};

impl Reshaper {
    /// Logs a batch of migrated items, as the leader of the target's group.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`] if the successor has begun with another migration, or is gone.
    pub(super) async fn fill_target(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        batch: &ItemBatch,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let reshape = self.find_reshape(name, deadline).await?;
        let (target, stage, latch) = self.latched_target(leader, &reshape, deadline).await?;
        let checked = leader.check(target)?;
        let taken = match stage {
            None => 0,
            Some(Stage::Filling { migration, number }) if migration == batch.migration => number,
            Some(_) => return Err(Refusal::StaleRoute),
        };
        if taken >= batch.number {
            return Ok(ReshapeAnswer::Done);
        }
        let mut changes = checked.migrated(&batch.entries);
        let stage = Stage::Filling { migration: batch.migration, number: batch.number };
        changes.extend(reshape.staged(target, stage, Hlc::ZERO));
        for (source, position) in &batch.marks {
            changes.add_row(delivery_mark(target.partition_id, *source, *position));
        }
        let footprint = changes.footprint();
        let grant = self.cluster.grant_space_in(&reshape.table, target.group_id, footprint)?;
        let entry = Entry::new_write(grant, target, changes);
        leader.log_in_turn(Payer::Background, entry, latch, deadline).await?;
        Ok(ReshapeAnswer::Done)
    }

    /// Logs that the target serves, as the leader of its group.
    pub(super) async fn open_target(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        ended: Hlc,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        // An older catalog may lack the readers.
        let reshape = self.newest_reshape(name, deadline).await?;
        let (target, stage, latch) = self.latched_target(leader, &reshape, deadline).await?;
        match stage {
            Some(Stage::Filling { .. }) => {}
            Some(Stage::Serving | Stage::Ended { .. }) => return Ok(ReshapeAnswer::Done),
            // Only a leader that was deposed has not seen the last batch.
            None => return Err(Refusal::NotExecuted),
        }
        // The entry gets a later timestamp, and so do all changes of the items, whoever leads.
        leader.local.replica.observe_hlc(ended);
        let entry = Entry::maintenance(target, reshape.staged(target, Stage::Serving, ended));
        leader.log(entry, Unconfirmed::new(()), (leader.fence([target]), latch), deadline).await?;
        // The latch is free when the leader knows the new stage.
        self.latched_target(leader, &reshape, deadline).await?;
        Ok(ReshapeAnswer::Done)
    }

    /// The successor with its stage, which nobody changes while the latch is held.
    pub(super) async fn latched_target<'a>(
        &self,
        leader: &Leader,
        reshape: &'a Reshape,
        deadline: Instant,
    ) -> Result<(&'a PartitionRow, Option<Stage>, Latch), Refusal> {
        let group = leader.local.replica.id();
        let target = reshape.row.target().filter(|target| target.group_id == group);
        let target = target.ok_or(Refusal::StaleRoute)?;
        let latch = leader.local.latch(&target.partition_id.0.to_be_bytes(), deadline).await?;
        Ok((target, stage_of(&*self.cluster.engine.snapshot(), group, target.partition_id)?, latch))
    }
}
