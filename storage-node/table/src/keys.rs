//! The keys of items in `Keyspace::Items`.
//!
//! ```text
//! epoch - 1      3 bytes, big endian: zero unless the partition is a copy (ADR 0032)
//! storage id     5 bytes, big endian: allocated by the catalog for a table, never used again
//! partition hash 8 bytes, big endian: XXH3-64 of the partition key (model::key)
//! partition key  memcomparable: tag, bytes, end
//! sort key       memcomparable; absent in a table without one
//! ```
//! So a partition of a table is one contiguous range, and a Query reads one range inside it. A new table with the name of a
//! deleted one shares no key with it. Neither does a partition with its copy in another group, which may lie on the same node.
//!
//! Requests and records for indexes have keys of the first epoch. Whoever knows the partition gives them its epoch.

use std::ops::Bound;

use bytes::Bytes;
use stator_model::expression::SortCondition;
use stator_model::key::PrimaryKey;
use stator_model::value::AttributeValue;

/// Identifies the data of one table or index on disk. Never reused.
#[derive(
    Debug,
    Default,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct StorageId(pub u64);

/// That of the first partitions of a table.
pub const FIRST_EPOCH: u64 = 1;
/// The greatest epoch that fits the first three bytes of a key.
pub const EPOCH_MAX: u64 = 1 << 24;
const STORAGE_ID_BITS: u32 = 40;
/// The catalog counts storage ids from 1, and never reaches this bit.
const TOMBSTONE_BIT: u64 = 1 << (STORAGE_ID_BITS - 1);

impl StorageId {
    /// Where a global table has its tombstones. They lie in the partitions of their items, like entries of a local index.
    #[must_use]
    pub fn tombstones(self) -> Self {
        Self(self.0 | TOMBSTONE_BIT)
    }

    /// The table or index that a prefix belongs to.
    #[must_use]
    pub fn owner(self) -> Self {
        Self(self.0 & (TOMBSTONE_BIT - 1))
    }

    /// The key at `position` under this prefix.
    #[must_use]
    pub fn key(self, position: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes(), position].concat()
    }

    /// The prefix of the keys in a partition of this epoch.
    #[must_use]
    pub fn in_epoch(self, epoch: u64) -> Self {
        let id = self.0 & ((1 << STORAGE_ID_BITS) - 1);
        Self(epoch.saturating_sub(FIRST_EPOCH) << STORAGE_ID_BITS | id)
    }

    /// The epoch in a prefix.
    #[must_use]
    pub fn epoch(self) -> u64 {
        (self.0 >> STORAGE_ID_BITS) + FIRST_EPOCH
    }
}

/// Returns the key under which a global table keeps the tombstone of the item with `item_key`.
#[must_use]
pub fn tombstone_key(item_key: &[u8]) -> Bytes {
    storage_id_of(item_key).unwrap_or_default().tombstones().key(position_of_key(item_key)).into()
}

/// Makes a key that of a partition of this epoch.
pub fn set_epoch(key: &mut [u8], epoch: u64) {
    let [high, middle, low, ..] = StorageId(0).in_epoch(epoch).0.to_be_bytes();
    if let Some(prefix) = key.first_chunk_mut() {
        *prefix = [high, middle, low];
    }
}

/// The same for a shared key, which is copied only if it changes.
#[must_use]
pub fn in_epoch(key: Bytes, epoch: u64) -> Bytes {
    if epoch_of(&key) == epoch {
        return key;
    }
    let mut key = key.to_vec();
    set_epoch(&mut key, epoch);
    key.into()
}

/// Returns the epoch of a key. A key that is too short to have one counts as of [`FIRST_EPOCH`].
#[must_use]
pub fn epoch_of(key: &[u8]) -> u64 {
    storage_id_of(key).map_or(FIRST_EPOCH, StorageId::epoch)
}

/// A key without epoch and storage id. Partitions are ranges of such positions.
#[must_use]
pub fn position_of_key(key: &[u8]) -> &[u8] {
    key.get(8..).unwrap_or_default()
}

/// The hash at the beginning of a position.
#[must_use]
pub fn hash_of(position: &[u8]) -> Option<u64> {
    position.first_chunk().map(|hash| u64::from_be_bytes(*hash))
}

/// Bytes before the partition key: storage id and hash.
pub const PREFIX_LEN: usize = 16;

/// The key of one item.
pub fn item_key(storage: StorageId, key: &PrimaryKey) -> Vec<u8> {
    let mut out = hash_prefix(storage, key.partition_hash());
    key.encode_partition(&mut out);
    key.encode_sort(&mut out);
    out
}

/// The common prefix of all items with this partition key, whose hash is `hash`.
pub fn partition_key_prefix(
    storage: StorageId,
    hash: u64,
    partition_key: &AttributeValue,
) -> Vec<u8> {
    let mut out = hash_prefix(storage, hash);
    stator_model::memcomparable::encode(partition_key, &mut out);
    out
}

/// The storage id at the beginning of an item's key. `None` for bytes that are no such key.
pub fn storage_id_of(key: &[u8]) -> Option<StorageId> {
    let bytes = key.first_chunk::<8>()?;
    Some(StorageId(u64::from_be_bytes(*bytes)))
}

/// The first key that an item of `storage` hashed to `hash` could have.
pub fn hash_prefix(storage: StorageId, hash: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    out.extend_from_slice(&storage.0.to_be_bytes());
    out.extend_from_slice(&hash.to_be_bytes());
    out
}

/// An engine range: lower and upper bound.
pub type KeyRange = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// The bounds as an engine takes them.
#[must_use]
pub fn borrowed((lower, upper): &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (lower.as_ref().map(Vec::as_slice), upper.as_ref().map(Vec::as_slice))
}

/// The keys that are in both ranges. `None` if the bounds show that there are none.
#[must_use]
pub fn common(one: &KeyRange, other: &KeyRange) -> Option<KeyRange> {
    // A bound as the place between two keys: before or after its own.
    fn place(bound: &Bound<Vec<u8>>, is_upper: bool) -> Option<(&[u8], bool)> {
        match bound {
            Bound::Included(key) => Some((key, is_upper)),
            Bound::Excluded(key) => Some((key, !is_upper)),
            Bound::Unbounded => None,
        }
    }
    let lower = std::cmp::max_by_key(&one.0, &other.0, |bound| place(bound, false));
    let upper = std::cmp::min_by_key(&one.1, &other.1, |bound| {
        (matches!(bound, Bound::Unbounded), place(bound, true))
    });
    let is_empty =
        place(lower, false).zip(place(upper, true)).is_some_and(|(low, high)| low >= high);
    (!is_empty).then(|| (lower.clone(), upper.clone()))
}

/// The bound of the keys on the other side of `bound`.
#[must_use]
pub fn beyond(bound: Bound<Vec<u8>>) -> Bound<Vec<u8>> {
    match bound {
        Bound::Included(key) => Bound::Excluded(key),
        Bound::Excluded(key) => Bound::Included(key),
        Bound::Unbounded => Bound::Unbounded,
    }
}

/// All items of `storage` whose hash lies in `first..=last`.
pub fn hash_range(storage: StorageId, first: u64, last: u64) -> KeyRange {
    let upper = match last.checked_add(1) {
        Some(next) => Bound::Excluded(hash_prefix(storage, next)),
        None => Bound::Excluded(after_prefix(storage.0.to_be_bytes().to_vec())),
    };
    (Bound::Included(hash_prefix(storage, first)), upper)
}

/// The smallest key that is greater than every key beginning with `prefix`.
pub fn after_prefix(mut prefix: Vec<u8>) -> Vec<u8> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return prefix;
        }
    }
    // The prefix was all 0xff. Storage ids start at 1 and never come near that.
    vec![0xff; PREFIX_LEN + 1]
}

/// The range of a Query. `prefix` is [`partition_key_prefix`] or that of an index's key values, and `sort` restricts the next
/// key attribute. More attributes may follow in the keys.
pub fn query_range(prefix: &[u8], sort: Option<&SortCondition>) -> KeyRange {
    let with = |value: &AttributeValue| {
        let mut key = prefix.to_vec();
        stator_model::memcomparable::encode(value, &mut key);
        key
    };
    let from = |value: &AttributeValue| Bound::Included(with(value));
    let after = |value: &AttributeValue| after_prefix(with(value));
    let start = || Bound::Included(prefix.to_vec());
    let end = || Bound::Excluded(after_prefix(prefix.to_vec()));
    match sort {
        None => (start(), end()),
        Some(SortCondition::Eq(value)) => (from(value), Bound::Excluded(after(value))),
        Some(SortCondition::Lt(value)) => (start(), Bound::Excluded(with(value))),
        Some(SortCondition::Le(value)) => (start(), Bound::Excluded(after(value))),
        Some(SortCondition::Gt(value)) => (Bound::Included(after(value)), end()),
        Some(SortCondition::Ge(value)) => (from(value), end()),
        Some(SortCondition::Between(low, high)) => (from(low), Bound::Excluded(after(high))),
        Some(SortCondition::BeginsWith(value)) => {
            let mut low = prefix.to_vec();
            stator_model::memcomparable::encode_prefix(value, &mut low);
            let high = after_prefix(low.clone());
            (Bound::Included(low), Bound::Excluded(high))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds as _;

    use bytes::Bytes;
    use proptest::prelude::*;
    use stator_model::number::Number;

    use super::*;

    fn sort_values() -> impl Strategy<Value = Vec<AttributeValue>> {
        let text = proptest::collection::vec("[a-c\u{0}\u{ff}]{0,4}", 3..12)
            .prop_map(|all| all.into_iter().map(AttributeValue::S).collect());
        let number = proptest::collection::vec(-20..20_i64, 3..12)
            .prop_map(|all| all.into_iter().map(|n| AttributeValue::N(Number::from(n))).collect());
        let bytes = proptest::collection::vec(
            proptest::collection::vec(prop_oneof![Just(0_u8), Just(1), Just(255)], 0..4),
            3..12,
        )
        .prop_map(|all| all.into_iter().map(|b| AttributeValue::B(Bytes::from(b))).collect());
        prop_oneof![text, number, bytes]
    }

    fn conditions(a: &AttributeValue, b: &AttributeValue) -> Vec<SortCondition> {
        let mut all = vec![
            SortCondition::Eq(a.clone()),
            SortCondition::Lt(a.clone()),
            SortCondition::Le(a.clone()),
            SortCondition::Gt(a.clone()),
            SortCondition::Ge(a.clone()),
            SortCondition::Between(a.clone(), b.clone()),
        ];
        if !matches!(a, AttributeValue::N(_)) {
            all.push(SortCondition::BeginsWith(a.clone()));
        }
        all
    }

    proptest! {
        /// A range of engine keys contains exactly the values that match the condition, and nothing of another partition key.
        #[test]
        fn a_range_holds_exactly_what_its_condition_matches(values in sort_values()) {
            let storage = StorageId(7);
            let prefix = partition_key_prefix(storage, 9, &AttributeValue::S("pk".to_owned()));
            let other = partition_key_prefix(storage, 9, &AttributeValue::S("pk2".to_owned()));
            let key = |prefix: &[u8], value: &AttributeValue| {
                let mut key = prefix.to_vec();
                stator_model::memcomparable::encode(value, &mut key);
                key
            };
            for condition in conditions(&values[0], &values[1]) {
                let range = query_range(&prefix, Some(&condition));
                for value in &values {
                    let mut found = key(&prefix, value);
                    prop_assert_eq!(range.contains(&found), condition.matches(value), "{:?} {:?}", condition, value);
                    // An index's keys go on with the table's.
                    stator_model::memcomparable::encode(&AttributeValue::S("a".to_owned()), &mut found);
                    prop_assert_eq!(range.contains(&found), condition.matches(value), "{:?} {:?}", condition, value);
                    prop_assert!(!range.contains(&key(&other, value)));
                }
            }
            let whole = query_range(&prefix, None);
            for value in &values {
                prop_assert!(whole.contains(&key(&prefix, value)));
                prop_assert!(!whole.contains(&key(&other, value)));
            }
        }
    }

    #[test]
    fn hash_ranges_meet_without_gap_and_stay_in_their_table() {
        let storage = StorageId(7);
        let low = hash_range(storage, 0, 99);
        let high = hash_range(storage, 100, u64::MAX);
        for hash in [0, 99, 100, u64::MAX] {
            let key = [hash_prefix(storage, hash), vec![0xff; 40]].concat();
            assert!(low.contains(&key) != high.contains(&key), "hash {hash}");
        }
        for neighbour in [StorageId(6), StorageId(8)] {
            let key = hash_prefix(neighbour, u64::MAX);
            assert!(!low.contains(&key) && !high.contains(&key));
        }
    }
}
