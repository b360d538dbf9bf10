//! Leaves a history that has another writer, or whose files are gone, and begins a new one.

use std::sync::Arc;
use std::time::Duration;

use stator_backup_files::writers::exists;
use stator_backup_files::{StoreError, writers};
use stator_catalog::rows::{HistoryCauseRow, StoreFaultRow, StoreRow};
use stator_catalog::unavailable::{OTHER_WRITER, STORE_LACKS_FILES};
use stator_formats::FormatLevel;

use super::plan;
use super::plan::NewHistory;
use super::suffix::history_suffix;
use crate::Backups;
use crate::describe::uuid_text;
use crate::retry::JobError;
use crate::store_work::Demand;

impl Backups {
    /// Records that another cluster writes into this history, and begins a new history.
    /// Below `FormatLevel::HISTORIES` it cannot begin one, and returns a transient error.
    pub(super) async fn leave_to_other_writer(&self, row: &Arc<StoreRow>) -> Result<(), JobError> {
        let fault = Some(StoreFaultRow::OtherWriter);
        let is_news = row.fault != fault;
        let row = self.replace_store_row(row, StoreRow { fault, ..StoreRow::clone(row) }).await?;
        if is_news {
            tracing::error!(
                "the cluster stops writing into its folder of the backup store: {OTHER_WRITER}"
            );
        }
        if self.cluster.format_level() >= FormatLevel::HISTORIES {
            return self.begin_history(&row, HistoryCauseRow::OtherWriter).await;
        }
        Err(JobError::Transient(OTHER_WRITER.to_owned()))
    }

    /// Notes that the files are missing. Begins a new history once no node sees them, and they are unlikely to come back.
    pub(super) async fn await_missing_files(
        &self,
        row: &Arc<StoreRow>,
        demand: Demand,
    ) -> Result<(), JobError> {
        let (store, now) = (self.archive.store()?, self.cluster.now_millis());
        let since_millis = match row.fault {
            Some(StoreFaultRow::Missing { since_millis }) => since_millis,
            _ => now,
        };
        let fault = Some(StoreFaultRow::Missing { since_millis });
        let is_news = row.fault != fault;
        let row = self.replace_store_row(row, StoreRow { fault, ..StoreRow::clone(row) }).await?;
        if is_news {
            tracing::error!(%store, "nothing is written to the backup store: {STORE_LACKS_FILES}");
        }
        let is_other = row.location.as_ref().is_some_and(|known| *known != store.to_string());
        let waited = Duration::from_millis(now.saturating_sub(since_millis));
        let is_given_up = demand.given_up == Some(row.history.number)
            || waited >= self.timing.grace_period(store.is_directory());
        if !is_other && !is_given_up {
            return Err(JobError::Transient(STORE_LACKS_FILES.to_owned()));
        }
        self.all_nodes_lack_files().await.map_err(JobError::Transient)?;
        let cause = if is_other { HistoryCauseRow::OtherStore } else { HistoryCauseRow::Missing };
        self.begin_history(&row, cause).await
    }

    /// Ends all open spans, and chooses the new history's folder. The driver then restarts all work, including this task.
    pub(super) async fn begin_history(
        &self,
        row: &Arc<StoreRow>,
        cause: HistoryCauseRow,
    ) -> Result<(), JobError> {
        let (store, now_millis) = (self.archive.store()?, self.cluster.now_millis());
        let is_taken = match cause {
            HistoryCauseRow::OtherWriter => true,
            HistoryCauseRow::NewIdentity => false,
            _ => exists(store, "cluster.json").await?,
        };
        // The second store has no markers. The original of a copied cluster may still write into the old folder there.
        let may_share_second = self.second.is_set() && cause != HistoryCauseRow::NewIdentity;
        let suffix = match (is_taken || may_share_second)
            && self.cluster.format_level() >= FormatLevel::HISTORIES
        {
            true => history_suffix(now_millis, self.cluster.random.below(1 << 32)),
            false => String::new(),
        };
        let folder = store.with_suffix(&suffix);
        let new = NewHistory {
            cluster_id: self.cluster.identity.founding.cluster_id,
            shares_folder: is_taken && suffix.is_empty(),
            suffix,
            cause,
            now_millis,
            marker: self.next_marker(row),
            span_ends: self
                .span_ends(&self.cluster.catalog.current(), |_, span| !span.copies.is_empty())
                .await?,
        };
        tracing::warn!(%folder, ?cause, "the cluster begins a new history in the backup store");
        self.change_for_backups(|state, _| plan::begin(state, row, &new)).await?;
        Ok(())
    }

    /// Tells other writers of the previous history that this cluster still needs its files.
    pub(super) async fn close_previous_history(&self, row: &StoreRow) -> Result<(), StoreError> {
        let Some(previous) = row.earlier.last().filter(|_| !row.history.suffix.is_empty()) else {
            return Ok(());
        };
        let store = self.archive.store()?.with_suffix(&previous.suffix);
        if exists(&store, "cluster.json").await? {
            let successor = format!("{}{}", uuid_text(row.cluster_id), row.history.suffix);
            writers::close(&store, &successor).await?;
        }
        Ok(())
    }
}
