//! Removing the items of deleted tables and indexes, and of partitions that have moved, by each node for itself.
//!
//! Once a partition is closed for ever, nobody reads or writes its items, and no snapshot of its group carries them
//! (`storage-node/group/src/state.rs`). So a node removes them without the log. The engine drops the files that
//! hold only such rows, and the
//! rows in other files are deleted one by one. The time and the I/O do not grow with the table, and it works on a full disk.
//!
//! A row is a leftover if no open partition on this node has its storage id. One engine snapshot
//! decides this, because the row that opens a partition is written with its first item. Storage ids
//! are never reused.
//!
//! A replica that is behind does not keep a deleted table's rows by its open partitions. The catalog
//! drops a table only after each group has committed the closing of its partitions. Until the
//! replica has caught up, nobody reads or compares it, and it cannot lead (ADR 0093).
//!
//! For a live table, the catalog decides. A key is a leftover if the catalog has issued its epoch
//! and no partition of that epoch still covers it. No partition gets such a key again. A lagging
//! replica keeps it until it learns that its partition has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::CatalogState;
use stator_catalog::rows::{LayoutRow, PartitionRow};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace, WriteBatch};
use stator_group::state::item_ranges;
use stator_replication::{Epoch, GroupId};
use stator_table::IndexDefinition;
use stator_table::keys::{
    FIRST_EPOCH, KeyRange, StorageId, beyond, borrowed, common, hash_range, storage_id_of,
};
use tokio::time::{Instant, sleep_until};

use super::Tables;

/// Pause between the first two searches after tables or indexes were deleted. Each further pause is twice as long. A group may
/// apply the retirement of a partition later than this node learns of it from the catalog.
const LOOK_AGAIN_MIN: Duration = Duration::from_secs(1);
/// The interval of routine searches. A snapshot from an older release may bring leftovers.
const LOOK_AGAIN_MAX: Duration = Duration::from_secs(3600);
/// The interval of searches while a replica is behind. The entries that it applies may write to a
/// deleted table again.
const LOOK_AGAIN_BEHIND: Duration = Duration::from_secs(8);
/// The pause after a batch of deletions lasts at least this many times as long as the batch.
const PAUSE_PER_BATCH: u32 = 2;
/// Caps the budget's pause. On a full disk, urgent compactions exhaust the budget, and would stall the deletions that free space.
const BUDGET_PAUSE_MAX: Duration = Duration::from_millis(10);

impl Tables {
    /// Looks for leftovers at the start, after tables or indexes were deleted, and now and then, until the node stops.
    pub(crate) async fn remove_leftovers(&self) {
        let token = self.cluster.tasks.token();
        let mut versions = self.cluster.catalog.paced_versions();
        let (mut known, mut migrated) = (BTreeSet::new(), BTreeSet::new());
        let (mut due, mut pause) = (Instant::now(), LOOK_AGAIN_MIN);
        loop {
            let state = self.cluster.catalog.current();
            let living: BTreeSet<StorageId> =
                state.parts().map(|(storage_id, _)| storage_id).collect();
            let migrations = migrations(&state);
            if !known.is_subset(&living) || migrations != migrated {
                (due, pause) = (Instant::now(), LOOK_AGAIN_MIN);
            }
            (known, migrated) = (living, migrations);
            if Instant::now() >= due {
                // An old catalog would take a new table for a deleted one, once its only partition here has moved away.
                let is_newest = token
                    .run_until_cancelled(self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT));
                if state.cluster.is_some() && is_newest.await == Some(Ok(())) {
                    let behind = self.groups_behind();
                    let pause_max =
                        if behind.is_empty() { LOOK_AGAIN_MAX } else { LOOK_AGAIN_BEHIND };
                    let living = Living::of(&self.cluster.catalog.current());
                    self.remove_leftovers_now(living, behind).await;
                    pause = (pause * 2).min(pause_max);
                }
                due = Instant::now() + pause;
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = versions.changed() => {}
                () = sleep_until(due) => {}
            }
        }
    }

    fn groups_behind(&self) -> BTreeSet<GroupId> {
        let groups = self.cluster.groups.all();
        groups.iter().filter(|(_, local)| local.replica.is_behind()).map(|(id, _)| *id).collect()
    }

    async fn remove_leftovers_now(&self, living: Living, behind: BTreeSet<GroupId>) {
        let (engine, token) = (Arc::clone(&self.cluster.engine), self.cluster.tasks.token());
        let replication = self.cluster.replication.clone();
        let removed = self.cluster.tasks.spawn_blocking("remove leftovers", move || {
            // A replica that is being filled may receive items before the row that opens their
            // partition. Checking before and after the snapshot ensures that `groups` covers every
            // group with items in it.
            let were_whole = replication.whole_groups().is_some();
            let state = engine.snapshot();
            let whole = replication.whole_groups().filter(|_| were_whole);
            let are_whole = whole.is_some();
            let groups = whole.unwrap_or_else(|| Vec::from_iter(replication.held_groups()));
            let found = leftovers(&*state, &Replicas { groups, are_whole, behind }, &living)?;
            drop(state);
            for (id, range) in found {
                if token.is_cancelled() {
                    break;
                }
                remove(&*engine, range, || token.is_cancelled())?;
                let (storage_id, epoch) = (id.in_epoch(FIRST_EPOCH).0, id.epoch());
                tracing::info!(
                    storage_id,
                    epoch,
                    "removed the items of a deleted table or a moved partition"
                );
            }
            Ok::<_, EngineError>(())
        });
        if let Ok(Err(problem)) = removed.await {
            tracing::warn!(%problem, "cannot remove the items of deleted tables; will retry");
        }
    }
}

/// The replicas of this node.
struct Replicas {
    groups: Vec<GroupId>,
    /// Whether each has the rows that open the partitions of its items. One that is being filled
    /// may not.
    are_whole: bool,
    behind: BTreeSet<GroupId>,
}

/// What the catalog wants kept.
#[derive(Debug, Default)]
struct Living {
    parts: BTreeMap<StorageId, Option<Migrated>>,
    /// A table or index with this id or a greater one is newer than the catalog.
    next_storage_id: StorageId,
}

/// A table or index of a table in which a reshape has migrated data.
#[derive(Debug)]
struct Migrated {
    /// The greatest epoch that the catalog knows.
    epoch: Epoch,
    /// Includes the successors of a reshape in progress.
    partitions: Vec<PartitionRow>,
}

impl Living {
    fn of(state: &CatalogState) -> Self {
        let mut living =
            BTreeMap::from_iter(state.parts().map(|(storage_id, _)| (storage_id, None)));
        for table in state.tables.values().filter(|table| table.row.extras.layout.epoch > Epoch(0))
        {
            let layout = &table.row.extras.layout;
            let indexes = table.local_indexes.iter().chain(&table.global_indexes).map(Some);
            for index in indexes.chain([None]) {
                let id = |index: Option<&IndexDefinition>| {
                    index.map_or(table.row.storage_id, |index| index.storage_id)
                };
                let owner = id(index.filter(|index| !index.is_local));
                let reshape = layout.reshapes.iter().filter(|row| row.storage_id == owner);
                let all =
                    table.partitions(index).iter().chain(reshape.flat_map(|row| &row.successors));
                living.insert(
                    id(index),
                    Some(Migrated { epoch: layout.epoch, partitions: all.cloned().collect() }),
                );
            }
        }
        Self { parts: living, next_storage_id: state.next_storage_id }
    }

    /// Whether the catalog has had the table or index of `prefix`, and has it no longer.
    fn has_deleted(&self, prefix: StorageId) -> bool {
        prefix.owner() < self.next_storage_id && !self.parts.contains_key(&prefix.owner())
    }

    /// The ranges under `prefix` that nobody needs. `held` are those of this node's replicas.
    fn unneeded(&self, prefix: StorageId, held: &[KeyRange]) -> Vec<KeyRange> {
        let all = hash_range(prefix, 0, u64::MAX);
        let migrated = match self.parts.get(&prefix.owner()) {
            None if held.is_empty() => return vec![all],
            Some(Some(migrated)) if prefix.epoch() <= migrated.epoch.0 => migrated,
            _ => return Vec::new(),
        };
        let wanted = migrated.partitions.iter().filter(|row| row.epoch == Epoch(prefix.epoch()));
        let mut kept =
            Vec::from_iter(wanted.map(|row| row.range(prefix)).chain(held.iter().cloned()));
        // A partition's range includes its lower bound.
        kept.sort_by_cached_key(|(lower, _)| match lower {
            Bound::Included(key) | Bound::Excluded(key) => key.clone(),
            Bound::Unbounded => Vec::new(),
        });
        let (mut unneeded, mut rest) = (Vec::new(), Some(all));
        for (lower, upper) in kept {
            let Some(range) = &rest else { break };
            unneeded.extend(common(range, &(Bound::Unbounded, beyond(lower))));
            rest = common(range, &(beyond(upper), Bound::Unbounded));
        }
        unneeded.extend(rest);
        unneeded
    }
}

/// Returns a fingerprint that changes when a migration begins or ends, and when the catalog
/// forgets an aborted migration.
fn migrations(state: &CatalogState) -> BTreeSet<(StorageId, Epoch, usize, usize)> {
    let rows = state.tables.values().map(|table| (table.row.storage_id, &table.row.extras.layout));
    let of = |(id, layout): (StorageId, &LayoutRow)| {
        let migrating = layout.reshapes.iter().filter_map(|row| row.target());
        let given_up = layout.former.iter().filter(|former| former.successors.is_empty());
        (id, layout.epoch, migrating.count(), given_up.count())
    };
    rows.filter(|(_, layout)| layout.epoch > Epoch(0)).map(of).collect()
}

/// The ranges that have rows, and that neither a replica of this node nor the catalog needs.
fn leftovers(
    state: &dyn EngineSnapshot,
    replicas: &Replicas,
    living: &Living,
) -> Result<Vec<(StorageId, KeyRange)>, EngineError> {
    let mut held: BTreeMap<StorageId, Vec<KeyRange>> = BTreeMap::new();
    for group in &replicas.groups {
        let is_behind = replicas.behind.contains(group);
        for (prefix, range) in item_ranges(state, *group)? {
            if !(is_behind && living.has_deleted(prefix)) {
                held.entry(prefix).or_default().push(range);
            }
        }
    }
    let mut found = Vec::new();
    let mut next = Some(0_u64);
    while let Some(from) = next {
        let from = from.to_be_bytes();
        let (lower, upper) = (Bound::Included(&from[..]), Bound::Unbounded);
        let mut rows = state.scan(Keyspace::Items, lower, upper, Direction::Forward);
        let first = rows.next().transpose()?;
        let Some(id) = first.and_then(|(key, _)| storage_id_of(&key)) else {
            break;
        };
        next = id.0.checked_add(1);
        if !replicas.are_whole && !living.has_deleted(id) {
            continue;
        }
        for range in living.unneeded(id, held.get(&id).map_or(&[], Vec::as_slice)) {
            let (lower, upper) = borrowed(&range);
            if state.scan(Keyspace::Items, lower, upper, Direction::Forward).next().is_some() {
                found.push((id, range));
            }
        }
    }
    Ok(found)
}

/// Removes every row of a range, or stops when `is_cancelled`.
fn remove(
    engine: &dyn Engine,
    (lower, upper): KeyRange,
    is_cancelled: impl Fn() -> bool,
) -> Result<(), EngineError> {
    let (mut lower, upper) = (lower, upper.as_ref().map(Vec::as_slice));
    let from = lower.as_ref().map(Vec::as_slice);
    engine.drop_files(Keyspace::Items, from, upper)?;
    while !is_cancelled() {
        let started = Instant::now();
        let from = lower.as_ref().map(Vec::as_slice);
        let rows = engine.scan(Keyspace::Items, from, upper, Direction::Forward);
        let batch = WriteBatch::deleting(Keyspace::Items, rows)?;
        let Some(last) = batch.writes().last() else {
            break;
        };
        lower = Bound::Excluded(last.key.to_vec());
        engine.write(batch)?;
        let took = started.elapsed();
        std::thread::sleep(
            engine.budget().spend(took, 0).min(BUDGET_PAUSE_MAX).max(took * PAUSE_PER_BATCH),
        );
    }
    // No log has these deletions. After a crash the next search would find the rows again, but their space should not wait for that.
    engine.persist_paced()
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::ReadersRow;
    use stator_engine::testing::CountingEngine;
    use stator_group::stage::{Stage, stage_write};
    use stator_group::state::{partition_forgotten, partition_opened, partition_retired};
    use stator_replication::{EngineWrite, PartitionId};

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn partition(partition_id: PartitionId) -> PartitionRow {
        PartitionRow {
            partition_id,
            first_hash: 0,
            last_hash: u64::MAX,
            group_id: GROUP,
            epoch: Epoch(1),
            cuts: Default::default(),
        }
    }

    fn opened(
        partition_id: PartitionId,
        storage_id: StorageId,
        local_indexes: Vec<StorageId>,
    ) -> EngineWrite {
        let readers = ReadersRow::default();
        partition_opened(&partition(partition_id), storage_id, local_indexes, &readers)
    }

    fn write(engine: &dyn Engine, writes: impl IntoIterator<Item = EngineWrite>) {
        let mut batch = WriteBatch::new();
        for write in writes {
            match write.value {
                Some(value) => batch.put(write.keyspace, write.key, value),
                None => batch.delete(write.keyspace, write.key),
            }
        }
        engine.write(batch).unwrap();
    }

    fn items(storage_id: StorageId, count: u64) -> impl Iterator<Item = EngineWrite> {
        (0..count).map(move |number| EngineWrite {
            keyspace: Keyspace::Items,
            key: [storage_id.0.to_be_bytes(), number.to_be_bytes()].concat().into(),
            value: Some("item".into()),
        })
    }

    fn current() -> Replicas {
        Replicas { groups: vec![GROUP], are_whole: true, behind: BTreeSet::new() }
    }

    fn found(engine: &dyn Engine, living: &[u64]) -> Vec<u64> {
        found_in(&current(), engine, living)
    }

    /// The catalog has issued the storage ids up to 7.
    fn found_in(replicas: &Replicas, engine: &dyn Engine, living: &[u64]) -> Vec<u64> {
        let parts = living.iter().map(|id| (StorageId(*id), None)).collect();
        let living = Living { parts, next_storage_id: StorageId(8) };
        let found = leftovers(&*engine.snapshot(), replicas, &living).unwrap();
        found.into_iter().map(|(id, _)| id.0).collect()
    }

    #[test]
    fn of_a_living_table_only_keys_that_have_left_their_epoch_are_leftovers() {
        let engine = CountingEngine::default();
        let part = |id, first_hash, last_hash, epoch| PartitionRow {
            first_hash,
            last_hash,
            epoch,
            ..partition(id)
        };
        let (stays, left, target) = (
            part(PartitionId(1), 0, 4, Epoch(1)),
            part(PartitionId(2), 5, u64::MAX, Epoch(1)),
            part(PartitionId(3), 5, u64::MAX, Epoch(3)),
        );
        write(&engine, [partition_opened(&left, StorageId(7), Vec::new(), &ReadersRow::default())]);
        // The migration to epoch 2 was aborted, and this node's catalog has not heard of epoch 4.
        for epoch in 1..=4 {
            let rows = items(StorageId(7).in_epoch(epoch), 10);
            write(&engine, rows.skip(if epoch == 1 { 0 } else { 5 }));
        }
        let migrated = Migrated { epoch: Epoch(3), partitions: vec![stays, target] };
        let parts = [(StorageId(7), Some(migrated))].into();
        let living = Living { parts, next_storage_id: StorageId(8) };
        let found = || leftovers(&*engine.snapshot(), &current(), &living).unwrap();
        let given_up = StorageId(7).in_epoch(2);
        let given_up = (given_up, hash_range(given_up, 0, u64::MAX));
        // This replica does not know yet that its partition has ended.
        assert_eq!(found(), std::slice::from_ref(&given_up));
        write(&engine, [stage_write(&left, Stage::Ended { hlc: 1 })]);
        assert_eq!(found(), [(StorageId(7), left.range(StorageId(7))), given_up]);
    }

    #[test]
    fn rows_without_an_open_partition_are_leftovers() {
        let engine = CountingEngine::default();
        write(
            &engine,
            [
                opened(PartitionId(1), StorageId(3), vec![StorageId(4)]),
                opened(PartitionId(2), StorageId(5), Vec::new()),
            ],
        );
        for storage_id in 3..=7 {
            write(&engine, items(StorageId(storage_id), 2));
        }
        // The catalog has 6, whatever this node's groups know.
        assert_eq!(found(&engine, &[6]), [7]);
        write(&engine, [partition_retired(&partition(PartitionId(1)))]);
        assert_eq!(found(&engine, &[6]), [3, 4, 7]);
        write(&engine, [partition_forgotten(&partition(PartitionId(1)))]);
        assert_eq!(found(&engine, &[]), [3, 4, 6, 7]);
    }

    #[test]
    fn a_replica_that_is_behind_keeps_all_but_the_tables_that_the_catalog_has_deleted() {
        let engine = CountingEngine::default();
        // The catalog has 5 and has deleted 3, 4 and 6. It does not know 8 and 9 yet.
        write(&engine, [opened(PartitionId(1), StorageId(3), vec![StorageId(4)])]);
        write(&engine, [opened(PartitionId(2), StorageId(5), Vec::new())]);
        write(&engine, [opened(PartitionId(3), StorageId(8), Vec::new())]);
        for storage_id in [3, 4, 5, 6, 8, 9] {
            write(&engine, items(StorageId(storage_id), 2));
        }
        let behind = Replicas { behind: [GROUP].into(), ..current() };
        assert_eq!(found_in(&current(), &engine, &[5]), [6, 9]);
        assert_eq!(found_in(&behind, &engine, &[5]), [3, 4, 6, 9]);
        let being_filled = Replicas { are_whole: false, ..behind };
        assert_eq!(found_in(&being_filled, &engine, &[5]), [3, 4, 6]);
    }

    #[test]
    fn removing_passes_over_no_tombstone_and_leaves_the_neighbours() {
        let engine = CountingEngine::default();
        let rows = 3 * WriteBatch::DELETED_ROWS_MAX as u64 + 7;
        for storage_id in 1..=3 {
            write(&engine, items(StorageId(storage_id), rows));
        }
        remove(&engine, hash_range(StorageId(2), 0, u64::MAX), || false).unwrap();
        assert_eq!(engine.take_passed(), 0);
        let left = engine
            .scan(Keyspace::Items, Bound::Unbounded, Bound::Unbounded, Direction::Forward)
            .map(|row| storage_id_of(&row.unwrap().0).unwrap().0);
        let left: Vec<u64> = left.collect();
        assert_eq!(left.len() as u64, 2 * rows);
        assert!(!left.contains(&2));
    }
}
