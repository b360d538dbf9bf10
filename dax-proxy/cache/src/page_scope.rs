//! Which writes end a page, and the counters that tell whether one has happened (ADR 0071).

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use stator_change_feed::IndexKey;
use stator_model::memcomparable;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::key::TABLE_ID_BYTES;
use super::write_count::WriteCount;

/// Counters that all partition keys and index keys share, 2 MiB in all. A write also ends the pages of the other keys on its counter. At
/// 1,000 writes a second, that happens to a page every four minutes.
const COUNTERS: usize = 1 << 18;

/// The writes that end a page before its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageScope {
    /// None.
    Ttl,
    /// Every write of the table.
    Table,
    /// The writes of one partition key.
    Partition(Partition),
    /// The writes of items with this index key, and those of the partition key, if the index may be a local one.
    Index(IndexKey, Option<Partition>),
    /// This process is not told of all writes. The page lives for a second, and every known write of the table ends it.
    Unreported,
}

/// The scope of a page in a message between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopiedScope {
    Ttl,
    Table,
    Partition(Partition),
    /// Only release 0.5 sends it.
    LaggingIndex(Option<Partition>),
    /// No release sends it.
    Unreported,
    /// A page of an index whose changes the feed reports.
    Index(IndexKey, Option<Partition>),
}

impl CopiedScope {
    /// `None` if a node that has not read such a page itself would miss its writes. `is_fed`: the feed names the index keys.
    pub(super) fn of(scope: PageScope, is_fed: bool) -> Option<Self> {
        match scope {
            PageScope::Ttl => Some(Self::Ttl),
            PageScope::Table => Some(Self::Table),
            PageScope::Partition(partition) => Some(Self::Partition(partition)),
            PageScope::Index(key, partition) if is_fed => Some(Self::Index(key, partition)),
            PageScope::Index(..) | PageScope::Unreported => None,
        }
    }

    /// `None` if this release stores no such copy.
    pub(super) fn scope(self) -> Option<PageScope> {
        match self {
            Self::Ttl => Some(PageScope::Ttl),
            Self::Table => Some(PageScope::Table),
            Self::Partition(partition) => Some(PageScope::Partition(partition)),
            Self::Index(key, partition) => Some(PageScope::Index(key, partition)),
            Self::LaggingIndex(_) | Self::Unreported => None,
        }
    }
}

/// The hash of a table id and a partition key. It is the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Partition(pub(super) u64);

impl Partition {
    /// Returns the partition of an item's cache key, which need not have its sort key. `None` if it has no partition key.
    pub fn of(key: &[u8]) -> Option<Self> {
        let (_, length) = memcomparable::decode(key.get(TABLE_ID_BYTES..)?)?;
        Some(Self(xxh3_64(key.get(..TABLE_ID_BYTES + length)?)))
    }
}

/// Counts the writes of each partition key and index key, of all tables, by their hashes.
/// The counters are allocated when the first page needs one.
#[derive(Default)]
pub(super) struct PartitionWrites(OnceLock<Box<[WriteCount]>>);

impl PartitionWrites {
    pub(super) fn of(&self, hash: u64) -> &WriteCount {
        let allocate = || {
            let now = Instant::now();
            (0..COUNTERS).map(|_| WriteCount::since(now)).collect()
        };
        counter(self.0.get_or_init(allocate), hash)
    }

    /// Counts a write. `hash` is called only if a page may depend on it.
    pub(super) fn add(&self, hash: impl FnOnce() -> Option<u64>, now: Instant) {
        if let Some(counters) = self.0.get()
            && let Some(hash) = hash()
        {
            counter(counters, hash).add(now);
        }
    }
}

impl std::fmt::Debug for PartitionWrites {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PartitionWrites").finish_non_exhaustive()
    }
}

#[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
#[expect(clippy::indexing_slicing, reason = "the remainder is below the number of counters")]
fn counter(counters: &[WriteCount], hash: u64) -> &WriteCount {
    &counters[hash as usize % COUNTERS]
}
