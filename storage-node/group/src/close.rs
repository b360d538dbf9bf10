//! Closing times: the leader of a group finds a timestamp at or below which nothing will be applied to the group's items any more.
//!
//! Backups and recovery end at one timestamp for all groups (ADR 0025). They may use it when every group has closed it. The leader
//! takes these steps:
//!
//! 1. It takes `top` from the group's clock.
//! 2. It waits until each latch was free once.
//! 3. It looks for the oldest lock of a transaction. The closed timestamp is just below that lock, or `top` if that is lower.
//! 4. It logs an entry in the same term. When that is applied, the timestamp is closed.
//!
//! # Why nothing at or below the closed timestamp follows
//!
//! Timestamps of items come from two places:
//!
//! - *The group's clock, under the item's latch.* That holds for single writes, expiry, and
//!   transactions whose items all lie in this group. Whoever took such a timestamp before step 1
//!   held the latch then, and the log keeps the latch until the entry is applied or never will be.
//!   So after step 2 the change is applied, or never will be. Whoever takes a timestamp after step
//!   1 gets one above `top`.
//! - *The coordinator of a transaction over several groups.* This timestamp is not below that of
//!   any lock of the transaction (`commit_hlc`), and a lock has a timestamp of the first kind. If
//!   the lock was timestamped after step 1, the changes have timestamps above `top`. Otherwise step
//!   2 has waited for it. In step 3 it is either still there, and then the closed timestamp is
//!   below it; or it was removed, and then the changes were applied in the same entry, or the
//!   transaction was aborted. A lock of an older attempt may be replaced by one with a newer
//!   timestamp; the older attempt never happens.
//!
//! The caller may leave locks out of step 3. The timestamp is then not closed for their items.
//!
//! Entries of indexes have the timestamps of their items and come later. They are not archived, and a restore makes them anew.
//!
//! Another leader may have been elected meanwhile, with a clock that is behind. Step 4 rules that out, because an entry is applied
//! only in the term in which it was evaluated. So no entry of a later leader comes before it. A later leader applies this entry
//! before it gives out timestamps, and the entry has a timestamp above `top`. Entries of earlier leaders were applied before this leader
//! evaluated anything. Two leaders never log in the same term.
//!
//! So whoever writes items in a new way has to take their timestamps from [`Replica::next_hlc`](super::replica::Replica::next_hlc) under
//! their latches, and to hand the latches to the log.

use std::time::Duration;

use stator_catalog::message::Refusal;
use stator_kit::task::boxed;
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::changes::Changes;
use super::leader::{Entry, Leader, LogTarget, Unconfirmed};
use crate::faults;
use crate::locks::Holder;

/// Pause before the leader looks again whether the transactions have ended that keep a timestamp from being closed.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A timestamp that will be closed when an entry of the same term is applied.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct Closing {
    stamp: Hlc,
    term: u64,
}

impl Closing {
    /// Returns the timestamp that is about to be closed.
    pub fn stamp(self) -> Hlc {
        self.stamp
    }

    /// Checks that closing this timestamp would not lower the one that the group has closed before.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] if the group has `closed` a later timestamp. A deposed leader may have read that of the next
    /// one. A lock from the disk may also be older than it.
    pub fn check_not_below(self, closed: Hlc) -> Result<(), Refusal> {
        if self.stamp < closed {
            tracing::warn!(%closed, proposed = %self.stamp, "refused to lower a closed timestamp");
            return Err(Refusal::NotExecuted);
        }
        Ok(())
    }

    /// Returns the log entry that closes the timestamp. Every later leader's clock starts from `hlc`, so none falls below it.
    fn entry(self, changes: Changes, hlc: Hlc) -> Entry {
        // The closed timestamp is at most an earlier reading of the clock that gave `hlc`. No input lowers that clock.
        assert!(
            self.stamp <= hlc,
            "a closed timestamp must not be newer than its log entry: {}, {hlc}",
            self.stamp
        );
        Entry { hlc: Some(hlc), ..Entry::maintenance(LogTarget::GROUP, changes) }
    }
}

impl Leader {
    /// Takes the first three steps. Only locks for which `counts` is true hold the timestamp back.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] if a write is not settled before the deadline.
    #[boxed]
    pub async fn begin_closing(
        &self,
        counts: &(dyn Fn(&Holder) -> bool + Sync),
        deadline: Instant,
    ) -> Result<Closing, Refusal> {
        let top = self.local.replica.next_hlc();
        if !faults::has(faults::Fault::LatchesIgnored) {
            self.local.settle_writes(deadline).await?;
        }
        let oldest = self.oldest_lock_of(counts)?;
        let oldest = oldest.filter(|_| !faults::has(faults::Fault::LocksIgnored));
        let stamp = oldest.map_or(top, |oldest| top.min(Hlc(oldest.0.saturating_sub(1))));
        Ok(Closing { stamp, term: self.term() })
    }

    /// Takes the first three steps, and repeats them while transactions are under way that keep `wanted` open, but not longer than
    /// `wait_max`. The group's clock must have reached `wanted`.
    ///
    /// # Errors
    /// As [`Leader::begin_closing`].
    #[boxed]
    pub async fn begin_closing_past(
        &self,
        counts: &(dyn Fn(&Holder) -> bool + Sync),
        wanted: Hlc,
        wait_max: Duration,
        deadline: Instant,
    ) -> Result<Closing, Refusal> {
        let until = Instant::now() + wait_max;
        loop {
            let closing = self.begin_closing(counts, deadline).await?;
            if closing.stamp >= wanted || Instant::now() >= until {
                return Ok(closing);
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Takes the last step: logs what `changes` makes of the timestamp, which is closed when this returns. `held` is dropped when the
    /// outcome is settled.
    ///
    /// # Errors
    /// The timestamp is not closed.
    pub async fn close<G: Send + 'static>(
        &self,
        closing: Closing,
        changes: impl FnOnce(Hlc) -> Changes,
        held: G,
        deadline: Instant,
    ) -> Result<Hlc, Refusal> {
        if closing.term != self.term() {
            return Err(Refusal::NotExecuted);
        }
        if !faults::has(faults::Fault::NothingLogged) {
            let entry = closing.entry(changes(closing.stamp), self.local.replica.next_hlc());
            self.log(entry, Unconfirmed::new(()), held, deadline).await?;
        }
        Ok(closing.stamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOSING: Closing = Closing { stamp: Hlc(5), term: 1 };

    #[test]
    fn a_closed_timestamp_may_stay_but_not_fall() {
        assert_eq!(CLOSING.check_not_below(Hlc(4)), Ok(()));
        assert_eq!(CLOSING.check_not_below(Hlc(5)), Ok(()));
        assert_eq!(CLOSING.check_not_below(Hlc(6)), Err(Refusal::NotExecuted));
    }

    #[test]
    #[should_panic(expected = "a closed timestamp must not be newer than its log entry")]
    fn closing_ahead_of_the_clock_panics() {
        let _entry = CLOSING.entry(Changes::default(), Hlc(4));
    }
}
