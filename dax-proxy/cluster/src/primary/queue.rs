//! The changes that one replica has still to apply.

use std::collections::VecDeque;

use tokio::time::Instant;

use crate::message::CacheChange;

/// The most that one message holds: a write waits for the message that is under way and for its own.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCH_CHANGES: usize = 1_024;
/// Changes that may wait for one replica; a replica that is further behind is expelled.
const BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) struct Queue {
    /// Each change, with the journal's number that the replica has reached once it has applied it.
    changes: VecDeque<(CacheChange, u64)>,
    pub(super) bytes: usize,
    /// Number of the first change within the session.
    pub(super) first: u64,
    /// The journal's number of the last change that was queued.
    pub(super) numbered: u64,
    /// Since when the first change waits.
    pub(super) since: Option<Instant>,
    /// The queue was full, and later changes are missing in it: the session must end.
    pub(super) overflown: bool,
}

impl Queue {
    /// Returns the queue of a session that begins after the journal's change `numbered`.
    pub(super) fn new(numbered: u64) -> Self {
        Self {
            changes: VecDeque::new(),
            bytes: 0,
            first: 1,
            numbered,
            since: None,
            overflown: false,
        }
    }

    /// Appends a change, unless the queue is full or has been.
    pub(super) fn push(&mut self, change: CacheChange, numbered: u64, now: Instant) {
        self.overflown |= self.bytes + change.size_bytes() > BYTES_MAX;
        if !self.overflown {
            self.bytes += change.size_bytes();
            self.numbered = numbered;
            self.changes.push_back((change, numbered));
            self.since.get_or_insert(now);
        }
    }

    /// Number of the last change that was queued; if that one is missing, a number that no replica ever reaches.
    pub(super) fn last(&self) -> u64 {
        if self.overflown {
            return u64::MAX;
        }
        self.first + self.changes.len() as u64 - 1
    }

    /// Forgets changes that have been carried out.
    pub(super) fn done(&mut self, up_to: u64, now: Instant) {
        while self.first <= up_to
            && let Some((change, _)) = self.changes.pop_front()
        {
            self.bytes -= change.size_bytes();
            self.first += 1;
        }
        self.since = (!self.changes.is_empty()).then_some(now);
    }

    /// Returns the changes of the next message, and the journal's number that they reach.
    pub(super) fn batch(&self) -> (Vec<CacheChange>, u64) {
        let (mut batch, mut bytes, mut reached) = (Vec::new(), 0, self.numbered);
        for (change, numbered) in self.changes.iter().take(BATCH_CHANGES) {
            bytes += change.size_bytes();
            if bytes > BATCH_BYTES && !batch.is_empty() {
                break;
            }
            batch.push(change.clone());
            reached = *numbered;
        }
        (batch, reached)
    }
}
