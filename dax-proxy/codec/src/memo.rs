//! A bounded map of results that can be computed again.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use parking_lot::RwLock;

/// Holds at most `ENTRIES_MAX` entries. A full memo is emptied, so that a lookup need not record its use.
pub struct Memo<K, V, const ENTRIES_MAX: usize>(RwLock<BTreeMap<K, V>>);

impl<K, V, const ENTRIES_MAX: usize> Default for Memo<K, V, ENTRIES_MAX> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<K: Ord, V: Clone, const ENTRIES_MAX: usize> Memo<K, V, ENTRIES_MAX> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.0.read().get(key).cloned()
    }

    pub fn contains(&self, key: &K) -> bool {
        self.0.read().contains_key(key)
    }

    pub fn insert(&self, key: K, value: V) {
        let mut entries = self.0.write();
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(&key) {
            entries.clear();
        }
        entries.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_key_empties_a_full_memo() {
        let memo = Memo::<u8, u8, 2>::default();
        [1, 2, 2].into_iter().for_each(|key| memo.insert(key, key));
        assert_eq!((memo.get(&1), memo.get(&2)), (Some(1), Some(2)));
        memo.insert(3, 3);
        assert_eq!((memo.get(&1), memo.get(&3)), (None, Some(3)));
    }
}
