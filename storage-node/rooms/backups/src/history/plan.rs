//! Plans changes to the backup store's catalog row. Pure.

use std::collections::BTreeSet;

use bytes::Bytes;
use stator_backup_files::writers::{Marker, OwnMarkers};
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    ArchiveRow, HistoryCauseRow, HistoryRow, Row as _, STORE_KEY, StoreRow, archive_key,
};
use stator_core::change::Change;

use crate::archives::SpanEnds;

pub(super) fn write(row: &StoreRow) -> (Bytes, Option<Bytes>) {
    (Bytes::from_static(STORE_KEY), Some(row.encode()))
}

/// Plans the initial row. Its folder is named after the cluster's founding id.
pub(super) fn first_row(state: &CatalogState) -> Change {
    let (None, Some(cluster)) = (&state.store, &state.cluster) else { return Change::default() };
    let row = StoreRow {
        cluster_id: cluster.cluster_id,
        location: None,
        history: HistoryRow {
            number: 0,
            suffix: String::new(),
            began_millis: 0,
            cause: HistoryCauseRow::First,
            is_overwritten: false,
        },
        earlier: Vec::new(),
        markers: OwnMarkers::default(),
        reach: 0,
        fault: None,
        unverified_before: 0,
        inherited_before: 0,
    };
    Change::of_rows(vec![write(&row)], Vec::new())
}

/// The row after the store at `location` has shown only the cluster's own markers.
pub(super) fn found(row: &StoreRow, location: String, has_pending: bool, reach: u64) -> StoreRow {
    let mut next = StoreRow { location: Some(location), fault: None, ..row.clone() };
    if let Some(marker) = row.markers.pending.filter(|_| has_pending) {
        next.markers =
            OwnMarkers { floor: marker.sequence, confirmed: Some(marker), pending: None };
        next.reach = next.reach.max(reach);
    }
    next
}

/// The facts from which the row of a new history is planned.
pub(super) struct NewHistory {
    pub(super) cluster_id: u128,
    pub(super) suffix: String,
    /// Whether the folder also holds files of earlier histories. Format level 2 supports only one folder.
    pub(super) shares_folder: bool,
    pub(super) cause: HistoryCauseRow,
    pub(super) now_millis: u64,
    pub(super) marker: Marker,
    pub(super) span_ends: SpanEnds,
}

/// Begins a history, if the catalog still has the row `held`.
pub(super) fn begin(state: &CatalogState, held: &StoreRow, new: &NewHistory) -> Change {
    if state.store.as_deref() != Some(held) {
        return Change::default();
    }
    let mut writes = vec![write(&next_row(state, held, new))];
    for archive in state.archives.values() {
        let mut row = ArchiveRow::clone(archive);
        if let Some(span) = row.open_span_mut() {
            let end = new.span_ends.get(&(archive.table_id, span.began_millis));
            (span.ended, span.copying_millis) = (Some(end.copied().unwrap_or(0)), None);
        }
        // Nothing is written into these spans any more.
        row.spans.iter_mut().for_each(|span| span.settings_hash = span.settings_hash.max(1));
        if row != **archive {
            writes.push((archive_key(row.table_id), Some(row.encode())));
        }
    }
    Change::of_rows(writes, Vec::new())
}

/// Returns the store row that begins the history `new`. It drops older histories that nothing uses, except the first and the last.
/// The new history begins after every known span and backup, even if the clock is behind.
fn next_row(state: &CatalogState, held: &StoreRow, new: &NewHistory) -> StoreRow {
    let number = held.history.number + 1;
    let spans = state.archives.values().flat_map(|archive| &archive.spans);
    let times = spans.map(|span| span.began_millis).chain(state.backups.keys().map(|id| id.millis));
    let newest = times.fold(held.history.began_millis, u64::max);
    let used = state.subjects().filter_map(|subject| state.history_of(subject));
    let used: BTreeSet<u32> = used.map(|history| history.number).collect();
    let mut earlier = held.earlier.clone();
    // The first history also covers all times before the other histories.
    earlier.retain(|history| history.number == 0 || used.contains(&history.number));
    earlier.push(held.history.clone());
    for history in earlier.iter_mut().filter(|history| history.suffix == new.suffix) {
        history.is_overwritten |= new.shares_folder;
    }
    let were_missing = matches!(new.cause, HistoryCauseRow::Missing | HistoryCauseRow::OtherStore);
    StoreRow {
        cluster_id: new.cluster_id,
        location: None,
        history: HistoryRow {
            number,
            suffix: new.suffix.clone(),
            began_millis: new.now_millis.max(newest + 1),
            cause: new.cause,
            is_overwritten: false,
        },
        earlier,
        markers: OwnMarkers {
            floor: if new.shares_folder { new.marker.sequence } else { 0 },
            confirmed: None,
            pending: Some(new.marker),
        },
        reach: held.reach,
        fault: None,
        unverified_before: if were_missing { number } else { held.unverified_before },
        inherited_before: match new.cause {
            HistoryCauseRow::NewIdentity => number,
            _ => held.inherited_before,
        },
    }
}
