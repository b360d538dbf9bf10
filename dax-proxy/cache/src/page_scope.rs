//! Which writes end a page, and the counters that tell whether one has happened (ADR 0071).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use serde::{Deserialize, Serialize};
use stator_model::memcomparable;
use xxhash_rust::xxh3::xxh3_64;

use super::key::TABLE_ID_BYTES;

/// Counters that all partition keys share, 1 MiB in all. A write also ends the pages of the other keys on its counter. At
/// 1,000 writes a second, that happens to a page every four minutes.
const COUNTERS: usize = 1 << 18;

/// The writes that end a page before its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageScope {
    /// None.
    Ttl,
    /// Every write of the table.
    Table,
    /// The writes of one partition key.
    Partition(Partition),
    /// The page is from an index that may lag behind its table. It lives only briefly, unless the table has not been written
    /// since well before the page was read. A write of this partition key ends it at once.
    LaggingIndex(Option<Partition>),
    /// This sidecar is not told of all writes. The page lives for a second, and every known write of the table ends it.
    Unreported,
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

/// Counts the writes of each partition key, of all tables. The counters are allocated when the first page needs one.
#[derive(Default)]
pub(super) struct PartitionWrites(OnceLock<Box<[AtomicU32]>>);

impl PartitionWrites {
    pub(super) fn count(&self, partition: Partition) -> u32 {
        let counters = self.0.get_or_init(|| (0..COUNTERS).map(|_| AtomicU32::new(0)).collect());
        counter(counters, partition).load(Ordering::Acquire)
    }

    /// Counts a write. `partition` is called only if a page may depend on it.
    pub(super) fn add(&self, partition: impl FnOnce() -> Option<Partition>) {
        if let Some(counters) = self.0.get()
            && let Some(partition) = partition()
        {
            counter(counters, partition).fetch_add(1, Ordering::AcqRel);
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
fn counter(counters: &[AtomicU32], partition: Partition) -> &AtomicU32 {
    &counters[partition.0 as usize % COUNTERS]
}
