//! Removing the data of deleted tables and indexes.
//!
//! Their partitions are closed for ever, each in its own group, and then emptied batch by batch
//! (`storage-node/group/src/purge.rs`). Each node
//! removes the items by itself ([`super::leftovers`]). The leader of the meta group drives this from the rows of the catalog,
//! and may repeat every step.

use std::collections::BTreeMap;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::rows::{
    DroppedRow, GlobalIndexRow, LastChange, PartitionRow, ReadersRow, Row as _, StreamRow,
    TableRow, TableStatusRow, dropped_key, table_key,
};
use stator_core::change::{Change, catalog_write};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_core::routing::calls::{Purge, Retire};
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_group::changes::Changes;
use stator_group::state::partition_retired;
use stator_kit::task::boxed;
use stator_replication::{EngineWrite, GroupId};
use stator_table::keys::StorageId;
use tokio::time::{Instant, sleep, timeout_at};

use super::Tables;

/// A pause lasts as long as the batch before it, so that a removal takes at most half of a group's writes.
const PAUSE_PER_BATCH: u32 = 1;

impl Tables {
    /// Closes every partition of a deleted table in its own group, then frees the name.
    pub(crate) async fn close_table(&self, row: &TableRow) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let of_indexes = row.global_indexes.iter().flat_map(|index| &index.partitions);
        let former = row.extras.layout.former.iter().map(|former| &former.partition);
        self.retire(row.partitions.iter().chain(of_indexes).chain(former), deadline).await?;
        let (name, storage_id) = (row.name.clone(), row.storage_id);
        let freed = name.clone();
        let (now, horizon) = (self.cluster.now_millis(), self.streams.removal_horizon_millis());
        self.cluster
            .change_catalog(self.cluster.request_id(), deadline, move |state, _| {
                let table = state.tables.get(name.as_str()).filter(|table| {
                    table.row.storage_id == storage_id
                        && table.row.status == TableStatusRow::Deleting
                });
                let Some(table) = table else {
                    return Ok(Change::default());
                };
                let dropped = dropped_row(&table.row, state.formats.level, now, horizon);
                let row =
                    EngineWrite { keyspace: Keyspace::Catalog, key: table_key(&name), value: None };
                let indexes = table.row.global_indexes.iter();
                let indexes = indexes.map(|index| dropped_index(&name, index));
                Ok(Change {
                    writes: [row, catalog_write(dropped_key(storage_id), &dropped)]
                        .into_iter()
                        .chain(indexes)
                        .collect(),
                    last_change: LastChange::Table(name.clone()),
                    answer: Bytes::new(),
                })
            })
            .await?;
        tracing::info!(
            table = freed,
            storage_id = storage_id.0,
            "table deleted, its data is being removed"
        );
        Ok(())
    }

    /// Frees the name of a deleted table whose data stays for a backup.
    pub(crate) async fn hide_table(&self, row: &TableRow) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.cluster
            .change_catalog(self.cluster.request_id(), deadline, |state, _| {
                let table = state.tables.get(row.name.as_str());
                let Some(table) = table.filter(|table| table.row.storage_id == row.storage_id)
                else {
                    return Ok(Change::default());
                };
                let hidden = table.row.hidden();
                let rows = vec![
                    (table_key(&row.name), None),
                    (table_key(&hidden.name), Some(hidden.encode())),
                ];
                Ok(Change::of_rows(rows, Vec::new()))
            })
            .await
            .map(drop)
    }

    /// Closes partitions for ever, each in its own group.
    pub async fn retire(
        &self,
        partitions: impl Iterator<Item = &PartitionRow>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut by_group: BTreeMap<GroupId, Vec<PartitionRow>> = BTreeMap::new();
        for partition in partitions {
            by_group.entry(partition.group_id).or_default().push(partition.clone());
        }
        for partitions in by_group.into_values() {
            self.cluster.route(&Retire { partitions }, deadline).await?;
        }
        Ok(())
    }

    /// Removes the rows that the partitions of a dropped table have beside its items, batch by batch, and then the table's own
    /// row. The records of its streams stay until nobody can read them any more.
    pub(crate) async fn remove_data(&self, dropped: &DroppedRow) -> Result<(), Refusal> {
        let keep_streams = dropped.has_streams(self.streams.removal_horizon_millis());
        if keep_streams && dropped.only_streams_left {
            return Ok(());
        }
        let former = dropped.former.iter().map(|former| &former.partition);
        let storage_id = dropped.storage_id;
        for partition in dropped.partitions.iter().chain(former) {
            self.purge_partition(partition, storage_id, &dropped.local_indexes, keep_streams)
                .await?;
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.cluster
            .change_catalog(self.cluster.request_id(), deadline, move |state, _| {
                let Some(dropped) = state.dropped.get(&storage_id) else {
                    return Ok(Change::default());
                };
                let key = dropped_key(storage_id);
                let write = if keep_streams {
                    let row = DroppedRow { only_streams_left: true, ..dropped.clone() };
                    catalog_write(key, &row)
                } else {
                    EngineWrite { keyspace: Keyspace::Catalog, key, value: None }
                };
                Ok(Change {
                    writes: vec![write],
                    last_change: LastChange::Dropped,
                    answer: Bytes::new(),
                })
            })
            .await?;
        tracing::info!(
            table = dropped.name,
            storage_id = storage_id.0,
            keep_streams,
            "removed the data of a deleted table"
        );
        Ok(())
    }

    /// Removes the rows that a closed partition has beside its items, batch by batch. Only a leader of release 0.1 needs the
    /// storage ids.
    #[boxed]
    pub async fn purge_partition(
        &self,
        partition: &PartitionRow,
        storage_id: StorageId,
        local_indexes: &[StorageId],
        keep_streams: bool,
    ) -> Result<(), Refusal> {
        let (partition, local_indexes) = (partition.clone(), local_indexes.to_vec());
        let purge = Purge { storage_id, partition, local_indexes, keep_streams };
        let token = self.cluster.tasks.token();
        while !token.is_cancelled() {
            let started = Instant::now();
            if !self.cluster.route(&purge, started + REQUEST_TIMEOUT).await? {
                return Ok(());
            }
            sleep(started.elapsed() * PAUSE_PER_BATCH).await;
        }
        Err(Refusal::NotExecuted)
    }

    /// Closes partitions of one group for ever, as its leader.
    #[boxed]
    pub async fn retire_as_leader(&self, partitions: &[PartitionRow]) -> Result<(), Refusal> {
        let Some(first) = partitions.first() else {
            return Ok(());
        };
        let group = first.group_id;
        let local = self.cluster.local_group(group)?;
        let leader = local.lead()?;
        let ids = partitions.iter().map(|partition| partition.partition_id);
        local.guard.retire(&*self.cluster.engine, group, leader.term(), ids)?;
        // Wait for writes that were already evaluated, so that the streams end after them.
        local.settle_writes(Instant::now() + REQUEST_TIMEOUT).await?;
        // The same for the archive: once the partitions are purged, none of its rows may come back.
        let removing = local.archive.removing.write();
        let removing = timeout_at(Instant::now() + REQUEST_TIMEOUT, removing);
        let _settled = removing.await.map_err(|_| Refusal::NotExecuted)?;
        let nobody = ReadersRow { catalog_version: u64::MAX, ..ReadersRow::default() };
        let appends = self.streams.marks(partitions, &nobody)?;
        let writes = partitions.iter().map(partition_retired).collect();
        let changes = Changes::of_rows(writes, appends);
        leader.log_own(first, changes, Instant::now() + REQUEST_TIMEOUT).await
    }

    /// Purges the next batch of a closed partition, as the leader of its group. Returns whether
    /// anything is left.
    #[boxed]
    pub async fn purge_as_leader(
        &self,
        partition: &PartitionRow,
        keep_streams: bool,
    ) -> Result<bool, Refusal> {
        let leader = self.cluster.local_group(partition.group_id)?.lead()?;
        leader.purge(partition, keep_streams, &self.cluster.tasks, REQUEST_TIMEOUT).await
    }
}

/// Returns the catalog row that remains of a table deleted at `now_millis`.
fn dropped_row(
    row: &TableRow,
    level: FormatLevel,
    now_millis: u64,
    horizon_millis: u64,
) -> DroppedRow {
    let streams = row
        .streams
        .iter()
        .filter(|stream| stream.is_readable(horizon_millis))
        .map(|stream| StreamRow {
            disabled_millis: stream.disabled_millis.or(Some(now_millis)),
            ..stream.clone()
        })
        .collect();
    DroppedRow {
        name: row.own_name().to_owned(),
        storage_id: row.storage_id,
        partitions: row.partitions.clone(),
        local_indexes: local_index_ids(row),
        partition_key: Some(row.partition_key.clone()),
        sort_key: row.sort_key.clone(),
        streams,
        only_streams_left: false,
        former: row.extras.layout.former.clone(),
        resource_policies: if level >= FormatLevel::ACCESS {
            row.settings.resource_policies.clone()
        } else {
            Default::default()
        },
    }
}

/// The row by which the entries of a global index are removed. Its partitions must be closed.
pub fn dropped_index(table: &str, index: &GlobalIndexRow) -> EngineWrite {
    let row = DroppedRow {
        name: format!("{table}/index/{}", index.name),
        storage_id: index.storage_id,
        partitions: index.partitions.clone(),
        local_indexes: Vec::new(),
        partition_key: None,
        sort_key: None,
        streams: Vec::new(),
        resource_policies: Default::default(),
        only_streams_left: false,
        former: Vec::new(),
    };
    catalog_write(dropped_key(index.storage_id), &row)
}

fn local_index_ids(row: &TableRow) -> Vec<StorageId> {
    row.local_indexes.iter().map(|index| index.storage_id).collect()
}
