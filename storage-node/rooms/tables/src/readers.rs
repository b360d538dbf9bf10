//! Telling partitions who reads their changes.
//!
//! A catalog change that adds or removes a reader (a global index, a stream, the archive) is not in force when it is logged. Leaders of
//! data groups follow the catalog at their own pace, and one that has not heard of an index would acknowledge writes that
//! the index never sees. So the leader of the meta group tells each partition. The partition keeps its readers in its own
//! replicated state (`ReadersRow`), where every later leader of its group finds them. The leader of the group does, in this
//! order:
//!
//! 1. It waits until its catalog holds the version of the readers. From now on no write opens a partition until all of this
//!    is over.
//! 2. It waits until every latch was free once. Every write that opened a partition for older readers is then settled.
//! 3. It logs the new row of each partition, with the marks of a stream that begins or ends
//!    (`storage-node/rooms/streams/src/mark.rs`). A later
//!    leader goes on with the new readers and no others.
//! 4. It gives the readers to the guard. Every write that is evaluated from now on owes them its change.
//! 5. It waits until every latch was free once more. Every write that was evaluated before is then settled and applied.
//!
//! So each item has one last change that goes to the old readers. All later ones go to the new readers, whoever leads
//! meanwhile and however often this is repeated. If the row was logged last, another leader could go back to the old readers
//! in between: the stream would lack changes in its middle, and an index would keep an entry that nothing removes.
//!
//! When all partitions have answered, every change that is not yet applied will reach the readers. A backfill that then
//! reads items under their latches misses nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use stator_catalog::Table;
use stator_catalog::message::{Refusal, SetReadersMessage};
use stator_catalog::rows::{LastChange, PartitionRow, TableRow, table_key};
use stator_core::change::{Change, catalog_write};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::changes::Changes;
use stator_group::leader::Unconfirmed;
use stator_group::partition::partition_row;
use stator_group::state::partition_state;
use stator_kit::task::boxed;
use stator_replication::GroupId;
use tokio::time::{Instant, timeout_at};

use super::Tables;

impl Tables {
    /// Tells every partition of `table` its readers, then marks them as settled in the catalog.
    ///
    /// # Errors
    /// A group did not answer. The caller retries later.
    pub(crate) async fn settle_readers(&self, table: &Table) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let mut by_group: BTreeMap<GroupId, Vec<PartitionRow>> = BTreeMap::new();
        for partition in &table.row.partitions {
            by_group.entry(partition.group_id).or_default().push(partition.clone());
        }
        let messages: Vec<SetReadersMessage> = by_group
            .into_values()
            .map(|partitions| SetReadersMessage {
                table: table.row.name.clone(),
                partitions,
                readers: table.row.readers(),
                deadline_millis: 0,
            })
            .collect();
        let told = messages.iter().map(|message| self.cluster.route(message, deadline));
        // Tell all groups even if one does not answer, because writes that open a partition wait for this.
        for told in join_all(told).await {
            told?;
        }
        let (name, storage_id) = (table.row.name.clone(), table.row.storage_id);
        let version = table.row.readers_version;
        self.cluster
            .change_catalog(self.cluster.request_id(), deadline, move |state, _| {
                let held = state.tables.get(name.as_str()).filter(|table| {
                    table.row.storage_id == storage_id && table.row.readers_version == version
                });
                Ok(held.map_or_else(Change::default, |table| settled(&table.row)))
            })
            .await?;
        Ok(())
    }

    /// Gives partitions other readers, as the leader of their group: the steps of the module head.
    #[boxed]
    pub async fn set_readers_as_leader(
        &self,
        message: &SetReadersMessage,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let Some(first) = message.partitions.first() else {
            return Ok(());
        };
        let local = self.cluster.local_group(first.group_id)?;
        // One at a time: the message may be repeated, and another one may bring later readers.
        let _alone = timeout_at(deadline, local.updating_readers.lock())
            .await
            .map_err(|_| Refusal::NotExecuted)?;
        let table = self.table_with_readers(message, deadline).await?;
        let leader = local.lead()?;
        local.settle_writes(deadline).await?;
        let readers = Arc::new(message.readers.clone());
        let mut rows = Vec::new();
        for partition in &message.partitions {
            leader.check(partition)?;
            let held = partition_state(&*self.cluster.engine.snapshot(), partition)?;
            let version = held.map(|row| row.readers.catalog_version);
            if version < Some(readers.catalog_version) {
                rows.push(partition_row(&table, partition, &readers));
            }
        }
        if !rows.is_empty() {
            let marks = self.streams.marks(&message.partitions, &readers)?;
            let changes = Changes::of_rows(rows, marks);
            leader.log_own(first, changes, Instant::now() + REQUEST_TIMEOUT).await?;
        }
        for partition in &message.partitions {
            let (id, epoch) = (partition.partition_id, partition.epoch);
            local.guard.set_readers(leader.term(), id, epoch, &readers);
        }
        local.settle_writes(deadline).await?;
        // Another leader may have logged the rows already, and this one does not know them.
        leader.confirm(Unconfirmed::new(()), deadline).await
    }

    /// The table by a catalog that holds the readers.
    async fn table_with_readers(
        &self,
        message: &SetReadersMessage,
        deadline: Instant,
    ) -> Result<Arc<Table>, Refusal> {
        let find = || {
            // A deleted table that waits for its last backup may have given its name to a new one.
            let has_partition = |table: &Table| {
                let mut ids = table.row.partitions.iter().map(|partition| partition.partition_id);
                ids.any(|id| message.partitions.iter().any(|told| told.partition_id == id))
            };
            let state = self.cluster.catalog.current();
            let owner = state.tables_named(&message.table).find(|table| has_partition(table));
            let table = owner.cloned().or_else(|| self.cluster.catalog.table(&message.table));
            table.filter(|table| table.row.readers_version >= message.readers.catalog_version)
        };
        if let Some(table) = find() {
            return Ok(table);
        }
        self.cluster.catch_up(deadline).await?;
        find().ok_or(Refusal::StaleRoute)
    }
}

/// The change of the catalog when all partitions know their readers.
fn settled(row: &TableRow) -> Change {
    let mut row = row.clone();
    row.readers_are_settled();
    Change {
        last_change: LastChange::Table(row.name.clone()),
        writes: vec![catalog_write(table_key(&row.name), &row)],
        ..Change::default()
    }
}
