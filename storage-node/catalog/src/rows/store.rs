//! Rows about the backup store (ADR 0036). Release 0.2 ignores them, so nodes write them on format level 2 as well.
//!
//! ```text
//! 0x18               StoreRow    the cluster's histories, and its markers in the newest one
//! 0x19 | subject     FilesRow    where the files of a backup or a span are, and what a check has found
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_backup_files::writers::OwnMarkers;

use super::{BackupIdRow, Row, TableId, prefixed};

/// Key of the [`StoreRow`].
pub const STORE_KEY: &[u8] = &[0x18];
const FILES: u8 = 0x19;
/// Prefix of [`FilesRow`]s.
pub const FILES_PREFIX: &[u8] = &[FILES];

/// The cluster's histories in the backup store. A cluster has this row from its first write to the store on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreRow {
    /// The id of the cluster that wrote this row. `adopt-copy` gives a clone another id.
    pub cluster_id: u128,
    /// URL of the cluster's folder in the store that had the confirmed marker. `None` before the first one.
    pub location: Option<String>,
    /// The history that the cluster writes.
    pub history: HistoryRow,
    /// Earlier histories that still have backups or spans, and the one before the present one. Oldest first.
    pub earlier: Vec<HistoryRow>,
    /// The cluster's confirmed and pending markers in the history that it writes.
    pub markers: OwnMarkers,
    /// Timestamp of the newest change or copy that was written. Idle groups publish their progress until they have passed it.
    pub reach: u64,
    /// Why nothing may be written.
    pub fault: Option<StoreFaultRow>,
    /// The files of histories with lower numbers were missing once. They count only after a check.
    pub unverified_before: u32,
    /// Histories with lower numbers belong to the cluster that this one is a clone of.
    pub inherited_before: u32,
}

/// A folder in the store with one writer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRow {
    /// Identifies the history within the cluster. Later histories have greater numbers.
    pub number: u32,
    /// Follows the cluster's id in the name of the folder. It is empty on format level 2.
    pub suffix: String,
    /// Later than all spans and backups of earlier histories.
    pub began_millis: u64,
    /// Why the history began.
    pub cause: HistoryCauseRow,
    /// A later history has replaced the files of its groups, so nothing tells where its spans end.
    pub is_overwritten: bool,
}

/// Why a history began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryCauseRow {
    /// It is the cluster's first history.
    First,
    /// Another cluster wrote into the history before.
    OtherWriter,
    /// The store was emptied or rolled back.
    Missing,
    /// The nodes were given another store.
    OtherStore,
    /// The cluster is a clone, and got an id of its own.
    NewIdentity,
}

/// Why the cluster may not write into the backup store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreFaultRow {
    /// The store lacks the confirmed marker. It may come back.
    Missing {
        /// When the cluster noticed the loss, milliseconds since 1970.
        since_millis: u64,
    },
    /// Another cluster has written into the history, and this one cannot begin its own yet.
    OtherWriter,
}

/// A backup or a span, as the subject of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SubjectRow {
    /// A backup, by its id.
    Backup(BackupIdRow),
    /// A span of a table's archive.
    Span {
        /// The table whose archive has the span.
        table_id: TableId,
        /// When the span began, milliseconds since 1970.
        began_millis: u64,
    },
}

/// Where the files of a backup or a span are, and what the last check has found.
///
/// A subject without this row is in the history of its time, and was complete when it was last checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesRow {
    /// The backup or span whose files these are.
    pub subject: SubjectRow,
    /// Number of the history that has the files.
    pub history: u32,
    /// Number of the history that the cluster wrote during the check.
    pub checked_in: u32,
    /// What a restore would miss. `None` if the check found the files complete.
    pub defect: Option<DefectRow>,
}

/// What a restore would miss.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefectRow {
    /// A message that names the first affected file.
    pub reason: String,
    /// When a check found the defect, milliseconds since 1970.
    pub found_millis: u64,
    /// The check has read the files, so only another such check can clear the defect.
    pub is_in_contents: bool,
    /// Of a span: the copies that cannot be restored until the next copy, by `began_millis`.
    pub broken_copies: Vec<u64>,
    /// Of a span: the last timestamp that its files reach, if that is before its end.
    pub until: Option<u64>,
}

impl Row for StoreRow {
    const KIND: &'static str = "backup store";
}

impl Row for FilesRow {
    const KIND: &'static str = "backup files";
}

/// Key of a [`FilesRow`].
pub fn files_key(subject: SubjectRow) -> Bytes {
    let rest = match subject {
        SubjectRow::Backup(id) => {
            [&[0][..], &id.millis.to_be_bytes(), &id.random.to_be_bytes()].concat()
        }
        SubjectRow::Span { table_id, began_millis } => {
            [&[1][..], &table_id.0.to_be_bytes(), &began_millis.to_be_bytes()].concat()
        }
    };
    prefixed(FILES, &rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_those_of_level_3() {
        crate::frozen::hold_row::<StoreRow>(3);
        crate::frozen::hold_row::<FilesRow>(3);
    }
}
