//! Derives the pending work for exports, imports and bulk puts from the catalog. Pure.

use stator_catalog::CatalogState;
use stator_catalog::rows::{
    BackupIdRow, TableId, TransferKind, TransferRow, TransferStateRow, TransferWorkRow,
};
use stator_types::Hlc;

use crate::due::Work;
use crate::source::last_of;
use crate::window::cut_at;

const ANY: BackupIdRow = BackupIdRow { millis: 0, random: 0 };
/// Maps each kind of transfer to its kind of [`Work`].
pub(crate) const TRANSFERS: [(TransferKind, Work); 3] = [
    (TransferKind::Export, Work::Export(ANY)),
    (TransferKind::Import, Work::Import(ANY)),
    (TransferKind::BulkPut, Work::BulkPut(ANY)),
];

/// How long a transfer is listed after its end, as in DynamoDB.
const LISTED_MILLIS: u64 = 90 * 24 * 60 * 60 * 1_000;
/// Above this many transfers, the oldest finished ones expire early, because every node holds all rows in memory.
const LISTED_MAX: usize = 10_000;

/// Returns the work that is due for transfers: running the unfinished ones, and forgetting ended ones that are too old or too many.
pub(crate) fn due_transfers(state: &CatalogState, now_millis: u64) -> impl Iterator<Item = Work> {
    let superfluous = state.transfers.len().saturating_sub(LISTED_MAX);
    state.transfers.values().enumerate().filter_map(move |(index, row)| match row.state {
        TransferStateRow::Running | TransferStateRow::Cancelling => Some(match row.kind() {
            TransferKind::Export => Work::Export(row.id),
            TransferKind::Import => Work::Import(row.id),
            TransferKind::BulkPut => Work::BulkPut(row.id),
        }),
        TransferStateRow::Ended { at_millis, .. } => {
            let is_over = at_millis.saturating_add(LISTED_MILLIS) < now_millis;
            (is_over || index < superfluous).then_some(Work::ForgetTransfer(row.id))
        }
    })
}

/// The range of timestamps that an export covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    /// An incremental export has what was written after this timestamp.
    pub since: Option<Hlc>,
    /// The export includes no write after this timestamp.
    pub cut: Hlc,
}

impl Period {
    /// Returns `None` if the transfer is not an export.
    pub fn of(row: &TransferRow) -> Option<Self> {
        // An incremental export includes its start time and excludes its end time.
        let before = |time: f64| last_of(cut_at(time).millis().saturating_sub(1));
        match row.work {
            TransferWorkRow::Export { from: None, to } => {
                Some(Self { since: None, cut: cut_at(to) })
            }
            TransferWorkRow::Export { from: Some(from), to } => {
                Some(Self { since: Some(before(from)), cut: before(to) })
            }
            _ => None,
        }
    }
}

/// Returns the earliest timestamp that each running export reads from the table's archive.
pub(crate) fn exported_moments(
    state: &CatalogState,
    table_id: TableId,
) -> impl Iterator<Item = Hlc> {
    let is_reading = move |row: &&TransferRow| row.table_id == table_id && !row.has_ended();
    let periods = state.transfers_of(TransferKind::Export).filter(is_reading);
    periods.filter_map(Period::of).map(|period| period.since.unwrap_or(period.cut))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const NOW: u64 = 1_700_000_000_000;

    fn row(millis: u64, work: TransferWorkRow, ended: Option<u64>) -> TransferRow {
        TransferRow {
            id: BackupIdRow { millis, random: 1 },
            table_name: "orders".to_owned(),
            table_id: TableId(1),
            request: String::new(),
            token: None,
            work,
            state: ended.map_or(TransferStateRow::Running, |at_millis| TransferStateRow::Ended {
                at_millis,
                failure: None,
                was_cancelled: false,
            }),
            done: Default::default(),
            seen: Default::default(),
        }
    }

    fn state(rows: Vec<TransferRow>) -> CatalogState {
        let rows = rows.into_iter().map(|row| (row.id, Arc::new(row)));
        CatalogState { transfers: Arc::new(rows.collect()), ..CatalogState::default() }
    }

    #[test]
    fn transfers_run_until_they_end_and_are_listed_for_a_while() {
        let import = |millis, ended| row(millis, TransferWorkRow::Import, ended);
        let state = state(vec![
            import(1, Some(NOW - LISTED_MILLIS - 1)),
            import(2, Some(NOW - LISTED_MILLIS)),
            import(3, None),
        ]);
        let id = |millis| BackupIdRow { millis, random: 1 };
        let due: Vec<_> = due_transfers(&state, NOW).collect();
        assert_eq!(due, [Work::ForgetTransfer(id(1)), Work::Import(id(3))]);
    }

    #[test]
    fn a_running_export_keeps_the_files_from_its_first_moment_on() {
        let export =
            |millis, from, ended| row(millis, TransferWorkRow::Export { from, to: 9.0 }, ended);
        let state = state(vec![
            export(1, None, None),
            export(2, Some(5.0), None),
            export(3, None, Some(1)),
        ]);
        let moments: Vec<u64> = exported_moments(&state, TableId(1)).map(Hlc::millis).collect();
        assert_eq!(moments, [9_000, 4_999]);
        assert_eq!(exported_moments(&state, TableId(2)).count(), 0);
    }
}
