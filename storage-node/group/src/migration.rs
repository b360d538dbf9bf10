//! Tracks the keys that a migration still has to send while clients keep writing.
//!
//! It scans the items once. A key that is written after the scan has passed it is sent again, with the value that it has then.
//! All this is in memory. So another leader first compares what the target has with its own items, and sends only what differs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace};
use stator_replication::{EngineWrite, PartitionId};
use stator_table::keys::{KeyRange, borrowed, epoch_of, in_epoch, set_epoch};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// Keys and bytes of one batch. Its entry is applied within milliseconds, so the writes of clients need not wait for it.
const BATCH_KEYS_MAX: usize = 1_024;
/// The most bytes of one batch, on a fast network.
pub const BATCH_SIZE_BYTES_MAX: usize = 512 << 10;
/// The size of a batch on a busy node. Client writes wait for the same log sync as the batch.
const PACED_SIZE_BYTES: usize = 128 << 10;
/// Bytes of the keys that wait to be sent again. Beyond it, clients write faster than the migration can follow.
const WRITTEN_SIZE_BYTES_MAX: usize = 32 << 20;

/// Returns the size of a batch on a busy node. It grows with the `round_trip`, because only one batch is in flight.
#[must_use]
pub fn paced_batch_size_bytes(round_trip: Duration) -> usize {
    let millis = usize::try_from(round_trip.as_millis()).unwrap_or(usize::MAX);
    PACED_SIZE_BYTES.saturating_mul(millis).clamp(PACED_SIZE_BYTES, BATCH_SIZE_BYTES_MAX)
}

/// Keys with their values. `None` for a key that was removed.
pub(crate) type Entries = Vec<(Bytes, Option<Bytes>)>;

/// The migration that the log of a group reports its writes to, while there is one.
#[derive(Debug, Default)]
pub struct Watch(RwLock<Weak<Written>>);

/// The keys in some ranges that were written.
#[derive(Debug)]
struct Written {
    ranges: Vec<KeyRange>,
    keys: Mutex<Keys>,
    /// The bytes that the scan has passed, and when it began.
    passed_bytes: AtomicU64,
    began: Instant,
}

/// The written keys that wait to be sent again, up to a limit on their bytes.
#[derive(Debug, Default)]
struct Keys {
    waiting: BTreeSet<Bytes>,
    size_bytes: usize,
    has_overflowed: bool,
}

/// Notes the keys of an entry when it is dropped. By then the entry is applied, or never will be.
pub(super) struct Noting {
    written: Arc<Written>,
    keys: Vec<Bytes>,
}

/// The keys that one migration still has to send.
#[derive(Debug)]
pub struct Unsent {
    written: Arc<Written>,
    /// What the scan has not passed.
    unread: VecDeque<KeyRange>,
    /// The number of leading ranges of `unread` in which the target may have items from an earlier migration.
    uncompared: usize,
    /// The keys of the last batch, until it has arrived.
    in_flight: Vec<Bytes>,
    /// Whether the writes of clients took more than half of the last batch, and so slowed the scan.
    is_crowded: bool,
}

/// A migration with what its batches say of it.
#[derive(Debug)]
pub struct Migration {
    /// See `ReshapeRow::id`.
    pub reshape: PartitionId,
    /// The term of the leader that began the migration.
    pub term: u64,
    /// The number by which the target tells this migration from earlier ones.
    pub id: u64,
    /// How many batches were sent.
    pub batches: u64,
    /// The keys that are left to send.
    pub unsent: Unsent,
    /// The log index from which the requests of the sources are left to send.
    pub requests_from: u64,
}

impl Migration {
    /// Whether this migration belongs to `reshape` and began in `term`. One of an earlier term has missed what other leaders wrote.
    pub fn is_for(&self, reshape: PartitionId, term: u64) -> bool {
        (self.reshape, self.term) == (reshape, term)
    }
}

impl Watch {
    /// Begins a migration of `ranges`. It misses writes that are under way, so wait for those before the first batch.
    pub fn begin(&self, ranges: Vec<KeyRange>) -> Unsent {
        let unread = ranges.iter().cloned().collect();
        let written = Arc::new(Written {
            ranges,
            keys: Mutex::default(),
            passed_bytes: AtomicU64::new(0),
            began: Instant::now(),
        });
        *self.0.write() = Arc::downgrade(&written);
        Unsent { written, unread, uncompared: 0, in_flight: Vec::new(), is_crowded: false }
    }

    /// Returns the bytes that the running migration has passed, and the time since it began.
    pub fn progress(&self) -> Option<(u64, Duration)> {
        let written = self.0.read().upgrade()?;
        Some((written.passed_bytes.load(Ordering::Relaxed), written.began.elapsed()))
    }

    /// Returns a guard that reports the written keys to the running migration when it is dropped. `None` without a migration.
    pub(super) fn noting(&self, writes: &[EngineWrite]) -> Option<Noting> {
        let written = self.0.read().upgrade()?;
        let items = writes.iter().filter(|write| write.keyspace == Keyspace::Items);
        let keys = items.filter(|write| is_in(&written.ranges, &write.key));
        // Copy the bytes, because a key may share its allocation with a large value.
        let keys = keys.map(|write| Bytes::copy_from_slice(&write.key)).collect();
        Some(Noting { written, keys })
    }
}

impl Drop for Noting {
    fn drop(&mut self) {
        self.written.keys.lock().extend(self.keys.drain(..));
    }
}

impl Keys {
    fn extend(&mut self, keys: impl Iterator<Item = Bytes>) {
        for key in keys {
            self.has_overflowed |= self.size_bytes >= WRITTEN_SIZE_BYTES_MAX;
            let size_bytes = key.len();
            if !self.has_overflowed && self.waiting.insert(key) {
                self.size_bytes += size_bytes;
            }
        }
    }

    fn pop(&mut self) -> Option<Bytes> {
        self.waiting.pop_first().inspect(|key| self.size_bytes -= key.len())
    }
}

impl Unsent {
    /// Makes the scan wait until all ranges are compared with the target. Call it before the first batch.
    pub fn compare_first(&mut self) {
        self.uncompared = self.unread.len();
    }

    /// Returns the range that the target has to [`list`] next. `None` once all are compared.
    pub fn uncompared(&self) -> Option<&KeyRange> {
        self.unread.get(self.uncompared.checked_sub(1)?)
    }

    /// Takes the target's list of [`Self::uncompared`]. The scan skips up to its last key, and the keys that differ are sent.
    pub fn compare(
        &mut self,
        engine: &dyn Engine,
        listed: Vec<(Bytes, u64)>,
    ) -> Result<(), EngineError> {
        let Some(range) = self.uncompared.checked_sub(1).and_then(|at| self.unread.get_mut(at))
        else {
            return Ok(());
        };
        let mut listed =
            BTreeMap::from_iter(listed.into_iter().filter(|(key, _)| is_in([&*range], key)));
        let Some(mut last) = listed.keys().next_back().cloned() else {
            self.uncompared -= 1;
            return Ok(());
        };
        let mut differing = Vec::new();
        for row in engine.scan(
            Keyspace::Items,
            borrowed(range).0,
            Bound::Included(&last.clone()),
            Direction::Forward,
        ) {
            let (key, value) = row?;
            self.written
                .passed_bytes
                .fetch_add((key.len() + value.len()) as u64, Ordering::Relaxed);
            if listed.remove(&key) != Some(xxh3_64(&value)) {
                differing.push(Bytes::copy_from_slice(&key));
            }
            if differing.len() >= BATCH_KEYS_MAX {
                last = key;
                break;
            }
        }
        range.0 = Bound::Excluded(last.to_vec());
        let deleted = listed.into_keys().filter(|key| *key <= last);
        self.written.keys.lock().extend(differing.into_iter().chain(deleted));
        Ok(())
    }

    /// Whether enough keys wait to fill a batch.
    pub fn has_full_batch(&self) -> bool {
        self.written.keys.lock().waiting.len() >= BATCH_KEYS_MAX
    }

    /// Whether the set of written keys overflowed, which invalidates the migration.
    pub fn has_overflowed(&self) -> bool {
        self.written.keys.lock().has_overflowed
    }

    /// Whether the migration can afford to go slowly: it still scans, and the writes of clients leave space for the scan.
    pub fn has_time(&self) -> bool {
        !self.unread.is_empty() && !self.is_crowded
    }

    /// How many keys are left to send. `None` before the scan has ended.
    pub fn left(&self) -> Option<usize> {
        let waiting = self.written.keys.lock().waiting.len();
        self.unread.is_empty().then_some(waiting + self.in_flight.len())
    }

    /// Whether one more batch may be enough.
    pub fn is_nearly_done(&self) -> bool {
        self.left().is_some_and(|left| left <= BATCH_KEYS_MAX)
    }

    /// Reads the next batch. Unless [`Unsent::arrived`] is called, its keys are sent again.
    pub fn next(
        &mut self,
        engine: &dyn Engine,
        size_bytes_max: usize,
    ) -> Result<Entries, EngineError> {
        self.written.keys.lock().extend(self.in_flight.drain(..));
        let (mut entries, mut size_bytes) = (Entries::new(), 0_usize);
        let has_capacity = |entries: &Entries, size_bytes: usize| {
            entries.len() < BATCH_KEYS_MAX && size_bytes < size_bytes_max
        };
        while has_capacity(&entries, size_bytes) {
            let Some(key) = self.written.keys.lock().pop() else { break };
            // The scan will find what the key has then.
            if is_in(&self.unread, &key) {
                continue;
            }
            self.in_flight.push(key.clone());
            let value = engine.get(Keyspace::Items, &key)?;
            size_bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            entries.push((key, value));
        }
        self.is_crowded = entries.len() > BATCH_KEYS_MAX / 2 || size_bytes > size_bytes_max / 2;
        while let Some(range) = self.unread.front_mut().filter(|_| self.uncompared == 0) {
            let from = range.clone();
            let (lower, upper) = borrowed(&from);
            for row in engine.scan(Keyspace::Items, lower, upper, Direction::Forward) {
                if !has_capacity(&entries, size_bytes) {
                    return Ok(entries);
                }
                let (key, value) = row?;
                range.0 = Bound::Excluded(key.to_vec());
                self.in_flight.push(key.clone());
                size_bytes += key.len() + value.len();
                self.written
                    .passed_bytes
                    .fetch_add((key.len() + value.len()) as u64, Ordering::Relaxed);
                entries.push((key, Some(value)));
            }
            self.unread.pop_front();
        }
        Ok(entries)
    }

    /// Notes that the target has taken the last batch, so that its keys are not sent again.
    pub fn arrived(&mut self) {
        self.in_flight.clear();
    }
}

/// Returns the first items that a target in `epoch` has of the sources' `range`: the key in the sources, and a hash of the value.
pub fn list(
    state: &dyn EngineSnapshot,
    mut range: KeyRange,
    epoch: u64,
    size_bytes_max: usize,
) -> Result<Vec<(Bytes, u64)>, EngineError> {
    /// The most bytes of values that the target hashes for one listing of its items.
    const READ_BYTES_MAX: usize = 2 << 20;
    let mut source_epoch = epoch;
    for bound in [&mut range.1, &mut range.0] {
        if let Bound::Included(key) | Bound::Excluded(key) = bound {
            source_epoch = epoch_of(key);
            set_epoch(key, epoch);
        }
    }
    let ((lower, upper), mut listed, mut size_bytes, mut read_bytes) =
        (borrowed(&range), Vec::new(), 0, 0);
    for row in
        state.scan(Keyspace::Items, lower, upper, Direction::Forward).take(4 * BATCH_KEYS_MAX)
    {
        let (key, value) = row?;
        (size_bytes, read_bytes) = (size_bytes + key.len(), read_bytes + value.len());
        listed.push((in_epoch(key, source_epoch), xxh3_64(&value)));
        if size_bytes >= size_bytes_max || read_bytes >= READ_BYTES_MAX {
            break;
        }
    }
    Ok(listed)
}

fn is_in<'a>(ranges: impl IntoIterator<Item = &'a KeyRange>, key: &[u8]) -> bool {
    ranges.into_iter().any(|range| RangeBounds::<[u8]>::contains(&borrowed(range), key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use stator_engine::{MemoryEngine, WriteBatch};
    use stator_kit::rng::{RandomSource as _, SeededRandom};

    use super::*;

    fn write(engine: &MemoryEngine, watch: &Watch, key: u64, value: Option<u64>) {
        let bytes = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
        let write =
            EngineWrite { keyspace: Keyspace::Items, key: bytes(key), value: value.map(bytes) };
        let _noting = watch.noting(std::slice::from_ref(&write));
        let mut batch = WriteBatch::new();
        match write.value {
            Some(value) => batch.put(write.keyspace, write.key, value),
            None => batch.delete(write.keyspace, write.key),
        };
        engine.write(batch).unwrap();
    }

    #[test]
    fn a_copy_ends_equal_although_keys_change_and_batches_or_their_answers_are_lost() {
        for seed in 0..8 {
            let (random, engine, watch) =
                (SeededRandom::new(seed), MemoryEngine::new(), Watch::default());
            (0..6_000).for_each(|key| write(&engine, &watch, key, Some(0)));
            let key = |number: u64| number.to_be_bytes().to_vec();
            let range = (Bound::Included(key(500)), Bound::Excluded(key(5_500)));
            let mut unsent = watch.begin(vec![range.clone()]);
            let mut target = BTreeMap::new();
            for round in 1.. {
                let fate = random.below(4);
                for (key, value) in unsent
                    .next(&engine, BATCH_SIZE_BYTES_MAX)
                    .unwrap()
                    .into_iter()
                    .filter(|_| fate > 0)
                {
                    target.insert(key, value);
                }
                if fate > 1 {
                    unsent.arrived();
                }
                for _ in (0..300).filter(|_| round < 12) {
                    let value = (random.below(2) == 0).then_some(round);
                    write(&engine, &watch, random.below(6_000), value);
                }
                if round >= 12 && unsent.left() == Some(0) {
                    break;
                }
            }
            let target: Vec<_> =
                target.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
            let (lower, upper) = borrowed(&range);
            let rows = engine.scan(Keyspace::Items, lower, upper, Direction::Forward);
            assert!(target == rows.map(Result::unwrap).collect::<Vec<_>>(), "seed {seed}");
        }
    }

    #[test]
    fn too_many_written_keys_end_the_copy_instead_of_filling_the_memory() {
        let watch = Watch::default();
        let unsent = watch.begin(vec![(Bound::Unbounded, Bound::Unbounded)]);
        for number in 0..40_u8 {
            let key = Bytes::from(vec![number; 1 << 20]);
            drop(watch.noting(&[EngineWrite { keyspace: Keyspace::Items, key, value: None }]));
        }
        assert!(unsent.has_overflowed());
        assert_eq!(unsent.written.keys.lock().size_bytes, WRITTEN_SIZE_BYTES_MAX);
        drop(unsent);
        assert!(watch.noting(&[]).is_none());
    }

    #[test]
    fn a_migration_hurries_while_hot_keys_crowd_out_its_scan_and_after_the_scan() {
        let (engine, watch) = (MemoryEngine::new(), Watch::default());
        (0..40).for_each(|key| write(&engine, &watch, key, Some(0)));
        let mut unsent = watch.begin(vec![(Bound::Unbounded, Bound::Unbounded)]);
        let ten_rows = 160;
        let has_time = [0, 2, 10, 0, 0, 0].map(|hot_keys| {
            (0..hot_keys).for_each(|key| write(&engine, &watch, key, Some(1)));
            unsent.next(&engine, ten_rows).unwrap();
            unsent.arrived();
            unsent.has_time()
        });
        assert_eq!(has_time, [true, true, false, true, true, false]);
    }

    #[test]
    fn batches_beside_clients_are_small_only_on_a_fast_network() {
        let kib = |millis| paced_batch_size_bytes(Duration::from_millis(millis)) >> 10;
        assert_eq!([0, 1, 2, 50].map(kib), [128, 128, 256, 512]);
    }
}
