use stator_kit::rng::{RandomSource as _, SeededRandom};
use tokio::time::advance;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A log to which a test adds entries. The ids of its requests count from 0.
#[derive(Default)]
struct Log {
    index: RequestIndex,
    log_index: u64,
    next_id: u128,
}

impl Log {
    fn add(&mut self, requests: u128, millis: u64) {
        self.log_index += 1;
        let ids = (self.next_id..self.next_id + requests).map(RequestId);
        self.next_id += requests;
        let hlc = Hlc(millis << 16);
        self.index.add(self.log_index, hlc, ids);
        self.index.advance(self.log_index + 1, self.index.now.max(hlc));
        self.index.written();
    }
}

/// The rule as release 0.5 has it, one request at a time. Its replicas run beside ours.
#[test]
fn the_replicated_requests_are_those_that_release_0_5_remembers() {
    let random = SeededRandom::new(1);
    let mut log = Log::default();
    let mut theirs = VecDeque::new();
    let mut clock = 60_000;
    for _ in 0..400 {
        let pause_max = [10, 10, 5_000, 100_000][usize::try_from(random.below(4)).unwrap()];
        clock += random.below(pause_max);
        let millis = clock - random.below(20_000);
        let count = 1 + random.below(if log.log_index % 100 < 50 { 12_000 } else { 3 });
        let first = log.next_id;
        log.log_index += random.below(3) / 2 * random.below(20_000);
        log.add(count.into(), millis);
        theirs.extend((first..log.next_id).map(|id| (id, log.log_index, millis)));
        while let Some((_, log_index, millis)) = theirs.front() {
            let kept_for = if theirs.len() - 1 < 131_072 { 600_000 } else { 15_000 };
            let is_replaced = log_index + 131_072 <= log.log_index + 1;
            if !is_replaced && millis + kept_for >= log.index.now.millis() {
                break;
            }
            theirs.pop_front();
        }
        let (oldest, log_index, _) = theirs[0];
        assert_eq!(log.index.find_replicated(RequestId(oldest)), Some(log_index));
        assert_eq!(log.index.find_replicated(RequestId(oldest.wrapping_sub(1))), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_among_many_is_found_for_two_minutes_and_then_swept() {
    let mut log = Log::default();
    assert_eq!(log.index.begin_sweep(), Some(Sweep::All { forgotten_before: 0 }));
    log.add(1, 0);
    advance(119 * SECOND).await;
    log.add(MANY.into(), 119_000);
    assert_eq!(log.index.find_replicated(RequestId(0)), None);
    assert_eq!(log.index.find(RequestId(0)), Some(1));
    assert_eq!(log.index.begin_sweep(), None);
    advance(2 * SECOND).await;
    assert_eq!(log.index.begin_sweep(), Some(Sweep::Entries(0..2)));
    assert_eq!(log.index.find(RequestId(0)), None);
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_needs_two_entries_to_forget_all_and_then_rests() {
    let mut log = Log::default();
    log.add(2 * u128::from(MANY), 0);
    let mut added_at = Vec::new();
    for second in (20..3_600).step_by(20) {
        advance(20 * SECOND).await;
        if log.index.awaits_time() {
            log.add(1, second * 1_000);
            added_at.push(second);
        }
        log.index.begin_sweep();
    }
    assert_eq!(added_at, [20, 640]);
    assert_eq!(log.index.ids.len(), 1);
    assert!(log.index.ids.capacity() + log.index.numbers.capacity() < 100);
}

#[tokio::test(start_paused = true)]
async fn recent_requests_come_in_batches_without_old_and_unapplied_ones() {
    let mut log = Log::default();
    log.add(4, 0);
    advance(RECENT_FOR + SECOND).await;
    (0..4).for_each(|_| log.add(4, 121_000));
    let is_even = |id: RequestId| id.0.is_multiple_of(2);
    let ids = |ids: &[u128]| ids.iter().copied().map(RequestId).collect();
    assert_eq!(
        log.index.recent(0, 4, 3, is_even),
        RecentRequests { ids: ids(&[4, 6, 8, 10]), next_index: 4, is_complete: false }
    );
    assert_eq!(
        log.index.recent(4, 4, 3, is_even),
        RecentRequests { ids: ids(&[12, 14]), next_index: 5, is_complete: true }
    );
}
