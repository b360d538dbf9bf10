//! Which backups are encrypted, judged by their times and by those of the keys.

use stator_admin_api::text::counted;
use stator_model::operations::stream_label;
use stator_table::keys::StorageId;

use crate::CatalogState;
use crate::rows::keys::CLUSTER_KEY_ID;
use crate::rows::{BackupStateRow, SubjectRow, TableRow};

/// Allows for skew between the clocks of two leaders of the meta group.
const SKEW_MILLIS: u64 = 5_000;

/// Whether a backup or a span began after the cluster's encryption, and so has no plain files.
pub fn began_encrypted(state: &CatalogState, subject: SubjectRow) -> bool {
    let began_millis = match subject {
        SubjectRow::Backup(id) => id.millis,
        SubjectRow::Span { began_millis, .. } => began_millis,
    };
    let row = state.keys.get(&CLUSTER_KEY_ID);
    row.is_some_and(|row| row.created_millis.saturating_add(SKEW_MILLIS) < began_millis)
}

/// Returns the time after which new backups and copies are encrypted: 0 if the cluster never had a plain table,
/// `None` if it is unencrypted.
pub fn encrypted_since_millis(state: &CatalogState) -> Option<u64> {
    let row = state.keys.get(&CLUSTER_KEY_ID)?;
    Some(if row.follows_plain_data { row.created_millis.saturating_add(SKEW_MILLIS) } else { 0 })
}

/// Names the table's backups from before encryption, with the remedy. `None` if it has none.
pub fn plain_backups_of(state: &CatalogState, table: &TableRow) -> Option<String> {
    if state.keys.get(&table.storage_id).is_some_and(|key| !key.follows_plain_data) {
        return None;
    }
    let since = encrypted_since_millis(state).unwrap_or(u64::MAX);
    let backups = Vec::from_iter(state.backups.values().filter(|row| {
        row.table_id == table.table_id
            && row.id.millis <= since
            && !matches!(row.state, BackupStateRow::Removed { .. })
    }));
    let mut found = Vec::from_iter(backups.last().map(|newest| {
        let (count, time) = (counted(backups.len(), "backup"), stream_label(newest.id.millis));
        format!(
            "Delete {count} from before encryption; the newest is {}, of {time} UTC",
            newest.name
        )
    }));
    let mut spans = state.archives.get(&table.table_id).into_iter().flat_map(|row| &row.spans);
    if spans.any(|span| {
        let oldest = span.copies.first().map_or(span.began_millis, |copy| copy.began_millis);
        span.removed_millis.is_none() && oldest <= since
    }) {
        let remedy = "Its recovery window begins before encryption: wait until that part expires, or turn off point-in-time recovery until the key is set";
        found.push(remedy.to_owned());
    }
    (!found.is_empty()).then(|| found.join(". "))
}

/// Whether new files of the table have other keys than those written at `since_millis`.
pub fn has_newer_keys(
    state: &CatalogState,
    table: StorageId,
    since_millis: u64,
    now_millis: u64,
) -> bool {
    let mut rows = [CLUSTER_KEY_ID, table].into_iter().filter_map(|id| state.keys.get(&id));
    rows.any(|row| since_millis < row.wrapped_millis && row.wrapped_millis <= now_millis)
}
