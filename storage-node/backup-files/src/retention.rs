//! Which files of a table's archive nobody needs any more.
//!
//! A restore to a moment takes the newest copy that had ended by then, and all changes since that copy began. So to restore to any
//! moment from the oldest one on, the archive keeps the copy for the oldest moment, all later copies, and all changes since the first of
//! these copies.

use stator_types::Hlc;

use crate::manifest::CopyManifest;
use crate::names::ChangeFile;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;

/// A copy, which is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedCopy {
    /// The folder that has the copy's files.
    pub folder: String,
    /// The manifest that names the copy's files.
    pub manifest: CopyManifest,
}

/// The oldest moment that somebody needs: the beginning of the window, or one that a running backup, export or restore still reads.
#[must_use]
pub fn oldest(now_millis: u64, window_days: u32, held: &[Hlc]) -> Hlc {
    let window = now_millis.saturating_sub(u64::from(window_days) * DAY_MILLIS);
    held.iter().copied().chain([Hlc(window << 16)]).min().unwrap_or_default()
}

/// The copy from which a restore to `moment` begins.
#[must_use]
pub fn copy_for(copies: &[ArchivedCopy], moment: Hlc) -> Option<&ArchivedCopy> {
    let ended = copies.iter().filter(|copy| copy.manifest.ended() <= moment);
    ended.max_by_key(|copy| copy.manifest.ended())
}

/// Whether a copy has every change that is in a file of this partition.
#[must_use]
pub fn is_in_copy(copy: &CopyManifest, partition: u64, file: &ChangeFile) -> bool {
    let partitions = &copy.partitions;
    match partitions.iter().find(|copied| copied.partition == partition) {
        // The place decides and not the timestamps: without this file, the next one would seem to follow a gap.
        Some(copied) => file.through <= copied.from,
        // The partition had ended, or has begun since.
        None => partitions.iter().all(|copied| file.entry.last <= copied.began),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_table::change_log::ChangePosition;

    use super::*;
    use crate::entry::FileEntry;
    use crate::manifest::PartitionFiles;
    use crate::select::complete;

    fn at(log_index: u64) -> ChangePosition {
        ChangePosition { epoch: 1, log_index, number: 0 }
    }

    /// A copy of partition 1 that began at a place in the log, and so at the timestamp of the same number.
    fn copy(began: u64, ended: u64) -> ArchivedCopy {
        let files = PartitionFiles {
            partition: 1,
            from: at(began),
            began: Hlc(began),
            ended: Hlc(ended),
            items: Vec::new(),
            changes: Vec::new(),
        };
        ArchivedCopy {
            folder: format!("copy {began}"),
            manifest: CopyManifest { partitions: vec![files] },
        }
    }

    fn file(after: u64, through: u64) -> ChangeFile {
        let entry = FileEntry {
            path: format!("changes {after}"),
            size_bytes: 0,
            sha256: String::new(),
            items: 1,
            first: Hlc(after + 1),
            last: Hlc(through),
        };
        ChangeFile { after: at(after), through: at(through), entry }
    }

    fn files() -> Vec<ChangeFile> {
        (0..10).map(|n| file(n * 10, n * 10 + 10)).collect()
    }

    #[test]
    fn a_copy_has_the_files_that_end_before_it_began() {
        let count = |began, partition| {
            let copy = copy(began, began + 7).manifest;
            files().iter().filter(|file| is_in_copy(&copy, partition, file)).count()
        };
        assert_eq!([5, 35, 40, 65].map(|began| count(began, 1)), [0, 3, 4, 6]);
        // This partition had ended before.
        assert_eq!([5, 35].map(|began| count(began, 9)), [0, 3]);
    }

    #[test]
    fn the_window_reaches_back_to_what_somebody_still_reads() {
        let now = 40 * DAY_MILLIS;
        assert_eq!(oldest(now, 35, &[]).millis(), 5 * DAY_MILLIS);
        assert_eq!(oldest(now, 35, &[Hlc(7), Hlc(9)]), Hlc(7));
        assert_eq!(oldest(5, 35, &[]), Hlc::ZERO);
    }

    proptest! {
        #[test]
        fn a_copy_and_all_later_ones_stay_restorable(kept in 0..100_u64, later in 0..100_u64) {
            let mut changes = files();
            changes.retain(|file| !is_in_copy(&copy(kept, kept).manifest, 1, file));
            prop_assert!(complete(&changes, at(kept.max(later)), at(100)).is_ok());
        }
    }
}
