//! Continues the creation, change and deletion of tables, as the leader of the meta group.

use std::sync::Arc;

use futures::StreamExt as _;
use stator_catalog::Table;
use stator_catalog::rows::TableStatusRow;
use stator_formats::FormatLevel;

use super::Tables;

/// Tables that are changed at the same time, so that one that has to wait delays no other.
const TABLES_AT_ONCE: usize = 16;

/// The next step for a table that is being created, changed or deleted.
#[derive(Debug, Clone, Copy)]
enum TableStep {
    Close,
    /// It is deleted, and its data stays until its backups are complete.
    Hide,
    /// Tell its partitions who reads their changes.
    SettleReaders,
}

impl Tables {
    /// Continues the creation, the change or the deletion of tables.
    pub(super) async fn maintain_tables(&self) {
        let state = self.cluster.catalog.current();
        if state.cluster.is_none() {
            if let Err(refusal) = self.cluster.found().await {
                tracing::debug!(?refusal, "cannot initialize the catalog; will retry");
            }
            return;
        }
        let step_of = |table: &Table| {
            let row = &table.row;
            let is_deleted =
                row.status == TableStatusRow::Deleting && row.extras.layout.reshapes.is_empty();
            if is_deleted && !state.is_backed_up(row.table_id) {
                Some(TableStep::Close)
            } else if is_deleted
                && !row.is_hidden()
                && state.formats.level >= FormatLevel::HISTORIES
            {
                Some(TableStep::Hide)
            } else {
                // Successors begin with the readers that their sources had when the hand-over began. They are told afterwards.
                (!row.readers_settled && !row.is_handing_over()).then_some(TableStep::SettleReaders)
            }
        };
        let tables = state.tables.values();
        let unsettled: Vec<(TableStep, Arc<Table>)> =
            tables.filter_map(|table| Some((step_of(table)?, Arc::clone(table)))).collect();
        let steps = unsettled.into_iter().map(|(step, table)| async move {
            let ended = match step {
                TableStep::Close => self.close_table(&table.row).await,
                TableStep::Hide => self.hide_table(&table.row).await,
                TableStep::SettleReaders => self.settle_readers(&table).await,
            };
            if let Err(refusal) = ended {
                tracing::debug!(
                    ?refusal,
                    table = table.row.name,
                    "a table change failed; will retry"
                );
            }
        });
        futures::stream::iter(steps).buffer_unordered(TABLES_AT_ONCE).collect::<()>().await;
    }

    pub(super) async fn remove_dropped(&self) {
        let state = self.cluster.catalog.current();
        for dropped in state.dropped.values() {
            if let Err(refusal) = self.remove_data(dropped).await {
                tracing::debug!(
                    ?refusal,
                    table = dropped.name,
                    "cannot remove deleted data; will retry"
                );
            }
        }
    }
}
