//! A store that evicts only when a test says so.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::item_cache::StoredItem;
use super::store::{Scan, Store, Sweep, Usage};

#[derive(Default)]
pub struct DrivenStore(Mutex<BTreeMap<Vec<u8>, StoredItem>>);

impl DrivenStore {
    /// Evicts the entry at this index, modulo their number, and returns its key without the table.
    pub fn evict(&self, place: usize) -> Option<Vec<u8>> {
        let mut held = self.0.lock();
        let key = held.keys().nth(place % held.len().max(1)).cloned()?;
        held.remove(&key);
        Some(super::key::split_stored(&key)?.1.to_vec())
    }
}

impl Store<StoredItem> for Arc<DrivenStore> {
    fn get(&self, key: &[u8]) -> Option<StoredItem> {
        self.0.lock().get(key).cloned()
    }

    fn peek(&self, key: &[u8]) -> Option<StoredItem> {
        self.get(key)
    }

    fn insert(&self, key: &[u8], value: StoredItem) {
        self.0.lock().insert(key.to_vec(), value);
    }

    fn remove(&self, key: &[u8]) {
        self.0.lock().remove(key);
    }

    /// One key a slice, so that a copy of few entries has many steps.
    fn scan(&self) -> Scan<Vec<u8>> {
        let slices: Vec<_> = self.0.lock().keys().map(|key| vec![key.clone()]).collect();
        Box::pin(futures::stream::iter(slices))
    }

    fn reclaim(&self, sweep: &Sweep<'_, StoredItem>) -> bool {
        self.0.lock().retain(|key, value| !(sweep.has_ended)(key, value));
        false
    }

    fn usage(&self) -> Usage {
        Usage { entries: self.0.lock().len() as u64, ..Usage::default() }
    }
}
