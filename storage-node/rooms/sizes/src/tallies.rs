//! Sums up the counters of partitions ([`stator_group::tally`]).
//!
//! A node that has all groups reads its own replicas. In a larger cluster the leader of the meta group asks the groups, and the other
//! nodes ask that leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::{Refusal, TableSize};
use stator_catalog::sizes::{Size, Sizes};
use stator_core::routing::calls::GroupSizes;
use stator_group::state::partitions_of;
use stator_group::tally::{Accuracy, Tally};
use stator_replication::GroupId;
use tokio::time::Instant;

use super::{ASK_WITHIN, SizeCounter};

/// The pause between two updates, with a small catalog.
const UPDATE_EVERY: Duration = Duration::from_secs(5);
/// The multiple of the catalog's `scan_pause` that is added to the pause.
const SCAN_PAUSES: u32 = 25;
/// The size of a partition that was not scanned since the raise of the format level. Sums saturate, so they are unknown too.
const UNKNOWN: Size = Size { items: u64::MAX, bytes: u64::MAX };

impl SizeCounter {
    /// Updates this node's sizes every few seconds. Never returns.
    pub(super) async fn follow_tallies(&self) {
        // A group that does not answer counts with its last answer.
        let mut answers = BTreeMap::new();
        loop {
            let state = self.cluster.catalog.current();
            let mut groups =
                Vec::from_iter(state.groups.keys().copied().filter(|id| *id != GroupId::META));
            if !self.cluster.leads_meta()
                && groups.iter().any(|id| self.cluster.groups.get(*id).is_none())
            {
                groups = vec![GroupId::META];
            }
            answers.retain(|group, _| groups.contains(group));
            let asked = groups
                .iter()
                .map(|group| async { Some((*group, self.sizes_of(*group).await.ok()?)) });
            answers.extend(join_all(Vec::from_iter(asked)).await.into_iter().flatten());
            if answers.len() == groups.len() {
                let mut sizes = sum_up(answers.values().flatten(), &self.cluster.sizes());
                sizes.sum_prefixes(&state);
                *self.cluster.catalog.sizes.lock() = Arc::new(sizes);
            }
            let pause = UPDATE_EVERY + state.scan_pause() * SCAN_PAUSES;
            drop(state);
            self.table_was_filled_within(pause.min(self.upkeep.table_sizes)).await;
        }
    }

    /// Returns the sizes of the tables and indexes in a group that this node leads. For the meta group, those of the whole cluster.
    pub fn sizes_as_leader(&self, group: GroupId) -> Result<Vec<TableSize>, Refusal> {
        self.cluster.local_group(group)?.lead()?;
        if group == GroupId::META { Ok(self.table_sizes()) } else { self.local_sizes(group) }
    }

    async fn sizes_of(&self, group: GroupId) -> Result<Vec<TableSize>, Refusal> {
        if group != GroupId::META
            && let Ok(sizes) = self.local_sizes(group)
        {
            return Ok(sizes);
        }
        Ok(self.cluster.route(&GroupSizes(group), Instant::now() + ASK_WITHIN).await?)
    }

    fn local_sizes(&self, group: GroupId) -> Result<Vec<TableSize>, Refusal> {
        let local = self.cluster.local_group(group)?;
        local.check_readable()?;
        let (state, rows) = (self.cluster.catalog.current(), self.cluster.engine.snapshot());
        let mut sizes = Sizes::default();
        let opened =
            BTreeSet::from_iter(partitions_of(&*rows, group)?.into_iter().map(|(id, _)| id));
        for (storage_id, partitions) in state.parts() {
            for partition in partitions.iter().filter(|row| row.group_id == group) {
                let tally = Tally::of(&*rows, partition.partition_id)?;
                let is_unknown =
                    tally.accuracy == Accuracy::Unknown && opened.contains(&partition.partition_id);
                sizes.add(storage_id, if is_unknown { UNKNOWN } else { tally.size(storage_id) });
            }
        }
        local.check_readable()?;
        Ok(sizes
            .all()
            .map(|(storage_id, Size { items, bytes })| TableSize { storage_id, items, bytes })
            .collect())
    }
}

/// Adds up the answers of the groups. A table whose size is unknown keeps the one from `before`, or has none.
fn sum_up<'a>(answers: impl Iterator<Item = &'a TableSize>, before: &Sizes) -> Sizes {
    let (mut sums, mut sizes) = (Sizes::default(), Sizes::default());
    for &TableSize { storage_id, items, bytes } in answers {
        sums.add(storage_id, Size { items, bytes });
    }
    let kept = before.all().filter(|(storage_id, _)| sums.of(*storage_id) == UNKNOWN);
    for (storage_id, size) in sums.all().filter(|(_, size)| *size != UNKNOWN).chain(kept) {
        sizes.set(storage_id, size);
    }
    sizes
}

#[cfg(test)]
mod tests {
    use stator_table::keys::StorageId;

    use super::*;

    #[test]
    fn a_table_with_an_uncounted_partition_keeps_its_last_size() {
        let size = |(id, items)| TableSize { storage_id: StorageId(id), items, bytes: items };
        let before = sum_up([(1, 5), (2, 50), (4, 9)].map(size).iter(), &Sizes::default());
        let answers = [(1, 3), (1, 4), (2, 1), (2, u64::MAX), (3, u64::MAX)].map(size);
        let after = sum_up(answers.iter(), &before);
        assert_eq!(
            Vec::from_iter(after.all().map(|(id, size)| (id.0, size.items))),
            [(1, 7), (2, 50)]
        );
    }
}
