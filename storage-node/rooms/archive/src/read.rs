//! Reads the unarchived records in a group's change logs. The reads block on the disk, so they run on their own threads.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use stator_backup_files::{ChangeFileWriter, FinishedFile};
use stator_catalog::rows::{ArchiveReaderRow, PartitionRow, Row};
use stator_engine::{Direction, Engine, EngineError, Keyspace};
use stator_group::state::{archived_key, partitions_of, retired_of};
use stator_replication::{Epoch, GroupId, PartitionId};
use stator_table::change_log::{
    ChangePosition, change_partition, change_prefix, key_at, position_of, reader_key,
};
use stator_table::change_record::ChangeRecord;
use stator_table::keys::{StorageId, after_prefix};
use stator_table::{Image, TableKey};

use super::rows::{ArchivedRow, PositionRow, READER};
use super::uploads::Waiting;

/// Limits on a change file's uncompressed size and record count. They keep the file to a few MiB of
/// memory, and the command that removes its records small. The index of such a file fits into its gzip header.
const FILE_SIZE_BYTES_MAX: u64 = 4 << 20;
const FILE_RECORDS_MAX: usize = 16_000;

/// A partition with records for the archive.
#[derive(Debug, Clone)]
pub(super) struct PendingPartition {
    pub(super) partition: PartitionRow,
    /// The table's storage id.
    pub(super) storage_id: StorageId,
    /// `None` if the table is not archived any more. What is left is removed.
    pub(super) reader: Option<ArchiveReaderRow>,
    /// `None` before the first record was removed.
    pub(super) row: Option<PositionRow>,
}

/// A cached count of a partition's records, which avoids rescanning gigabytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Count {
    /// The last record that was removed.
    from: ChangePosition,
    /// The last record that was counted.
    pub(super) to: ChangePosition,
    pub(super) waiting: Waiting,
}

impl Count {
    /// Returns `known` if it counts the records after `position`, or else an empty count.
    pub(super) fn behind(position: ChangePosition, known: Option<&Self>) -> Self {
        let new = Self { from: position, to: position, waiting: Waiting::default() };
        known.copied().filter(|known| known.from == position).unwrap_or(new)
    }

    /// The records up to `last` were removed.
    pub(super) fn remove(&mut self, last: ChangePosition, records: u64, bytes: u64) {
        self.from = last;
        if self.to <= last {
            (self.to, self.waiting) = (last, Waiting::default());
        } else {
            self.waiting.records = self.waiting.records.saturating_sub(records);
            self.waiting.bytes = self.waiting.bytes.saturating_sub(bytes);
        }
    }

    pub(super) fn add(&mut self, last: ChangePosition, more: Waiting) {
        self.to = last;
        self.waiting.records += more.records;
        self.waiting.bytes += more.bytes;
    }
}

impl PendingPartition {
    /// The position of the last removed record. All remaining records follow it.
    pub(super) fn position(&self) -> ChangePosition {
        self.row.map_or_else(ChangePosition::default, |row| row.position)
    }

    /// The progress of the current span. `None` if none of its records are stored yet.
    pub(super) fn in_span(&self) -> Option<PositionRow> {
        let span = self.reader?.span_millis;
        self.row.filter(|row| row.span_millis == span)
    }

    /// The timestamp after which the present span has lost changes.
    pub(super) fn gap_after(&self) -> Option<u64> {
        self.in_span()?.gap_after
    }
}

/// What a group has to archive.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) archived: ArchivedRow,
    pub(super) places: Vec<PendingPartition>,
    /// Whether any record up to the survey's log index must be uploaded.
    pub(super) has_records: bool,
}

/// Finds the archived partitions of a group, and those of `left` that are archived no more.
pub(super) fn survey(
    engine: &dyn Engine,
    group: GroupId,
    left: &BTreeSet<PartitionId>,
    upto: u64,
) -> Result<Survey, EngineError> {
    let state = engine.snapshot();
    let archived = state.get(Keyspace::System, &archived_key(group))?;
    let mut survey =
        Survey { archived: decoded(archived)?.unwrap_or_default(), ..Survey::default() };
    let retired = retired_of(&*state, group)?;
    for (partition_id, row) in partitions_of(&*state, group)? {
        let reader = row.readers.archive;
        // The purge of a closed partition removes its records too (`purge` in `stator_group`).
        let is_closed = retired.contains(&partition_id);
        if is_closed || (reader.is_none() && !left.contains(&partition_id)) {
            continue;
        }
        let position = state.get(Keyspace::Changes, &reader_key(partition_id.0, READER))?;
        let place = PendingPartition {
            partition: row.partition(group, partition_id),
            storage_id: row.storage_id,
            reader,
            row: decoded(position)?,
        };
        if !survey.has_records && reader.is_some() && place.gap_after().is_none() {
            survey.has_records = Part::of(&place, upto).count(engine, 1)?.0.records > 0;
        }
        survey.places.push(place);
    }
    Ok(survey)
}

fn decoded<R: Row>(bytes: Option<Bytes>) -> Result<Option<R>, EngineError> {
    let row = bytes.map(|bytes| R::decode(&bytes)).transpose();
    row.map_err(|problem| EngineError::Io(Box::new(problem)))
}

/// The partitions of a group that have records for the archive.
pub(super) fn left_in_group(
    engine: &dyn Engine,
    group: GroupId,
) -> Result<BTreeSet<PartitionId>, EngineError> {
    let mut left = partitions_with_records(engine)?;
    if !left.is_empty() {
        let own = partitions_of(&*engine.snapshot(), group)?;
        let own: BTreeSet<PartitionId> = own.into_iter().map(|(partition, _)| partition).collect();
        left.retain(|partition| own.contains(partition));
    }
    Ok(left)
}

/// Returns this node's partitions that have records for the archive. Costs one seek per partition.
fn partitions_with_records(engine: &dyn Engine) -> Result<BTreeSet<PartitionId>, EngineError> {
    let mut found = BTreeSet::new();
    let mut next = Some(0_u64);
    while let Some(from) = next {
        let (lower, end) = (change_prefix(from), after_prefix(change_prefix(u64::MAX)));
        let (lower, upper) = (Bound::Included(&*lower), Bound::Excluded(&*end));
        let mut records = engine.scan(Keyspace::Changes, lower, upper, Direction::Forward);
        let first = records.next().transpose()?;
        let Some(partition) = first.and_then(|(key, _)| change_partition(&key)) else {
            break;
        };
        found.insert(PartitionId(partition));
        next = partition.checked_add(1);
    }
    Ok(found)
}

/// Records of one partition, in order.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) positions: Vec<ChangePosition>,
    /// Size of the records on disk.
    pub(super) bytes: u64,
}

/// A range of a partition's change log: the records after `after`, through the group's log index
/// `upto`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub(super) partition_id: PartitionId,
    /// The partition's epoch.
    pub(super) epoch: Epoch,
    pub(super) after: ChangePosition,
    pub(super) upto: u64,
}

impl Part {
    pub(super) fn of(place: &PendingPartition, upto: u64) -> Self {
        let PartitionRow { partition_id, epoch, .. } = place.partition;
        Self { partition_id, epoch, after: place.position(), upto }
    }

    /// Calls `take` with each record, until it returns `false`.
    fn for_each(
        self,
        engine: &dyn Engine,
        mut take: impl FnMut(ChangePosition, &Bytes) -> Result<bool, EngineError>,
    ) -> Result<(), EngineError> {
        let prefix = change_prefix(self.partition_id.0);
        let end = after_prefix(prefix.clone());
        // Start after the removed records, to skip their tombstones.
        let lower = key_at(prefix, self.after);
        let (lower, upper) = (Bound::Excluded(&*lower), Bound::Excluded(&*end));
        for entry in engine.scan(Keyspace::Changes, lower, upper, Direction::Forward) {
            let (key, value) = entry?;
            let position = position_of(&key).ok_or_else(|| damaged("its key"))?;
            // An earlier epoch may have had another group, with other indexes.
            let is_later = position.epoch >= self.epoch.0 && position.log_index > self.upto;
            if is_later || !take(position, &value)? {
                break;
            }
        }
        Ok(())
    }

    /// Makes a file of the first records. `None` if there are none.
    pub(super) fn to_file(
        self,
        engine: &dyn Engine,
        table: &str,
        key: &TableKey,
    ) -> Result<Option<(FinishedFile, Batch)>, EngineError> {
        let mut file = ChangeFileWriter::new(table);
        let mut batch = Batch::default();
        self.for_each(engine, |position, value| {
            let record = ChangeRecord::decode(value).map_err(damaged)?;
            let place = Image::Archived(record.hlc.0, &record.keys);
            let image = record
                .new_image
                .map(|image| key.open(place, image))
                .transpose()
                .map_err(damaged)?;
            let ChangeRecord { cause, hlc, origin, .. } = record;
            let pushed = file.push_caused(Some(cause), hlc, origin, &record.keys, image.as_deref());
            pushed.map_err(damaged)?;
            batch.add(position, value);
            Ok(batch.positions.len() < FILE_RECORDS_MAX && file.len_bytes() < FILE_SIZE_BYTES_MAX)
        })?;
        Ok((!batch.positions.is_empty()).then(|| (file.finish(), batch)))
    }

    /// The first records, at most `count`.
    pub(super) fn to_batch(self, engine: &dyn Engine, count: usize) -> Result<Batch, EngineError> {
        let mut batch = Batch::default();
        self.for_each(engine, |position, value| {
            batch.add(position, value);
            Ok(batch.positions.len() < count)
        })?;
        Ok(batch)
    }

    /// Counts up to `records_max` records. Also returns the position of the last one.
    pub(super) fn count(
        self,
        engine: &dyn Engine,
        records_max: u64,
    ) -> Result<(Waiting, ChangePosition), EngineError> {
        let (mut waiting, mut last) = (Waiting::default(), self.after);
        self.for_each(engine, |position, value| {
            waiting.records += 1;
            waiting.bytes += value.len() as u64;
            last = position;
            Ok(waiting.records < records_max)
        })?;
        Ok((waiting, last))
    }
}

impl Batch {
    fn add(&mut self, position: ChangePosition, value: &Bytes) {
        self.positions.push(position);
        self.bytes += value.len() as u64;
    }
}

fn damaged(how: impl std::fmt::Display) -> EngineError {
    EngineError::Io(format!("a record for the archive is damaged: {how}").into())
}

#[cfg(test)]
mod tests {
    use stator_engine::WriteBatch;
    use stator_engine::testing::CountingEngine;
    use stator_replication::Cause;
    use stator_table::codec::attributes_to_bytes;
    use stator_types::Hlc;

    use super::*;

    fn at(log_index: u64) -> ChangePosition {
        ChangePosition { epoch: 1, log_index, number: 0 }
    }

    fn engine_with(partitions: &[PartitionId], records: u64) -> CountingEngine {
        let engine = CountingEngine::default();
        let keys = attributes_to_bytes(&Default::default());
        let mut batch = WriteBatch::new();
        for partition in partitions {
            for log_index in 1..=records {
                let record = ChangeRecord {
                    hlc: Hlc(log_index << 16),
                    previous_hlc: Hlc::ZERO,
                    cause: Cause::Client,
                    in_transaction: false,
                    keys: keys.clone(),
                    new_image: None,
                    origin: None,
                };
                let key = key_at(change_prefix(partition.0), at(log_index));
                batch.put(Keyspace::Changes, key, record.encode());
            }
        }
        engine.write(batch).unwrap();
        engine
    }

    #[test]
    fn partitions_with_records_are_found_without_reading_all_of_them() {
        let engine = engine_with(&[PartitionId(3), PartitionId(4), PartitionId(u64::MAX)], 100);
        let found = partitions_with_records(&engine).unwrap();
        assert_eq!(found, BTreeSet::from([3, 4, u64::MAX].map(PartitionId)));
        assert_eq!(partitions_with_records(&engine_with(&[], 0)).unwrap(), BTreeSet::new());
    }

    #[test]
    fn records_are_counted_once() {
        let engine = engine_with(&[PartitionId(3)], 100);
        let mut count = Count::behind(at(10), None);
        let part =
            Part { partition_id: PartitionId(3), epoch: Epoch(1), after: count.to, upto: u64::MAX };
        let (more, last) = part.count(&engine, u64::MAX).unwrap();
        count.add(last, more);
        assert_eq!((count.waiting.records, count.to), (90, at(100)));
        count.remove(at(40), 30, more.bytes / 3);
        assert_eq!((count.waiting.records, count.waiting.bytes), (60, more.bytes / 3 * 2));
        assert_eq!(Count::behind(at(40), Some(&count)), count);
        // Somebody else has removed records meanwhile.
        assert_eq!(Count::behind(at(50), Some(&count)).waiting, Waiting::default());
        count.remove(at(120), 80, 1);
        assert_eq!((count.waiting, count.to), (Waiting::default(), at(120)));
    }

    #[test]
    fn a_part_ends_where_the_stamp_was_closed() {
        let engine = engine_with(&[PartitionId(3), PartitionId(4)], 100);
        let part = Part { partition_id: PartitionId(3), epoch: Epoch(1), after: at(10), upto: 90 };
        let (file, batch) = part.to_file(&engine, "t", &TableKey::default()).unwrap().unwrap();
        let ends = (batch.positions.first().copied(), batch.positions.last().copied());
        assert_eq!(ends, (Some(at(11)), Some(at(90))));
        assert_eq!(
            (file.entry.items, file.entry.first.millis(), file.entry.last.millis()),
            (80, 11, 90)
        );
        let (waiting, last) = part.count(&engine, 30).unwrap();
        assert_eq!((waiting.records, last), (30, at(40)));
        assert_eq!(part.to_batch(&engine, 7).unwrap().positions.len(), 7);
        assert!(
            Part { after: at(90), ..part }
                .to_file(&engine, "t", &TableKey::default())
                .unwrap()
                .is_none()
        );
        // Records of an earlier epoch are from another group's log.
        let moved = Part { epoch: Epoch(2), upto: 5, ..part };
        assert_eq!(moved.count(&engine, 1_000).unwrap().0.records, 90);
    }
}
