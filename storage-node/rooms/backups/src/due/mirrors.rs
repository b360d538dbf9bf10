//! Which backups to mirror into the second store. Pure.

use stator_catalog::CatalogState;
use stator_catalog::rows::{BackupStateRow, MirrorRow};

/// Pause after a failed attempt.
const AGAIN_MILLIS: u64 = 10 * 60 * 1_000;

/// Whether to mirror a complete backup now. `second` is the mark of the second store, or `None` while that store is unusable.
pub(super) fn is_due(mirror: &MirrorRow, second: Option<u64>, now_millis: u64) -> bool {
    second.is_some_and(|present| match mirror {
        MirrorRow::Missing => true,
        MirrorRow::Complete { store, .. } => *store != present,
        MirrorRow::Failed { since_millis, .. } => {
            now_millis.saturating_sub(*since_millis) >= AGAIN_MILLIS
        }
    })
}

/// Returns the request time of the oldest complete backup that the second store lacks, in milliseconds since 1970.
pub(crate) fn unmirrored_since(state: &CatalogState, second: Option<u64>) -> Option<u64> {
    let is_mirrored = |mirror: &MirrorRow| match mirror {
        MirrorRow::Complete { store, .. } => second.is_none_or(|present| *store == present),
        MirrorRow::Missing | MirrorRow::Failed { .. } => false,
    };
    let mut backups = state.backups.values();
    let oldest =
        backups.find(|row| row.state == BackupStateRow::Available && !is_mirrored(&row.mirror));
    oldest.map(|row| row.id.millis)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use stator_catalog::rows::{BackupIdRow, BackupMakerRow, BackupRow, RecordingRow, TableId};

    use super::*;

    const NOW: u64 = 2 * AGAIN_MILLIS;

    fn check(mirror: MirrorRow, second: Option<u64>, due: bool, is_mirrored: bool) {
        assert_eq!(is_due(&mirror, second, NOW), due, "{mirror:?} {second:?}");
        let row = BackupRow {
            id: BackupIdRow { millis: 5, random: 7 },
            name: String::new(),
            made_by: BackupMakerRow::User,
            state: BackupStateRow::Available,
            table_name: String::new(),
            table_id: TableId(1),
            table: String::new(),
            size_bytes: 0,
            item_count: 0,
            expires_millis: None,
            mirror,
            recording: RecordingRow::Over,
        };
        let backups = Arc::new(BTreeMap::from([(row.id, Arc::new(row))]));
        let state = CatalogState { backups, ..CatalogState::default() };
        assert_eq!(unmirrored_since(&state, second), (!is_mirrored).then_some(5));
    }

    #[test]
    fn a_backup_is_copied_into_each_second_store_once() {
        check(MirrorRow::Missing, Some(3), true, false);
        check(MirrorRow::Missing, None, false, false);
        let complete = MirrorRow::Complete { since_millis: 9, store: 3 };
        check(complete.clone(), Some(3), false, true);
        check(complete.clone(), None, false, true);
        check(complete, Some(4), true, false);
    }

    #[test]
    fn a_backup_that_was_not_copied_gets_another_attempt_later() {
        let failed = |since_millis| MirrorRow::Failed { reason: "full".to_owned(), since_millis };
        check(failed(NOW - 1), Some(3), false, false);
        check(failed(NOW - AGAIN_MILLIS), Some(3), true, false);
    }
}
