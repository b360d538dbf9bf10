//! What format level 2 adds to rows of level 1.
//!
//! A row without extras is written as on level 1, so a table that uses nothing new keeps its bytes. A row with extras has the
//! next version: the fields of the version before, and then the extras ([`Row::extras`](super::Row::extras)).

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_replication::PartitionId;

use super::global::{GlobalExtras, GlobalRow};
use super::{
    BackupRow, Cuts, DroppedRow, IndexStatusRow, LayoutRow, LoadId, NodeRow, PartitionStateRow,
    RecordingRow, TableRow, TableStatusRow,
};

/// What the row of a node has since level 2.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeExtras {
    /// Where other nodes reach it: `host:port`. Founders and their successors have none unless they were given `--address`, and are
    /// found by `--peers`.
    pub address: Option<String>,
    /// The node gives its replicas to others, and then leaves the cluster.
    pub is_leaving: bool,
}

/// What the row of a table has since level 2.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableExtras {
    /// The table's changes go to the object store.
    pub archive: Option<ArchiveReaderRow>,
    /// The job that fills the table. The table is being created until the job is done.
    pub loading: Option<LoadId>,
    /// While partitions are told their readers: these differ from the readers before at most by the archive.
    pub only_archive_is_unsettled: bool,
    /// It follows the fields above, together with the cuts of all partitions, unless it is the default.
    #[serde(skip)]
    pub layout: LayoutRow,
    /// Since format level 3. It follows the layout.
    #[serde(skip)]
    pub global: Option<Box<GlobalRow>>,
}

/// The archive of a table's changes, as partitions know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveReaderRow {
    /// When the span began, milliseconds since 1970. That identifies it within the table. A span is a time without a gap in the
    /// changes (ADR 0025).
    pub span_millis: u64,
}

impl TableRow {
    /// Begins a span of the archive, or ends the archive, in a change of the catalog that makes `version`. Afterwards the
    /// partitions are told (`storage-node/rooms/tables/src/readers.rs`). The table stays active.
    pub fn set_archive(&mut self, archive: Option<ArchiveReaderRow>, version: u64) {
        if self.extras.archive == archive {
            return;
        }
        self.extras.archive = archive;
        self.renew_readers(version);
    }

    /// Makes the partitions demand the catalog `version` of their leaders. Stream and indexes stay, and the table stays active.
    pub fn renew_readers(&mut self, version: u64) {
        // If a stream or an index begins at the same time, they have not begun either.
        self.extras.only_archive_is_unsettled |= self.readers_settled;
        self.readers_version = version;
        self.readers_settled = false;
    }

    /// Notes that the catalog change that makes `version` gives the table other readers.
    pub fn unsettle_readers(&mut self, version: u64) {
        self.readers_version = version;
        self.readers_settled = false;
        self.extras.only_archive_is_unsettled = false;
        self.status = TableStatusRow::Updating;
    }

    /// Whether every partition knows the table's stream and indexes. Perhaps it does not know the archive yet.
    #[must_use]
    pub fn stream_and_indexes_are_settled(&self) -> bool {
        self.readers_settled || self.extras.only_archive_is_unsettled
    }

    /// Notes that every partition knows its readers.
    pub fn readers_are_settled(&mut self) {
        self.readers_settled = true;
        self.extras.only_archive_is_unsettled = false;
        self.become_active();
    }

    /// Notes that `job` has filled the table. Returns whether the table was waiting for it.
    pub fn is_loaded_by(&mut self, job: LoadId) -> bool {
        let is_it = self.extras.loading == Some(job);
        if is_it {
            self.extras.loading = None;
            self.become_active();
        }
        is_it
    }

    /// Ends the creation or the change of the table, unless something is left to do.
    fn become_active(&mut self) {
        if !self.readers_settled || self.extras.loading.is_some() {
            return;
        }
        if matches!(self.status, TableStatusRow::Creating | TableStatusRow::Updating) {
            self.status = TableStatusRow::Active;
        }
        for index in &mut self.global_indexes {
            if index.status == IndexStatusRow::Creating {
                index.status = IndexStatusRow::Active;
            }
        }
    }

    /// Encodes the extras, then layout and cuts, then the global part, as far as needed. `None` if the row has no extras.
    pub(super) fn extras_to_bytes(&self) -> Option<Vec<u8>> {
        let mut bytes = (self.extras != TableExtras::default()).then(|| to_bytes(&self.extras))?;
        if self.extras.layout != LayoutRow::default() || self.extras.global.is_some() {
            let cut = self.cut_partitions().filter(|row| row.cuts != Cuts::default());
            let cuts: BTreeMap<PartitionId, &Cuts> =
                cut.map(|row| (row.partition_id, &row.cuts)).collect();
            bytes.extend(to_bytes(&(&self.extras.layout, cuts)));
        }
        bytes.extend(self.global().map(to_bytes).unwrap_or_default());
        let extras = self.global().map(|global| &global.extras);
        bytes.extend(
            extras
                .filter(|extras| **extras != GlobalExtras::default())
                .map(to_bytes)
                .unwrap_or_default(),
        );
        Some(bytes)
    }

    /// Reads what `extras_to_bytes` has written into the row. `None` for other bytes.
    pub(super) fn take_extras(&mut self, bytes: &[u8]) -> Option<()> {
        let (extras, rest) = postcard::take_from_bytes(bytes).ok()?;
        self.extras = extras;
        if !rest.is_empty() {
            let ((layout, cuts), rest) =
                postcard::take_from_bytes::<(_, BTreeMap<PartitionId, Cuts>)>(rest).ok()?;
            if !rest.is_empty() {
                let (mut global, rest) = postcard::take_from_bytes::<Box<GlobalRow>>(rest).ok()?;
                if !rest.is_empty() {
                    global.extras = from_bytes(rest)?;
                }
                self.extras.global = Some(global);
            }
            self.extras.layout = layout;
            for row in self.cut_partitions_mut() {
                row.cuts = cuts.get(&row.partition_id).cloned().unwrap_or_default();
            }
        }
        Some(())
    }
}

impl DroppedRow {
    pub(super) fn extras_to_bytes(&self) -> Option<Vec<u8>> {
        if !self.resource_policies.is_empty() {
            return Some(to_bytes(&(&self.former, &self.resource_policies)));
        }
        (!self.former.is_empty()).then(|| to_bytes(&self.former))
    }

    pub(super) fn take_extras(&mut self, bytes: &[u8]) -> Option<()> {
        let rest;
        (self.former, rest) = postcard::take_from_bytes(bytes).ok()?;
        if !rest.is_empty() {
            self.resource_policies = from_bytes(rest)?;
        }
        Some(())
    }
}

impl NodeRow {
    pub(super) fn extras_to_bytes(&self) -> Option<Vec<u8>> {
        (self.extras != NodeExtras::default()).then(|| to_bytes(&self.extras))
    }

    pub(super) fn take_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.extras = from_bytes(bytes)?;
        Some(())
    }
}

impl BackupRow {
    pub(super) fn extras_to_bytes(&self) -> Option<Vec<u8>> {
        (self.recording != RecordingRow::default()).then(|| to_bytes(&self.recording))
    }

    pub(super) fn take_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.recording = from_bytes(bytes)?;
        Some(())
    }
}

impl PartitionStateRow {
    pub(super) fn extras_to_bytes(&self) -> Option<Vec<u8>> {
        self.readers.archive.as_ref().map(to_bytes)
    }

    pub(super) fn take_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.readers.archive = Some(from_bytes(bytes)?);
        Some(())
    }
}

pub(super) fn to_bytes<T: Serialize>(extras: &T) -> Vec<u8> {
    let encoded = postcard::to_extend(extras, Vec::new());
    assert!(encoded.is_ok(), "rows hold only types that postcard can write");
    encoded.unwrap_or_default()
}

/// Decodes extras. `None` if the bytes are malformed, or if some are left over.
pub(super) fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (extras, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(extras)
}

#[cfg(test)]
mod tests {
    use super::super::Row as _;
    use super::*;
    use crate::table::example::orders;

    const SPAN: ArchiveReaderRow = ArchiveReaderRow { span_millis: 5 };

    #[derive(Serialize, Deserialize)]
    struct WholeTable(TableRow, TableExtras);

    #[derive(Serialize, Deserialize)]
    struct WholePartition(PartitionStateRow, ArchiveReaderRow);

    #[test]
    fn rows_with_extras_are_those_of_level_2() {
        stator_frozen::hold::<WholeTable>(
            2,
            "table row, version 3",
            |WholeTable(row, extras)| {
                TableRow { extras: extras.clone(), ..row.clone() }.encode().to_vec()
            },
            |bytes| {
                let row = TableRow::decode(bytes).ok()?;
                let extras = row.extras.clone();
                Some(WholeTable(row, extras))
            },
        );
        stator_frozen::hold::<WholePartition>(
            2,
            "partition row, version 3",
            |WholePartition(row, archive)| {
                let mut row = row.clone();
                row.readers.archive = Some(*archive);
                row.encode().to_vec()
            },
            |bytes| {
                let row = PartitionStateRow::decode(bytes).ok()?;
                let archive = row.readers.archive?;
                Some(WholePartition(row, archive))
            },
        );
    }

    #[test]
    fn the_rows_of_reshapes_are_those_of_level_2() {
        type Layout = (LayoutRow, BTreeMap<PartitionId, Cuts>);
        stator_frozen::hold::<Layout>(2, "table row layout", to_bytes, from_bytes);
        crate::frozen::hold_row::<super::super::FormingRow>(2);
        crate::frozen::hold_row::<super::super::EndingRow>(2);
        crate::frozen::hold_row::<super::super::CoordinatorsRow>(5);
    }

    #[test]
    fn the_extras_of_a_backup_are_those_of_level_2() {
        let kinds = [("briefly", RecordingRow::Briefly), ("over", RecordingRow::Over)];
        for (name, recording) in kinds {
            let bytes = to_bytes(&recording);
            stator_frozen::hold_bytes(2, "backup row extras", name, &bytes);
            assert_eq!(from_bytes(&bytes), Some(recording));
        }
    }

    #[test]
    fn a_table_that_has_ended_its_archive_is_written_as_on_level_1() {
        let mut row = orders(1).row;
        let before = row.encode();
        row.set_archive(Some(SPAN), row.readers_version);
        assert_eq!(row.encode()[0], 3);
        assert_eq!(TableRow::decode(&row.encode()).unwrap(), row);
        row.set_archive(None, row.readers_version);
        row.readers_are_settled();
        assert_eq!(row.encode(), before);
    }

    #[test]
    fn damaged_extras_are_refused() {
        let mut row = orders(1).row;
        row.set_archive(Some(SPAN), 2);
        let bytes = row.encode();
        assert!(TableRow::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(TableRow::decode(&[&bytes[..], &[0]].concat()).is_err());
        let mut newer = bytes.to_vec();
        newer[0] = 4;
        let refused = TableRow::decode(&newer).unwrap_err().to_string();
        assert_eq!(refused, "table row has format version 4, newer than 3");
    }

    #[test]
    fn a_table_stays_active_while_its_partitions_learn_of_the_archive() {
        let mut row = orders(1).row;
        row.set_archive(Some(SPAN), 2);
        assert_eq!((row.readers_version, row.readers_settled), (2, false));
        assert_eq!(row.status, TableStatusRow::Active);
        assert!(row.stream_and_indexes_are_settled());
        // Setting an unchanged archive tells no partition.
        row.readers_are_settled();
        row.set_archive(Some(SPAN), 3);
        assert_eq!((row.readers_version, row.readers_settled), (2, true));
        // A stream is being enabled.
        row.readers_settled = false;
        row.set_archive(None, 3);
        assert!(!row.stream_and_indexes_are_settled());
    }

    #[test]
    fn a_table_that_is_being_filled_becomes_active_when_its_job_is_done() {
        let mut row = orders(1).row;
        row.status = TableStatusRow::Creating;
        row.global_indexes[0].status = IndexStatusRow::Creating;
        row.extras.loading = Some(LoadId(7));
        row.readers_are_settled();
        assert_eq!(row.status, TableStatusRow::Creating);
        assert!(!row.is_loaded_by(LoadId(8)));
        assert!(row.is_loaded_by(LoadId(7)));
        assert_eq!(row.status, TableStatusRow::Active);
        assert_eq!(row.global_indexes[0].status, IndexStatusRow::Active);
        assert_eq!(row.extras, TableExtras::default());
    }
}
