//! Keeps the cluster the only writer of its history in the backup store, as the leader of the meta group (ADR 0036).
//!
//! One task serves all requests for markers, so concurrent requests share one marker. Writing a marker takes four steps, and a crash may
//! come between any two:
//!
//! 1. The task checks that the store has the confirmed marker.
//! 2. The catalog records the next marker as pending, so that the next leader recognizes it as the cluster's own.
//! 3. The task puts it, and lists the markers.
//! 4. If the listing shows no other writer, the catalog confirms the marker.
//!
//! Otherwise the cluster begins a new history ([`begin`]).

mod begin;
mod plan;
mod requests;
pub mod suffix;

use std::sync::Arc;
use std::time::Duration;

use stator_backup_files::claim::claim;
use stator_backup_files::writers::{Marker, Sighting};
use stator_backup_files::{BackupStore, StoreError, writers};
use stator_catalog::rows::{HistoryCauseRow, StoreFaultRow, StoreRow};
use stator_core::change::Change;
use stator_group::faults;
use stator_group::faults::Fault;
use tokio::time::{Instant, sleep_until};

use super::Backups;
use super::driver::Done;
use super::retry::{JobError, RetryLater};
use super::store_work::Demand;

/// The pause between two checks of a store that has a fault.
const RETRY_AFTER: Duration = Duration::from_secs(5);

impl Backups {
    /// Runs until the driver stops it.
    pub(super) async fn keep_history(&self) -> Result<Done, RetryLater> {
        let work = &self.store_work;
        let mut look_at = Instant::now();
        let mut has_failed = true;
        loop {
            let mut demand = work.demands.take();
            demand.looks |= has_failed || Instant::now() >= look_at;
            let outcome =
                self.serve_demand(demand).await.map_err(|obstacle| RetryLater::from(obstacle).0);
            has_failed = outcome.is_err();
            if has_failed {
                look_at = Instant::now() + RETRY_AFTER;
            } else if demand.looks {
                look_at = Instant::now() + self.timing.look_every;
            }
            work.outcomes.send_modify(|held| *held = outcome);
            tokio::select! {
                biased;
                () = work.demands.woken() => {}
                () = sleep_until(look_at) => {}
            }
        }
    }

    /// Checks the store and puts markers until `demand` is met. Begins a new history if the cluster must leave this one.
    async fn serve_demand(&self, demand: Demand) -> Result<(), JobError> {
        let state = self.cluster.catalog.current();
        if state.store.is_none() {
            // A cluster without backups writes nothing.
            if demand.sequence == 0 && demand.other_writer.is_none() && !state.expects_files() {
                return Ok(());
            }
            self.change_for_backups(|state, _| plan::first_row(state)).await?;
        }
        let mut row = self.store_row()?;
        if row.cluster_id != self.cluster.identity.founding.cluster_id {
            return self.begin_history(&row, HistoryCauseRow::NewIdentity).await;
        }
        let is_reported = demand.other_writer == Some(row.history.number);
        if is_reported || row.fault == Some(StoreFaultRow::OtherWriter) {
            return self.leave_to_other_writer(&row).await;
        }
        let is_served = |row: &StoreRow| {
            let confirmed = row.markers.confirmed;
            confirmed.is_some_and(|marker| marker.sequence >= demand.sequence)
                && row.reach >= demand.reach
                && row.markers.pending.is_none()
        };
        if is_served(&row) && !demand.looks && row.fault.is_none() {
            return Ok(());
        }
        let store = self.archive.history_store(&self.cluster.catalog.current())?;
        let mut sighting = self.sight(&row, &store, demand.looks).await?;
        loop {
            match sighting {
                Sighting::OtherWriter => return self.leave_to_other_writer(&row).await,
                Sighting::Missing => return self.await_missing_files(&row, demand).await,
                Sighting::Own { has_pending } => {
                    let location = self.archive.store()?.to_string();
                    let next = plan::found(&row, location, has_pending, demand.reach);
                    row = self.replace_store_row(&row, next).await?;
                    if let Some(marker) = row.markers.confirmed.filter(|_| has_pending)
                        && let Err(problem) = marker.prune(&store).await
                    {
                        tracing::debug!(%problem, "cannot delete old markers from the backup store");
                    }
                }
            }
            if is_served(&row) {
                return Ok(());
            }
            (row, sighting) = self.put_marker(row, &store).await?;
        }
    }

    /// Checks that the store has the confirmed marker. With `lists`, it also checks for other writers.
    async fn sight(
        &self,
        row: &StoreRow,
        store: &BackupStore,
        lists: bool,
    ) -> Result<Sighting, StoreError> {
        if faults::has(Fault::MarkersIgnored) {
            return Ok(Sighting::Own { has_pending: false });
        }
        if let Some(confirmed) = row.markers.confirmed.filter(|_| !lists)
            && confirmed.is_in(store).await?
        {
            return Ok(Sighting::Own { has_pending: false });
        }
        let sighting = row.markers.look(store).await?;
        // Release 0.2 wrote no markers, so only `cluster.json` identifies a store that it used.
        let needs_manifest = row.markers.confirmed.is_none()
            && row.history.cause == HistoryCauseRow::First
            && sighting != Sighting::OtherWriter
            && self.cluster.catalog.current().expects_files();
        if needs_manifest && !writers::exists(store, "cluster.json").await? {
            return Ok(Sighting::Missing);
        }
        Ok(sighting)
    }

    /// Records the next marker as pending, puts it, and lists the markers.
    async fn put_marker(
        &self,
        mut row: Arc<StoreRow>,
        store: &BackupStore,
    ) -> Result<(Arc<StoreRow>, Sighting), JobError> {
        let marker = row.markers.pending.unwrap_or_else(|| self.next_marker(&row));
        let mut next = StoreRow::clone(&row);
        next.markers.pending = Some(marker);
        row = self.replace_store_row(&row, next).await?;
        if row.markers.confirmed.is_none() {
            self.close_previous_history(&row).await?;
            claim(store, &self.own_manifest()).await?;
        }
        marker.put(store).await?;
        match row.markers.look(store).await? {
            _ if faults::has(Fault::MarkersIgnored) => {
                Ok((row, Sighting::Own { has_pending: true }))
            }
            Sighting::Own { has_pending: false } => Err(JobError::Transient(format!(
                "{store} does not list {marker}, which was just written"
            ))),
            sighting => Ok((row, sighting)),
        }
    }

    fn next_marker(&self, row: &StoreRow) -> Marker {
        Marker { sequence: row.markers.sequence() + 1, nonce: self.cluster.random.next_u64() }
    }

    /// Returns the catalog's row for the backup store, or a transient error until the catalog has one.
    fn store_row(&self) -> Result<Arc<StoreRow>, JobError> {
        let row = self.cluster.catalog.current().store.clone();
        row.ok_or_else(|| JobError::Transient("the catalog is being initialized".to_owned()))
    }

    /// Replaces the row, unless another leader has changed it.
    async fn replace_store_row(
        &self,
        held: &Arc<StoreRow>,
        next: StoreRow,
    ) -> Result<Arc<StoreRow>, JobError> {
        if **held == next {
            return Ok(Arc::clone(held));
        }
        let mut is_replaced = false;
        let replaced = self.change_for_backups(|state, _| {
            is_replaced = state.store.as_ref() == Some(held);
            if is_replaced {
                Change::of_rows(vec![plan::write(&next)], Vec::new())
            } else {
                Change::default()
            }
        });
        replaced.await?;
        if !is_replaced {
            return Err(JobError::Transient("the leader of the meta group has changed".to_owned()));
        }
        if held.fault.is_some() && next.fault.is_none() {
            tracing::info!("the backup store has the files of this cluster again");
        }
        Ok(Arc::new(next))
    }
}
