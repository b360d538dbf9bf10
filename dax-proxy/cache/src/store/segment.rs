//! One moka cache that evicts by LRU, with exact counts of what it holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::RandomState;
use moka::notification::RemovalCause;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;

use super::key::HeldKey;
use super::{Usage, Weigh, weight};

/// moka refuses a TTL above 1,000 years. A longer one than this ends nothing anyway.
const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

pub(super) struct Segment<V> {
    pub(super) cache: Cache<HeldKey, V, RandomState>,
    pub(super) capacity_bytes: u64,
    counts: Arc<Counts>,
}

/// moka's own counts lag by hundreds of entries, which would each evict one from the main segment.
#[derive(Default)]
struct Counts {
    entries: AtomicU64,
    bytes: AtomicU64,
    evicted_bytes: AtomicU64,
}

impl<V: Weigh> Segment<V> {
    /// moka removes an entry `ttl` after it was stored.
    pub(super) fn new(capacity_bytes: u64, ttl: Option<Duration>) -> Self {
        let counts = Arc::<Counts>::default();
        let listener = Arc::clone(&counts);
        let mut builder = Cache::<HeldKey, V>::builder()
            .max_capacity(capacity_bytes)
            .eviction_policy(EvictionPolicy::lru())
            .weigher(|key, value| weight(key.as_bytes(), value))
            .eviction_listener(move |key: Arc<HeldKey>, value: V, cause| {
                let bytes = u64::from(weight(key.as_bytes(), &value));
                listener.entries.fetch_sub(1, Ordering::Relaxed);
                listener.bytes.fetch_sub(bytes, Ordering::Relaxed);
                if cause == RemovalCause::Size {
                    listener.evicted_bytes.fetch_add(bytes, Ordering::Relaxed);
                }
            });
        if let Some(ttl) = ttl {
            builder = builder.time_to_live(ttl.min(TTL_MAX));
        }
        // The seed is random in each process, because clients choose the keys.
        let cache = builder.build_with_hasher(RandomState::default());
        Self { cache, capacity_bytes, counts }
    }

    pub(super) fn insert(&self, key: &[u8], value: V) {
        self.counts.entries.fetch_add(1, Ordering::Relaxed);
        self.counts.bytes.fetch_add(weight(key, &value).into(), Ordering::Relaxed);
        self.cache.insert(HeldKey::new(key), value);
    }

    /// moka records a miss, so an empty segment is not asked.
    pub(super) fn get(&self, key: &[u8]) -> Option<V> {
        if self.is_empty() { None } else { self.cache.get(key) }
    }

    /// The caller holds the lock of `key`. moka locks and allocates even for an absent key, so an empty segment is not asked.
    pub(super) fn remove(&self, key: &[u8]) {
        if !self.is_empty() {
            self.cache.invalidate(key);
        }
    }

    pub(super) fn has_capacity(&self, bytes: u64) -> bool {
        self.counts.bytes.load(Ordering::Relaxed).saturating_add(bytes) <= self.capacity_bytes
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            entries: self.counts.entries.load(Ordering::Relaxed),
            // moka evicts the excess with its next batch of work.
            bytes: self.counts.bytes.load(Ordering::Relaxed).min(self.capacity_bytes),
            evicted_bytes: self.counts.evicted_bytes.load(Ordering::Relaxed),
        }
    }

    fn is_empty(&self) -> bool {
        self.counts.bytes.load(Ordering::Relaxed) == 0
    }
}
