//! Exports, imports and bulk puts: move items between tables and files in users' buckets.
//!
//! | file | job |
//! |---|---|
//! | `request` | handles client requests |
//! | [`due`] | derives the pending work from the catalog |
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
pub(in crate::cluster::backups) mod due;
pub(super) mod metrics;
mod plan;

mod bucket;
mod bulk_put;
mod export;
mod faults;
mod files;
mod import;
mod request;
#[cfg(test)]
mod tests;

use std::time::Duration;

use self::bucket::TransferFailure;
use super::Backups;
use super::driver::Done;
use super::retry::{JobError, RetryLater};
use crate::cluster::catalog::rows::{
    BackupIdRow, Row as _, TransferCountsRow, TransferRow, TransferStateRow, transfer_key,
};
use crate::cluster::core::change::Change;

/// How often a transfer records its progress in its row. Each update is a catalog change.
const NOTE_EVERY: Duration = Duration::from_secs(3);

impl Backups {
    /// Changes the row of a transfer, if there is one.
    async fn change_transfer(
        &self,
        id: BackupIdRow,
        change: impl FnOnce(&mut TransferRow) + Send,
    ) -> Result<(), JobError> {
        self.change_for_backups(|state, _| {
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
    pub(super) async fn forget_transfer(&self, id: BackupIdRow) -> Result<Done, RetryLater> {
        let store = self.archive.store().map_err(JobError::from)?;
        store.delete_folder(&faults::folder(id)).await.map_err(JobError::from)?;
        self.change_for_backups(|_, _| Change::of_rows(vec![(transfer_key(id), None)], Vec::new()))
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
