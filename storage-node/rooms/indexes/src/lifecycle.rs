//! Filling new global indexes and removing deleted ones, as the leader of the meta group.
//!
//! Once every partition of the table forwards its changes to a new index (`storage-node/rooms/tables/src/readers.rs`), the
//! index still lacks the existing items. The leader drives each partition's backfill step by step
//! (`backfill.rs`). When all are done, the index becomes active.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use stator_catalog::message::{BackfillMessage, Refusal};
use stator_catalog::rows::{
    GlobalIndexRow, IndexStatusRow, LastChange, TableRow, TableStatusRow, table_key,
};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, catalog_write};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::EngineWrite;
use stator_tables::removal::dropped_index;
use tokio::time::{Instant, sleep};

use super::Indexes;

/// How often the leader looks for unfinished work if nothing in the catalog changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Pause after a step that could do nothing.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a backfill runs before the leader rereads the catalog, in case the index was deleted.
const SLICE: Duration = Duration::from_secs(2);

impl Indexes {
    /// Works on indexes whenever this node leads the meta group, until it stops.
    pub(super) async fn maintain_indexes(&self) {
        let token = self.cluster.tasks.token();
        let mut versions = self.cluster.catalog.paced_versions();
        loop {
            let mut unfinished = false;
            if self.cluster.leads_meta() {
                tokio::select! {
                    biased;
                    () = token.cancelled() => return,
                    left = self.maintain_indexes_once() => unfinished = left,
                }
            }
            let pause = if unfinished { sleep(PAUSE) } else { self.cluster.tick(LOOK_EVERY) };
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = versions.changed() => {}
                () = pause => {}
            }
        }
    }

    /// Works on all unfinished indexes concurrently for one time slice. Returns whether there were
    /// any.
    async fn maintain_indexes_once(&self) -> bool {
        let state = self.cluster.catalog.current();
        let mut work = Vec::new();
        for table in state.tables.values() {
            // A reshape ends or is given up before partitions are deleted.
            let awaits_reshape =
                !table.row.extras.layout.reshapes.is_empty() && table.row.is_losing_partitions();
            let settled = table.row.readers_settled
                && !awaits_reshape
                && table.row.status != TableStatusRow::Deleting;
            for index in table.row.global_indexes.iter().filter(|_| settled) {
                if matches!(index.status, IndexStatusRow::Backfilling | IndexStatusRow::Deleting) {
                    work.push((table, index));
                }
            }
        }
        let rounds = work.iter().map(|(table, index)| async move {
            let ended = match index.status {
                IndexStatusRow::Deleting => self.remove_index(&table.row, index).await,
                _ => self.fill_index(table, index).await,
            };
            if let Err(refusal) = ended {
                tracing::debug!(index = index.name, ?refusal, "an index change failed; will retry");
            }
        });
        join_all(rounds).await;
        !work.is_empty()
    }

    /// Backfills from every partition for one time slice. Activates the index when all are done.
    async fn fill_index(&self, table: &Table, index: &GlobalIndexRow) -> Result<(), Refusal> {
        let until = Instant::now() + SLICE;
        let steps = table.row.partitions.iter().map(|partition| async move {
            loop {
                let message = BackfillMessage {
                    table: table.row.name.clone(),
                    route: table.route(partition),
                    index: index.storage_id,
                    deadline_millis: 0,
                };
                let progress =
                    self.cluster.route(&message, Instant::now() + REQUEST_TIMEOUT).await?;
                if progress.done || Instant::now() >= until {
                    return Ok(progress.done);
                }
                if progress.items == 0 {
                    sleep(PAUSE).await;
                }
            }
        });
        let done: Result<Vec<bool>, Refusal> = try_join_all(steps).await;
        if done?.contains(&false) {
            return Ok(());
        }
        self.change_index(&table.row, index, |row, at| {
            if let Some(index) = row.global_indexes.get_mut(at) {
                index.status = IndexStatusRow::Active;
            }
            None
        })
        .await?;
        let (table, index) = (&table.row.name, &index.name);
        tracing::info!(table, index, "a new index is backfilled and active");
        Ok(())
    }

    /// Closes the partitions of a deleted index, removes it from its table, and leaves its entries to be removed.
    async fn remove_index(&self, table: &TableRow, index: &GlobalIndexRow) -> Result<(), Refusal> {
        self.tables.retire(index.partitions.iter(), Instant::now() + REQUEST_TIMEOUT).await?;
        self.change_index(table, index, |row, at| {
            let index = row.global_indexes.remove(at);
            Some(dropped_index(&row.name, &index))
        })
        .await?;
        let (table, index) = (&table.name, &index.name);
        tracing::info!(table, index, "index deleted, its data is being removed");
        Ok(())
    }

    /// Changes a table's row if it still has the index in the same status. `change` receives the
    /// index's position, and may return an additional write.
    async fn change_index(
        &self,
        table: &TableRow,
        index: &GlobalIndexRow,
        change: impl FnOnce(&mut TableRow, usize) -> Option<EngineWrite> + Send,
    ) -> Result<Bytes, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.cluster
            .change_catalog(self.cluster.request_id(), deadline, |state, _| {
                let Some((mut row, at)) = find(state, table, index) else {
                    return Ok(Change::default());
                };
                let other = change(&mut row, at);
                let mut writes = vec![catalog_write(table_key(&row.name), &row)];
                writes.extend(other);
                Ok(Change {
                    writes,
                    last_change: LastChange::Table(row.name),
                    answer: Bytes::new(),
                })
            })
            .await
    }
}

/// Returns the table's current row and the index's position in it.
fn find(
    state: &CatalogState,
    table: &TableRow,
    index: &GlobalIndexRow,
) -> Option<(TableRow, usize)> {
    let held = state.tables.get(table.name.as_str())?;
    let row = Some(&held.row).filter(|row| row.storage_id == table.storage_id)?;
    let mut indexes = row.global_indexes.iter();
    let at = indexes
        .position(|held| held.storage_id == index.storage_id && held.status == index.status)?;
    Some((row.clone(), at))
}
