//! How long a leader waits for a follower's answer, with a link and a disk of any speed (ADR 0049).

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::planted::{self, Bug};
use crate::rpc::Link;

/// How long a follower with an ordinary disk may take to write and sync entries, beyond the time on the link.
const DISK_TIME: Duration = Duration::from_secs(1);
/// The fixed timers allow for syncs up to this time.
const ORDINARY_SYNC: Duration = Duration::from_millis(100);
/// The cap on measured syncs, so that a disk that hangs stops no timer.
const SYNC_MAX: Duration = Duration::from_millis(1_500);

/// Returns what a timer adds for a disk whose syncs take `sync_time`. It is zero for an ordinary disk.
///
/// A step of an election makes two records durable in a row, such as a vote and the first entry. Each may wait for a sync that has begun.
pub(crate) fn slow_disk_time(sync_time: Duration) -> Duration {
    if planted::has(Bug::FixedElectionTimers) {
        return Duration::ZERO;
    }
    sync_time.min(SYNC_MAX).saturating_sub(ORDINARY_SYNC) * 4
}

/// Returns how long a small call may take, and how long a peer that receives bulk data may be silent.
pub(super) fn answer_time(link: &Link) -> Duration {
    DISK_TIME + slow_disk_time(link.sync_time()) + link.round_trip().unwrap_or_default() * 2
}

/// Repeats `call` at each `interval` without cancelling the earlier ones, and returns the first result.
///
/// So a late response still counts, and the follower keeps hearing its leader despite a lost heartbeat or a long round trip.
/// Each call has a deadline, which bounds the number of calls in flight.
pub(super) async fn first_of_repeats<F: Future>(
    interval: Duration,
    call: impl Fn() -> F,
) -> F::Output {
    let mut first = std::pin::pin!(call());
    let mut repeats = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            result = &mut first => return result,
            Some(result) = repeats.next() => return result,
            () = sleep(interval) => repeats.push(call()),
        }
    }
}

/// Waits until the peer has answered nothing, not even a heartbeat, for [`answer_time`].
pub(super) async fn silence(link: &Link) {
    loop {
        let limit = answer_time(link);
        sleep(limit).await;
        if link.is_silent_for(limit) {
            return;
        }
    }
}

/// Returns the length and the sum of the longest prefix of `sizes` that fits into `limit`. The first size always counts.
pub(super) fn fitting(sizes: impl Iterator<Item = usize>, limit: usize) -> (usize, usize) {
    let (mut count, mut sum) = (0, 0);
    for size in sizes {
        if count > 0 && sum + size > limit {
            break;
        }
        (count, sum) = (count + 1, sum + size);
    }
    (count, sum)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_counts_and_a_lost_one_is_overtaken() {
        for (lost, expected) in [(0, (1, 4)), (2, (3, 6))] {
            let calls = Cell::new(0);
            let call = || {
                let number = calls.replace(calls.get() + 1) + 1;
                let takes = Duration::from_millis(if number <= lost { 9_000 } else { 500 });
                async move {
                    sleep(takes).await;
                    number
                }
            };
            let answered = first_of_repeats(Duration::from_millis(150), call).await;
            assert_eq!((answered, calls.get()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_report_of_a_slow_disk_lengthens_the_wait() {
        let link = Link::default();
        let millis = |sync_millis| {
            link.note_sync_time(Duration::from_millis(sync_millis));
            answer_time(&link).as_millis()
        };
        assert_eq!([0, 100, 1_000, u64::MAX].map(millis), [1_000, 1_000, 4_600, 6_600]);
        sleep(Duration::from_secs(4)).await;
        assert_eq!(answer_time(&link), DISK_TIME);
    }

    #[test]
    fn the_first_entry_goes_whatever_its_size() {
        assert_eq!(fitting([9, 1].into_iter(), 5), (1, 9));
        assert_eq!(fitting([2, 3, 1].into_iter(), 5), (2, 5));
    }
}
