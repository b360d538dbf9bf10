//! A part of a store, in two segments that each evict by LRU.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::RandomState;
use parking_lot::Mutex;

use super::segment::Segment;
use super::{Sweep, Weigh, weight};

/// The probation segment has one of this many parts of the capacity.
const PROBATION_SHARE: u64 = 8;
/// Locks that the keys share. With 32 busy threads, two rarely wait for the same one.
const LOCKS: usize = 64;

/// Once the *main* segment is full, a new entry goes to the small *probation* segment. It moves to the main segment when
/// it is read, or when its key is stored again soon after. So entries that are used once never evict those that are reused,
/// and no new entry is refused.
pub(super) struct Shard<V> {
    pub(super) main: Segment<V>,
    pub(super) probation: Segment<V>,
    /// Fingerprints of keys that were recently put on probation. A later key overwrites an earlier one in its slot.
    recent: Box<[AtomicU16]>,
    /// Held while a key changes, so that a promotion cannot bring back a value that was replaced or removed.
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
    /// Bytes that were stored since the last sweep began.
    unswept_bytes: AtomicU64,
    /// [`Sweep::drops`] of the last sweep.
    swept_drops: AtomicU64,
}

impl<V: Weigh> Shard<V> {
    pub(super) fn new(capacity_bytes: u64, ttl: Option<Duration>) -> Self {
        let probation_bytes = capacity_bytes / PROBATION_SHARE;
        // About as many as the shard has entries of 1 KB.
        let slots = (capacity_bytes / 2_048).max(1);
        Self {
            main: Segment::new(capacity_bytes - probation_bytes, ttl),
            probation: Segment::new(probation_bytes, ttl),
            recent: (0..slots).map(|_| AtomicU16::new(0)).collect(),
            locks: std::array::from_fn(|_| Mutex::new(())),
            hasher: RandomState::default(),
            unswept_bytes: AtomicU64::new(0),
            swept_drops: AtomicU64::new(0),
        }
    }

    pub(super) fn segments(&self) -> [&Segment<V>; 2] {
        [&self.main, &self.probation]
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<V> {
        self.main.get(key).or_else(|| {
            let value = self.probation.get(key)?;
            self.promote(key);
            Some(value)
        })
    }

    pub(super) fn peek(&self, key: &[u8]) -> Option<V> {
        self.main.get(key).or_else(|| self.probation.get(key))
    }

    pub(super) fn insert(&self, key: &[u8], value: V) {
        let bytes = u64::from(weight(key, &value));
        self.unswept_bytes.fetch_add(bytes, Ordering::Relaxed);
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

    pub(super) fn remove(&self, key: &[u8]) {
        let _changing = self.lock_of(key).lock();
        self.probation.remove(key);
        self.main.remove(key);
    }

    /// Removes the ended entries, if a table was dropped or new entries need their space. Returns whether it has looked for them.
    ///
    /// New entries evict nothing before they have filled the probation segment. So a sweep is due when they could fill half of
    /// it. That also makes its cost proportional to the number of new entries.
    pub(super) fn sweep(&self, sweep: &Sweep<'_, V>) -> bool {
        let has_drops = self.swept_drops.swap(sweep.drops, Ordering::Relaxed) != sweep.drops;
        let new_bytes = self.unswept_bytes.load(Ordering::Relaxed);
        if !has_drops && new_bytes <= self.probation.capacity_bytes / 2 {
            return false;
        }
        self.unswept_bytes.fetch_sub(new_bytes, Ordering::Relaxed);
        for (key, value) in self.segments().into_iter().flat_map(|segment| &segment.cache) {
            if (sweep.has_ended)(key.as_bytes(), &value) {
                self.remove(key.as_bytes());
            }
        }
        true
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
            && let Some(value) = self.probation.get(key)
        {
            self.main.insert(key, value);
            self.probation.remove(key);
        }
    }
}
