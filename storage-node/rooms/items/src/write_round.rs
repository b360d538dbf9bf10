//! Writes that find their item's latch taken, or the item locked. They are evaluated in a round (ADR 0068).

use std::sync::Arc;

use stator_catalog::message::{Refusal, WriteOutcome, Written};
use stator_group::LocalGroup;
use stator_group::leader::member::Claim;
use stator_group::leader::round::Round;
use stator_group::leader::{Leader, Unconfirmed};
use tokio::time::Instant;

use super::Items;
use super::write::{Evaluation, LedWrite, Unchanged, version_of};

/// What a round has made of a write.
enum Reply {
    /// An earlier attempt has succeeded, with this outcome if the node still has it.
    Repeated(Option<WriteOutcome>),
    Unchanged(Unchanged),
    /// The round has the write's change, with this timestamp.
    Changed(Unconfirmed<WriteOutcome>, u64),
}

impl Items {
    /// Carries out a write in the next round of its item that has space.
    ///
    /// # Cancel safety
    /// As [`LocalGroup::in_round`].
    pub(super) async fn write_in_round(
        &self,
        local: &Arc<LocalGroup>,
        write: &LedWrite<'_>,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let items = self.this.upgrade().ok_or(Refusal::NotExecuted)?;
        let (table, partition) = (Arc::clone(write.table), write.partition.clone());
        let (key, request_id, operation) =
            (write.key.clone(), write.request_id, write.operation.clone());
        let claim = Claim { keys: vec![key.clone()], request_id, owner: None, deadline };
        let evaluate = move |leader: &Leader, round: &mut Round<'_>| {
            let (table, partition, operation) = (&table, &partition, &operation);
            let write = LedWrite { table, partition, key, request_id, operation };
            items.add_to_round(leader, round, &write)
        };
        let (reply, proof) = local.in_round(claim, evaluate).await?;
        let table = write.table.storage_id();
        match reply {
            Reply::Repeated(first) => {
                self.repeated(table, request_id, write.operation.return_values, first)
            }
            Reply::Changed(outcome, version) => {
                let outcome = proof.applied(outcome, deadline).await?;
                Ok(Written::Changed(self.opened(table, request_id, outcome)?, version))
            }
            Reply::Unchanged(unchanged) => {
                self.answer_unchanged(write, unchanged, proof, deadline).await
            }
        }
    }

    fn add_to_round(
        &self,
        leader: &Leader,
        round: &mut Round<'_>,
        write: &LedWrite<'_>,
    ) -> Result<Reply, Refusal> {
        match self.evaluate(leader, write, Some(round))? {
            Evaluation::Repeated(first) => Ok(Reply::Repeated(first)),
            Evaluation::Unchanged(unchanged) => Ok(Reply::Unchanged(unchanged)),
            Evaluation::Changed(entry, outcome) => {
                let version = version_of(&entry);
                round.add(entry, &outcome).map(|()| Reply::Changed(outcome, version))
            }
        }
    }
}
