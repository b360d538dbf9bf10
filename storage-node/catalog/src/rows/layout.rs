//! What the catalog says about partitions that split, move and merge, and about groups that form and end (ADR 0032 and 0033).
//! Format level 2 has added it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{Epoch, GroupId, NodeId, PartitionId};
use stator_table::keys::StorageId;
use stator_types::Hlc;

use super::{
    ArchiveReaderRow, IndexStatusRow, PartitionRow, ReadersRow, Row, StreamRow, TableRow,
    TableStatusRow,
};

/// Key of the [`FormingRow`].
pub const FORMING_KEY: &[u8] = &[0x11];
/// Prefix of [`EndingRow`]s.
pub const ENDING_PREFIX: &[u8] = &[0x12];

/// Key of the [`CoordinatorsRow`].
pub const COORDINATORS_KEY: &[u8] = &[0x15];

/// Key of an [`EndingRow`].
pub fn ending_key(group_id: GroupId) -> Bytes {
    [ENDING_PREFIX, &group_id.0.to_be_bytes()].concat().into()
}

/// Bounds of a partition that lie between the items of one partition key.
///
/// Each is a *position*: a key without its storage id. So it begins with the hash.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cuts {
    /// The first position. It has the first hash of the partition.
    pub from: Option<Bytes>,
    /// The first position of the next partition. It has the last hash of this one.
    pub before: Option<Bytes>,
}

/// The history of the partitions of a table and of its global indexes. The default stands for none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutRow {
    /// The greatest epoch that was given to a migration. Zero before the first one.
    pub epoch: Epoch,
    /// When a partition was last split, milliseconds since 1970.
    pub split_millis: u64,
    /// The splits, moves and merges that are under way. Below format level 4 there is at most one, so the bytes are those of an `Option`.
    pub reshapes: Vec<ReshapeRow>,
    /// The partitions that serve no more, while their groups still have something of them.
    pub former: Vec<FormerRow>,
}

/// A split, move or merge that is under way: successors take the keys of sources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshapeRow {
    /// Of the table or global index.
    pub storage_id: StorageId,
    /// One partition, or two neighbours in one group.
    pub sources: Vec<PartitionRow>,
    /// One or two partitions, in one group. A migration has exactly one, in a new epoch.
    pub successors: Vec<PartitionRow>,
    /// How far the reshape is.
    pub step: StepRow,
    /// Known from the first [`StepRow::HandingOver`] on.
    pub heritage: HeritageRow,
}

/// How far a split, move or merge is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepRow {
    /// The sources serve. Their items may be migrating.
    Preparing,
    /// The leader of the sources may end them.
    HandingOver,
    /// The leader of the sources may no longer end them, but perhaps it already has.
    Withdrawing,
}

/// Who reads the changes of the sources when they end. The successors begin with the same readers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeritageRow {
    /// Without the archive, for which that row has no place.
    readers: ReadersRow,
    archive: Option<ArchiveReaderRow>,
    /// The newest stream of the table, enabled or not.
    pub last_stream_millis: Option<u64>,
}

/// A partition that serves no more, while its group still has something of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerRow {
    /// The partition's id, keys and group.
    pub partition: PartitionRow,
    /// The partitions that took its keys. None if it was a migration target that never served.
    pub successors: Vec<PartitionId>,
    /// All its changes have earlier timestamps, and all those of its successors later ones.
    pub ended: u64,
    /// The span of the archive that gets its last changes.
    pub span_millis: Option<u64>,
    /// It may have records of this stream and of earlier ones.
    pub last_stream_millis: Option<u64>,
    /// What the group still has of the partition.
    pub state: FormerStateRow,
}

/// What a group still has of a former partition. The states follow each other in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FormerStateRow {
    /// Changes may still wait for the backup store.
    Recording,
    /// None wait. The files in the store may still name its group.
    Archived,
    /// Only records of streams are left.
    Closed,
}

/// A new replica group that has had no leader yet, as far as the catalog knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormingRow {
    /// The new group.
    pub group_id: GroupId,
    /// Its first voters. Each may begin it.
    pub founders: Vec<NodeId>,
}

impl Row for FormingRow {
    const KIND: &'static str = "forming group";
}

/// A replica group that gets no more partitions. It has ended once its `GroupRow` is gone. This row stays for ever.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndingRow {
    /// The group that is ending or has ended.
    pub group_id: GroupId,
}

impl Row for EndingRow {
    const KIND: &'static str = "ending group";
}

/// The groups that coordinate transactions with a token (ADR 0099). Without this row, the founding groups do. Since format level 5.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorsRow {
    /// Counts the changes of `groups`.
    pub generation: u64,
    /// In the order of their ids. Never empty.
    pub groups: Vec<GroupId>,
    /// The groups of the generation before, for as long as they may have the record of a token.
    pub former: Vec<GroupId>,
}

impl Row for CoordinatorsRow {
    const KIND: &'static str = "coordinators";
}

impl ReshapeRow {
    /// The id of the first successor. No other reshape has it.
    #[must_use]
    pub fn id(&self) -> PartitionId {
        self.successors.first().map_or(PartitionId(0), |successor| successor.partition_id)
    }

    /// Whether `partition` is one of the sources.
    #[must_use]
    pub fn has_source(&self, partition: PartitionId) -> bool {
        self.sources.iter().any(|source| source.partition_id == partition)
    }

    /// Returns the group that stores the sources.
    #[must_use]
    pub fn source_group(&self) -> GroupId {
        self.sources.first().map_or(GroupId(0), |source| source.group_id)
    }

    /// The successor, if the items migrate to it. Otherwise they stay where they are.
    #[must_use]
    pub fn target(&self) -> Option<&PartitionRow> {
        let successor = self.successors.first()?;
        self.sources.iter().any(|source| source.epoch != successor.epoch).then_some(successor)
    }

    /// Returns `move`, `split` or `merge`, for logs and metrics.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match (self.sources.len(), self.successors.len()) {
            (1, 1) => "move",
            (1, _) => "split",
            _ => "merge",
        }
    }
}

impl HeritageRow {
    /// Returns the heritage of the partitions of `table` itself. Nobody reads the changes of an index.
    #[must_use]
    pub fn of(table: &TableRow) -> Self {
        let readers = table.readers();
        Self {
            archive: readers.archive,
            readers: ReadersRow { archive: None, ..readers },
            last_stream_millis: table.streams.last().map(|stream| stream.enabled_millis),
        }
    }

    /// Returns the readers with which the successors begin, including the archive.
    #[must_use]
    pub fn readers(&self) -> ReadersRow {
        ReadersRow { archive: self.archive, ..self.readers.clone() }
    }
}

impl FormerRow {
    /// Whether it may have records of `stream`.
    #[must_use]
    pub fn had_stream(&self, stream: &StreamRow) -> bool {
        self.last_stream_millis.is_some_and(|last| stream.enabled_millis <= last)
    }

    /// Whether it may have records of a stream that are newer than `horizon_millis`.
    #[must_use]
    pub fn has_records_after(&self, horizon_millis: u64) -> bool {
        self.last_stream_millis.is_some() && Hlc(self.ended).millis() >= horizon_millis
    }
}

impl TableRow {
    /// Whether a source may have ended that is still among the partitions. Nothing that needs all of them may begin then.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.extras.layout.reshapes.iter().any(|row| row.step != StepRow::Preparing)
    }

    /// Whether the table or one of its global indexes is being deleted.
    #[must_use]
    pub fn is_losing_partitions(&self) -> bool {
        self.status == TableStatusRow::Deleting
            || self.global_indexes.iter().any(|index| index.status == IndexStatusRow::Deleting)
    }

    /// The partitions of the table itself or of one of its global indexes.
    pub fn partitions_of_mut(&mut self, storage_id: StorageId) -> Option<&mut Vec<PartitionRow>> {
        if storage_id == self.storage_id {
            return Some(&mut self.partitions);
        }
        let mut indexes = self.global_indexes.iter_mut();
        indexes.find(|index| index.storage_id == storage_id).map(|index| &mut index.partitions)
    }

    /// The partitions whose groups have or get changes for the archive: the present ones, their successors, and former ones that
    /// have not reached the state `until`.
    pub fn archived_partitions(
        &self,
        until: FormerStateRow,
    ) -> impl Iterator<Item = &PartitionRow> {
        let layout = &self.extras.layout;
        let own = layout.reshapes.iter().filter(|row| row.storage_id == self.storage_id);
        let former = layout.former.iter().filter(move |former| former.state < until);
        let present = self.partitions.iter().chain(own.flat_map(|row| &row.successors));
        present.chain(former.map(|former| &former.partition))
    }

    /// All partitions that may have cuts.
    pub(super) fn cut_partitions(&self) -> impl Iterator<Item = &PartitionRow> {
        let of_indexes = self.global_indexes.iter().flat_map(|index| &index.partitions);
        let reshape = self.extras.layout.reshapes.iter();
        let reshaped = reshape.flat_map(|row| row.sources.iter().chain(&row.successors));
        self.partitions.iter().chain(of_indexes).chain(reshaped)
    }

    pub(super) fn cut_partitions_mut(&mut self) -> impl Iterator<Item = &mut PartitionRow> {
        let of_indexes = self.global_indexes.iter_mut().flat_map(|index| &mut index.partitions);
        let reshape = self.extras.layout.reshapes.iter_mut();
        let reshaped = reshape.flat_map(|row| row.sources.iter_mut().chain(&mut row.successors));
        self.partitions.iter_mut().chain(of_indexes).chain(reshaped)
    }
}
