//! When a reader calls GetRecords next, and whether it has reached the tip of its shard. Pure.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tokio::time::Instant;

use super::Page;

/// Between two calls to an endpoint that does not wait for records. Lambda polls as often, and four pages a second hold more than
/// a partition can write. Faster calls would throttle the shard's other reader.
pub const POLL_EVERY: Duration = Duration::from_millis(250);
/// The interval between long polls, so that pages grow under load. It also applies to empty pages before the tip.
const FAST_POLL_EVERY: Duration = Duration::from_millis(20);
/// Between two calls at the tip of a shard that has got no permission for a long poll.
const IDLE_POLL_EVERY: Duration = Duration::from_secs(1);
/// The records and bytes from which a page is large. After a large page, a long poll is repeated without a pause.
const LARGE_PAGE: (usize, usize) = (500, 500_000);
/// An iterator that is further behind probably has records after its empty pages.
const BEHIND_MAX: SignedDuration = SignedDuration::from_secs(2);
const EMPTY_PAGES_MIN: u64 = 4;
/// Covers the four hours for which Amazon keeps a shard open.
pub const EMPTY_PAGES_MAX: u64 = 1_000;
/// The least time that an empty page is assumed to cover.
const EMPTY_PAGE_SECONDS: i64 = 15;

/// The pace of one shard's reader.
pub struct Pace {
    empty_pages: u64,
    /// The iterator is known to have passed this time.
    passed: Timestamp,
    next_call: Instant,
}

/// Where in its shard a page has left the iterator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// More records may be waiting: the page was large, or the iterator crosses a time without writes.
    Behind,
    /// The page was small, or is one of the first empty pages after a recent record.
    NearTip,
    /// Enough empty pages show that no record is waiting.
    AtTip,
}

impl Pace {
    /// Returns the pace of an iterator that has passed the time `passed`. Its first call is due now.
    pub fn new(passed: Timestamp) -> Self {
        Self { empty_pages: 0, passed, next_call: Instant::now() }
    }

    /// Returns when the next call is due.
    pub fn next_call(&self) -> Instant {
        self.next_call
    }

    /// Judges the `page` of a call that began at `asked` by the wall clock, and at `began`. It also schedules the next call.
    /// `is_closed` says that the shard is known to be closed, and `allows_wait` that the reader may use long polls.
    pub fn judge(
        &mut self,
        page: &Page,
        (asked, began): (Timestamp, Instant),
        is_closed: bool,
        allows_wait: bool,
    ) -> Place {
        if let Some(last) = page.records.last() {
            let bytes: usize = page.records.iter().map(|record| record.json.get().len()).sum();
            let is_large = page.records.len() >= LARGE_PAGE.0 || bytes >= LARGE_PAGE.1;
            self.next_call = match (page.has_waited, is_large) {
                (true, true) => began,
                (true, false) => began + FAST_POLL_EVERY,
                (false, _) => began + POLL_EVERY,
            };
            (self.empty_pages, self.passed) = (0, self.passed.max(last.created));
            return if is_large { Place::Behind } else { Place::NearTip };
        }
        self.empty_pages += 1;
        let behind = asked.duration_since(self.passed);
        let needed = if page.has_waited { 1 } else { empty_pages_at_tip(behind) };
        let is_closed = is_closed || page.next_iterator.is_none();
        let is_crossing = is_closed || needed > self.empty_pages.max(EMPTY_PAGES_MIN);
        let is_late = (is_crossing || behind > BEHIND_MAX) && self.empty_pages < EMPTY_PAGES_MAX;
        let is_fast = page.has_waited || is_late;
        self.next_call = began + if is_fast { FAST_POLL_EVERY } else { POLL_EVERY };
        if is_crossing {
            return Place::Behind;
        }
        if self.empty_pages < needed {
            return Place::NearTip;
        }
        (self.empty_pages, self.passed) = (EMPTY_PAGES_MIN, asked);
        if page.has_waited && !allows_wait {
            self.next_call = began + IDLE_POLL_EVERY;
        }
        Place::AtTip
    }
}

/// How many empty pages in a row count as the tip of an open shard, at an endpoint that does not wait for records.
///
/// Amazon answers with empty pages while an iterator crosses a time without writes, and documents no limit for them. So the number
/// grows with the time `behind` that the iterator may have to cross.
fn empty_pages_at_tip(behind: SignedDuration) -> u64 {
    let pages = u64::try_from(behind.as_secs() / EMPTY_PAGE_SECONDS).unwrap_or(0);
    (EMPTY_PAGES_MIN + pages).min(EMPTY_PAGES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_a_position_the_more_empty_pages_make_the_tip() {
        let pages = |seconds| empty_pages_at_tip(SignedDuration::from_secs(seconds));
        assert_eq!([-60, 14, 600, 86_400].map(pages), [4, 4, 44, 1_000]);
    }
}
