//! When a tree is compacted for its tombstones, and how much disk space its compactions need.

use lsm_tree::{AbstractTree as _, AnyTree, Table};

/// Fewer tombstones than this are not worth a compaction. While the disk has space, this is what a scan passes over within
/// milliseconds. While it has not, this is just more than the compactions themselves leave.
const TOMBSTONES_MIN: u64 = 20_000;
const TOMBSTONES_MIN_IF_SHORT: u64 = 8;

/// A keyspace is compacted when its ratio of rows to tombstones falls to this. A compaction may rewrite the whole keyspace, so it
/// should follow a number of deletions in proportion. On a disk that is short of space, fewer are enough.
const ROWS_PER_TOMBSTONE: u64 = 4;
const ROWS_PER_TOMBSTONE_IF_SHORT: u64 = 1_000;

/// The size of a file, and of the first level below level 0. The level may exceed its size, which is included.
pub(crate) const FILE_SIZE_BYTES: u64 = 64 << 20;
pub(crate) const LEVEL_SIZE_BYTES: u64 = 320 << 20;

/// Whether to compact a keyspace for its tombstones. `is_short` is set while the disk is short of space.
pub(crate) fn is_due(tombstones: u64, rows: u64, is_short: bool) -> bool {
    let (least, share) = if is_short {
        (TOMBSTONES_MIN_IF_SHORT, ROWS_PER_TOMBSTONE_IF_SHORT)
    } else {
        (TOMBSTONES_MIN, ROWS_PER_TOMBSTONE)
    };
    tombstones >= least && tombstones.saturating_mul(share) >= rows
}

/// Returns the tombstones that a finished reclaim has left in `tree`. They are no reason for another one.
///
/// Level 0 does not count: its tables were flushed during the reclaim, so the rows that they delete still take disk space.
pub(crate) fn tombstones_left(tree: &AnyTree) -> u64 {
    let version = tree.current_version();
    let runs = version.iter_levels().skip(1).flat_map(|level| level.iter());
    runs.flat_map(|run| run.iter()).map(Table::tombstone_count).sum()
}

/// The bytes that the largest of the next compactions writes before it removes its input, estimated from the sizes of the
/// levels.
///
/// One compaction takes all of level 0 and the next level, which compactions keep near 256 MiB. The others take about one file of a
/// level and the files that overlap it in the next, estimated from the proportion of both levels.
pub(crate) fn compaction_size_bytes(levels: &[u64]) -> u64 {
    let (first, lower) = levels.split_first().unwrap_or((&0, &[]));
    let filled: Vec<u64> = lower.iter().copied().filter(|size| *size > 0).collect();
    let next = filled.first().copied().unwrap_or_default();
    let of_the_first = first.saturating_add(next.min(LEVEL_SIZE_BYTES));
    let of_a_file = filled.windows(2).map(|levels| match levels {
        [upper, lower] => {
            let overlapping = FILE_SIZE_BYTES.saturating_mul(lower / upper + 2);
            FILE_SIZE_BYTES.min(*upper) + overlapping.min(*lower)
        }
        _ => 0,
    });
    of_a_file.fold(of_the_first, u64::max)
}

/// Counts the failed compactions of a keyspace in a row. Each fills the disk for a while, so they are retried more and more rarely.
#[derive(Clone, Copy, Default)]
pub(crate) struct Trouble {
    failures: u32,
    /// The number of looks to skip.
    resting: u32,
}

impl Trouble {
    pub(crate) fn add(&mut self) {
        self.failures += 1;
        self.resting = 1 << self.failures.min(10);
    }

    /// Whether to skip this look.
    pub(crate) fn rests(&mut self) -> bool {
        let rests = self.resting > 0;
        self.resting = self.resting.saturating_sub(1);
        rests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_for_a_compaction_follows_the_sizes_of_the_levels() {
        let of = |levels: &[u64]| {
            let levels: Vec<u64> = levels.iter().map(|size| size << 20).collect();
            compaction_size_bytes(&levels) >> 20
        };
        assert_eq!(of(&[0; 7]), 0);
        assert_eq!(of(&[64, 0, 0, 0, 0, 0, 200]), 264);
        assert_eq!(of(&[64, 0, 0, 0, 0, 256, 500]), 320);
        // A large store: a file, and twelve that overlap it.
        assert_eq!(of(&[16, 0, 0, 0, 250, 2_500, 25_000]), 832);
    }

    #[test]
    fn what_fails_again_and_again_becomes_rare() {
        let mut trouble = Trouble::default();
        let mut looks = Vec::new();
        for look in 0..20 {
            if !trouble.rests() {
                looks.push(look);
                trouble.add();
            }
        }
        assert_eq!(looks, [0, 3, 8, 17]);
    }

    #[test]
    fn a_keyspace_is_compacted_for_many_tombstones_only() {
        assert!(!is_due(TOMBSTONES_MIN - 1, 0, false));
        assert!(is_due(TOMBSTONES_MIN, 4 * TOMBSTONES_MIN, false));
        assert!(!is_due(TOMBSTONES_MIN, 4 * TOMBSTONES_MIN + 1, false));
        assert!(is_due(8, 8_000, true));
        assert!(!is_due(8, 8_001, true) && !is_due(7, 7, true));
    }
}
