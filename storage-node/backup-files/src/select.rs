//! Chooses the files of changes that a restore needs, and notices when one is missing.

use stator_table::change_log::ChangePosition;
use stator_types::Hlc;

use crate::names::{ChangeFile, PositionText};

/// Changes of a partition that are in no file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the changes between {after} and {through} of the partition's log are missing")]
pub struct MissingChanges {
    /// The last position in the change log before the missing changes.
    pub after: PositionText,
    /// The position at which the missing changes end, inclusive.
    pub through: PositionText,
}

/// As few files of one partition as have all its changes behind the place `from`, up to `through`.
///
/// Files may overlap: a leader that was deposed may have written changes a second time.
///
/// # Errors
/// [`MissingChanges`], the first gap.
pub fn complete(
    files: &[ChangeFile],
    from: ChangePosition,
    through: ChangePosition,
) -> Result<Vec<&ChangeFile>, MissingChanges> {
    let mut files: Vec<_> = files.iter().collect();
    files.sort_by_key(|file| (file.after, file.through));
    let mut files = files.into_iter().peekable();
    let mut chosen = Vec::new();
    let mut reached = from;
    while reached < through {
        let mut longest: Option<&ChangeFile> = None;
        while let Some(file) = files.next_if(|file| file.after <= reached) {
            if longest.is_none_or(|longest| longest.through < file.through) {
                longest = Some(file);
            }
        }
        match longest {
            Some(file) if file.through > reached => {
                reached = file.through;
                chosen.push(file);
            }
            _ => {
                let next = files.peek().map_or(through, |file| file.after.min(through));
                return Err(MissingChanges {
                    after: PositionText(reached),
                    through: PositionText(next),
                });
            }
        }
    }
    Ok(chosen)
}

/// Leaves out the files that have no change behind `began`, up to `cut`. They must be complete ([`complete`]): the order of the log is
/// not that of the timestamps, because a transaction may have an older timestamp than a write before it.
#[must_use]
pub fn between(files: Vec<&ChangeFile>, began: Hlc, cut: Hlc) -> Vec<&ChangeFile> {
    let is_needed =
        |file: &&ChangeFile| began < cut && file.entry.last > began && file.entry.first <= cut;
    files.into_iter().filter(is_needed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::FileEntry;

    fn at(log_index: u64) -> ChangePosition {
        ChangePosition { epoch: 1, log_index, number: 0 }
    }

    fn file(after: u64, through: u64) -> ChangeFile {
        let entry = FileEntry {
            path: String::new(),
            size_bytes: 0,
            sha256: String::new(),
            items: 1,
            first: Hlc(after * 10),
            last: Hlc(through * 10),
        };
        ChangeFile { after: at(after), through: at(through), entry }
    }

    fn check(
        files: &[(u64, u64)],
        wanted: (u64, u64),
        expected: Result<&[(u64, u64)], (u64, u64)>,
    ) {
        let files: Vec<_> = files.iter().map(|(after, through)| file(*after, *through)).collect();
        let chosen = complete(&files, at(wanted.0), at(wanted.1)).map(|chosen| {
            let ends = chosen.iter().map(|file| (file.after.log_index, file.through.log_index));
            ends.collect::<Vec<_>>()
        });
        let chosen = chosen.map_err(|gap| (gap.after.0.log_index, gap.through.0.log_index));
        assert_eq!(chosen, expected.map(<[_]>::to_vec), "{files:?} {wanted:?}");
    }

    #[test]
    fn overlapping_files_are_read_once() {
        check(
            &[(6, 9), (0, 3), (3, 6), (1, 5), (3, 8), (8, 9), (9, 12)],
            (2, 9),
            Ok(&[(1, 5), (3, 8), (6, 9)]),
        );
        check(&[(0, 3)], (3, 3), Ok(&[]));
        check(&[], (5, 2), Ok(&[]));
    }

    #[test]
    fn a_missing_file_is_noticed_wherever_it_was() {
        let check = |files: &[(u64, u64)], gap| check(files, (1, 9), Err(gap));
        check(&[(3, 6), (6, 9)], (1, 3));
        check(&[(0, 3), (6, 9)], (3, 6));
        check(&[(0, 3), (3, 6)], (6, 9));
        check(&[(0, 3), (11, 12)], (3, 9));
        check(&[], (1, 9));
    }

    #[test]
    fn files_outside_of_the_time_are_left_out() {
        let files = [file(0, 3), file(3, 6), file(6, 9)];
        let all = || complete(&files, at(0), at(9)).unwrap();
        let count = |began, cut| between(all(), Hlc(began), Hlc(cut)).len();
        assert_eq!(count(0, 90), 3);
        assert_eq!(count(30, 59), 1);
        assert_eq!(count(29, 60), 3);
        assert_eq!(count(35, 35), 0);
    }
}
