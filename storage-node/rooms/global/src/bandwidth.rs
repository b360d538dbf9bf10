//! Adapts the pages and the timeouts of a link to the bandwidth to its Region (ADR 0049). Pure.

use std::time::Duration;

use stator_replication::rpc::{SMALL_BYTES_MAX, Sizer};

use crate::protocol::LONG_POLL;

const TIMEOUT_MIN: Duration = LONG_POLL.saturating_add(Duration::from_secs(10));
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(240);
/// The target is longer than a long poll, so that waiting for changes shrinks no page.
const PAGE: Sizer = Sizer::new(32 << 10, 8 << 20, LONG_POLL.saturating_add(Duration::from_secs(1)))
    .starting_at(1 << 20);

/// What a link has learned about its network.
#[derive(Debug)]
pub(crate) struct Bandwidth {
    page: Sizer,
    /// It grows too, because some pages do not shrink: those of a comparison, and those from release 0.3.
    page_timeout: Duration,
}

impl Default for Bandwidth {
    fn default() -> Self {
        Self { page: PAGE, page_timeout: TIMEOUT_MIN }
    }
}

impl Bandwidth {
    pub(crate) fn page_bytes(&self) -> usize {
        self.page.bytes()
    }

    /// Each session begins with a call without items. So only a Region that answers gets the longer timeout.
    pub(crate) fn timeout(&self, has_items: bool) -> Duration {
        if has_items { self.page_timeout } else { TIMEOUT_MIN }
    }

    /// Notes how long a call for items has taken, and their bytes if it was answered.
    pub(crate) fn note(&mut self, bytes: Option<usize>, took: Duration) {
        match bytes {
            Some(bytes) => {
                if bytes > SMALL_BYTES_MAX {
                    self.page.carried(bytes, took);
                }
                self.page_timeout =
                    (took * 3).max(self.page_timeout / 2).clamp(TIMEOUT_MIN, TIMEOUT_MAX);
            }
            None if took >= self.page_timeout => {
                self.page.failed(self.page.bytes(), took);
                self.page_timeout = (self.page_timeout * 2).min(TIMEOUT_MAX);
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds until 10 MB have crossed a network of `bytes_per_second`.
    fn seconds_for_a_backlog(bytes_per_second: u64, source_obeys: bool) -> u64 {
        let (mut bandwidth, mut left, mut elapsed) =
            (Bandwidth::default(), 10_000_000_usize, Duration::ZERO);
        while left > 0 {
            let page = left.min(if source_obeys { bandwidth.page_bytes() } else { 8 << 20 });
            let needed = Duration::from_millis(page as u64 * 1_000 / bytes_per_second);
            let arrived = (needed < bandwidth.timeout(true)).then_some(page);
            let took = needed.min(bandwidth.timeout(true));
            bandwidth.note(arrived, took);
            (left, elapsed) = (left - arrived.unwrap_or(0), elapsed + took);
            assert!(elapsed.as_secs() < 3_600, "the backlog never arrives");
        }
        elapsed.as_secs()
    }

    #[test]
    fn a_backlog_crosses_a_thin_line_also_from_an_older_release() {
        assert_eq!(seconds_for_a_backlog(250_000, true), 39);
        assert!(seconds_for_a_backlog(25_000, true) < 420);
        assert!(seconds_for_a_backlog(250_000, false) < 90);
    }
}
