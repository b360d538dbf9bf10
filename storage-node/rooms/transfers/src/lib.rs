//! Exports, imports and bulk puts: move items between tables and files in users' buckets.
//!
//! | file | job |
//! |---|---|
//! | `request` | handles client requests |
//! | [`bucket`] | the buckets of users: on the service of the backup store, and never in the cluster's own folder |
//! | [`files`] | finds files of items, and reads them ahead |
//! | [`export`] | writes a table as of a timestamp, or its changes, to files |
//! | [`import`] | loads files into a new table |
//! | [`bulk_put`] | writes files into an existing table |
//! | [`faults`] | lists the rows that an import has rejected |
//!
//! Like a backup, each transfer has a catalog row and runs as a task on the leader of the meta group. The row records where the next leader
//! resumes.

mod describe;
pub mod plan;

mod bucket;
mod bulk_put;
mod export;
mod faults;
mod files;
mod import;
mod request;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_archive::Archive;
use stator_backups::Backups;
use stator_backups::driver::{Done, TransferJobs};
use stator_backups::metrics::transfers::TransferMetrics;
use stator_backups::retry::{JobError, RetryLater};
use stator_catalog::rows::{
    BackupIdRow, Row as _, TransferCountsRow, TransferKind, TransferRow, TransferStateRow,
    transfer_key,
};
use stator_core::Cluster;
use stator_core::change::Change;
use stator_items::Items;

use self::bucket::TransferFailure;

/// How often a transfer records its progress in its row. Each update is a catalog change.
const NOTE_EVERY: Duration = Duration::from_secs(3);

/// The room of exports, imports and bulk puts. The driver of the backups starts and cancels its jobs.
pub struct Transfers {
    cluster: Arc<Cluster>,
    items: Arc<Items>,
    archive: Arc<Archive>,
    backups: Arc<Backups>,
    metrics: TransferMetrics,
}

impl TransferJobs for Transfers {
    fn run(
        self: Arc<Self>,
        kind: TransferKind,
        id: BackupIdRow,
    ) -> BoxFuture<'static, Result<Done, RetryLater>> {
        match kind {
            TransferKind::Export => Box::pin(async move { self.run_export(id).await }),
            TransferKind::Import => Box::pin(async move { self.run_import(id).await }),
            TransferKind::BulkPut => Box::pin(async move { self.run_bulk_put(id).await }),
        }
    }

    fn import_for_leader(
        self: Arc<Self>,
        id: BackupIdRow,
        files: Vec<(String, u64)>,
    ) -> BoxFuture<'static, Option<TransferCountsRow>> {
        Box::pin(async move { self.import_delegated(id, files).await })
    }

    fn forget(self: Arc<Self>, id: BackupIdRow) -> BoxFuture<'static, Result<Done, RetryLater>> {
        Box::pin(async move { self.forget_transfer(id).await })
    }
}

impl Transfers {
    /// Creates the room, and registers it with the driver of `backups`.
    pub fn new(
        cluster: &Arc<Cluster>,
        items: &Arc<Items>,
        archive: &Arc<Archive>,
        backups: &Arc<Backups>,
    ) -> Arc<Self> {
        let transfers = Arc::new(Self {
            cluster: Arc::clone(cluster),
            items: Arc::clone(items),
            archive: Arc::clone(archive),
            backups: Arc::clone(backups),
            metrics: backups.metrics.transfers.clone(),
        });
        backups.run_transfers_with(Arc::<Self>::downgrade(&transfers));
        transfers
    }

    /// Changes the row of a transfer, if there is one.
    async fn change_transfer(
        &self,
        id: BackupIdRow,
        change: impl FnOnce(&mut TransferRow) + Send,
    ) -> Result<(), JobError> {
        self.backups
            .change_for_backups(|state, _| {
                let Some(held) = state.transfers.get(&id) else { return Change::default() };
                let mut row = (**held).clone();
                change(&mut row);
                if row == **held {
                    return Change::default();
                }
                Change::of_rows(vec![(transfer_key(id), Some(row.encode()))], Vec::new())
            })
            .await
    }

    /// Deletes the row of an expired transfer, and its lists of bad rows.
    async fn forget_transfer(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let store = self.archive.store().map_err(JobError::from)?;
        store.delete_folder(&faults::folder(id)).await.map_err(JobError::from)?;
        self.backups
            .change_for_backups(|_, _| Change::of_rows(vec![(transfer_key(id), None)], Vec::new()))
            .await?;
        Ok(Done::default())
    }
}

/// The state of a transfer that ends now.
fn ended(
    now_millis: u64,
    outcome: &Result<TransferCountsRow, TransferFailure>,
) -> TransferStateRow {
    let failure = outcome.as_ref().err();
    TransferStateRow::Ended {
        at_millis: now_millis,
        failure: failure.map(|trouble| (trouble.code.to_owned(), trouble.text.clone())),
        was_cancelled: false,
    }
}
