//! Reading items by key.
//!
//! An eventually consistent read takes what this node's replica holds, or any other replica if there is none here.
//! A replica that is behind counts as none (ADR 0093).
//! A strongly consistent read first confirms the leader, once for all keys of a group. A follower that has caught up then reads its
//! own store (ADR 0044). Otherwise the leader reads.

use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::{DataAnswer, DataRequest, ReadMessage, Refusal};
use stator_core::Cluster;
use stator_core::routing::{RouteError, Routed, deadline_in};
use stator_engine::{EngineSnapshot, Keyspace, get_items, prefetch_items};
use stator_group::LocalGroup;
use stator_group::stage::check_whole;
use stator_group::state::is_retired;
use stator_model::capacity::read_units;
use stator_model::error::{ApiError, Usage};
use stator_model::key::PrimaryKey;
use stator_replication::{Epoch, GroupId, PartitionId};
use stator_table::keys::epoch_of;
use stator_table::{StoredItem, TableKey};
use stator_throughput::hot_keys::Access;
use tokio::time::Instant;

use super::Items;

const UNREADABLE: &str = "a stored item cannot be read";

/// Reads of one group.
struct RoutedRead<'a> {
    items: &'a Items,
    group: GroupId,
    consistent: bool,
    /// Partition and engine key of each item.
    keys: Vec<(PartitionId, Bytes)>,
}

impl Items {
    /// Reads one item.
    ///
    /// # Errors
    /// A throttling error, or a 500 at the deadline or if the stored item cannot be read.
    pub async fn get(
        &self,
        table: &Arc<Table>,
        key: &PrimaryKey,
        consistent: bool,
        deadline: Instant,
    ) -> Result<Option<StoredItem>, ApiError> {
        let partition = table.partition_for(key)?.partition_id;
        self.admit_reads(table, partition, slice::from_ref(key))?;
        let item = self.get_admitted(table, key, consistent, deadline).await?;
        self.charge_read(table, partition, key, item.as_ref(), consistent);
        Ok(item)
    }

    fn charge_read(
        &self,
        table: &Table,
        partition: PartitionId,
        key: &PrimaryKey,
        item: Option<&StoredItem>,
        consistent: bool,
    ) {
        let size = table.item_rules().metered_stored_bytes(item);
        let units = read_units(size, consistent);
        self.throughput.charge(table, Usage::Read, partition, units);
        self.throughput.hot_keys.count_key(table, key, Access::Read(units));
    }

    async fn get_admitted(
        &self,
        table: &Arc<Table>,
        key: &PrimaryKey,
        consistent: bool,
        deadline: Instant,
    ) -> Result<Option<StoredItem>, ApiError> {
        let mut table = Arc::clone(table);
        loop {
            let partition = table.partition_for(key)?;
            let engine_key = table.stored_key(partition, key);
            if !consistent && let Some(local) = self.readable(partition.group_id) {
                match self.read_key(&local, partition.partition_id, &engine_key) {
                    // A snapshot may have begun to replace the group's data meanwhile.
                    Ok(bytes) if local.replica.is_readable() => {
                        return self.open(&table, &engine_key, bytes, deadline).await;
                    }
                    Err(Refusal::StorageFailed) if self.cluster.is_alone() => {
                        return Err(ApiError::internal(UNREADABLE));
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            let engine_key = Bytes::from(engine_key);
            let routed = RoutedRead {
                items: self,
                group: partition.group_id,
                consistent,
                keys: vec![(partition.partition_id, engine_key.clone())],
            };
            match self.read(&routed, deadline).await {
                Ok(items) => {
                    let value = items.into_iter().next().flatten();
                    return self.open(&table, &engine_key, value, deadline).await;
                }
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => table = self.cluster.renewed(&table, deadline).await?,
            }
        }
    }

    /// Decrypts what a replica has under `key`. An inaccessible table does not even tell that it has nothing there.
    pub async fn open(
        &self,
        table: &Table,
        key: &[u8],
        value: Option<Bytes>,
        deadline: Instant,
    ) -> Result<Option<StoredItem>, ApiError> {
        let open = |table_key: &TableKey| {
            value.clone().map(|value| table_key.open_item(key, value)).transpose()
        };
        self.cluster.decrypt(table.storage_id(), deadline, open).await
    }

    /// An item as this node's replica has it.
    fn read_key(
        &self,
        local: &LocalGroup,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<Bytes>, Refusal> {
        self.throughput.traffic.read(partition, key);
        self.throughput.activity.requested(key, Usage::Read);
        if let Some(item) = self.cluster.engine.get(Keyspace::Items, key)? {
            return Ok(Some(item));
        }
        // The partition may be on its way to this replica, or from it.
        let state = self.cluster.engine.snapshot();
        check_whole(&*state, local.replica.id(), partition, Epoch(epoch_of(key)))?;
        Ok(state.get(Keyspace::Items, key)?)
    }

    /// Reads those of `items` into the block cache that this node will read for `usage`, all at once.
    pub fn prefetch<'a>(
        &self,
        items: impl Iterator<Item = (&'a Table, &'a PrimaryKey)>,
        usage: Usage,
    ) {
        let stored_key = |(table, key): (&Table, &PrimaryKey)| {
            let partition = table.partition_for(key).ok()?;
            let local = self.readable(partition.group_id)?;
            let is_read_here = usage == Usage::Read || local.replica.leads();
            is_read_here.then(|| Bytes::from(table.stored_key(partition, key)))
        };
        prefetch_items(&*self.cluster.engine, items.filter_map(stored_key).collect());
    }

    /// This node's replica of `group`, if it may be read now.
    pub(super) fn readable(&self, group: GroupId) -> Option<Arc<LocalGroup>> {
        self.cluster.groups.get(group).filter(|local| local.replica.is_readable())
    }

    /// Whether the table has capacity for a batch of reads, which may then take several calls of [`Self::get_many`].
    ///
    /// # Errors
    /// A throttling error.
    pub fn admit_many(&self, table: &Table, keys: &[PrimaryKey]) -> Result<(), ApiError> {
        match keys.first() {
            Some(first) => self.admit_reads(table, table.partition_for(first)?.partition_id, keys),
            None => Ok(()),
        }
    }

    /// Checks that the table has capacity for reading `keys` in `partition`. A refusal counts each key as throttled.
    pub fn admit_reads(
        &self,
        table: &Table,
        partition: PartitionId,
        keys: &[PrimaryKey],
    ) -> Result<(), ApiError> {
        self.throughput.admit(table, Usage::Read, partition).inspect_err(|_| {
            for key in keys {
                self.throughput.hot_keys.count_key(table, key, Access::Throttled);
            }
        })
    }

    /// Reads many items of one table. The answer has one entry for each key, in the order of `keys`.
    ///
    /// # Errors
    /// A 500 at the deadline, or if a stored item cannot be read.
    pub async fn get_many(
        &self,
        table: &Arc<Table>,
        keys: &[PrimaryKey],
        consistent: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<StoredItem>>, ApiError> {
        let mut newest = Arc::clone(table);
        let items = loop {
            match self.get_many_of(&newest, keys, consistent, deadline).await {
                Ok(items) => break items,
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => newest = self.cluster.renewed(&newest, deadline).await?,
            }
        };
        for (key, item) in keys.iter().zip(&items) {
            let partition = table.partition_for(key)?.partition_id;
            self.charge_read(table, partition, key, item.as_ref(), consistent);
        }
        Ok(items)
    }

    /// Makes one attempt of [`Self::get_many`], with one read for each group that `table` names.
    async fn get_many_of(
        &self,
        table: &Table,
        keys: &[PrimaryKey],
        consistent: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<StoredItem>>, RouteError> {
        // One read for each group, with the places of its keys in the answer.
        let mut groups: Vec<(RoutedRead<'_>, Vec<usize>)> = Vec::new();
        for (at, key) in keys.iter().enumerate() {
            let partition = table.partition_for(key)?;
            let group = partition.group_id;
            let key = (partition.partition_id, table.stored_key(partition, key).into());
            match groups.iter_mut().find(|(read, _)| read.group == group) {
                Some((read, places)) => {
                    read.keys.push(key);
                    places.push(at);
                }
                None => {
                    groups.push((
                        RoutedRead { items: self, group, consistent, keys: vec![key] },
                        vec![at],
                    ));
                }
            }
        }
        let reads = groups.iter().map(|(read, _)| self.read(read, deadline));
        let answers = futures::future::try_join_all(reads).await?;
        let mut items = vec![None; keys.len()];
        for ((read, places), answer) in groups.iter().zip(answers) {
            for ((place, (_, key)), bytes) in places.iter().zip(&read.keys).zip(answer) {
                if let Some(slot) = items.get_mut(*place) {
                    *slot = self.open(table, key, bytes, deadline).await?;
                }
            }
        }
        Ok(items)
    }

    async fn read(
        &self,
        read: &RoutedRead<'_>,
        deadline: Instant,
    ) -> Result<Vec<Option<Bytes>>, RouteError> {
        if read.consistent
            && let Some(local) = self.readable(read.group)
            && local.replica.follower_read_index(deadline).await
            && let Ok(items) = self.read_as_follower(&local, &read.keys)
        {
            stator_kit::trace::record_group(read.group.0);
            return Ok(items);
        }
        self.cluster.route(read, deadline).await
    }

    /// Reads from this node's replica as a follower. Refuses a partition that has ended, although its old items may still be here.
    fn read_as_follower(
        &self,
        local: &LocalGroup,
        keys: &[(PartitionId, Bytes)],
    ) -> Result<Vec<Option<Bytes>>, Refusal> {
        let state: Arc<dyn EngineSnapshot> = self.cluster.engine.snapshot().into();
        let group = local.replica.id();
        for (partition, key) in keys {
            check_whole(&*state, group, *partition, Epoch(epoch_of(key)))?;
            if is_retired(&*state, group, *partition)? {
                return Err(Refusal::StaleRoute);
            }
        }
        let items = self.read_keys(&state, keys)?;
        local.check_readable()?;
        Ok(items)
    }

    /// Returns what `state` has under `keys`, and counts the reads.
    fn read_keys(
        &self,
        state: &Arc<dyn EngineSnapshot>,
        keys: &[(PartitionId, Bytes)],
    ) -> Result<Vec<Option<Bytes>>, Refusal> {
        for (partition, key) in keys {
            self.throughput.traffic.read(*partition, key);
            self.throughput.activity.requested(key, Usage::Read);
        }
        Ok(get_items(state, keys.iter().map(|(_, key)| key.clone()).collect())?)
    }

    async fn read_here(
        &self,
        group: GroupId,
        consistent: bool,
        keys: &[(PartitionId, Bytes)],
        deadline: Instant,
    ) -> Result<Vec<Option<Bytes>>, Refusal> {
        let local = self.cluster.local_group(group)?;
        if consistent {
            local.replica.read_index(deadline).await?;
            let leader = local.lead()?;
            for (partition, _) in keys {
                if leader.known(*partition)?.is_over() {
                    return Err(Refusal::StaleRoute);
                }
            }
        } else {
            local.check_readable()?;
        }
        let state: Arc<dyn EngineSnapshot> = self.cluster.engine.snapshot().into();
        let items = self.read_keys(&state, keys)?;
        for ((partition, key), _) in keys.iter().zip(&items).filter(|(_, item)| item.is_none()) {
            // The partition may be on its way to this replica, or from it.
            check_whole(&*state, group, *partition, Epoch(epoch_of(key)))?;
        }
        if !consistent {
            local.check_readable()?;
        }
        Ok(items)
    }

    /// Reads that another node's router sent here.
    pub async fn read_for_router(
        &self,
        message: ReadMessage,
    ) -> Result<Vec<Option<Bytes>>, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let group = message.group_id;
        self.read_here(group, message.consistent, &message.keys, deadline).await
    }
}

impl Routed for RoutedRead<'_> {
    type Output = Vec<Option<Bytes>>;

    fn group(&self) -> GroupId {
        self.group
    }

    fn any_replica(&self) -> bool {
        !self.consistent
    }

    fn is_read(&self) -> bool {
        true
    }

    async fn local(&self, _: &Cluster, deadline: Instant) -> Result<Vec<Option<Bytes>>, Refusal> {
        self.items.read_here(self.group, self.consistent, &self.keys, deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Read(ReadMessage {
            group_id: self.group,
            consistent: self.consistent,
            deadline_millis,
            keys: self.keys.clone(),
        })
    }

    fn output(&self, answer: DataAnswer) -> Option<Vec<Option<Bytes>>> {
        match answer {
            DataAnswer::Items(items) if items.len() == self.keys.len() => Some(items),
            _ => None,
        }
    }
}
