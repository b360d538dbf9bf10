//! How fast a keyspace may be written while its compactions are behind.
//!
//! Each flush adds a run to level 0, and a compaction removes all runs there at once. Every run makes reads slower, and at 30 runs
//! fjall stops its writers for many seconds. So writers slow down early and by little, and the number of runs settles where
//! compactions keep up.

use std::time::Duration;

/// Writers slow down once level 0 has more runs than this. It can reach this number during an ordinary compaction.
pub(crate) const FREE_RUNS: usize = 10;

/// The number of runs at which writers are slowest. Fjall stops them at 30.
const RUNS_MAX: usize = 28;

/// Eighths of a memtable a second, just above [`FREE_RUNS`] and at [`RUNS_MAX`]. Each full memtable becomes a run. With the default
/// size the first is 48 MiB, more than a node receives. The second is 2 MiB, less than a compaction handles on a slow disk.
const RATE_MAX: u64 = 24;
const RATE_MIN: u64 = 1;

/// The longest pause before one batch, so that it delays no write by more than half a second.
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// How long a batch of `size_bytes` waits for a keyspace with that many runs in level 0.
pub(crate) fn pause(runs: usize, size_bytes: u64, memtable_size_bytes: u64) -> Duration {
    if runs <= FREE_RUNS {
        return Duration::ZERO;
    }
    let space = u64::try_from(RUNS_MAX.saturating_sub(runs)).unwrap_or_default();
    let all = u64::try_from(RUNS_MAX - FREE_RUNS).unwrap_or(u64::MAX);
    let eighth = memtable_size_bytes.div_ceil(8).max(1);
    let rate = (RATE_MAX * eighth * space * space / (all * all)).max(RATE_MIN * eighth);
    Duration::from_micros(size_bytes.saturating_mul(1_000_000) / rate).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_slow_down_by_little_and_before_fjall_stops_them() {
        // With smaller memtables, the same bytes make more runs.
        assert_eq!(pause(RUNS_MAX, 1 << 10, 1 << 20), pause(RUNS_MAX, 1 << 14, 1 << 24));
        let pause = |runs, size_bytes| pause(runs, size_bytes, 16 << 20);
        let of_a_megabyte = |runs| pause(runs, 1 << 20);
        assert_eq!(of_a_megabyte(FREE_RUNS), Duration::ZERO);
        let pauses: Vec<Duration> = (FREE_RUNS..=40).map(of_a_megabyte).collect();
        assert!(pauses.is_sorted());
        assert!(of_a_megabyte(FREE_RUNS + 1) < Duration::from_millis(30));
        assert!(of_a_megabyte(RUNS_MAX) >= PAUSE_MAX);
        assert!(pause(usize::MAX, u64::MAX) <= PAUSE_MAX);
        // A lone small write hardly notices.
        assert!(pause(RUNS_MAX, 2_000) <= Duration::from_millis(1));
    }
}
