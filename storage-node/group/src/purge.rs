//! Emptying a partition that is closed for ever: everything that its group keeps for it beside the items. Each node removes
//! the items by itself (`rooms/tables/src/leftovers.rs`).
//!
//! A removed row leaves a tombstone until a compaction meets it, and a scan passes over every tombstone on its way. So each
//! batch begins where the one before ended, and the removal takes time in proportion to the rows. Nothing is written to a
//! closed partition, so no row appears behind that place. A leader of a later term begins anew.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::message::Refusal;
use stator_catalog::rows::PartitionRow;
use stator_engine::{Direction, Engine, EngineError, Keyspace};
use stator_kit::task::TaskOwner;
use stator_kit::task::boxed;
use stator_replication::{EngineWrite, OwnedRange, PartitionId};
use stator_table::keys::after_prefix;
use tokio::time::Instant;

use super::changes::Changes;
use super::guard::Known;
use super::leader::Leader;
use super::state::{
    backfill_prefix, delivery_mark_prefix, mark_prefix, partition_forgotten, stream_prefixes,
    waiting_prefixes,
};
use super::tally::tally_prefix;
use super::transaction_rows::lock_prefix;

/// Keys removed by one log entry, and their bytes. Such an entry is applied within milliseconds, so writes of other tables in
/// the group need not wait for it.
const BATCH_KEYS_MAX: usize = 2_000;
const BATCH_SIZE_BYTES_MAX: usize = 256 << 10;

/// The removals under way in a led group, by partition.
#[derive(Debug, Default)]
pub(crate) struct Purges {
    places: Mutex<BTreeMap<PartitionId, Purge>>,
}

/// How far the removal of one partition's rows has come.
#[derive(Debug, Clone)]
struct Purge {
    /// The term in which it began.
    term: u64,
    /// Whether the records of streams stay. That changes the ranges.
    keep_streams: bool,
    place: PurgeCursor,
}

/// A place in a list of ranges. Nothing is left before it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct PurgeCursor {
    range: usize,
    /// The last key that was removed in the range.
    after: Option<Vec<u8>>,
}

impl Purges {
    fn place(&self, partition: PartitionId, term: u64, keep_streams: bool) -> PurgeCursor {
        let places = self.places.lock();
        let purge = places
            .get(&partition)
            .filter(|purge| purge.term == term && purge.keep_streams == keep_streams);
        purge.map(|purge| purge.place.clone()).unwrap_or_default()
    }

    fn reached(&self, partition: PartitionId, purge: Purge) {
        self.places.lock().insert(partition, purge);
    }

    fn ended(&self, partition: PartitionId) {
        self.places.lock().remove(&partition);
    }
}

/// The removals of one log entry.
#[derive(Debug, Default)]
struct Batch {
    writes: Vec<EngineWrite>,
    /// Where the next batch begins; `None` if nothing comes after this one.
    next: Option<PurgeCursor>,
}

impl Leader {
    /// Removes the next rows of a retired partition. Returns whether anything is left.
    #[boxed]
    pub async fn purge(
        &self,
        partition: &PartitionRow,
        keep_streams: bool,
        tasks: &TaskOwner,
        within: Duration,
    ) -> Result<bool, Refusal> {
        let (local, id) = (&*self.local, partition.partition_id);
        if self.known(id)? != Known::Retired {
            return Err(Refusal::NotExecuted);
        }
        let ranges = owned_ranges(id, keep_streams);
        let place = local.purges.place(id, self.term(), keep_streams);
        let engine = Arc::clone(&local.engine);
        // On a thread of its own, because rows that nobody has read for long come from the disk.
        let read = tasks
            .spawn_blocking("read rows to remove", move || next_batch(&*engine, &ranges, place));
        let Batch { mut writes, next } = read.await.map_err(|_| Refusal::NotExecuted)??;
        // While its streams keep records, the row says that the partition belongs to the group.
        if next.is_none() && !keep_streams {
            writes.push(partition_forgotten(partition));
        }
        if !writes.is_empty() {
            let changes = Changes::of_rows(writes, Vec::new());
            // The time runs from here on, because the read may take long.
            self.log_own(partition, changes, Instant::now() + within).await?;
        }
        match next {
            Some(place) => {
                local.purges.reached(id, Purge { term: self.term(), keep_streams, place });
                Ok(true)
            }
            None => {
                local.purges.ended(id);
                Ok(false)
            }
        }
    }
}

/// Collects the next rows to remove, from a place on.
fn next_batch(
    engine: &dyn Engine,
    ranges: &[OwnedRange],
    mut place: PurgeCursor,
) -> Result<Batch, EngineError> {
    let mut writes = Vec::new();
    let mut size = 0;
    while let Some((keyspace, lower, upper)) = ranges.get(place.range) {
        let lower = match &place.after {
            Some(after) => Bound::Excluded(after.as_slice()),
            None => lower.as_ref().map(Vec::as_slice),
        };
        let upper = upper.as_ref().map(Vec::as_slice);
        for row in engine.scan(*keyspace, lower, upper, Direction::Forward) {
            let (key, _) = row?;
            if writes.len() >= BATCH_KEYS_MAX || size >= BATCH_SIZE_BYTES_MAX {
                let next = Some(place);
                return Ok(Batch { writes, next });
            }
            size += key.len();
            place.after = Some(key.to_vec());
            writes.push(EngineWrite { keyspace: *keyspace, key, value: None });
        }
        place = PurgeCursor { range: place.range + 1, after: None };
    }
    Ok(Batch { writes, next: None })
}

/// The ranges of all rows that a partition has beside its items.
fn owned_ranges(id: PartitionId, keep_streams: bool) -> Vec<OwnedRange> {
    let streams = stream_prefixes(id).into_iter().filter(|_| !keep_streams);
    let changes = waiting_prefixes(id).into_iter().chain(streams);
    let prefixes = [
        (Keyspace::System, mark_prefix(id)),
        (Keyspace::System, lock_prefix(id)),
        (Keyspace::System, delivery_mark_prefix(id)),
        (Keyspace::System, backfill_prefix(id)),
        (Keyspace::System, tally_prefix(id)),
    ];
    prefixes
        .into_iter()
        .chain(changes.map(|prefix| (Keyspace::Changes, prefix)))
        .map(|(keyspace, prefix)| {
            let end = after_prefix(prefix.clone());
            (keyspace, Bound::Included(prefix), Bound::Excluded(end))
        })
        .collect()
}

#[cfg(test)]
mod tests;
