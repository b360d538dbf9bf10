//! Continues a migration after its sources have got another leader. Since format level 4 (ADR 0057).
//!
//! Each leader of the sources first *adopts* the target, which shuts the leaders of earlier terms out. Then it compares the target's items
//! with its own, because it does not know which writes the last leader had not sent.

use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{Listing, ReshapeAnswer, ReshapeAsk, ReshapeName};
use stator_catalog::rows::PartitionRow;
use stator_group::leader::{Entry, Leader, Unconfirmed};
use stator_group::migration::{BATCH_SIZE_BYTES_MAX, Migration, list};
use stator_group::stage::{Stage, stage_of};
use stator_types::Hlc;
use tokio::time::Instant;

use super::{Reshape, Reshaper};

/// The number of random bits that follow the Raft term in the id of a migration.
const RANDOM_BITS: u32 = 32;

/// Makes a new migration continue whatever its target has.
pub(super) fn resuming(mut migration: Migration) -> Migration {
    migration.id = migration.term << RANDOM_BITS | migration.id >> RANDOM_BITS;
    migration.unsent.compare_first();
    migration
}

impl Reshaper {
    /// Compares the next items with the target, as the leader of the sources. Returns `false` if a batch has to be sent instead.
    pub(super) async fn compare_items(
        &self,
        reshape: &Reshape,
        target: &PartitionRow,
        migration: &mut Migration,
        deadline: Instant,
    ) -> Result<bool, Refusal> {
        let Some(range) = migration.unsent.uncompared().cloned() else { return Ok(false) };
        // The adoption counts as the first batch.
        if migration.batches == 0 {
            self.ask_group(
                target.group_id,
                ReshapeAsk::Adopt(reshape.name(), migration.id),
                deadline,
            )
            .await?;
            migration.batches = 1;
        }
        if migration.unsent.has_full_batch() {
            return Ok(false);
        }
        let ask = ReshapeAsk::List(reshape.name(), Listing { migration: migration.id, range });
        let ReshapeAnswer::Listed(listed) = self.ask_group(target.group_id, ask, deadline).await?
        else {
            return Err(Refusal::NotExecuted);
        };
        migration.unsent.compare(&*self.cluster.engine, listed)?;
        Ok(true)
    }

    /// Logs that the target takes the batches of `migration` from now on, as the leader of its group.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`] if the target serves, or belongs to another migration that is not of an earlier term.
    pub(super) async fn adopt_target(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        migration: u64,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let reshape = self.find_reshape(name, deadline).await?;
        let (target, stage, latch) = self.latched_target(leader, &reshape, deadline).await?;
        leader.check(target)?;
        let mut changes =
            reshape.staged(target, Stage::Filling { migration, number: 1 }, Hlc::ZERO);
        match stage {
            None => changes.tally_is_exact(target.partition_id),
            Some(Stage::Filling { migration: held, .. }) if held == migration => {
                return Ok(ReshapeAnswer::Done);
            }
            Some(Stage::Filling { migration: held, .. })
                if held >> RANDOM_BITS < migration >> RANDOM_BITS =>
            {
                tracing::info!(
                    table = name.table,
                    successor = name.id.0,
                    "resuming a move after a change of leader"
                );
            }
            Some(_) => return Err(Refusal::StaleRoute),
        }
        leader
            .log(Entry::maintenance(target, changes), Unconfirmed::new(()), latch, deadline)
            .await?;
        Ok(ReshapeAnswer::Done)
    }

    /// Lists items of the target, as the leader of its group.
    pub(super) async fn list_target(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        listing: &Listing,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let reshape = self.find_reshape(name, deadline).await?;
        let target = reshape.row.target().ok_or(Refusal::StaleRoute)?;
        leader.check(target)?;
        let state = self.cluster.engine.snapshot();
        // A state with the adoption has all batches of earlier migrations.
        let listed = match stage_of(&*state, target.group_id, target.partition_id)? {
            Some(Stage::Filling { migration, .. }) if migration == listing.migration => Some(list(
                &*state,
                listing.range.clone(),
                target.epoch.0,
                self.cluster.batch_bytes(BATCH_SIZE_BYTES_MAX),
            )?),
            _ => None,
        };
        leader
            .confirm(Unconfirmed::new(listed), deadline)
            .await?
            .map(ReshapeAnswer::Listed)
            .ok_or(Refusal::StaleRoute)
    }
}
