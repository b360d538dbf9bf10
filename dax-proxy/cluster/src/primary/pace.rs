//! Decides when a replica is so slow that writes should go on without it.

use std::time::Duration;

use tokio::time::Instant;

/// A call that takes longer is slow. Within a Region, one takes a few milliseconds.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// A replica that was expelled as slow must answer the primary's probe in this time to join again.
pub(crate) const FAST_CALL: Duration = Duration::from_millis(50);
/// A replica is slow after this many slow calls in a row, if they also span [`SLOW_FOR`]. So one pause expels nobody.
const SLOW_CALLS: u32 = 10;
const SLOW_FOR: Duration = Duration::from_secs(3);
/// A larger message may take long on a healthy link, so it does not count.
const SMALL_BYTES: usize = 64 * 1024;

/// The current run of slow calls to one replica: when it began, and its length.
#[derive(Default)]
pub(super) struct Pace(Option<(Instant, u32)>);

impl Pace {
    /// Records a call, and returns whether the replica is slow.
    pub(super) fn is_slow_after(&mut self, bytes: usize, sent: Instant, now: Instant) -> bool {
        if now - sent <= SLOW_CALL {
            self.0 = None;
        } else if bytes <= SMALL_BYTES {
            self.0.get_or_insert((sent, 0)).1 += 1;
        }
        self.0.is_some_and(|(since, calls)| calls >= SLOW_CALLS && now - since >= SLOW_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a replica counts as slow after calls of these durations in milliseconds.
    fn is_slow(bytes: usize, calls: &[u64]) -> bool {
        let (mut pace, mut now, mut is_slow) = (Pace::default(), Instant::now(), false);
        for millis in calls {
            let sent = now;
            now += Duration::from_millis(*millis);
            is_slow |= pace.is_slow_after(bytes, sent, now);
        }
        is_slow
    }

    #[test]
    fn only_a_long_run_of_slow_small_calls_makes_a_replica_slow() {
        assert!(is_slow(100, &[200; 15]));
        assert!(!is_slow(100, &[200; 14]));
        assert!(!is_slow(100, &[500; 9]));
        assert!(!is_slow(100, &[[200; 10].as_slice(), &[5], &[200; 10]].concat()));
        assert!(!is_slow(SMALL_BYTES + 1, &[200; 100]));
    }
}
