//! The shards and records of a stream in the change log of one partition, at one moment.

use std::ops::Bound;

use bytes::Bytes;
use stator_catalog::message::{Refusal, ShardOutcome, StreamPage, StreamPlace};
use stator_engine::{Direction, EngineSnapshot, Keyspace};
use stator_model::error::{ApiError, ErrorCode};
use stator_replication::PartitionId;
use stator_table::change_log::{
    ChangePosition, ShardMark, StreamRecord, key_at, mark_prefix, position_of, stream_prefix,
    trimmed_key,
};
use stator_table::keys::after_prefix;
use stator_table::shards::{StreamShard, shards};
use stator_types::Hlc;
use tokio::task::yield_now;

/// Bytes of the records in one answer, measured like items.
const PAGE_SIZE_BYTES_MAX: u64 = 1024 * 1024;
/// Records and bytes that one call reads, including those that it skips.
const SCANNED_MAX: usize = 10_000;
const SCANNED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// After so many records of a page, other requests get the thread.
pub(super) const SLICE_RECORDS: usize = 128;

/// The change log of one partition at one moment.
#[derive(Clone, Copy)]
pub struct PartitionLog<'a> {
    state: &'a dyn EngineSnapshot,
    partition_id: PartitionId,
}

type Entry = Result<(ChangePosition, Bytes), Refusal>;

impl<'a> PartitionLog<'a> {
    /// Returns the partition's change log as the snapshot `state` has it.
    pub fn new(state: &'a dyn EngineSnapshot, partition_id: PartitionId) -> Self {
        Self { state, partition_id }
    }

    /// The marks of all streams, in log order.
    pub(super) fn marks(self) -> Result<Vec<(ChangePosition, ShardMark)>, Refusal> {
        let lower = mark_prefix(self.partition_id.0);
        let upper = after_prefix(lower.clone());
        self.scan(lower, upper, Direction::Forward)
            .map(|entry| {
                let (position, value) = entry?;
                Ok((position, ShardMark::decode(&value)?))
            })
            .collect()
    }

    /// Position of the last record that was trimmed.
    pub fn trimmed(self) -> Result<Option<ChangePosition>, Refusal> {
        let value = self.state.get(Keyspace::Changes, &trimmed_key(self.partition_id.0))?;
        Ok(value.map(|value| ChangePosition::decode(&value)).transpose()?)
    }

    /// Records of all streams between two positions, the second one excluded.
    ///
    /// The scan begins behind the last trimmed record, so that it does not pass over tombstones.
    pub fn records(
        self,
        from: ChangePosition,
        end: Option<ChangePosition>,
        direction: Direction,
    ) -> impl Iterator<Item = Entry> + 'a {
        let (from, failed) = match self.trimmed() {
            Ok(trimmed) => (trimmed.map_or(from, |last| from.max(last.next())), None),
            Err(refusal) => (from, Some(Err(refusal))),
        };
        let prefix = stream_prefix(self.partition_id.0);
        let upper = match end {
            Some(end) => key_at(prefix.clone(), end),
            None => after_prefix(prefix.clone()),
        };
        let records = self.scan(key_at(prefix, from), upper, direction);
        failed.into_iter().chain(records)
    }

    fn scan(
        self,
        lower: Vec<u8>,
        upper: Vec<u8>,
        direction: Direction,
    ) -> impl Iterator<Item = Entry> + 'a {
        self.state
            .scan(Keyspace::Changes, Bound::Included(&lower), Bound::Excluded(&upper), direction)
            .map(|entry| {
                let (key, value) = entry?;
                let position = position_of(&key).ok_or(Refusal::StorageFailed)?;
                Ok((position, value))
            })
    }
}

/// One stream in one partition.
pub(super) struct ShardsView<'a> {
    pub(super) log: PartitionLog<'a>,
    /// The stream's identity within its table.
    pub(super) enabled_millis: u64,
    /// The stream is known to be closed.
    pub(super) closed: bool,
    /// Older records are gone, or will be soon.
    pub(super) horizon_millis: u64,
}

impl ShardsView<'_> {
    fn shards(&self) -> Result<Vec<StreamShard>, Refusal> {
        let marks = self.log.marks()?;
        Ok(shards(&marks, self.enabled_millis, self.horizon_millis))
    }

    /// All shards that clients can see.
    pub(super) fn outcomes(&self) -> Result<Vec<ShardOutcome>, Refusal> {
        let outcome = |shard: StreamShard| -> Result<ShardOutcome, Refusal> {
            let ending = if self.is_closed(&shard) {
                Some(self.newest(&shard)?.unwrap_or(shard.start))
            } else {
                None
            };
            Ok(ShardOutcome {
                start_millis: shard.start_millis,
                starting: shard.start,
                ending,
                parent_start_millis: shard.parent_start_millis,
            })
        };
        self.shards()?.into_iter().map(outcome).collect()
    }

    /// The shard that began at `start_millis`.
    ///
    /// # Errors
    /// Trimmed data if the shard existed once, else no such shard.
    fn shard(&self, start_millis: u64) -> Result<StreamShard, Refusal> {
        let shards = self.shards()?;
        let found = shards.iter().find(|shard| shard.start_millis == start_millis);
        let was_there = start_millis >= self.enabled_millis
            && shards.first().is_none_or(|oldest| start_millis < oldest.start_millis);
        match found {
            Some(shard) => Ok(*shard),
            None if was_there => Err(Refusal::api(&trimmed_data())),
            None => Err(Refusal::api(&no_such_shard())),
        }
    }

    fn is_closed(&self, shard: &StreamShard) -> bool {
        shard.end.is_some() || self.closed
    }

    /// Position of the newest record of a shard, even if it was trimmed.
    fn newest(&self, shard: &StreamShard) -> Result<Option<ChangePosition>, Refusal> {
        for entry in self.log.records(shard.start, shard.end, Direction::Backward) {
            let (position, value) = entry?;
            if StreamRecord::decode(&value)?.stream_enabled_millis == self.enabled_millis {
                return Ok(Some(position));
            }
        }
        let trimmed = self.log.trimmed()?;
        Ok(trimmed
            .filter(|trimmed| *trimmed > shard.start && shard.end.is_none_or(|end| *trimmed < end)))
    }

    /// The first position to read for a place in a shard.
    pub(super) fn place(
        &self,
        start_millis: u64,
        place: StreamPlace,
    ) -> Result<ChangePosition, Refusal> {
        let shard = self.shard(start_millis)?;
        let trimmed = self.log.trimmed()?;
        let named = match place {
            StreamPlace::Horizon => {
                let oldest = trimmed.map_or(shard.start, |trimmed| trimmed.max(shard.start));
                return Ok(oldest.next());
            }
            StreamPlace::Latest => {
                let newest = self
                    .log
                    .records(shard.start, shard.end, Direction::Backward)
                    .next()
                    .transpose()?
                    .map(|(position, _)| position);
                let newest = newest.max(trimmed).unwrap_or(shard.start);
                return Ok(newest.max(shard.start).next());
            }
            StreamPlace::At(position) | StreamPlace::After(position) => position,
        };
        if named < shard.start || shard.end.is_some_and(|end| named > end) {
            return Err(Refusal::api(&ApiError::validation("Invalid SequenceNumber")));
        }
        let from = match place {
            StreamPlace::After(position) => position.next(),
            _ => named,
        };
        if trimmed.is_some_and(|trimmed| trimmed >= from) {
            return Err(Refusal::api(&trimmed_data()));
        }
        Ok(from)
    }

    /// Records of a shard from `from` on.
    pub(super) async fn page(
        &self,
        start_millis: u64,
        from: ChangePosition,
        since_millis: Option<u64>,
        limit: u32,
    ) -> Result<StreamPage, Refusal> {
        let shard = self.shard(start_millis)?;
        if self.log.trimmed()?.is_some_and(|trimmed| trimmed >= from) {
            return Err(Refusal::api(&trimmed_data()));
        }
        let mut page =
            StreamPage { records: Vec::new(), next: from.max(shard.start), at_end: false };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let (mut scanned, mut scanned_bytes, mut size) = (0, 0, 0_u64);
        for entry in self.log.records(page.next, shard.end, Direction::Forward) {
            let (position, value) = entry?;
            scanned += 1;
            if scanned % SLICE_RECORDS == 0 {
                yield_now().await;
            }
            scanned_bytes += value.len();
            if scanned > SCANNED_MAX || scanned_bytes > SCANNED_BYTES_MAX && scanned > 1 {
                return Ok(page);
            }
            let record = StreamRecord::decode(&value)?;
            let is_early = page.records.is_empty()
                && since_millis.is_some_and(|since| Hlc(record.hlc).millis() < since);
            if record.stream_enabled_millis == self.enabled_millis && !is_early {
                let size_after = size + record.size_bytes;
                let is_full = page.records.len() >= limit
                    || size_after > PAGE_SIZE_BYTES_MAX && !page.records.is_empty();
                if is_full {
                    return Ok(page);
                }
                size = size_after;
                page.records.push((position, value));
            }
            page.next = position.next();
        }
        page.at_end = self.is_closed(&shard);
        Ok(page)
    }
}

/// The error for a shard that the stream does not have.
pub fn no_such_shard() -> ApiError {
    ApiError::new(
        ErrorCode::ResourceNotFoundException,
        "Requested resource not found: Shard does not exist",
    )
}

fn trimmed_data() -> ApiError {
    ApiError::new(
        ErrorCode::TrimmedDataAccessException,
        "The data you are trying to access has been trimmed",
    )
}

#[cfg(test)]
mod tests {
    use stator_engine::testing::CountingEngine;
    use stator_engine::{Engine as _, WriteBatch};

    use super::*;

    /// Regression: every search for old records, and every read of a shard from its beginning, passed over the tombstones of
    /// all trimmed records.
    #[test]
    fn records_are_read_from_behind_what_was_trimmed() {
        let engine = CountingEngine::default();
        let at = |log_index| ChangePosition { log_index, ..ChangePosition::FIRST };
        let key = |log_index| key_at(stream_prefix(1), at(log_index));
        let mut put = WriteBatch::new();
        (1..=100).for_each(|index| put.put(Keyspace::Changes, key(index), "record"));
        engine.write(put).unwrap();
        let mut trim = WriteBatch::new();
        (1..=90).for_each(|index| trim.delete(Keyspace::Changes, key(index)));
        trim.put(Keyspace::Changes, trimmed_key(1), at(90).encode());
        engine.write(trim).unwrap();
        let state = engine.snapshot();
        let log = PartitionLog::new(&*state, PartitionId(1));
        let records: Vec<u64> = log
            .records(ChangePosition::default(), None, Direction::Forward)
            .map(|entry| entry.unwrap().0.log_index)
            .collect();
        assert_eq!(records, (91..=100).collect::<Vec<_>>());
        assert_eq!(engine.take_passed(), 0);
        let mut of_a_trimmed_shard = log.records(at(1), Some(at(80)), Direction::Forward);
        assert!(of_a_trimmed_shard.next().is_none());
    }
}
