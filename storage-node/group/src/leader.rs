//! This node as the leader of a group: how it answers, and how it writes.
//!
//! A leader can be deposed without noticing. Until it has proved that it still leads, it must not tell what it read,
//! nor say "try again" about a request that its successor has already carried out. So an answer is [`Unconfirmed`] from the moment it is
//! decided, and only this file opens it, after one of two proofs:
//!
//! - [`Leader::confirm`] has the lease, or asks a majority. This is for answers that write nothing, refusals among them.
//! - [`Leader::log`] proposes an [`Entry`]. An entry is applied only in the term in which it was evaluated.
//!
//! `log` is also the only way to write. It makes every [`LogCommand`], and [`Changes`] takes items only from a partition
//! that the leader has checked. A [`round`] does the same for several requests that wait for the same items.

pub mod member;
pub mod round;

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_catalog::message::{Refusal, Route};
use stator_catalog::rows::PartitionRow;
use stator_engine::Engine;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{
    Cause, ChangeKind, Epoch, Images, Leadership, LogCommand, PartitionId, RequestId,
};
use stator_types::Hlc;
use tokio::time::Instant;

use super::LocalGroup;
use super::changes::{Changes, Opened};
use super::log_queue::Payer;
use super::outcome::Outcome;
use super::partition::ItemRows;
use super::space::SpaceGrant;

/// An answer of a leader that may have been deposed.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Unconfirmed<T>(T);

impl<T> Unconfirmed<T> {
    /// Wraps an answer that the leader has just decided.
    pub fn new(answer: T) -> Self {
        Self(answer)
    }

    /// Transforms the answer, which stays unconfirmed.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Unconfirmed<U> {
        Unconfirmed(change(self.0))
    }

    /// Two answers that are told together.
    pub fn zip<U>(self, other: Unconfirmed<U>) -> Unconfirmed<(T, U)> {
        Unconfirmed((self.0, other.0))
    }

    /// The answer as it was decided, for tests of the decision.
    #[cfg(any(test, feature = "testing"))]
    pub fn peek(&self) -> &T {
        &self.0
    }
}

/// The partition that a log entry belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogTarget {
    partition_id: PartitionId,
    epoch: Epoch,
}

impl LogTarget {
    /// No partition: the entry is about the group itself, or about the catalog.
    pub const GROUP: Self = Self { partition_id: PartitionId(0), epoch: Epoch(0) };
}

impl From<&PartitionRow> for LogTarget {
    fn from(partition: &PartitionRow) -> Self {
        Self { partition_id: partition.partition_id, epoch: partition.epoch }
    }
}

impl From<Route> for LogTarget {
    fn from(route: Route) -> Self {
        Self { partition_id: route.partition_id, epoch: route.epoch }
    }
}

/// What the leader logs. Its constructor says whether a full disk may refuse it (ADR 0091).
#[derive(Debug)]
pub struct Entry {
    /// The partition that the entry belongs to, or the group itself.
    pub place: LogTarget,
    /// What the entry writes.
    pub changes: Changes,
    /// The client's request, whose answer the group remembers. `None` for work that nobody repeats.
    pub request_id: Option<RequestId>,
    /// `None` for a new timestamp of the group.
    pub hlc: Option<Hlc>,
    /// Timestamp of the item's previous change, if the item was there.
    pub previous_hlc: Option<Hlc>,
    /// The kind of change to an item that the log command records.
    pub change: ChangeKind,
    /// Who caused the change, such as a client or expiry.
    pub cause: Cause,
}

impl Entry {
    /// Returns an entry that begins work, which its sender can give up or repeat later.
    pub fn new_write(_: SpaceGrant, place: impl Into<LogTarget>, changes: Changes) -> Self {
        Self::maintenance(place, changes)
    }

    /// Returns an entry that is logged however full the disks are.
    ///
    /// It must finish work that had a grant, free space, or change the catalog. If a request can
    /// make such entries without bound, they are a [new write](Self::new_write).
    pub fn maintenance(place: impl Into<LogTarget>, changes: Changes) -> Self {
        Self {
            place: place.into(),
            changes,
            request_id: None,
            hlc: None,
            previous_hlc: None,
            change: ChangeKind::None,
            cause: Cause::Client,
        }
    }
}

/// This node as the leader of a group in one term.
#[derive(Clone)]
pub struct Leader {
    /// The group that this node leads.
    pub local: Arc<LocalGroup>,
    leadership: Leadership,
}

impl LocalGroup {
    /// This node as the group's leader. It may evaluate requests, and has not proved yet that it still leads.
    ///
    /// # Errors
    /// [`Refusal::NotLeader`].
    pub fn lead(self: &Arc<Self>) -> Result<Leader, Refusal> {
        let leadership = self.replica.handle.leadership().ok_or_else(|| self.not_leader())?;
        Ok(Leader { local: Arc::clone(self), leadership })
    }

    /// Returns this node as the group's leader if it still leads in `term`, for work that began earlier in that term.
    ///
    /// # Errors
    /// [`Refusal::NotLeader`], or [`Refusal::NotExecuted`] if the term is over.
    pub fn lead_in(self: &Arc<Self>, term: u64) -> Result<Leader, Refusal> {
        let leader = self.lead()?;
        if leader.term() == term { Ok(leader) } else { Err(Refusal::NotExecuted) }
    }
}

impl Leader {
    /// Returns the Raft term of this leadership.
    pub fn term(&self) -> u64 {
        self.leadership.term
    }

    pub(super) fn engine(&self) -> &dyn Engine {
        &*self.local.engine
    }

    /// Whether this node leads in the same term, as far as it knows.
    pub fn still_leads(&self) -> bool {
        self.local.replica.handle.leadership() == Some(self.leadership)
    }

    /// Returns when this node no longer leads in the same term.
    ///
    /// # Cancel safety
    /// Nothing is lost by dropping the future.
    #[boxed]
    pub async fn lost(&self) {
        loop {
            let changed = self.local.replica.leadership_changed();
            if !self.still_leads() {
                return;
            }
            changed.await;
        }
    }

    /// What the group answered to a request that took effect before. Conclusive under the latch of the request's item.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] if the answer cannot be read.
    pub fn repeated<T: Outcome>(&self, request_id: RequestId) -> Result<Option<T>, Refusal> {
        let remembered = self.local.replica.handle.remembered(request_id);
        remembered.map(|outcome| T::recall(&outcome)).transpose()
    }

    /// Opens an answer, once it is sure that this node still leads in its term: by its lease, or by a majority.
    ///
    /// # Errors
    /// A refusal that allows the request to be repeated elsewhere.
    pub async fn confirm<T>(
        &self,
        answer: Unconfirmed<T>,
        deadline: Instant,
    ) -> Result<T, Refusal> {
        self.local.replica.read_index(deadline).await?;
        if self.still_leads() { Ok(answer.0) } else { Err(self.local.not_leader()) }
    }

    /// Confirms a result, or the error that the client gets instead.
    ///
    /// # Errors
    /// The client's error as a refusal, or as [`Leader::confirm`].
    pub async fn answer<T>(
        &self,
        answer: Unconfirmed<Result<T, ApiError>>,
        deadline: Instant,
    ) -> Result<T, Refusal> {
        self.confirm(answer, deadline).await?.map_err(|error| Refusal::api(&error))
    }

    /// Logs changes and waits until they are applied. Then it opens the answer, or gives the first one if the request
    /// had taken effect before. `held` is dropped when the outcome is settled, however long that takes: latches go there.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] leaves open whether the changes take effect. After any other refusal they never do.
    ///
    /// # Cancel safety
    /// The entry runs to its end even if the future is dropped.
    pub async fn log<T: Outcome, G: Send + 'static>(
        &self,
        mut entry: Entry,
        answer: Unconfirmed<T>,
        held: G,
        deadline: Instant,
    ) -> Result<T, Refusal> {
        self.complete(&mut entry.changes, self.engine())?;
        let opened = std::mem::take(&mut entry.changes.opened);
        let growths = std::mem::take(&mut entry.changes.growths);
        let in_flight = self.local.collections.logging(&self.local.engine, self.term(), growths);
        let noting = self.local.watch.noting(&entry.changes.writes);
        let command = self.command(entry, answer.0.remember());
        let proposed = self.local.log_queue.proposing([command.size_bytes()]);
        // In this order a migration and the item collections know the outcome before the latches are free.
        let held = (noting, in_flight, held, proposed);
        let applied = self.local.replica.handle.propose_holding(command, deadline, held).await?;
        if let Some(first) = applied.repeated {
            return T::recall(&first);
        }
        self.note_opened(opened);
        Ok(answer.0)
    }

    /// As [`Leader::log`] without an answer, after a wait for the turn of `payer`.
    ///
    /// It waits with `held`, so it is for work that has few entries in flight. Clients wait before they take a latch:
    /// [`LocalGroup::in_turn`].
    ///
    /// # Errors
    /// As [`Leader::log`].
    pub async fn log_in_turn(
        &self,
        payer: Payer,
        entry: Entry,
        held: impl Send + 'static,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut write = Box::pin(self.log(entry, Unconfirmed(()), held, deadline));
        self.local.in_turn(payer, deadline, write.as_mut()).await
    }

    /// Logs [maintenance](Entry::maintenance) that nobody waits to be answered for.
    ///
    /// # Errors
    /// As [`Leader::log`].
    pub async fn log_own(
        &self,
        place: impl Into<LogTarget>,
        changes: Changes,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        self.log(Entry::maintenance(place, changes), Unconfirmed(()), (), deadline).await
    }

    /// Proposes the completed entries of a round as one log entry, and returns the wait for its outcome.
    fn log_together(
        &self,
        entries: Vec<(Entry, Bytes)>,
        held: impl Send + 'static,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        // A node that could not read a remembered request has stopped leading. Replicas might skip that request alone.
        if !self.still_leads() {
            return std::future::ready(Err(self.local.not_leader())).boxed();
        }
        let (mut commands, mut notings, mut opened, mut growths) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (mut entry, outcome) in entries {
            opened.append(&mut entry.changes.opened);
            growths.append(&mut entry.changes.growths);
            notings.extend(self.local.watch.noting(&entry.changes.writes));
            commands.push(self.command(entry, outcome));
        }
        let in_flight = self.local.collections.logging(&self.local.engine, self.term(), growths);
        let proposed = self.local.log_queue.proposing(commands.iter().map(LogCommand::size_bytes));
        // In the same order as in `log`.
        let held = Box::new((notings, in_flight, held, proposed));
        let applied = self.local.replica.handle.propose_together(commands, deadline, held);
        let leader = self.clone();
        Box::pin(async move {
            applied.await?;
            leader.note_opened(opened);
            Ok(())
        })
    }

    /// Checks the written partitions, and adds the rows that follow from `changes`: counters, and partitions that they open.
    fn complete(
        &self,
        changes: &mut Changes,
        rows: &(impl ItemRows + ?Sized),
    ) -> Result<(), Refusal> {
        changes.check_not_ended(|partition_id| self.known(partition_id))?;
        if self.local.replica.handle.has_counters() || changes.has_begun_counter(self.engine())? {
            changes.write_counters(rows)?;
        }
        changes.writes.extend(changes.opened.iter().map(|opened| opened.row.clone()));
        Ok(())
    }

    fn note_opened(&self, opened: Vec<Opened>) {
        for Opened { partition_id, epoch, readers, .. } in opened {
            self.local.guard.opened(self.term(), partition_id, epoch, &readers);
        }
    }

    fn command(&self, entry: Entry, outcome: Bytes) -> LogCommand {
        let Entry { place, changes, request_id, hlc, previous_hlc, change, cause } = entry;
        let local = &*self.local;
        let hlc = hlc.unwrap_or_else(|| local.replica.next_hlc());
        changes.assert_timestamps_rise(previous_hlc, hlc);
        LogCommand {
            request_id: request_id.unwrap_or_else(|| RequestId(local.random.next_u128())),
            partition: place.partition_id,
            epoch: place.epoch.0,
            evaluation_term: self.leadership.term,
            hlc,
            previous_hlc,
            writes: changes.writes,
            appends: changes.appends,
            change,
            cause,
            origin_region: local.region.clone(),
            images: Images::default(),
            outcome,
        }
    }
}
