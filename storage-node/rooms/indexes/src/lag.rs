//! How far a global index is behind: measuring it, and letting reads of the index see earlier writes.
//!
//! A global index follows its table within milliseconds, and DynamoDB promises no more. Over a network nobody notices. A
//! program that talks to `dev` on the same machine does, so there a read waits for the index.

use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::IndexBatch;
use stator_catalog::rows::{IndexStatusRow, PartitionRow};
use stator_group::LocalGroup;
use stator_kit::task::boxed;
use stator_table::ItemHeader;
use tokio::time::{Instant, timeout_at};

use super::Indexes;

impl Indexes {
    /// Waits until the global indexes of `table` have every change that this node acknowledged before the call, but not longer
    /// than `ClusterOptions::index_wait`.
    ///
    /// # Cancel safety
    /// Nothing is lost by dropping the future.
    #[boxed]
    pub async fn indexes_follow(&self, table: &Table) {
        if self.index_wait.is_zero() {
            return;
        }
        let until = Instant::now() + self.index_wait;
        for partition in table.partitions(None) {
            let Some(local) = self.cluster.groups.get(partition.group_id) else {
                continue;
            };
            let mut applied = local.replica.applied();
            let asked_at = *applied.borrow_and_update();
            while self.owes_a_change(&local, partition, asked_at) {
                // Removing a record is a command of its group, which raises this number.
                if !matches!(timeout_at(until, applied.changed()).await, Ok(Ok(()))) {
                    return;
                }
            }
        }
    }

    /// Notes in the metrics how long the entries of a delivered index batch took. Each has the timestamp of its write; a removal has none.
    pub(super) fn time_delivery(&self, index_batch: &IndexBatch) {
        let table =
            self.cluster.catalog.table(&index_batch.table).filter(|table| table.is_active());
        let storage_id = index_batch.route.storage_id;
        let index = table.as_ref().and_then(|table| table.global_index_row(storage_id));
        // While an index or a restored table is filled, the entries are as old as their items.
        let serves = |status| matches!(status, IndexStatusRow::Active | IndexStatusRow::Updating);
        if !index.is_some_and(|index| serves(index.status)) {
            return;
        }
        // The same holds while an existing table is encrypted.
        let state = self.cluster.catalog.current();
        if table
            .and_then(|table| state.keys.get(&table.storage_id()))
            .is_some_and(|row| row.sweep_from.is_some())
        {
            return;
        }
        let now = self.cluster.now_millis();
        let entries = index_batch.changes.iter().filter_map(|change| change.put.as_ref());
        for entry in entries.filter_map(|(_, stored)| ItemHeader::read(stored).ok()) {
            let took = Duration::from_millis(now.saturating_sub(entry.hlc.millis()));
            self.metrics.delivered_to_index(took);
        }
    }

    /// Whether a change up to `log_index` still waits in the partition's outbox.
    fn owes_a_change(&self, local: &LocalGroup, partition: &PartitionRow, log_index: u64) -> bool {
        let oldest = local.backlog.oldest(&*self.cluster.engine, partition.partition_id);
        matches!(oldest, Ok(Some(oldest)) if oldest.log_index <= log_index)
    }
}
