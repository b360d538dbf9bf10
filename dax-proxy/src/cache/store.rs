//! The memory of the caches, bounded in bytes. The least recently used entry goes first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use moka::notification::RemovalCause;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;

use super::key::CacheKey;

/// Bytes that one entry costs beyond its key and value.
///
/// For each entry moka keeps a reference-counted key and value (16 + 32 bytes and 16 + 64), its entry record and queue
/// nodes (about 128), and a slot of a hash table that is at most half empty (16); each `Bytes` has an allocation
/// header. The sum is rounded up, so that the bound really holds.
pub const ENTRY_OVERHEAD_BYTES: usize = 320;

/// A bounded map. It may forget any entry at any time, and correctness does not depend on it.
pub trait Store<V>: Send + Sync {
    /// The value, which now counts as used.
    fn get(&self, key: &[u8]) -> Option<V>;
    /// Stores or replaces a value. After this, `get` returns this value or none, never an older one.
    fn insert(&self, key: CacheKey, value: V);
    /// Removes the value of `key`, if there is one.
    fn remove(&self, key: &[u8]);
    /// Returns the keys of all entries, in no particular order.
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
    /// Bytes evicted since the start, because there was no room (DAX: `EvictedSize`).
    pub evicted_bytes: u64,
}

/// A value whose size counts against the capacity of a store.
pub trait Weigh {
    /// Bytes that the value has on the heap.
    fn heap_bytes(&self) -> usize;
}

/// [`Store`] over moka.
///
/// It evicts by LRU. With moka's default policy a full cache may refuse a new entry, but an item that was just written
/// through must be there. Entries know themselves when they expire, because time is a parameter here. LRU also removes
/// expired entries that nobody asks for.
pub struct MokaStore<V: Clone + Send + Sync + 'static> {
    cache: Cache<CacheKey, V, foldhash::fast::RandomState>,
    evicted_bytes: Arc<AtomicU64>,
}

impl<V: Weigh + Clone + Send + Sync + 'static> MokaStore<V> {
    /// Returns an empty store. Keys, values and [`ENTRY_OVERHEAD_BYTES`] count against `capacity_bytes`.
    pub fn new(capacity_bytes: u64) -> Self {
        let evicted_bytes = Arc::new(AtomicU64::new(0));
        let listener = Arc::clone(&evicted_bytes);
        let cache = Cache::builder()
            .max_capacity(capacity_bytes)
            .eviction_policy(EvictionPolicy::lru())
            .weigher(weight)
            .eviction_listener(move |key: Arc<CacheKey>, value: V, cause| {
                if cause == RemovalCause::Size {
                    listener.fetch_add(u64::from(weight(&key, &value)), Ordering::Relaxed);
                }
            })
            // The seed is random in each process, because clients choose the keys.
            .build_with_hasher(foldhash::fast::RandomState::default());
        Self { cache, evicted_bytes }
    }
}

impl<V: Weigh + Clone + Send + Sync + 'static> Store<V> for MokaStore<V> {
    fn get(&self, key: &[u8]) -> Option<V> {
        self.cache.get(key)
    }

    fn insert(&self, key: CacheKey, value: V) {
        self.cache.insert(key, value);
    }

    fn remove(&self, key: &[u8]) {
        self.cache.invalidate(key);
    }

    fn keys(&self) -> Vec<CacheKey> {
        self.cache.iter().map(|(key, _)| (*key).clone()).collect()
    }

    fn usage(&self) -> Usage {
        // moka counts an entry when it works through its queue. Few ask for the usage, so the queue may be worked
        // through here.
        self.cache.run_pending_tasks();
        Usage {
            entries: self.cache.entry_count(),
            bytes: self.cache.weighted_size(),
            evicted_bytes: self.evicted_bytes.load(Ordering::Relaxed),
        }
    }
}

fn weight<V: Weigh>(key: &CacheKey, value: &V) -> u32 {
    let bytes = key.as_bytes().len() + value.heap_bytes() + ENTRY_OVERHEAD_BYTES;
    // No value comes near 4 GiB: items have at most 400 KiB, and pages at most 1 MiB of data.
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::key::TableId;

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

    #[test]
    fn what_is_used_stays_and_what_is_not_used_goes_when_it_is_full() {
        let weight = 20 + 1_000 + ENTRY_OVERHEAD_BYTES as u64;
        let store = MokaStore::new(weight * 10);
        for n in 0..10 {
            store.insert(key(n), Blob(1_000));
            store.cache.run_pending_tasks();
        }
        assert!(store.get(key(0).as_bytes()).is_some());
        store.cache.run_pending_tasks();
        store.insert(key(10), Blob(1_000));
        store.cache.run_pending_tasks();

        assert!(store.get(key(10).as_bytes()).is_some(), "a fresh write is never refused");
        assert!(store.get(key(0).as_bytes()).is_some(), "it was used after all others");
        assert!(store.get(key(1).as_bytes()).is_none(), "it was used longest ago");
        assert_eq!(store.usage().entries, 10);
        assert_eq!(store.usage().bytes, weight * 10);
        assert_eq!(store.usage().evicted_bytes, weight);
    }

    #[test]
    fn a_replaced_value_is_never_seen_again() {
        let store = MokaStore::new(10_000);
        store.insert(key(1), Blob(1));
        // Heavier than the whole store. The old value must go all the same.
        store.insert(key(1), Blob(1_000_000));
        assert!(store.get(key(1).as_bytes()).is_none_or(|blob| blob.0 == 1_000_000));
        store.cache.run_pending_tasks();
        assert!(store.get(key(1).as_bytes()).is_none());
    }
}
