//! What writes of unknown outcome may still change. An entry that is stored meanwhile lives only briefly.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::key::{CacheKey, TableId};
use super::page_scope::Partition;

/// The most writes that are remembered. With more of them, every entry is in doubt.
const WRITES_MAX: usize = 65_536;

/// The part of a table that a doubt covers.
#[derive(Clone, Copy)]
pub(super) enum Doubted<'a> {
    Item(&'a CacheKey),
    /// An item with this partition key.
    Partition(Partition),
    /// At least one item.
    SomeItem,
    /// Every item. It includes the other kinds.
    Table,
}

/// The writes of unknown outcome, of all tables.
#[derive(Debug, Default)]
pub(super) struct UnknownWrites(RwLock<Ends>);

#[derive(Debug, Default)]
struct Ends {
    /// When each doubt ends, by its hash.
    by_hash: BTreeMap<u64, Instant>,
    /// Until when everything is doubted, because there were too many writes.
    all: Option<Instant>,
}

impl UnknownWrites {
    pub(super) fn add(&self, table: TableId, subject: Doubted<'_>, lasts: Duration, now: Instant) {
        let (mut ends, until) = (self.0.write(), now + lasts);
        if ends.by_hash.len() >= WRITES_MAX {
            ends.by_hash.retain(|_, end| now < *end);
            if ends.by_hash.len() >= WRITES_MAX / 2 {
                ends.all = ends.by_hash.values().max().copied().max(ends.all);
                ends.by_hash.clear();
            }
        }
        let end = ends.by_hash.entry(subject.hash(table)).or_insert(until);
        *end = until.max(*end);
    }

    pub(super) fn has(&self, table: TableId, subject: Doubted<'_>, now: Instant) -> bool {
        let ends = self.0.read();
        let end_of = |subject: Doubted<'_>| ends.by_hash.get(&subject.hash(table)).copied();
        end_of(subject).max(end_of(Doubted::Table)).max(ends.all).is_some_and(|end| now < end)
    }
}

impl Doubted<'_> {
    fn hash(self, table: TableId) -> u64 {
        match self {
            Self::Item(key) => xxh3_64(key.as_bytes()),
            // Without a sort key, the partition has the hash of the item, and both mean the same.
            Self::Partition(partition) => partition.0,
            Self::SomeItem => xxh3_64_with_seed(table.as_bytes(), 1),
            Self::Table => xxh3_64_with_seed(table.as_bytes(), 2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LASTS: Duration = Duration::from_secs(30);

    fn key(number: usize) -> CacheKey {
        CacheKey::new(TableId::from_text("t"), |out| out.extend(number.to_be_bytes()))
    }

    #[test]
    fn a_doubt_covers_its_subject_until_it_ends_and_too_many_cover_everything() {
        let (unknown_writes, table, now) =
            (UnknownWrites::default(), TableId::from_text("t"), Instant::now());
        let has = |number, at| unknown_writes.has(table, Doubted::Item(&key(number)), at);
        unknown_writes.add(table, Doubted::Item(&key(1)), LASTS, now);
        assert_eq!([has(1, now), has(0, now), has(1, now + LASTS)], [true, false, false]);

        (1..=WRITES_MAX + 1)
            .for_each(|n| unknown_writes.add(table, Doubted::Item(&key(n)), LASTS, now));
        assert_eq!([has(0, now), has(0, now + LASTS)], [true, false]);
        assert!(unknown_writes.0.read().by_hash.len() < WRITES_MAX);
    }

    #[test]
    fn a_doubt_of_a_table_covers_its_items_and_no_other_table() {
        let (unknown_writes, table, now) =
            (UnknownWrites::default(), TableId::from_text("t"), Instant::now());
        unknown_writes.add(table, Doubted::Table, LASTS, now);
        assert!(unknown_writes.has(table, Doubted::Item(&key(1)), now));
        assert!(!unknown_writes.has(TableId::from_text("other"), Doubted::SomeItem, now));
    }
}
