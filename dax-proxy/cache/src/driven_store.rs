//! A store that evicts only when a test says so.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::item_cache::StoredItem;
use super::key::CacheKey;
use super::store::{Store, Usage};

#[derive(Default)]
pub struct DrivenStore(Mutex<BTreeMap<CacheKey, StoredItem>>);

impl DrivenStore {
    /// Evicts the entry at this index, modulo their number, and returns its key.
    pub fn evict(&self, place: usize) -> Option<CacheKey> {
        let mut held = self.0.lock();
        let key = held.keys().nth(place % held.len().max(1)).cloned()?;
        held.remove(&key);
        Some(key)
    }
}

impl Store<StoredItem> for Arc<DrivenStore> {
    fn get(&self, key: &[u8]) -> Option<StoredItem> {
        self.0.lock().get(key).cloned()
    }

    fn peek(&self, key: &[u8]) -> Option<StoredItem> {
        self.get(key)
    }

    fn insert(&self, key: CacheKey, value: StoredItem) {
        self.0.lock().insert(key, value);
    }

    fn remove(&self, key: &[u8]) {
        self.0.lock().remove(key);
    }

    fn keys(&self) -> Vec<CacheKey> {
        self.0.lock().keys().cloned().collect()
    }

    fn usage(&self) -> Usage {
        Usage::default()
    }
}
