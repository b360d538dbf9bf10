//! What the leader of a migration target does: it takes parcels, and then it serves.

use tokio::time::Instant;

use super::{Reshape, Reshaper};
use crate::cluster::catalog::rows::PartitionRow;
use crate::cluster::group::latch::Latch;
use crate::cluster::group::leader::{Entry, Leader, Unconfirmed};
use crate::cluster::group::stage::{Stage, stage_of};
use crate::cluster::group::state::delivery_mark;
use crate::cluster::message::Refusal;
use crate::cluster::message::reshape::{ItemParcel, ReshapeAnswer, ReshapeName};
use crate::types::Hlc;

impl Reshaper {
    /// # Errors
    /// [`Refusal::StaleRoute`] if the successor has begun with another copier, or is gone.
    pub(super) async fn fill_copy(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        parcel: &ItemParcel,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let reshape = self.find_reshape(name, deadline).await?;
        let (copy, stage, latch) = self.latched_copy(leader, &reshape, deadline).await?;
        let checked = leader.check(copy)?;
        let taken = match stage {
            None => 0,
            Some(Stage::Filling { copier, number }) if copier == parcel.copier => number,
            Some(_) => return Err(Refusal::StaleRoute),
        };
        if taken >= parcel.number {
            return Ok(ReshapeAnswer::Done);
        }
        let mut changes = checked.copied(&parcel.entries);
        let stage = Stage::Filling { copier: parcel.copier, number: parcel.number };
        changes.extend(reshape.staged(copy, stage, Hlc::ZERO));
        for (source, position) in &parcel.marks {
            changes.add_row(delivery_mark(copy.partition_id, *source, *position));
        }
        leader.log(Entry::new(copy, changes), Unconfirmed::new(()), latch, deadline).await?;
        Ok(ReshapeAnswer::Done)
    }

    pub(super) async fn open_copy(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        ended: Hlc,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        // An older catalog may lack the readers.
        let reshape = self.newest_reshape(name, deadline).await?;
        let (copy, stage, latch) = self.latched_copy(leader, &reshape, deadline).await?;
        match stage {
            Some(Stage::Filling { .. }) => {}
            Some(Stage::Serving | Stage::Ended { .. }) => return Ok(ReshapeAnswer::Done),
            // Only a leader that was deposed has not seen the last parcel.
            None => return Err(Refusal::NotExecuted),
        }
        // The entry gets a later timestamp, and so do all changes of the items, whoever leads.
        leader.local.replica.observe_hlc(ended);
        let entry = Entry::new(copy, reshape.staged(copy, Stage::Serving, ended));
        leader.log(entry, Unconfirmed::new(()), (leader.fence([copy]), latch), deadline).await?;
        // The latch is free when the leader knows the new stage.
        self.latched_copy(leader, &reshape, deadline).await?;
        Ok(ReshapeAnswer::Done)
    }

    /// The successor with its stage, which nobody changes while the latch is held.
    async fn latched_copy<'a>(
        &self,
        leader: &Leader,
        reshape: &'a Reshape,
        deadline: Instant,
    ) -> Result<(&'a PartitionRow, Option<Stage>, Latch), Refusal> {
        let group = leader.local.replica.id();
        let copy = reshape.row.copy().filter(|copy| copy.group_id == group);
        let copy = copy.ok_or(Refusal::StaleRoute)?;
        let latch = leader.local.latch(&copy.partition_id.0.to_be_bytes(), deadline).await?;
        Ok((copy, stage_of(&*self.cluster.engine.snapshot(), group, copy.partition_id)?, latch))
    }
}
