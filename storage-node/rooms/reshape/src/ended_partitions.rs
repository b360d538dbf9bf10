//! Cleans up ended partitions, as the leader of the meta group. `FormerStateRow` names the steps,
//! and each is idempotent.

use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::rows::{FormerRow, FormerStateRow};
use stator_core::routing::REQUEST_TIMEOUT;
use tokio::time::Instant;

use super::Reshaper;

impl Reshaper {
    pub(super) async fn maintain_former_partitions(&self) {
        let state = self.cluster.catalog.current();
        for table in state.tables.values().filter(|table| table.is_active()) {
            let mut failed = Vec::new();
            for former in &table.row.extras.layout.former {
                if !failed.contains(&former.partition.group_id)
                    && let Err(refusal) = self.maintain_former(table, former).await
                {
                    let (table, partition) = (&table.row.name, former.partition.partition_id);
                    tracing::debug!(
                        table,
                        partition = partition.0,
                        ?refusal,
                        "cannot clean up a former partition; will retry"
                    );
                    // The group's other ended partitions would probably fail for the same reason.
                    failed.push(former.partition.group_id);
                }
            }
        }
    }

    async fn maintain_former(&self, table: &Table, former: &FormerRow) -> Result<(), Refusal> {
        let horizon = self.streams.removal_horizon_millis();
        let is_read = |stream: &_| former.had_stream(stream) && stream.is_readable(horizon);
        let keep_streams =
            former.has_records_after(horizon) && table.row.streams.iter().any(is_read);
        let next = match former.state {
            FormerStateRow::Recording => {
                self.lineage.note_end(table, former).await?;
                Some(FormerStateRow::Archived)
            }
            // Its group must keep publishing its progress to the store while a restore would read
            // it.
            FormerStateRow::Archived
                if !self.lineage.store_knows_groups(&self.cluster.catalog.current(), table) =>
            {
                return Ok(());
            }
            FormerStateRow::Closed if keep_streams => return Ok(()),
            FormerStateRow::Archived | FormerStateRow::Closed => {
                let partition = &former.partition;
                self.tables
                    .retire(std::iter::once(partition), Instant::now() + REQUEST_TIMEOUT)
                    .await?;
                self.tables
                    .purge_partition(partition, table.row.storage_id, &[], keep_streams)
                    .await?;
                keep_streams.then_some(FormerStateRow::Closed)
            }
        };
        self.cluster
            .change_table(&table.row, |_, newest, _| {
                let mut row = newest.row.clone();
                let all = &mut row.extras.layout.former;
                let at = all.iter().position(|held| held == former)?;
                match next {
                    Some(state) => all.get_mut(at)?.state = state,
                    None => drop(all.remove(at)),
                }
                Some(row)
            })
            .await?;
        Ok(())
    }
}
