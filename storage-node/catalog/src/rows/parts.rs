//! From format level 4 on, each partition, former partition and reshape of a table is a row of its own (ADR 0057).
//!
//! Plans and readers still see whole [`TableRow`]s. This file takes them apart for the log, and puts them together for the cache.
//! A stored table without partitions has such rows. One from an earlier level gets them with its next change.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::PartitionId;
use stator_table::keys::StorageId;

use super::{Cuts, FormerRow, PartitionRow, ReshapeRow, Row, TableRow};

pub(crate) const PART_PREFIX: &[u8] = &[0x07];
const SERVING: u8 = 0;
const FORMER: u8 = 1;
const RESHAPE: u8 = 2;

/// One part of a table. Cuts stand beside their partitions, whose encoding has no place for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PartRow {
    /// A partition of the table or global index with this storage id.
    Serving(StorageId, PartitionRow, Cuts),
    Former(FormerRow),
    /// With the cuts of the sources, and then those of the successors.
    Reshape(ReshapeRow, Vec<Cuts>),
}

impl Row for PartRow {
    const KIND: &'static str = "table part";
}

/// Identifies a part within its table: its kind, and a partition id.
pub(crate) type PartId = (u8, PartitionId);
/// Parts that are written, or removed with `None`.
pub(crate) type PartChanges = BTreeMap<PartId, Option<PartRow>>;

impl PartRow {
    pub(crate) fn id(&self) -> PartId {
        match self {
            Self::Serving(_, row, _) => (SERVING, row.partition_id),
            Self::Former(row) => (FORMER, row.partition.partition_id),
            Self::Reshape(row, _) => (RESHAPE, row.id()),
        }
    }
}

pub(crate) fn parts_prefix(table: StorageId) -> Vec<u8> {
    [PART_PREFIX, &table.0.to_be_bytes()].concat()
}

pub(crate) fn part_key(table: StorageId, (kind, id): PartId) -> Bytes {
    [&parts_prefix(table)[..], &[kind], &id.0.to_be_bytes()].concat().into()
}

/// Reverses [`part_key`]. `None` for a key that is no part of `table`.
pub(crate) fn part_id(table: StorageId, key: &[u8]) -> Option<PartId> {
    let (kind, id) =
        key.strip_prefix(PART_PREFIX)?.strip_prefix(&table.0.to_be_bytes())?.split_first()?;
    Some((*kind, PartitionId(u64::from_be_bytes(id.try_into().ok()?))))
}

/// Returns the changes that turn the parts of `old` into those of `new`. Both are versions of one table.
pub(crate) fn changed_parts(old: Option<&TableRow>, new: Option<&TableRow>) -> PartChanges {
    let (both, mut changes) = ([old, new], PartChanges::new());
    let owners = both.iter().flatten().flat_map(|row| row.owners());
    for owner in std::collections::BTreeSet::from_iter(owners) {
        let lists = both.map(|row| row.map_or(&[][..], |row| row.partitions_of(owner)));
        compare(lists, |row| PartRow::Serving(owner, row.clone(), row.cuts.clone()), &mut changes);
    }
    let layouts = both.map(|row| row.map(|row| &row.extras.layout));
    compare(
        layouts.map(|it| it.map_or(&[][..], |it| &it.former)),
        |row| PartRow::Former(row.clone()),
        &mut changes,
    );
    let reshape = |row: &ReshapeRow| {
        let cuts =
            row.sources.iter().chain(&row.successors).map(|partition| partition.cuts.clone());
        PartRow::Reshape(row.clone(), cuts.collect())
    };
    compare(layouts.map(|it| it.map_or(&[][..], |it| &it.reshapes)), reshape, &mut changes);
    changes
}

/// Adds what lies between the common beginning and the common end of two lists. A change touches a list in one place.
fn compare<T: PartialEq>(
    [old, new]: [&[T]; 2],
    part: impl Fn(&T) -> PartRow,
    changes: &mut PartChanges,
) {
    let head = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let [old, new] = [old, new].map(|list| list.iter().skip(head).rev());
    let tail = old.clone().zip(new.clone()).take_while(|(old, new)| old == new).count();
    changes.extend(old.skip(tail).map(|row| (part(row).id(), None)));
    changes.extend(new.skip(tail).map(&part).map(|row| (row.id(), Some(row))));
}

impl TableRow {
    /// Returns the storage ids of the table and of its global indexes.
    pub fn owners(&self) -> impl Iterator<Item = StorageId> {
        std::iter::once(self.storage_id)
            .chain(self.global_indexes.iter().map(|index| index.storage_id))
    }

    /// Returns the partitions of the table itself or of one of its global indexes.
    pub fn partitions_of(&self, owner: StorageId) -> &[PartitionRow] {
        if owner == self.storage_id {
            return &self.partitions;
        }
        self.global_indexes
            .iter()
            .find(|index| index.storage_id == owner)
            .map_or(&[], |index| &index.partitions)
    }

    /// Returns the number of partitions of the table and its global indexes.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
            + self.global_indexes.iter().map(|index| index.partitions.len()).sum::<usize>()
    }

    /// Whether this stored row has its parts in rows of their own.
    pub(crate) fn lacks_parts(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(crate) fn without_parts(mut self) -> Self {
        self.partitions.clear();
        self.global_indexes.iter_mut().for_each(|index| index.partitions.clear());
        self.extras.layout.former.clear();
        self.extras.layout.reshapes.clear();
        self
    }

    /// Completes a stored row with the parts of its earlier version `base`, and with the `changes` since.
    pub(crate) fn with_parts(mut self, base: Option<&Self>, changes: PartChanges) -> Self {
        if let Some(base) = base {
            let stays = |kind, id| !changes.contains_key(&(kind, id));
            for owner in base.owners() {
                let Some(partitions) = self.partitions_of_mut(owner) else { continue };
                partitions.reserve_exact(base.partitions_of(owner).len() + 1);
                partitions.extend(
                    base.partitions_of(owner)
                        .iter()
                        .filter(|row| stays(SERVING, row.partition_id))
                        .cloned(),
                );
            }
            let (old, new) = (&base.extras.layout, &mut self.extras.layout);
            new.former.extend(
                old.former.iter().filter(|row| stays(FORMER, row.partition.partition_id)).cloned(),
            );
            new.reshapes
                .extend(old.reshapes.iter().filter(|row| stays(RESHAPE, row.id())).cloned());
        }
        changes.into_values().flatten().for_each(|part| self.add_part(part));
        // The lists are nearly in order, so sorting takes linear time.
        for partitions in self
            .global_indexes
            .iter_mut()
            .map(|index| &mut index.partitions)
            .chain([&mut self.partitions])
        {
            partitions.sort_by(|one, other| {
                (one.first_hash, &one.cuts.from).cmp(&(other.first_hash, &other.cuts.from))
            });
        }
        self.extras.layout.former.sort_by_key(|row| (row.ended, row.partition.partition_id));
        self.extras.layout.reshapes.sort_by_key(ReshapeRow::id);
        self
    }

    fn add_part(&mut self, part: PartRow) {
        match part {
            PartRow::Serving(owner, row, cuts) => {
                if let Some(partitions) = self.partitions_of_mut(owner) {
                    partitions.push(PartitionRow { cuts, ..row });
                }
            }
            PartRow::Former(row) => self.extras.layout.former.push(row),
            PartRow::Reshape(mut row, cuts) => {
                row.sources
                    .iter_mut()
                    .chain(&mut row.successors)
                    .zip(cuts)
                    .for_each(|(partition, cuts)| partition.cuts = cuts);
                self.extras.layout.reshapes.push(row);
            }
        }
    }
}
