//! The keys that the primary has lately read from the upstream. Each replica gets their entries at its own pace.

use std::collections::VecDeque;

use stator_dax_cache::CacheKey;
use stator_dax_cache::store::SLICE_KEYS;

/// About 40,000 short keys. A replica that falls further behind lacks some entries, and fills them when they are read.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct RecentFills {
    keys: VecDeque<CacheKey>,
    /// The number of the first key.
    first: u64,
    bytes: usize,
}

impl RecentFills {
    pub(super) fn push(&mut self, key: CacheKey) {
        self.bytes += size_bytes(&key);
        self.keys.push_back(key);
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.keys.pop_front()
        {
            self.bytes -= size_bytes(&oldest);
            self.first += 1;
        }
    }

    /// Returns the number that the next key gets.
    pub(super) fn end(&self) -> u64 {
        self.first + self.keys.len() as u64
    }

    /// Returns the next keys from the number `from` on, and the number after them.
    pub(super) fn slice(&self, from: u64) -> (Vec<CacheKey>, u64) {
        let from = from.max(self.first);
        let skipped = usize::try_from(from - self.first).unwrap_or(usize::MAX);
        let keys: Vec<_> = self.keys.iter().skip(skipped).take(SLICE_KEYS).cloned().collect();
        let next = from + keys.len() as u64;
        (keys, next)
    }
}

fn size_bytes(key: &CacheKey) -> usize {
    key.as_bytes().len() + 64
}
