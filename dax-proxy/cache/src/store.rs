//! The memory of the caches, bounded in bytes (ADR 0070, ADR 0094).
//!
//! A store consists of shards of a bounded size, so no step of moka takes longer in a larger store. moka removes the entries
//! that have outlived the longest TTL. A [`Sweep`] removes those that have ended for any other reason.

mod key;
mod segment;
mod shard;

use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::RandomState;
use futures::channel::mpsc;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};

use self::shard::Shard;

/// Bytes that one entry costs beyond its key and value.
///
/// For each entry moka keeps a reference-counted key and value (48 and 80 bytes), its entry record and queue nodes (176), and a
/// bucket in a hash table that is at least half empty (48). An item has reference counts (16), and the allocator rounds every
/// size up. `tests/dax/test_memory.py` compares the sum with the memory of a process.
pub const ENTRY_OVERHEAD_BYTES: usize = 376;
/// The largest shard. moka lists and resizes a 64th of its hash table in one step, which has at most 6,000 entries then.
const SHARD_BYTES_MAX: u64 = 128 << 20;
/// The keys in one slice of a scan. Copying their entries takes about a millisecond.
pub const SLICE_KEYS: usize = 1_024;

/// Keys in slices of at most [`SLICE_KEYS`]. It has every key that stays in its segment from the first slice to the last.
pub type Scan<K> = BoxStream<'static, Vec<K>>;

/// A bounded map. It may forget any entry at any time, and correctness does not depend on it.
pub trait Store<V>: Send + Sync {
    /// The value, which now counts as used.
    fn get(&self, key: &[u8]) -> Option<V>;

    /// The value, without promoting it for this use.
    fn peek(&self, key: &[u8]) -> Option<V>;

    /// Stores or replaces a value. After this, `get` returns this value or none, never an older one.
    fn insert(&self, key: &[u8], value: V);

    /// Removes the value of `key`, if there is one.
    fn remove(&self, key: &[u8]);

    /// Returns the keys of all entries, the more valuable ones first.
    fn scan(&self) -> Scan<Vec<u8>>;

    /// Frees the memory of ended entries in one shard at most, and returns whether it must be called again at once.
    /// It blocks for up to a second, so it must not run on a worker of the runtime.
    fn reclaim(&self, sweep: &Sweep<'_, V>) -> bool;

    /// Returns how full the store is.
    fn usage(&self) -> Usage;
}

/// Tells a store which of its entries can never be served again.
pub struct Sweep<'a, V> {
    /// How often a table has been dropped. Each drop makes a sweep of every shard due.
    pub drops: u64,
    pub has_ended: &'a dyn Fn(&[u8], &V) -> bool,
}

/// How full a store is, and what it has evicted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of entries; approximate.
    pub entries: u64,
    /// Keys, values and [`ENTRY_OVERHEAD_BYTES`]; approximate.
    pub bytes: u64,
    /// Bytes evicted since the start, because there was no space (DAX: `EvictedSize`).
    pub evicted_bytes: u64,
}

/// A value whose size counts against the capacity of a store.
pub trait Weigh: Clone + Send + Sync + 'static {
    /// Bytes that the value has on the heap.
    fn heap_bytes(&self) -> usize;
}

/// [`Store`] over moka.
pub struct MokaStore<V> {
    /// Never empty.
    shards: Arc<[Shard<V>]>,
    hasher: RandomState,
    /// Where the next search for a shard to sweep begins, so that a busy shard starves no other.
    next_sweep: parking_lot::Mutex<usize>,
}

impl<V: Weigh> MokaStore<V> {
    /// Returns an empty store. Keys, values and [`ENTRY_OVERHEAD_BYTES`] count against `capacity_bytes`. No entry may be
    /// served for longer than `ttl`.
    pub fn new(capacity_bytes: u64, ttl: Option<Duration>) -> Self {
        let count = capacity_bytes.div_ceil(SHARD_BYTES_MAX).max(1);
        Self {
            shards: (0..count).map(|_| Shard::new(capacity_bytes / count, ttl)).collect(),
            hasher: RandomState::default(),
            next_sweep: parking_lot::Mutex::new(0),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
    #[expect(clippy::indexing_slicing, reason = "the remainder is below the number of shards")]
    fn shard(&self, key: &[u8]) -> &Shard<V> {
        &self.shards[self.hasher.hash_one(key) as usize % self.shards.len()]
    }
}

impl<V: Weigh> Store<V> for MokaStore<V> {
    fn get(&self, key: &[u8]) -> Option<V> {
        self.shard(key).get(key)
    }

    fn peek(&self, key: &[u8]) -> Option<V> {
        self.shard(key).peek(key)
    }

    fn insert(&self, key: &[u8], value: V) {
        self.shard(key).insert(key, value);
    }

    fn remove(&self, key: &[u8]) {
        self.shard(key).remove(key);
    }

    fn scan(&self) -> Scan<Vec<u8>> {
        // moka's iterator borrows its cache. So a future owns both, and the stream polls it for each slice.
        let (shards, (sender, slices)) = (Arc::clone(&self.shards), mpsc::channel(0));
        let listing = list_keys(shards, sender).into_stream().filter_map(async |_| None);
        stream::select(slices, listing).boxed()
    }

    fn reclaim(&self, sweep: &Sweep<'_, V>) -> bool {
        let mut next = self.next_sweep.lock();
        for (index, shard) in self.shards.iter().enumerate().skip(*next) {
            let has_swept = shard.sweep(sweep);
            shard.segments().iter().for_each(|segment| segment.cache.run_pending_tasks());
            if has_swept {
                *next = index + 1;
                return true;
            }
        }
        *next = 0;
        false
    }

    fn usage(&self) -> Usage {
        let mut sum = Usage::default();
        for segment in self.shards.iter().flat_map(Shard::segments) {
            let usage = segment.usage();
            sum.entries += usage.entries;
            sum.bytes += usage.bytes;
            sum.evicted_bytes += usage.evicted_bytes;
        }
        sum
    }
}

/// Sends the keys of all main segments, and then those on probation.
async fn list_keys<V: Weigh>(
    shards: Arc<[Shard<V>]>,
    mut slices: mpsc::Sender<Vec<Vec<u8>>>,
) -> Result<(), mpsc::SendError> {
    let mut segments: Vec<_> = shards.iter().map(|shard| &shard.main).collect();
    segments.extend(shards.iter().map(|shard| &shard.probation));
    for segment in segments {
        let mut entries = segment.cache.iter();
        loop {
            let slice = entries.by_ref().take(SLICE_KEYS).map(|(key, _)| key.as_bytes().to_vec());
            let slice: Vec<_> = slice.collect();
            if slice.is_empty() {
                break;
            }
            slices.send(slice).await?;
        }
    }
    Ok(())
}

fn weight<V: Weigh>(key: &[u8], value: &V) -> u32 {
    let bytes = key.len() + value.heap_bytes() + ENTRY_OVERHEAD_BYTES;
    // No value comes near 4 GiB: items have at most 400 KiB, and pages at most 1 MiB of data.
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone)]
    struct Blob(usize);

    impl Weigh for Blob {
        fn heap_bytes(&self) -> usize {
            self.0
        }
    }

    fn key(n: u32) -> Vec<u8> {
        format!("{n:020}").into_bytes()
    }

    /// Lets moka work through its queues, and sweeps for the entries of these keys.
    fn reclaim(store: &MokaStore<Blob>, drops: u64, ended: std::ops::Range<u32>) {
        let ended = key(ended.start)..key(ended.end);
        let has_ended = |key: &[u8], _: &Blob| ended.contains(&key.to_vec());
        while store.reclaim(&Sweep { drops, has_ended: &has_ended }) {}
    }

    fn settle(store: &MokaStore<Blob>) {
        reclaim(store, 0, 0..0);
    }

    fn slices(store: &MokaStore<Blob>) -> Vec<Vec<Vec<u8>>> {
        tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap()
            .block_on(store.scan().collect())
    }

    const WEIGHT: u64 = 20 + 1_000 + ENTRY_OVERHEAD_BYTES as u64;

    fn insert(store: &MokaStore<Blob>, keys: std::ops::Range<u32>) {
        for n in keys {
            store.insert(&key(n), Blob(1_000));
            settle(store);
        }
    }

    fn has(store: &MokaStore<Blob>, n: u32) -> bool {
        slices(store).concat().contains(&key(n))
    }

    #[test]
    fn what_is_used_stays_and_what_is_not_used_goes_when_it_is_full() {
        let store = MokaStore::new(WEIGHT * 8, None);
        insert(&store, 0..9);
        assert!(has(&store, 8), "a fresh write is never refused");
        for n in [0, 8] {
            assert!(store.get(&key(n)).is_some());
            settle(&store);
        }
        insert(&store, 9..10);

        assert!(has(&store, 0) && has(&store, 8), "they were used after all others");
        assert!(!has(&store, 1), "it was used longest ago");
        assert_eq!(
            store.usage(),
            Usage { entries: 8, bytes: WEIGHT * 8, evicted_bytes: WEIGHT * 2 }
        );
        assert_eq!(store.shards[0].main.usage().bytes, WEIGHT * 7);
    }

    #[test]
    fn entries_that_are_used_once_evict_none_from_the_main_segment() {
        let store = MokaStore::new(WEIGHT * 8, None);
        // Without a pause for moka's queue.
        (0..20).for_each(|n| store.insert(&key(n), Blob(1_000)));
        settle(&store);
        // Two of the fingerprints may be equal by chance.
        assert!((0..7).filter(|n| has(&store, *n)).count() >= 6);
    }

    /// Otherwise a store that is full of unused entries would never take a working set that exceeds its probation segment.
    #[test]
    fn a_working_set_that_is_filled_again_replaces_the_unused_entries() {
        let store = MokaStore::new(WEIGHT * 256, None);
        (0..256).for_each(|n| store.insert(&key(n), Blob(1_000)));
        for _ in 0..4 {
            for n in 1_000..1_064 {
                if store.get(&key(n)).is_none() {
                    insert(&store, n..n + 1);
                }
            }
        }
        assert!((1_000..1_064).filter(|n| has(&store, *n)).count() > 48);
    }

    #[test]
    fn a_replaced_value_is_never_seen_again() {
        let store = MokaStore::new(10_000, None);
        store.insert(&key(1), Blob(1));
        // Heavier than the whole store. The old value must go all the same.
        store.insert(&key(1), Blob(1_000_000));
        assert!(store.get(&key(1)).is_none_or(|blob| blob.0 == 1_000_000));
        settle(&store);
        assert!(store.get(&key(1)).is_none());
    }

    #[test]
    fn a_scan_has_every_key_of_every_shard_in_bounded_slices() {
        let store = MokaStore::new(SHARD_BYTES_MAX * 3, None);
        (0..5_000).for_each(|n| store.insert(&key(n), Blob(1)));
        let long = vec![b'z'; 200];
        store.insert(&long, Blob(1));

        let slices = slices(&store);
        assert!(slices.iter().all(|slice| slice.len() <= SLICE_KEYS));
        let mut keys = slices.concat();
        keys.sort();
        assert_eq!(keys, Vec::from_iter((0..5_000).map(key).chain([long])));
    }

    #[test]
    fn new_entries_take_the_space_of_ended_ones_and_evict_no_live_one() {
        let store = MokaStore::new(WEIGHT * 256, None);
        insert(&store, 0..224);
        for n in 1_000..1_200 {
            store.insert(&key(n), Blob(1_000));
            reclaim(&store, 0, 24..224);
        }
        assert_eq!(store.usage(), Usage { entries: 224, bytes: WEIGHT * 224, evicted_bytes: 0 });
        assert!((0..24).chain(1_000..1_200).all(|n| has(&store, n)));
    }

    #[test]
    fn a_drop_frees_its_entries_in_all_shards_without_any_new_entry() {
        let store = MokaStore::new(SHARD_BYTES_MAX * 3, None);
        insert(&store, 0..100);
        reclaim(&store, 0, 0..90);
        assert_eq!(store.usage().entries, 100, "no sweep is due");
        reclaim(&store, 1, 0..90);
        assert_eq!(store.usage(), Usage { entries: 10, bytes: WEIGHT * 10, evicted_bytes: 0 });
    }

    #[test]
    fn moka_frees_what_has_outlived_the_longest_ttl() {
        let ttl = Duration::from_millis(20);
        let store = MokaStore::new(SHARD_BYTES_MAX, Some(ttl));
        (0..100).for_each(|n| store.insert(&key(n), Blob(1_000)));
        std::thread::sleep(ttl);
        settle(&store);
        assert_eq!(store.usage(), Usage::default());
    }
}
