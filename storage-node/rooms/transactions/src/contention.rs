//! The items on which this node's transactions have lately met a lock. Their next transactions wait for them (ADR 0069).

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use stator_replication::PartitionId;
use tokio::time::Instant;

/// How long an item counts as contended after a conflict. It covers the retries of the request that has met the conflict.
const CONTENDED_FOR: Duration = Duration::from_secs(5);
/// The most items that are remembered. They take some 200 KB.
const ITEMS_MAX: usize = 4_096;

/// Until when each item counts as contended, by its partition and the hash of its key. Forgetting one only costs a retry.
#[derive(Debug, Default)]
pub(super) struct Contention(Mutex<BTreeMap<(PartitionId, u64), Instant>>);

impl Contention {
    /// Notes a conflict on an item.
    pub(super) fn note(&self, partition: PartitionId, key_hash: u64, now: Instant) {
        let mut items = self.0.lock();
        if items.len() >= ITEMS_MAX {
            items.clear();
        }
        items.insert((partition, key_hash), now + CONTENDED_FOR);
    }

    /// Whether an item is contended. `key_hash` has to parse the key, so it is called only if the partition has a contended item.
    pub(super) fn has(
        &self,
        partition: PartitionId,
        key_hash: impl FnOnce() -> u64,
        now: Instant,
    ) -> bool {
        {
            let (mut items, all) = (self.0.lock(), (partition, 0)..=(partition, u64::MAX));
            loop {
                match items.range(all.clone()).next() {
                    None => return false,
                    Some((_, until)) if now < *until => break,
                    Some((&expired, _)) => items.remove(&expired),
                };
            }
        }
        let item = (partition, key_hash());
        self.0.lock().get(&item).is_some_and(|until| now < *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_is_contended_for_a_while_and_other_partitions_parse_no_key() {
        let (contention, partition, now) = (Contention::default(), PartitionId(1), Instant::now());
        contention.note(partition, 7, now);
        assert!(contention.has(partition, || 7, now) && !contention.has(partition, || 8, now));
        assert!(!contention.has(PartitionId(2), || unreachable!(), now));
        assert!(!contention.has(partition, || unreachable!(), now + CONTENDED_FOR));
        (0..10_000).for_each(|key_hash| contention.note(partition, key_hash, now));
        assert!(contention.0.lock().len() <= ITEMS_MAX && contention.has(partition, || 9_999, now));
    }
}
