//! Reading several items as they were at one moment, without writing anything.
//!
//! The leader of one group reads its items from one snapshot, which is one moment. Items of several groups are read twice.
//! An item that was neither locked nor changed between the two reads was the same at every moment in between. So all items
//! were as read at the moment when the first reads had ended and the second had not begun. A transaction that is visible in
//! one group and not yet in another still has its lock there.
//!
//! A first read waits for its turn at a locked item. If the second read finds a lock or a change, everything is read again, and that
//! group becomes the *pivot*: it is read only once, between the two reads of the others. So one busy group causes no conflict.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{ReadVersionsMessage, Version};
use stator_core::routing::RouteError;
use stator_engine::{EngineSnapshot, Keyspace, prefetch_items};
use stator_group::leader::Leader;
use stator_group::locks::{LockWait, WAIT_MAX};
use stator_group::state::deletion_mark_of;
use stator_group::transaction_rows::lock_key;
use stator_kit::task::boxed;
use stator_model::capacity::read_units;
use stator_model::error::{ApiError, CancellationReason, Usage};
use stator_model::key::PrimaryKey;
use stator_replication::{GroupId, PartitionId};
use stator_table::keys::StorageId;
use stator_table::{ItemHeader, StoredItem};
use stator_throughput::hot_keys::Access;
use tokio::time::Instant;

use super::Transactions;

/// The reads of one group, with their places in the client's order.
struct GroupReads {
    message: ReadVersionsMessage,
    places: Vec<usize>,
}

impl Transactions {
    /// Reads items of any tables as they were at one moment. The answer has one entry for each key, in their order.
    ///
    /// # Errors
    /// TransactionCanceledException with a conflict for each item that is being written, or a 500 at the deadline.
    #[boxed]
    pub async fn transact_get(
        &self,
        keys: &[(Arc<Table>, PrimaryKey)],
        deadline: Instant,
    ) -> Result<Vec<Option<StoredItem>>, ApiError> {
        let mut keys = keys.to_vec();
        loop {
            match Box::pin(self.transact_get_of(&keys, deadline)).await {
                Ok(items) => return Ok(items),
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    let mut renewed: BTreeMap<StorageId, Arc<Table>> = BTreeMap::new();
                    for (table, _) in &mut keys {
                        *table = self.cluster.renewed_once(&mut renewed, table, deadline).await?;
                    }
                }
            }
        }
    }

    async fn transact_get_of(
        &self,
        keys: &[(Arc<Table>, PrimaryKey)],
        deadline: Instant,
    ) -> Result<Vec<Option<StoredItem>>, RouteError> {
        let groups = by_group(keys)?;
        self.admit_reads(keys)?;
        let (first, conflicts) = self.read_at_one_moment(&groups, keys.len(), deadline).await?;
        if conflicts.contains(&true) {
            for ((table, _), _) in keys.iter().zip(&conflicts).filter(|(_, conflict)| **conflict) {
                self.cluster.metrics.conflicted(&table.row.name);
            }
            let reasons = conflicts.into_iter().map(|conflict| match conflict {
                true => CancellationReason::conflict(),
                false => CancellationReason::none(),
            });
            return Err(ApiError::transaction_canceled(reasons.collect()).into());
        }
        let mut items = Vec::with_capacity(keys.len());
        for ((table, key), version) in keys.iter().zip(first) {
            let key = table.stored_key(table.partition_for(key)?, key);
            items.push(self.items.open(table, &key, version.item, deadline).await?);
        }
        for ((table, key), item) in keys.iter().zip(&items) {
            let size = table.item_rules().metered_stored_bytes(item.as_ref());
            if let Ok(partition) = table.partition_for(key) {
                let units = 2.0 * read_units(size, true);
                self.throughput.charge(table, Usage::Read, partition.partition_id, units);
                self.throughput.hot_keys.count_key(table, key, Access::Read(units));
            }
        }
        Ok(items)
    }

    /// Whether every table has capacity for its reads.
    fn admit_reads(&self, keys: &[(Arc<Table>, PrimaryKey)]) -> Result<(), ApiError> {
        let mut is_throttled = false;
        let mut reasons = Vec::with_capacity(keys.len());
        for (table, key) in keys {
            let admitted = table.partition_for(key).map_or(Ok(()), |partition| {
                self.items.admit_reads(table, partition.partition_id, std::slice::from_ref(key))
            });
            is_throttled |= admitted.is_err();
            reasons
                .push(admitted.err().map_or_else(CancellationReason::none, CancellationReason::of));
        }
        if is_throttled {
            return Err(ApiError::transaction_canceled(reasons));
        }
        Ok(())
    }

    /// Returns the `count` items of `groups`, and for each whether a conflict has remained.
    async fn read_at_one_moment(
        &self,
        groups: &[GroupReads],
        count: usize,
        deadline: Instant,
    ) -> Result<(Vec<Version>, Vec<bool>), RouteError> {
        let until = Instant::now() + WAIT_MAX;
        let mut pivot = groups.first().filter(|_| groups.len() == 1);
        loop {
            let is_other = |group: &&GroupReads| {
                pivot.is_none_or(|it| it.message.group != group.message.group)
            };
            let others = Vec::from_iter(groups.iter().filter(is_other));
            let mut versions = vec![Version::default(); count];
            for part in [&*others, pivot.as_slice()] {
                for (place, version) in self.look(part, true, deadline).await? {
                    put(&mut versions, place, version);
                }
            }
            let mut conflicts = Vec::from_iter(versions.iter().map(|version| version.is_locked));
            // The leader has waited for such a lock in vain.
            if conflicts.contains(&true) {
                return Ok((versions, conflicts));
            }
            for (place, after) in self.look(&others, false, deadline).await? {
                put(
                    &mut conflicts,
                    place,
                    versions.get(place).is_none_or(|before| differ(before, &after)),
                );
            }
            let has_conflict = |place: &usize| conflicts.get(*place) == Some(&true);
            pivot = others.into_iter().find(|group| group.places.iter().any(has_conflict));
            if pivot.is_none() || Instant::now() >= until {
                return Ok((versions, conflicts));
            }
        }
    }

    /// Reads the items of `groups` at the same time, and returns each with its place.
    async fn look(
        &self,
        groups: &[&GroupReads],
        with_items: bool,
        deadline: Instant,
    ) -> Result<Vec<(usize, Version)>, RouteError> {
        let messages =
            groups.iter().map(|it| ReadVersionsMessage { with_items, ..it.message.clone() });
        let messages = Vec::from_iter(messages);
        let answers =
            try_join_all(messages.iter().map(|it| self.cluster.route(it, deadline))).await?;
        let places = groups.iter().flat_map(|group| group.places.iter().copied());
        Ok(places.zip(answers.into_iter().flatten()).collect())
    }

    /// Reads items with their versions, as the leader of their group.
    pub(super) async fn versions_as_leader(
        &self,
        message: &ReadVersionsMessage,
        deadline: Instant,
    ) -> Result<Vec<Version>, Refusal> {
        let local = self.cluster.local_group(message.group)?;
        local.replica.read_index(deadline).await?;
        let leader = local.lead()?;
        let keys = Vec::from_iter(message.keys.iter().map(|(_, key)| key.clone()));
        prefetch_items(&*self.cluster.engine, keys.clone());
        let mut versions = self.versions_now(&leader, message)?;
        // The snapshot decides whether to wait, because the leader's list of locks follows the engine.
        if message.with_items && versions.iter().any(|version| version.is_locked) {
            let _latches =
                leader.latch_unlocked(&keys, None, LockWait::WhileLocksChange, deadline).await?;
            // The wait may have outlasted the term.
            local.lead_in(leader.term())?;
            versions = self.versions_now(&leader, message)?;
        }
        for (partition, key) in &message.keys {
            self.throughput.traffic.read(*partition, key);
        }
        Ok(versions)
    }

    /// Reads items with their versions from one snapshot.
    fn versions_now(
        &self,
        leader: &Leader,
        message: &ReadVersionsMessage,
    ) -> Result<Vec<Version>, Refusal> {
        // Before the checks, so that it has the items of every partition that has not ended.
        let state = self.cluster.engine.snapshot();
        let read = |(partition, key): &(PartitionId, Bytes)| {
            if leader.known(*partition)?.is_over() {
                return Err(Refusal::StaleRoute);
            }
            version(&*state, *partition, key, message.with_items)
        };
        message.keys.iter().map(read).collect()
    }
}

fn version(
    state: &dyn EngineSnapshot,
    partition_id: PartitionId,
    key: &Bytes,
    with_item: bool,
) -> Result<Version, Refusal> {
    let is_locked = state.get(Keyspace::System, &lock_key(partition_id, key))?.is_some();
    let stored = state.get(Keyspace::Items, key)?;
    let hlc = match &stored {
        Some(stored) => ItemHeader::read(stored)?.hlc,
        None => deletion_mark_of(state, partition_id, key)?,
    };
    Ok(Version {
        exists: stored.is_some(),
        item: stored.filter(|_| with_item),
        hlc: hlc.0,
        is_locked,
    })
}

fn put<T>(all: &mut [T], place: usize, value: T) {
    *all.get_mut(place).expect("each key has a place") = value;
}

/// Whether an item may have changed between two reads.
fn differ(before: &Version, after: &Version) -> bool {
    before.is_locked || after.is_locked || before.exists != after.exists || before.hlc != after.hlc
}

fn by_group(keys: &[(Arc<Table>, PrimaryKey)]) -> Result<Vec<GroupReads>, ApiError> {
    let mut groups: BTreeMap<GroupId, GroupReads> = BTreeMap::new();
    for (place, (table, key)) in keys.iter().enumerate() {
        let partition = table.partition_for(key)?;
        let reads = groups.entry(partition.group_id).or_insert_with(|| GroupReads {
            message: ReadVersionsMessage {
                group: partition.group_id,
                keys: Vec::new(),
                with_items: true,
                deadline_millis: 0,
            },
            places: Vec::new(),
        });
        let engine_key = Bytes::from(table.stored_key(partition, key));
        reads.message.keys.push((partition.partition_id, engine_key));
        reads.places.push(place);
    }
    Ok(groups.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_is_the_same_only_if_nothing_touched_it() {
        let version = |exists, hlc, is_locked| Version { item: None, exists, hlc, is_locked };
        let before = version(true, 5, false);
        assert!(!differ(&before, &version(true, 5, false)));
        assert!(differ(&before, &version(true, 6, false)));
        assert!(differ(&before, &version(false, 5, false)));
        assert!(differ(&before, &version(true, 5, true)));
        let absent = version(false, 5, false);
        assert!(differ(&absent, &version(false, 6, false)), "made and removed");
    }
}
