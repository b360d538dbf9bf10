//! Writes that find their item's latch taken (ADR 0068).
//!
//! Such a write joins the item's queue, and also waits for the latch. The first to get the latch evaluates the waiting writes in their
//! order, and logs them as one [`Round`]. It sends each write its reply, and each write then waits for the round's [`Proof`] by itself.
//! Nothing yields between the latch and the proposal, so a caller that leaves cannot strand the others.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::{Refusal, WriteOutcome, Written};
use stator_catalog::rows::PartitionRow;
use stator_group::LocalGroup;
use stator_group::latch::Latch;
use stator_group::leader::round::{Proof, Round};
use stator_group::leader::{Leader, Unconfirmed};
use stator_replication::RequestId;
use stator_table::WriteOperation;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Items;
use super::write::{Evaluation, LedWrite, Unchanged};

/// A write in the queue of its item. It owns its parts, because another task may evaluate it.
pub(super) struct WaitingWrite {
    table: Arc<Table>,
    partition: PartitionRow,
    request_id: RequestId,
    operation: WriteOperation,
    deadline: Instant,
    reply: oneshot::Sender<(Result<Reply, Refusal>, Proof)>,
}

/// What a round has made of a write.
enum Reply {
    /// An earlier attempt has succeeded, with this outcome if the node still has it.
    Repeated(Option<WriteOutcome>),
    Unchanged(Unchanged),
    /// The round has the write's change.
    Changed(Unconfirmed<WriteOutcome>),
}

impl Items {
    /// Carries out a write in the next round of its item that has space.
    ///
    /// # Cancel safety
    /// Dropping the future withdraws a write that still waits. One that a round has taken runs to its end.
    pub(super) async fn write_in_round(
        &self,
        local: &Arc<LocalGroup>,
        write: &LedWrite<'_>,
        deadline: Instant,
    ) -> Result<Written, Refusal> {
        let (reply, mut replied) = oneshot::channel();
        let waiting = WaitingWrite {
            table: Arc::clone(write.table),
            partition: write.partition.clone(),
            request_id: write.request_id,
            operation: write.operation.clone(),
            deadline,
            reply,
        };
        let ticket = self.waiting.join(write.partition.group_id, write.key.clone(), waiting);
        let replied = loop {
            let latched = tokio::select! {
                biased;
                replied = &mut replied => break replied,
                latched = local.latch(&write.key, deadline) => latched,
            };
            match latched.and_then(|latch| Ok((latch, local.lead()?))) {
                Ok((latch, leader)) if ticket.is_waiting() => {
                    self.run_round(&leader, latch, &write.key);
                    continue;
                }
                Err(refusal) if ticket.withdraw().is_some() => return Err(refusal),
                Ok(_) | Err(_) => {}
            }
            // Another thread has taken the write, and replies before it yields.
            break replied.await;
        };
        let (reply, proof) = replied.map_err(|_| Refusal::Unknown)?;
        let table = write.table.storage_id();
        match reply? {
            Reply::Repeated(first) => {
                self.repeated(table, write.request_id, write.operation.return_values, first)
            }
            Reply::Changed(outcome) => {
                let outcome = proof.applied(outcome, deadline).await?;
                self.opened(table, write.request_id, outcome).map(Written::Changed)
            }
            Reply::Unchanged(unchanged) => {
                self.answer_unchanged(write, unchanged, proof, deadline).await
            }
        }
    }

    /// Evaluates the oldest waiting writes of the item under `key`, logs their changes, and replies to them.
    fn run_round(&self, leader: &Leader, latch: Latch, key: &Bytes) {
        let (group, now) = (leader.local.replica.id(), Instant::now());
        let (mut round, mut replies, mut deadlines) = (leader.round(), Vec::new(), Vec::new());
        while let Some(waiting) = self.waiting.take_if(group, key, |it| round.admits(it.request_id))
        {
            let reply = if waiting.deadline <= now {
                Err(Refusal::NotExecuted)
            } else {
                deadlines.push(waiting.deadline);
                self.add_to_round(leader, &mut round, key, &waiting)
            };
            replies.push((waiting.reply, reply));
        }
        let proof = round.log(latch, deadlines.into_iter().min().unwrap_or(now));
        for (sender, reply) in replies {
            // The caller may have left since.
            drop(sender.send((reply, proof.clone())));
        }
    }

    fn add_to_round(
        &self,
        leader: &Leader,
        round: &mut Round<'_>,
        key: &Bytes,
        waiting: &WaitingWrite,
    ) -> Result<Reply, Refusal> {
        let WaitingWrite { table, partition, request_id, operation, .. } = waiting;
        let write =
            LedWrite { table, partition, key: key.clone(), request_id: *request_id, operation };
        let (evaluation, read_bytes) = match self.evaluate(leader, &write, Some(round)) {
            Ok(Evaluation::Repeated(first)) => (Ok(Reply::Repeated(first)), 0),
            Ok(Evaluation::Unchanged(unchanged)) => {
                let read_bytes = unchanged.read_bytes();
                (Ok(Reply::Unchanged(unchanged)), read_bytes)
            }
            Ok(Evaluation::Changed(entry, outcome)) => {
                (round.add(entry, &outcome).map(|()| Reply::Changed(outcome)), 0)
            }
            Err(refusal) => (Err(refusal), 0),
        };
        round.count(*request_id, read_bytes);
        evaluation
    }
}
