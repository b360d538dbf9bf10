//! Which requests a replica remembers, and in which log entry each took effect.
//!
//! Memory holds only the log index of each request, and [`super::remembered`] has its outcome.
//! Nearly every question is about a request that is not remembered, and such a question costs no
//! read.
//!
//! A request is remembered while one of two rules holds:
//!
//! - It is *replicated*: all replicas skip a second command with its id. The log alone decides
//!   that, and neither this node's clock nor its restarts (invariant 4). Every release has the same
//!   rule, so it cannot change within a format level. Under load it covers only seconds.
//! - It is *recent*: this replica has applied it within [`RECENT_FOR`]. A leader logs no second
//!   command for such a request. Replicas need not agree on this rule, because it decides nothing
//!   when an entry is applied.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use stator_kit::collections::SeededHashMap;
use stator_types::Hlc;
use tokio::time::Instant;

use super::remembered::RING_ENTRIES;
use crate::ids::RequestId;

/// How long a request is remembered at any load. It covers the default retries of all SDKs.
pub(crate) const RECENT_FOR: Duration = Duration::from_secs(120);

/// How long a request is replicated, by the times in the log, unless its entry leaves the ring.
const REPLICATED_FOR: Duration = Duration::from_secs(600);

/// The same for a request that has [`MANY`] newer ones: three times the deadline of a request.
const REPLICATED_FOR_IF_MANY: Duration = Duration::from_secs(15);
const MANY: u64 = RING_ENTRIES as u64;

/// How far the times of entries may run against the order of the log: a transaction commits with an
/// earlier time than the writes that its group has logged since.
const OUT_OF_ORDER_MAX: Duration = Duration::from_secs(60);

/// The most requests that one call of [`RequestIndex::recent`] looks at, while it holds the lock.
const SCANNED_MAX: u64 = 65_536;

/// The remembered requests of one replica. They are numbered in the order of the log.
#[derive(Debug, Default)]
pub(crate) struct RequestIndex {
    /// Numbers by [`short`] ids. Of two requests with one short id, this finds the later.
    numbers: SeededHashMap<u64, u64>,
    /// The oldest first.
    ids: VecDeque<RequestId>,
    /// The number of the first of `ids`.
    first: u64,
    /// The log entries of `ids`, the oldest first.
    entries: VecDeque<AppliedEntry>,
    /// The number of the oldest replicated request.
    replicated_from: u64,
    /// The same as of the last entry that the engine has. A restart needs the rows from here on.
    written_from: u64,
    /// The latest time in the log.
    now: Hlc,
    /// All entries before this log index are forgotten.
    forgotten_before: u64,
    /// The rows before this log index are deleted. `None` until the first sweep.
    swept_before: Option<u64>,
}

/// A log entry in which requests took effect.
#[derive(Debug)]
struct AppliedEntry {
    log_index: u64,
    hlc: Hlc,
    /// When this replica applied the entry, or else when it started.
    applied_at: Instant,
    /// The number after that of its last request.
    end: u64,
}

/// Some recent requests of a group, in the order of the log.
#[derive(Debug, PartialEq, Eq)]
pub struct RecentRequests {
    /// The requests that the caller has selected.
    pub ids: Vec<RequestId>,
    /// The log index at which the next call goes on.
    pub next_index: u64,
    /// Whether no applied entry is left.
    pub is_complete: bool,
}

/// The rows that a sweep looks at.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Sweep {
    /// All rows, because an earlier process or another node has written them.
    All { forgotten_before: u64 },
    /// The rows of the entries that were forgotten since the last sweep.
    Entries(Range<u64>),
}

impl RequestIndex {
    /// Returns an empty index that has forgotten all entries before `log_index`.
    pub(crate) fn starting_at(log_index: u64) -> Self {
        Self { forgotten_before: log_index, ..Self::default() }
    }

    /// Adds the requests that took effect in the entry at `log_index`.
    pub(crate) fn add(
        &mut self,
        log_index: u64,
        hlc: Hlc,
        ids: impl IntoIterator<Item = RequestId>,
    ) {
        for id in ids {
            let number = self.end();
            self.numbers.insert(short(id), number);
            self.ids.push_back(id);
        }
        let end = self.end();
        self.entries.push_back(AppliedEntry { log_index, hlc, applied_at: Instant::now(), end });
    }

    /// Ends the replication of the requests that are too old for a command at `log_index`, in a
    /// group whose latest time is `now`. It begins with the oldest, and stops at the first that
    /// stays.
    pub(crate) fn advance(&mut self, log_index: u64, now: Hlc) {
        self.now = now;
        let have_many_later = self.end().saturating_sub(MANY);
        for entry in self.entries.range(self.position_of(self.replicated_from)..) {
            let age = age(entry.hlc, now);
            let has_left_ring = entry.log_index + u64::from(RING_ENTRIES) <= log_index;
            let ended_before = if has_left_ring || age > REPLICATED_FOR {
                entry.end
            } else if age > REPLICATED_FOR_IF_MANY {
                entry.end.min(have_many_later)
            } else {
                0
            };
            self.replicated_from = self.replicated_from.max(ended_before);
            if self.replicated_from < entry.end {
                break;
            }
        }
    }

    /// Notes that the engine has all entries so far, and forgets what neither rule keeps.
    pub(crate) fn written(&mut self) {
        self.written_from = self.replicated_from;
        self.forget();
    }

    /// Returns the log index of the entry that may have `request`. The row says whether it does.
    pub(crate) fn find(&self, request: RequestId) -> Option<u64> {
        self.log_index_of(*self.numbers.get(&short(request))?)
    }

    /// As [`Self::find`], for the decision that all replicas must take alike.
    pub(crate) fn find_replicated(&self, request: RequestId) -> Option<u64> {
        let number = *self.numbers.get(&short(request))?;
        self.log_index_of(number).filter(|_| number >= self.replicated_from)
    }

    /// Returns the recent entry whose place in the ring the entry at `log_index` takes.
    pub(crate) fn replaced_by(&self, log_index: u64) -> Option<u64> {
        let replaced = log_index.checked_sub(RING_ENTRIES.into())?;
        let at = self.entries.binary_search_by_key(&replaced, |entry| entry.log_index).ok()?;
        self.entries.get(at).filter(|entry| self.is_recent(entry)).map(|_| replaced)
    }

    /// Returns the next recent requests of the entries `from..=applied` that `is_wanted` selects.
    /// It ends with the entry that brings their number to `count_max`.
    pub(crate) fn recent(
        &self,
        from: u64,
        applied: u64,
        count_max: usize,
        is_wanted: impl Fn(RequestId) -> bool,
    ) -> RecentRequests {
        let start = self.entries.partition_point(|entry| entry.log_index < from);
        let before = start.checked_sub(1).and_then(|at| self.entries.get(at));
        let first = before.map_or(self.first, |entry| entry.end);
        let mut next = first;
        let mut ids = Vec::new();
        for entry in self.entries.range(start..).take_while(|entry| entry.log_index <= applied) {
            if ids.len() >= count_max || next - first >= SCANNED_MAX {
                return RecentRequests { ids, next_index: entry.log_index, is_complete: false };
            }
            if self.is_recent(entry) {
                let own = self.ids.range(self.offset_of(next)..self.offset_of(entry.end));
                ids.extend(own.copied().filter(|id| is_wanted(*id)));
            }
            next = entry.end;
        }
        RecentRequests { ids, next_index: applied + 1, is_complete: true }
    }

    /// Whether a new entry would end the replication of requests, only by its later time.
    ///
    /// The log of an idle group stands still, and so does its time. That entry is itself
    /// remembered, so one request does not count.
    pub(crate) fn awaits_time(&self) -> bool {
        let later = (self.end() - self.replicated_from).saturating_sub(1);
        let is_idle = |newest: &AppliedEntry| newest.applied_at.elapsed() > replicated_for(later);
        later > 0 && self.entries.back().is_some_and(is_idle)
    }

    /// Forgets what neither rule keeps, frees its memory, and returns the rows to delete.
    pub(super) fn begin_sweep(&mut self) -> Option<Sweep> {
        self.forget();
        if self.ids.len() < self.ids.capacity() / 4 {
            self.numbers.shrink_to(2 * self.numbers.len());
            self.ids.shrink_to(2 * self.ids.len());
            self.entries.shrink_to(2 * self.entries.len());
        }
        let forgotten_before = self.forgotten_before;
        match self.swept_before.replace(forgotten_before) {
            None => Some(Sweep::All { forgotten_before }),
            Some(from) => {
                (from < forgotten_before).then_some(Sweep::Entries(from..forgotten_before))
            }
        }
    }

    fn forget(&mut self) {
        while let Some(oldest) = self.entries.front()
            && oldest.end <= self.written_from
            && !self.is_recent(oldest)
        {
            let count = self.offset_of(oldest.end);
            self.forgotten_before = oldest.log_index + 1;
            self.entries.pop_front();
            for id in self.ids.drain(..count) {
                if self.numbers.get(&short(id)) == Some(&self.first) {
                    self.numbers.remove(&short(id));
                }
                self.first += 1;
            }
        }
    }

    /// Both clocks must call an entry recent, so that neither can fill the memory. The log's time
    /// stands still after a clock was set back, and a replica that catches up applies hours of it
    /// in minutes.
    fn is_recent(&self, entry: &AppliedEntry) -> bool {
        age(entry.hlc, self.now) <= RECENT_FOR + OUT_OF_ORDER_MAX
            && entry.applied_at.elapsed() <= RECENT_FOR
    }

    /// Returns the number of the next request.
    fn end(&self) -> u64 {
        self.first + self.ids.len() as u64
    }

    /// Returns the position of the request `number` in `ids`.
    fn offset_of(&self, number: u64) -> usize {
        usize::try_from(number - self.first).expect("the ids are in memory")
    }

    /// Returns the position in `entries` of the entry with the request `number`.
    fn position_of(&self, number: u64) -> usize {
        self.entries.partition_point(|entry| entry.end <= number)
    }

    fn log_index_of(&self, number: u64) -> Option<u64> {
        self.entries.get(self.position_of(number)).map(|entry| entry.log_index)
    }
}

/// Whether an entry with the time `hlc`, or one before it in the log, may still be remembered.
/// `later` is the number of requests after it.
pub(super) fn may_follow_remembered(hlc: Hlc, later: usize, now: Hlc) -> bool {
    age(hlc, now) <= replicated_for(later as u64).max(RECENT_FOR) + OUT_OF_ORDER_MAX
}

/// Returns how long a request is replicated that has `later` newer ones.
fn replicated_for(later: u64) -> Duration {
    if later < MANY { REPLICATED_FOR } else { REPLICATED_FOR_IF_MANY }
}

fn age(hlc: Hlc, now: Hlc) -> Duration {
    Duration::from_millis(now.millis().saturating_sub(hlc.millis()))
}

/// Returns the low half of an id, which is random.
fn short(request: RequestId) -> u64 {
    u64::try_from(request.0 & u128::from(u64::MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests;
