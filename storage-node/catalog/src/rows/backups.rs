//! Rows of backups, archives and jobs. Format level 2 has added them, each kind under a prefix of its own.
//!
//! ```text
//! 0x0b | milliseconds 8 | random 4    BackupRow     a backup, until its files are removed
//! 0x0c | table id 16                  ArchiveRow    what the object store has of a table's changes
//! 0x0d | job id 16                    JobRow        work that goes on for a while, such as a restore
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_model::operations::JobId;

use super::{ComparisonRow, ContentsRow, LoadId, Row, StreamViewRow, TableId, prefixed};

const BACKUP: u8 = 0x0b;
const ARCHIVE: u8 = 0x0c;
const JOB: u8 = 0x0d;

/// Prefix of [`BackupRow`]s.
pub const BACKUP_PREFIX: &[u8] = &[BACKUP];
/// Prefix of [`ArchiveRow`]s.
pub const ARCHIVE_PREFIX: &[u8] = &[ARCHIVE];
/// Prefix of [`JobRow`]s.
pub const JOB_PREFIX: &[u8] = &[JOB];

/// The id of a backup, as in its ARN.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupIdRow {
    /// When it was requested, milliseconds since 1970.
    pub millis: u64,
    /// Distinguishes backups that were requested in one millisecond.
    pub random: u32,
}

impl From<JobId> for BackupIdRow {
    fn from(JobId { millis, random }: JobId) -> Self {
        Self { millis, random }
    }
}

impl From<BackupIdRow> for JobId {
    fn from(BackupIdRow { millis, random }: BackupIdRow) -> Self {
        Self { millis, random }
    }
}

/// A backup, from its request until its files are removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRow {
    /// The last part of the backup's ARN.
    pub id: BackupIdRow,
    /// `BackupName`.
    pub name: String,
    /// Whether a user or the cluster asked for the backup.
    pub made_by: BackupMakerRow,
    /// Whether the backup is being made, available or being removed.
    pub state: BackupStateRow,
    /// The name of the table that was backed up.
    pub table_name: String,
    /// The id of the table that was backed up.
    pub table_id: TableId,
    /// The table with all its settings: the JSON of a `TableRecord` (`storage-node/backup-files/src/manifest.rs`).
    pub table: String,
    /// Bytes of the table's items: as last counted, and of the copy when it is complete.
    pub size_bytes: u64,
    /// Number of the table's items, like the bytes.
    pub item_count: u64,
    /// When it is removed, milliseconds since 1970. `None` for never.
    pub expires_millis: Option<u64>,
    /// What the second store has of the backup.
    pub mirror: MirrorRow,
    /// How long the table's changes are recorded for the backup. It is stored as the row's extras.
    #[serde(skip)]
    pub recording: RecordingRow,
}

/// How long the changes of the table are recorded for a backup that is being made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordingRow {
    /// Until the leaders of all partitions hold the items that they copy.
    Briefly,
    /// No more. The backup's folder has all changes that belong to it.
    Over,
    /// Until all items are copied. Rows that do not say anything mean this.
    #[default]
    Throughout,
}

/// What the second object store has of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorRow {
    /// Nothing yet.
    #[default]
    Missing,
    /// All files.
    Complete {
        /// Milliseconds since 1970.
        since_millis: u64,
        /// Hash of the token in that store's `cluster.json`. Another store gets a copy of its own.
        store: u64,
    },
    /// The last attempt has failed.
    Failed {
        /// For people.
        reason: String,
        /// Milliseconds since 1970.
        since_millis: u64,
    },
}

/// `BackupType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupMakerRow {
    /// A caller of CreateBackup.
    User,
    /// The cluster, because a table with recovery was deleted.
    System,
}

/// Where a backup is in its life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStateRow {
    /// Its files are being written.
    Creating,
    /// All its files were written.
    Available,
    /// It does not exist for users any more. Its files are being removed.
    Removed {
        /// Milliseconds since 1970.
        since_millis: u64,
        /// Why it could not be made. `None` if somebody has deleted it.
        failure: Option<String>,
    },
}

/// What the object store has of a table: changes, and copies of all items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveRow {
    /// The table whose archive this is.
    pub table_id: TableId,
    /// For logs, and for the time after the table.
    pub table_name: String,
    /// Whether the table can be restored to past seconds although it has no setting for that.
    pub unasked: UnaskedRecoveryRow,
    /// Oldest first. The last one may go on.
    pub spans: Vec<SpanRow>,
}

/// Point-in-time recovery of a table that has it not switched on by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnaskedRecoveryRow {
    /// Nobody has said anything about this table.
    #[default]
    Unset,
    /// A user has switched it off. The cluster's default does not count.
    Off,
    /// By the cluster's default.
    On {
        /// Length of the recovery window.
        days: u32,
        /// Milliseconds since 1970.
        since_millis: u64,
    },
}

/// A time without a gap in the changes of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanRow {
    /// When it began, milliseconds since 1970. That names its folder.
    pub began_millis: u64,
    /// Complete copies of all items, oldest first.
    pub copies: Vec<CopyRow>,
    /// The copy that is being made. The next leader continues it under the same name.
    pub copying_millis: Option<u64>,
    /// The last timestamp to which it can be restored. `None` while it goes on.
    pub ended: Option<u64>,
    /// Hash of the settings in its `table.json`. 0 before there is one, and while it is being replaced.
    pub settings_hash: u64,
    /// When its files were removed for the first time, milliseconds since 1970. Others may still have been writing then.
    pub removed_millis: Option<u64>,
}

/// A copy of all items, made while clients were writing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRow {
    /// When it was begun, milliseconds since 1970. That names its folder.
    pub began_millis: u64,
    /// The first timestamp to which it can be restored.
    pub ended: u64,
    /// Bytes of its files.
    pub size_bytes: u64,
}

/// Work that goes on for a while, and that the next leader of the meta group continues.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct JobRow {
    /// For a restore, the id of the new table.
    pub id: LoadId,
    /// When it was requested, milliseconds since 1970.
    pub began_millis: u64,
    /// What the job does.
    pub work: JobWorkRow,
    /// Whether the job runs, has failed or is done.
    pub state: JobStateRow,
    /// The parts of the work that are done. What a part is, the work says.
    pub units_done: Vec<u64>,
    /// What these parts have put into the table.
    pub contents: ContentsRow,
}

/// What a job does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum JobWorkRow {
    /// Fills a new table. A unit is a partition of the old one.
    Restore(RestoreRow),
}

/// Whether a job runs, has failed or is done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobStateRow {
    /// The leader of the meta group works on the job.
    Running,
    /// The job has ended with a permanent error.
    Failed {
        /// For people.
        reason: String,
        /// Milliseconds since 1970.
        since_millis: u64,
    },
    /// The table is full. The row stays for a while, so that somebody can compare the table with the files.
    Done {
        /// Milliseconds since 1970.
        since_millis: u64,
        /// How far the comparison of the table with the files is.
        comparison: ComparisonRow,
    },
}

/// A restore: which files it reads, and which table it fills.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RestoreRow {
    /// The new table.
    pub table_name: String,
    /// The files that the restore reads.
    pub source: SourceRow,
    /// `SourceBackupArn`.
    pub backup_arn: Option<String>,
    /// `SourceTableArn`.
    pub table_arn: Option<String>,
    /// `RestoreDateTime`: seconds since 1970.
    pub restore_date_time: f64,
    /// Settings that the table gets when it is full.
    pub later: LaterSettingsRow,
}

/// The files that a job reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceRow {
    /// A backup of this cluster. It cannot be deleted meanwhile.
    Backup(BackupIdRow),
    /// A table of this cluster, as it was at a timestamp.
    Table {
        /// The table whose archive the job reads.
        table_id: TableId,
        /// The timestamp up to which changes are restored, inclusive.
        cut: u64,
    },
    /// The folder of a backup, or of a span of a table's archive, anywhere.
    Location {
        /// URL of the folder.
        url: String,
        /// The timestamp up to which changes are restored, inclusive.
        cut: u64,
    },
}

/// Settings that have to wait until a table is full, because they would act on its items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterSettingsRow {
    /// The view type of the stream to enable. `None` for no stream.
    pub stream: Option<StreamViewRow>,
    /// The attribute by which items expire.
    pub time_to_live: Option<String>,
    /// The recovery window to set, if the table gets point-in-time recovery.
    pub recovery_days: Option<u32>,
}

impl Row for BackupRow {
    const KIND: &'static str = "backup";
    const VERSION_WITH_EXTRAS: u8 = 2;

    fn extras(&self) -> Option<Vec<u8>> {
        self.extras_to_bytes()
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.take_extras(bytes)
    }
}

impl Row for ArchiveRow {
    const KIND: &'static str = "archive";
}

impl Row for JobRow {
    const KIND: &'static str = "job";
}

impl ArchiveRow {
    /// Creates the row of an archive without spans.
    #[must_use]
    pub fn new(table_id: TableId, table_name: &str) -> Self {
        Self {
            table_id,
            table_name: table_name.to_owned(),
            unasked: UnaskedRecoveryRow::Unset,
            spans: Vec::new(),
        }
    }

    /// The span that goes on.
    #[must_use]
    pub fn open_span(&self) -> Option<&SpanRow> {
        self.spans.last().filter(|span| span.ended.is_none())
    }

    /// Returns the span that has not ended, for changing it.
    pub fn open_span_mut(&mut self) -> Option<&mut SpanRow> {
        self.spans.last_mut().filter(|span| span.ended.is_none())
    }
}

impl SpanRow {
    /// Creates an open span without copies.
    #[must_use]
    pub fn new(began_millis: u64) -> Self {
        Self {
            began_millis,
            copies: Vec::new(),
            copying_millis: None,
            ended: None,
            settings_hash: 0,
            removed_millis: None,
        }
    }
}

/// Key of a [`BackupRow`].
pub fn backup_key(id: BackupIdRow) -> Bytes {
    let mut rest = id.millis.to_be_bytes().to_vec();
    rest.extend_from_slice(&id.random.to_be_bytes());
    prefixed(BACKUP, &rest)
}

/// Key of an [`ArchiveRow`].
pub fn archive_key(table_id: TableId) -> Bytes {
    prefixed(ARCHIVE, &table_id.0.to_be_bytes())
}

/// Key of a [`JobRow`].
pub fn job_key(job: LoadId) -> Bytes {
    prefixed(JOB, &job.0.to_be_bytes())
}

impl JobRow {
    /// Returns the restore that the job performs. Every kind of job is a restore, so it is never `None`.
    pub fn restore(&self) -> Option<&RestoreRow> {
        let JobWorkRow::Restore(restore) = &self.work;
        Some(restore)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_those_of_level_2() {
        fn hold<R: Row>() {
            let kind = format!("{} row, version {}", R::KIND, R::VERSION);
            let encode = |row: &R| row.encode().to_vec();
            stator_frozen::hold::<R>(2, &kind, encode, |bytes| R::decode(bytes).ok());
        }
        hold::<BackupRow>();
        hold::<ArchiveRow>();
        hold::<JobRow>();
    }
}
