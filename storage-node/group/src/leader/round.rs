//! Several writes and transactions in one log entry, each evaluated on the results of those before it (ADR 0068).
//!
//! A [`Round`] exists only while one task holds the latches of its items and does not yield. It ends as a [`Proof`], without which no write of
//! the round can be answered. Its entry is applied as a whole or not at all.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use stator_catalog::message::Refusal;
use stator_engine::{EngineError, Keyspace};
use stator_replication::{ENTRY_COMMANDS_MAX, ENTRY_SIZE_BYTES_MAX, RequestId};
use tokio::time::{Instant, timeout_at};

use super::{Entry, Leader, Unconfirmed};
use crate::collections::Growth;
use crate::faults::{self, Fault};
use crate::latch::Latch;
use crate::outcome::Outcome;
use crate::partition::ItemRows;

/// A round ends when it has read this much, which bounds the work of requests that change nothing.
const READ_BYTES_MAX: usize = 4 * ENTRY_SIZE_BYTES_MAX;

/// The requests that the leader has evaluated and not yet proposed.
pub struct Round<'a> {
    leader: &'a Leader,
    /// The changes in their order, each with the answer to remember.
    entries: Vec<(Entry, Bytes)>,
    /// All requests of the round, also those that change nothing.
    requests: Vec<RequestId>,
    size_bytes: usize,
    read_bytes: AtomicUsize,
    /// See [`Self::hold`].
    held: Vec<Box<dyn Send + Sync>>,
}

/// Shows the writes of a round that all they have seen is committed. Clones wait for the same entry.
#[derive(Clone)]
pub struct Proof {
    leader: Leader,
    /// `None` if the round has changed nothing.
    entry: Option<Shared<BoxFuture<'static, Result<(), Refusal>>>>,
}

impl Leader {
    pub(super) fn round(&self) -> Round<'_> {
        let (entries, requests, size_bytes, read_bytes, held) = Default::default();
        Round { leader: self, entries, requests, size_bytes, read_bytes, held }
    }
}

impl Round<'_> {
    /// Whether the round may take another request. Below format level 4 an entry has only one.
    pub(super) fn has_capacity(&self) -> bool {
        self.leader.local.replica.shares_entries()
            && self.requests.len() < ENTRY_COMMANDS_MAX
            && self.size_bytes < ENTRY_SIZE_BYTES_MAX
            && self.read_bytes.load(Ordering::Relaxed) < READ_BYTES_MAX
    }

    /// Whether the round has another attempt of this request.
    ///
    /// A retry must not join its first attempt. Replicas would skip it, but apply the writes that were evaluated on it.
    pub(super) fn has_attempt_of(&self, request_id: RequestId) -> bool {
        self.requests.contains(&request_id) && !faults::has(Fault::RetryInSameRound)
    }

    pub(super) fn count(&mut self, request_id: RequestId) {
        self.requests.push(request_id);
    }

    /// Adds a change, which the later writes of the round see. The group must not remember its request ([`Leader::repeated`]).
    ///
    /// # Errors
    /// The change is not part of the round, and never takes effect.
    pub fn add<T: Outcome>(
        &mut self,
        mut entry: Entry,
        answer: &Unconfirmed<T>,
    ) -> Result<(), Refusal> {
        self.leader.complete(&mut entry.changes, &*self)?;
        let outcome = answer.0.remember();
        self.size_bytes += entry.changes.size_bytes() + outcome.len();
        self.entries.push((entry, outcome));
        Ok(())
    }

    /// Returns what the round's changes add to item collections.
    pub fn growths(&self) -> impl Iterator<Item = &Growth> {
        self.entries.iter().flat_map(|(entry, _)| &entry.changes.growths)
    }

    /// Keeps `guard` until the round's entry is settled. It is dropped before the latches.
    pub fn hold(&mut self, guard: impl Send + Sync + 'static) {
        self.held.push(Box::new(guard));
    }

    /// Proposes the changes as one entry, which keeps `latches` until it is settled. Without changes, they are free at once.
    ///
    /// Raft is not asked to take the entry again after `deadline`.
    pub(super) fn log(self, latches: Vec<Latch>, deadline: Instant) -> Proof {
        let Self { leader, entries, held, .. } = self;
        let held = (held, latches);
        let entry = (!entries.is_empty()).then(|| leader.log_together(entries, held, deadline));
        Proof { leader: leader.clone(), entry: entry.map(|entry| entry.shared()) }
    }
}

impl ItemRows for Round<'_> {
    fn item_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut writes = self.entries.iter().flat_map(|(entry, _)| &entry.changes.writes);
        let row = match writes.rfind(|write| write.keyspace == Keyspace::Items && write.key == key)
        {
            Some(write) if !faults::has(Fault::RoundNotRead) => write.value.clone(),
            _ => self.leader.engine().item_row(key)?,
        };
        self.read_bytes.fetch_add(row.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        Ok(row)
    }
}

impl Proof {
    /// Opens the answer of a write whose change is in the round.
    ///
    /// # Errors
    /// As [`Leader::log`].
    pub async fn applied<T>(self, answer: Unconfirmed<T>, deadline: Instant) -> Result<T, Refusal> {
        let entry = self.entry.expect("a round with a change has an entry");
        timeout_at(deadline, entry).await.unwrap_or(Err(Refusal::Unknown)).map(|()| answer.0)
    }

    /// Opens the answer of a write that changes nothing. It may have seen changes of the round, so it waits for them.
    ///
    /// # Errors
    /// As [`Leader::confirm`].
    pub async fn confirm<T>(self, answer: Unconfirmed<T>, deadline: Instant) -> Result<T, Refusal> {
        if self.entry.is_none() || faults::has(Fault::AnsweredBeforeRound) {
            return self.leader.confirm(answer, deadline).await;
        }
        self.applied(answer, deadline).await.map_err(|refusal| match refusal {
            Refusal::Unknown => Refusal::NotExecuted,
            refusal => refusal,
        })
    }
}

impl From<Leader> for Proof {
    /// Returns the proof for a lone write that changes nothing.
    fn from(leader: Leader) -> Self {
        Self { leader, entry: None }
    }
}
