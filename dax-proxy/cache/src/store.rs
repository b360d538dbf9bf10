//! The memory of the caches, bounded in bytes (ADR 0070).

use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use foldhash::fast::RandomState;
use moka::notification::RemovalCause;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use parking_lot::Mutex;

use super::key::CacheKey;

/// Bytes that one entry costs beyond its key and value.
///
/// For each entry moka keeps a reference-counted key and value (32 and 96 bytes), its entry record and queue nodes (about
/// 160), and a bucket in a hash table that is at least half empty (64). An item has reference counts (16), and the
/// allocator rounds every size up. `tests/dax/test_memory.py` compares the sum with the memory of a process.
pub const ENTRY_OVERHEAD_BYTES: usize = 400;

/// The probation segment has one of this many parts of a store's capacity.
const PROBATION_SHARE: u64 = 8;

/// Locks that the keys share. With 32 busy threads, two rarely wait for the same one.
const LOCKS: usize = 64;

/// A bounded map. It may forget any entry at any time, and correctness does not depend on it.
pub trait Store<V>: Send + Sync {
    /// The value, which now counts as used.
    fn get(&self, key: &[u8]) -> Option<V>;
    /// The value, without promoting it for this use.
    fn peek(&self, key: &[u8]) -> Option<V>;
    /// Stores or replaces a value. After this, `get` returns this value or none, never an older one.
    fn insert(&self, key: CacheKey, value: V);
    /// Removes the value of `key`, if there is one.
    fn remove(&self, key: &[u8]);
    /// Returns the keys of all entries, the more valuable ones first.
    fn keys(&self) -> Vec<CacheKey>;
    /// Returns how full the store is.
    fn usage(&self) -> Usage;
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
pub trait Weigh {
    /// Bytes that the value has on the heap.
    fn heap_bytes(&self) -> usize;
}

/// [`Store`] over moka, in two segments that each evict by LRU.
///
/// Once the *main* segment is full, a new entry goes to the small *probation* segment. It moves to the main segment when
/// it is read, or when its key is stored again soon after. So entries that are used once never evict those that are reused,
/// and no new entry is refused. Entries know themselves when they expire, because time is a parameter here.
pub struct MokaStore<V: Clone + Send + Sync + 'static> {
    main: Segment<V>,
    probation: Segment<V>,
    /// Fingerprints of keys that were recently put on probation. A later key overwrites an earlier one in its slot.
    recent: Box<[AtomicU16]>,
    /// Held while a key changes, so that a promotion cannot bring back a value that was replaced or removed.
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

struct Segment<V: Clone + Send + Sync + 'static> {
    cache: Cache<Box<[u8]>, V, RandomState>,
    capacity_bytes: u64,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    /// Bytes of the entries. moka's own count lags by hundreds of entries, which would each evict one from the main segment.
    bytes: AtomicU64,
    evicted_bytes: AtomicU64,
}

impl<V: Weigh + Clone + Send + Sync + 'static> MokaStore<V> {
    /// Returns an empty store. Keys, values and [`ENTRY_OVERHEAD_BYTES`] count against `capacity_bytes`.
    pub fn new(capacity_bytes: u64) -> Self {
        let probation_bytes = capacity_bytes / PROBATION_SHARE;
        // About as many as the store has entries of 1 KB.
        let slots = (capacity_bytes / 2_048).clamp(1, 1 << 24);
        Self {
            main: Segment::new(capacity_bytes - probation_bytes),
            probation: Segment::new(probation_bytes),
            recent: (0..slots).map(|_| AtomicU16::new(0)).collect(),
            locks: std::array::from_fn(|_| Mutex::new(())),
            hasher: RandomState::default(),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
    #[expect(clippy::indexing_slicing, reason = "the remainder is below the number of locks")]
    fn lock_of(&self, key: &[u8]) -> &Mutex<()> {
        &self.locks[self.hasher.hash_one(key) as usize % LOCKS]
    }

    /// Records the key among the recent ones, and returns whether it was there.
    #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
    #[expect(clippy::indexing_slicing, reason = "the remainder is below the number of slots")]
    fn returns(&self, key: &[u8]) -> bool {
        let hash = self.hasher.hash_one(key);
        let fingerprint = (hash >> 48) as u16 | 1;
        let slot = &self.recent[hash as usize % self.recent.len()];
        slot.swap(fingerprint, Ordering::Relaxed) == fingerprint
    }

    /// Moves an entry from probation to the main segment. If its lock is taken, a later hit does so.
    fn promote(&self, key: &[u8]) {
        if let Some(_changing) = self.lock_of(key).try_lock()
            && let Some(value) = self.probation.cache.get(key)
        {
            self.main.insert(key, value);
            self.probation.remove(key);
        }
    }
}

impl<V: Weigh + Clone + Send + Sync + 'static> Segment<V> {
    fn new(capacity_bytes: u64) -> Self {
        let counts = Arc::<Counts>::default();
        let listener = Arc::clone(&counts);
        let cache = Cache::<Box<[u8]>, V>::builder()
            .max_capacity(capacity_bytes)
            .eviction_policy(EvictionPolicy::lru())
            .weigher(|key, value| weight(key, value))
            .eviction_listener(move |key: Arc<Box<[u8]>>, value: V, cause| {
                let bytes = u64::from(weight(&key, &value));
                listener.bytes.fetch_sub(bytes, Ordering::Relaxed);
                if cause == RemovalCause::Size {
                    listener.evicted_bytes.fetch_add(bytes, Ordering::Relaxed);
                }
            })
            // The seed is random in each process, because clients choose the keys.
            .build_with_hasher(RandomState::default());
        Self { cache, capacity_bytes, counts }
    }

    fn insert(&self, key: &[u8], value: V) {
        self.counts.bytes.fetch_add(weight(key, &value).into(), Ordering::Relaxed);
        self.cache.insert(key.into(), value);
    }

    /// The caller holds the lock of `key`. moka locks and allocates even for an absent key, so an empty segment is not asked.
    fn remove(&self, key: &[u8]) {
        if self.counts.bytes.load(Ordering::Relaxed) != 0 {
            self.cache.invalidate(key);
        }
    }

    fn has_capacity(&self, bytes: u64) -> bool {
        self.counts.bytes.load(Ordering::Relaxed).saturating_add(bytes) <= self.capacity_bytes
    }
}

impl<V: Weigh + Clone + Send + Sync + 'static> Store<V> for MokaStore<V> {
    fn get(&self, key: &[u8]) -> Option<V> {
        self.main.cache.get(key).or_else(|| {
            let value = self.probation.cache.get(key)?;
            self.promote(key);
            Some(value)
        })
    }

    fn peek(&self, key: &[u8]) -> Option<V> {
        self.main.cache.get(key).or_else(|| self.probation.cache.get(key))
    }

    fn insert(&self, key: CacheKey, value: V) {
        let key = key.as_bytes();
        let bytes = u64::from(weight(key, &value));
        let _changing = self.lock_of(key).lock();
        if self.main.has_capacity(bytes)
            || bytes > self.probation.capacity_bytes
            || self.main.cache.contains_key(key)
            || self.returns(key)
        {
            // First, because the main segment may evict the new value at once, and the old one must not show then.
            self.probation.remove(key);
            self.main.insert(key, value);
        } else {
            self.probation.insert(key, value);
        }
    }

    fn remove(&self, key: &[u8]) {
        let _changing = self.lock_of(key).lock();
        self.probation.remove(key);
        self.main.remove(key);
    }

    fn keys(&self) -> Vec<CacheKey> {
        let entries = self.main.cache.iter().chain(self.probation.cache.iter());
        entries.map(|(key, _)| CacheKey::compact(&key)).collect()
    }

    fn usage(&self) -> Usage {
        let mut usage = Usage::default();
        for Segment { cache, counts, .. } in [&self.main, &self.probation] {
            // moka counts an entry when it works through its queue. Few ask for the usage, so the queue may be worked
            // through here.
            cache.run_pending_tasks();
            usage.entries += cache.entry_count();
            usage.bytes += cache.weighted_size();
            usage.evicted_bytes += counts.evicted_bytes.load(Ordering::Relaxed);
        }
        usage
    }
}

fn weight<V: Weigh>(key: &[u8], value: &V) -> u32 {
    let bytes = key.len() + value.heap_bytes() + ENTRY_OVERHEAD_BYTES;
    // No value comes near 4 GiB: items have at most 400 KiB, and pages at most 1 MiB of data.
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::TableId;

    #[derive(Clone)]
    struct Blob(usize);

    impl Weigh for Blob {
        fn heap_bytes(&self) -> usize {
            self.0
        }
    }

    fn key(n: u32) -> CacheKey {
        CacheKey::new(TableId::from_text("t"), |out| out.extend_from_slice(&n.to_be_bytes()))
    }

    const WEIGHT: u64 = 20 + 1_000 + ENTRY_OVERHEAD_BYTES as u64;

    fn insert(store: &MokaStore<Blob>, keys: std::ops::Range<u32>) {
        for n in keys {
            store.insert(key(n), Blob(1_000));
            store.usage();
        }
    }

    fn has(store: &MokaStore<Blob>, n: u32) -> bool {
        store.keys().contains(&key(n))
    }

    #[test]
    fn what_is_used_stays_and_what_is_not_used_goes_when_it_is_full() {
        let store = MokaStore::new(WEIGHT * 8);
        insert(&store, 0..9);
        assert!(has(&store, 8), "a fresh write is never refused");
        for n in [0, 8] {
            assert!(store.get(key(n).as_bytes()).is_some());
            store.usage();
        }
        insert(&store, 9..10);

        assert!(has(&store, 0) && has(&store, 8), "they were used after all others");
        assert!(!has(&store, 1), "it was used longest ago");
        assert_eq!(
            store.usage(),
            Usage { entries: 8, bytes: WEIGHT * 8, evicted_bytes: WEIGHT * 2 }
        );
        assert_eq!(store.main.counts.bytes.load(Ordering::Relaxed), WEIGHT * 7);
    }

    #[test]
    fn entries_that_are_used_once_evict_none_from_the_main_segment() {
        let store = MokaStore::new(WEIGHT * 8);
        // Without a pause for moka's queue.
        (0..20).for_each(|n| store.insert(key(n), Blob(1_000)));
        store.usage();
        // Two of the fingerprints may be equal by chance.
        assert!((0..7).filter(|n| has(&store, *n)).count() >= 6);
    }

    /// Otherwise a store that is full of ended entries would never take a working set that exceeds its probation segment.
    #[test]
    fn a_working_set_that_is_filled_again_replaces_the_unused_entries() {
        let store = MokaStore::new(WEIGHT * 256);
        (0..256).for_each(|n| store.insert(key(n), Blob(1_000)));
        for _ in 0..4 {
            for n in 1_000..1_064 {
                if store.get(key(n).as_bytes()).is_none() {
                    insert(&store, n..n + 1);
                }
            }
        }
        assert!((1_000..1_064).filter(|n| has(&store, *n)).count() > 48);
    }

    #[test]
    fn a_replaced_value_is_never_seen_again() {
        let store = MokaStore::new(10_000);
        store.insert(key(1), Blob(1));
        // Heavier than the whole store. The old value must go all the same.
        store.insert(key(1), Blob(1_000_000));
        assert!(store.get(key(1).as_bytes()).is_none_or(|blob| blob.0 == 1_000_000));
        store.usage();
        assert!(store.get(key(1).as_bytes()).is_none());
    }
}
