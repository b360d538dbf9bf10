//! Whether a node's memory leaks.
//!
//! Without a leak, memory moves in two ways, both in step with the writes:
//! - It rises and falls with the engine's memtables. A flushed one stays in memory until the next is sealed.
//! - It rises while the block cache and the remembered requests fill, which can take the whole run.
//!
//! So [`Floors`] compares the least memory of two stretches of writes, each longer than a memtable lasts, and allows for what
//! fills between them.

use std::fmt;
use std::ops::RangeInclusive;

/// The writes of two memtables of items: 16 MiB hold some 15,000 items of 1 KB.
const STRETCH_WRITES_MIN: u64 = 32_000;

/// The most that a write adds to what fills slowly: some 100 bytes each to the block cache and the remembered requests, and 300
/// to the memtable of the system keyspace. That memtable can outlast a stretch.
const FILLED_BYTES_PER_WRITE: u64 = 512;

/// All that fills slowly: 64 MiB of block cache, 10 MiB of remembered requests in each of four groups, and that memtable.
const FILLED_MIB_MAX: u64 = 128;

/// What does not depend on the number of writes: requests in flight, and free memory that the allocator keeps.
const SLACK_MIB: u64 = 32;

/// A node's memory at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The writes that were acknowledged until then.
    pub writes: u64,
    /// The memory that the node has allocated, in MiB.
    pub allocated_mib: u64,
}

/// The least memory of one process early in a run and at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Floors {
    early_mib: u64,
    late_mib: u64,
    /// The writes from the beginning of the early stretch to that of the late one.
    writes_between: u64,
}

impl Floors {
    /// The floors of samples in their order; `None` if the run has too few writes for two stretches.
    ///
    /// A stretch is a quarter of the run, if that is long enough. The first writes do not count, because a new node has no flushed
    /// memtable yet.
    #[must_use]
    pub fn of(samples: &[Sample]) -> Option<Self> {
        let writes = samples.last()?.writes;
        let stretch = (writes / 4).max(STRETCH_WRITES_MIN);
        let early = STRETCH_WRITES_MIN..=STRETCH_WRITES_MIN + stretch;
        let late = writes.checked_sub(stretch).filter(|first| first >= early.end())?..=writes;
        let floor = |stretch: &RangeInclusive<u64>| {
            let within = samples.iter().filter(|sample| stretch.contains(&sample.writes));
            within.map(|sample| sample.allocated_mib).min()
        };
        Some(Self {
            early_mib: floor(&early)?,
            late_mib: floor(&late)?,
            writes_between: late.start() - early.start(),
        })
    }

    /// Whether the floor has risen by more than a node without a leak can need.
    #[must_use]
    pub fn is_leak(self) -> bool {
        self.late_mib > self.allowed_mib()
    }

    /// The highest late floor that is no leak.
    fn allowed_mib(self) -> u64 {
        let filled_mib = (self.writes_between * FILLED_BYTES_PER_WRITE) >> 20;
        self.early_mib + filled_mib.min(FILLED_MIB_MAX) + SLACK_MIB
    }
}

impl fmt::Display for Floors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { early_mib, late_mib, writes_between } = self;
        let allowed = self.allowed_mib();
        write!(f, "{early_mib} early, {late_mib} after {writes_between} writes, {allowed} allowed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store_soak::vitals::Growth;

    const SHORT_RUN: u64 = 200_000;
    const LONG_RUN: u64 = 5_000_000;

    /// The memory of a node without a leak: two memtables that begin `phase` writes into their cycles, and caches that fill.
    fn sawtooth_mib(writes: u64, phase: u64) -> u64 {
        let tooth = |period, height| (writes + phase) % period * height / period;
        100 + tooth(15_000, 36) + tooth(110_000, 25) + ((writes * 150) >> 20).min(104)
    }

    /// Whether a run counts as a leak, for each of many phases, if every write leaves `leaked_bytes` behind.
    fn verdicts(run_writes: u64, leaked_bytes: u64) -> Vec<bool> {
        let is_leak = |phase| {
            let sample = |writes| Sample {
                writes,
                allocated_mib: sawtooth_mib(writes, phase) + ((writes * leaked_bytes) >> 20),
            };
            let samples: Vec<_> = (0..=run_writes).step_by(500).map(sample).collect();
            Floors::of(&samples).unwrap().is_leak()
        };
        (0..110_000).step_by(3_700).map(is_leak).collect()
    }

    #[test]
    fn a_sawtooth_is_no_leak_wherever_the_run_begins_and_ends() {
        for run_writes in [96_000, 137_000, SHORT_RUN, 430_000, 1_000_000, LONG_RUN] {
            assert!(!verdicts(run_writes, 0).contains(&true), "{run_writes}");
        }
    }

    #[test]
    fn a_leak_below_a_sawtooth_is_found_and_a_longer_run_finds_a_smaller_one() {
        assert!(!verdicts(SHORT_RUN, 1_000).contains(&false));
        assert!(!verdicts(LONG_RUN, 32).contains(&false));
    }

    /// This is why memory is not judged like the other vitals.
    #[test]
    fn a_few_samples_of_a_sawtooth_can_look_like_growth() {
        let grows = |phase| {
            let few: Vec<_> = (0..12).map(|at| sawtooth_mib(90_000 + at * 12_000, phase)).collect();
            !Growth::of(&few).unwrap().is_flat(32)
        };
        assert!((0..330_000).step_by(1_000).any(grows));
    }

    #[test]
    fn a_run_with_few_writes_is_not_judged() {
        let samples = [40_000, 95_999].map(|writes| Sample { writes, allocated_mib: 100 });
        assert_eq!(Floors::of(&samples), None);
        assert_eq!(Floors::of(&[]), None);
    }
}
