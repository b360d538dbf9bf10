//! What the catalog knows of the backup store: which history has a backup or a span, and whether its files can be restored.

use super::rows::{
    BackupRow, BackupStateRow, CopyRow, DefectRow, HistoryRow, JobStateRow, LoadId, MirrorRow,
    SpanRow, StoreFaultRow, StoreRow, SubjectRow, TableId, TransferKind, TransferRow,
};
use super::{CatalogState, Table};

impl StoreRow {
    /// Returns the present history and the earlier ones, newest first.
    pub fn histories(&self) -> impl Iterator<Item = &HistoryRow> {
        std::iter::once(&self.history).chain(self.earlier.iter().rev())
    }
}

/// What a restore finds of a backup or a span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Files<'a> {
    /// No check has found anything missing or damaged.
    Complete,
    /// A check has found this defect.
    Defective(&'a DefectRow),
    /// No check has confirmed that the store has the files.
    Unverified,
}

impl Files<'_> {
    /// Whether the time from this copy of the span to the next one cannot be restored.
    #[must_use]
    pub fn breaks(self, copy: &CopyRow) -> bool {
        match self {
            Self::Complete => false,
            Self::Defective(defect) => defect.broken_copies.contains(&copy.began_millis),
            Self::Unverified => true,
        }
    }
}

impl CatalogState {
    /// Whether a backup of the table is in progress. The table must not be removed until it ends.
    pub fn is_backed_up(&self, table_id: TableId) -> bool {
        let mut backups = self.backups.values();
        backups.any(|row| row.table_id == table_id && row.state == BackupStateRow::Creating)
    }

    /// Whether a backup, a comparison or a recovery copy is reading the table. Its partitions must not merge until that ends.
    pub fn is_being_copied(&self, table: &Table) -> bool {
        let id = table.row.table_id;
        let span = self.archives.get(&id).and_then(|archive| archive.open_span());
        self.is_backed_up(id)
            || self.is_compared(id)
            || span.is_some_and(|span| span.copying_millis.is_some())
    }

    /// Whether all partitions of the table must stay in place. From format level 4 on, a copy follows splits and moves.
    pub fn is_pinned(&self, table: &Table) -> bool {
        match self.formats.level >= stator_formats::FormatLevel::PARTITION_ROWS {
            true => self.is_compared(table.row.table_id),
            false => self.is_being_copied(table),
        }
    }

    /// Whether a copy may take the table's partitions as they are: no hand-over is under way that it could not follow.
    pub fn may_begin_copy(&self, table: &Table) -> bool {
        let follows = self.formats.level >= stator_formats::FormatLevel::PARTITION_ROWS;
        let mut reshapes = table.row.extras.layout.reshapes.iter();
        reshapes.all(|row| {
            row.step == super::rows::StepRow::Preparing || (follows && row.sources.len() == 1)
        })
    }

    fn is_compared(&self, table_id: TableId) -> bool {
        self.jobs.get(&LoadId::of_restore(table_id)).is_some_and(|job| {
        matches!(job.state, JobStateRow::Done { comparison, .. } if comparison.is_running())
    })
    }

    /// Returns all exports, all imports or all bulk puts.
    pub fn transfers_of(&self, kind: TransferKind) -> impl Iterator<Item = &TransferRow> {
        self.transfers.values().map(|row| &**row).filter(move |row| row.kind() == kind)
    }

    /// The number of the history that the cluster writes.
    #[must_use]
    pub fn history_number(&self) -> u32 {
        self.store.as_ref().map_or(0, |store| store.history.number)
    }

    /// What follows the cluster's id in the name of the folder that it writes.
    #[must_use]
    pub fn history_suffix(&self) -> &str {
        self.store.as_ref().map_or("", |store| &store.history.suffix)
    }

    /// Returns why nothing may be written to the backup store. `None` if there is no fault.
    #[must_use]
    pub fn store_fault(&self) -> Option<StoreFaultRow> {
        self.store.as_ref()?.fault
    }

    /// All backups and spans, also those that are being made or removed.
    pub fn subjects(&self) -> impl Iterator<Item = SubjectRow> {
        let spans = self.archives.iter().flat_map(|(&table_id, archive)| {
            let spans = archive.spans.iter();
            spans.map(move |span| SubjectRow::Span { table_id, began_millis: span.began_millis })
        });
        spans.chain(self.backups.keys().copied().map(SubjectRow::Backup))
    }

    /// Whether the catalog has the backup, in any state, or has the span and is not removing it.
    #[must_use]
    pub fn has_subject(&self, subject: SubjectRow) -> bool {
        match subject {
            SubjectRow::Backup(id) => self.backups.contains_key(&id),
            SubjectRow::Span { table_id, began_millis } => {
                self.span(table_id, began_millis).is_some()
            }
        }
    }

    /// A span that is not being removed.
    #[must_use]
    pub fn span(&self, table_id: TableId, began_millis: u64) -> Option<&SpanRow> {
        let mut spans = self.archives.get(&table_id)?.spans.iter();
        spans.find(|span| span.began_millis == began_millis && span.removed_millis.is_none())
    }

    /// The history that has the files. `None` while the cluster has no row of its store, and so only its first history.
    #[must_use]
    pub fn history_of(&self, subject: SubjectRow) -> Option<&HistoryRow> {
        let mut histories = self.store.as_ref()?.histories();
        let millis = match subject {
            SubjectRow::Backup(id) => id.millis,
            SubjectRow::Span { began_millis, .. } => began_millis,
        };
        match self.files.get(&subject) {
            Some(row) => histories.find(|history| history.number == row.history),
            None => histories.find(|history| history.began_millis <= millis),
        }
    }

    /// Whether the subject belongs to the history that the cluster writes.
    #[must_use]
    pub fn is_in_present_history(&self, subject: SubjectRow) -> bool {
        self.history_of(subject).is_none_or(|history| history.number == self.history_number())
    }

    /// Whether the subject belongs to the cluster that this one is a clone of.
    #[must_use]
    pub fn is_inherited(&self, subject: SubjectRow) -> bool {
        let both = self.store.as_ref().zip(self.history_of(subject));
        both.is_some_and(|(store, history)| history.number < store.inherited_before)
    }

    /// Whether the files are in the folder that the cluster writes. It deletes nothing anywhere else.
    #[must_use]
    pub fn may_delete(&self, subject: SubjectRow) -> bool {
        let suffix = self.history_of(subject).map_or("", |history| &history.suffix);
        suffix == self.history_suffix() && !self.is_inherited(subject)
    }

    /// Whether a check can tell how much of the subject is restorable. A span of an earlier history ends where the files of its groups
    /// end, so the cluster must not have replaced those.
    #[must_use]
    pub fn is_verifiable(&self, subject: SubjectRow) -> bool {
        let has_lost_its_end = matches!(subject, SubjectRow::Span { .. })
            && !self.is_in_present_history(subject)
            && (self.may_delete(subject)
                || self.history_of(subject).is_some_and(|history| history.is_overwritten));
        !has_lost_its_end && !self.is_inherited(subject)
    }

    /// Returns what a restore would find of a backup or a span, according to the checks so far.
    #[must_use]
    pub fn files_of(&self, subject: SubjectRow) -> Files<'_> {
        let row = self.files.get(&subject);
        let needed = self.store.as_ref().map_or(0, |store| store.unverified_before);
        let is_checked = self.history_of(subject).is_none_or(|history| history.number >= needed)
            || row.is_some_and(|row| row.checked_in >= needed);
        let is_missing = matches!(self.store_fault(), Some(StoreFaultRow::Missing { .. }));
        if is_missing || !is_checked || !self.is_verifiable(subject) {
            return Files::Unverified;
        }
        row.and_then(|row| row.defect.as_ref()).map_or(Files::Complete, Files::Defective)
    }

    /// Why a backup that was made cannot be restored now, from either store.
    #[must_use]
    pub fn loss_of(&self, backup: &BackupRow) -> Option<&str> {
        let subject = SubjectRow::Backup(backup.id);
        let is_mirrored =
            matches!(backup.mirror, MirrorRow::Complete { .. }) && !self.is_inherited(subject);
        match self.files_of(subject) {
            _ if backup.state != BackupStateRow::Available || is_mirrored => None,
            Files::Complete => None,
            Files::Defective(defect) => Some(&defect.reason),
            Files::Unverified => Some("the backup store lacks the files of this cluster"),
        }
    }

    /// Whether the store should have files of this cluster.
    #[must_use]
    pub fn expects_files(&self) -> bool {
        let mut spans = self.archives.values().flat_map(|archive| &archive.spans);
        spans.any(|span| span.removed_millis.is_none() && !span.copies.is_empty())
            || self.backups.values().any(|row| row.state == BackupStateRow::Available)
    }
}
