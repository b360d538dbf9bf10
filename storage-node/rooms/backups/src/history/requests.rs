//! Requests about the backup store: from administrators, and on the leader of the meta group.

use stator_archive::store_state::NO_STORE;
use stator_backup_files::check::Depth;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_catalog::message::store::{StoreMessage, StoreRequest};
use stator_catalog::rows::{BackupRow, BackupStateRow, Row as _, StoreFaultRow, backup_key};
use stator_core::change::Change;
use stator_core::routing::deadline_in;
use stator_formats::{FormatLevel, needs_level};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use tokio::time::{Instant, timeout_at};

use crate::Backups;
use crate::store_work::Demand;

impl Backups {
    /// Starts a check of all backups and recovery windows. Returns a time: the check is complete once `checked_at_millis` in the status
    /// reaches it.
    ///
    /// # Errors
    /// The cluster has no backups, or no leader.
    #[boxed]
    pub async fn check_backup_store(
        &self,
        reads_contents: bool,
        deadline: Instant,
    ) -> Result<u64, ApiError> {
        // An earlier check must not be mistaken for this one, even with clock skew between nodes.
        let checked = self.backup_store_status().await.and_then(|status| status.checked_at_millis);
        let at_millis = self.cluster.now_millis().max(checked.unwrap_or(0) + 1);
        self.ask_as_administrator(StoreRequest::Check { reads_contents, at_millis }, deadline)
            .await?;
        Ok(at_millis)
    }

    /// Stops waiting for a store that lacks the cluster's files.
    ///
    /// # Errors
    /// Among other cases, if no files are missing.
    #[boxed]
    pub async fn begin_backup_history(&self, deadline: Instant) -> Result<(), ApiError> {
        self.cluster.barrier(deadline).await?;
        let after = self.cluster.catalog.current().history_number();
        // The check fails if the files are missing, and the catalog then records that.
        let _looked = self.ask_as_administrator(StoreRequest::Look, deadline).await;
        self.ask_as_administrator(StoreRequest::BeginHistory { after }, deadline).await
    }

    /// Abandons the pending last backups of deleted tables with this name. The tables' data is then removed.
    ///
    /// # Errors
    /// Among other cases, if no such table waits for its last backup.
    #[boxed]
    pub async fn abandon_last_backup(
        &self,
        table: &str,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.cluster.barrier(deadline).await?;
        if last_backups(&self.cluster.catalog.current(), table).next().is_none() {
            let message = format!("No deleted table named {table} waits for its last backup");
            return Err(ApiError::validation(message));
        }
        let request = StoreRequest::AbandonLastBackup { table: table.to_owned() };
        self.ask_as_administrator(request, deadline).await
    }

    /// Submits an administrator's request about the store, and waits until this node's catalog shows its effect.
    async fn ask_as_administrator(
        &self,
        request: StoreRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if self.cluster.format_level() < FormatLevel::BACKUPS {
            return Err(needs_level("backups", FormatLevel::BACKUPS, self.cluster.format_level()));
        }
        self.archive.ask_about_store(request, deadline).await?;
        self.cluster.barrier(deadline).await
    }

    /// Serves another node's request about the backup store, as the leader of the meta group.
    #[boxed]
    pub async fn store_for_router(&self, message: StoreMessage) -> Result<(), Refusal> {
        self.serve_store_request(&message.request, deadline_in(message.deadline_millis)).await
    }

    /// Serves a request as the leader of the meta group. Every request is safe to retry.
    pub(crate) async fn serve_store_request(
        &self,
        request: &StoreRequest,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        self.cluster.local_group(GroupId::META)?.lead()?;
        let state = self.cluster.catalog.current();
        match *request {
            StoreRequest::AbandonLastBackup { ref table } => {
                self.abandon_as_leader(table, deadline).await
            }
            _ if !self.archive.has_store() => Err(Refusal::api(&ApiError::validation(NO_STORE))),
            StoreRequest::Check { reads_contents, at_millis } => {
                let depth = if reads_contents { Depth::Contents } else { Depth::Listing };
                self.store_work.checks.add(|requests| {
                    requests.all = requests.all.max(Some(depth));
                    requests.at_millis = requests.at_millis.max(at_millis);
                });
                Ok(())
            }
            StoreRequest::Mark { above, reach } => {
                let demand = |demand: &mut Demand| {
                    demand.sequence = demand.sequence.max(above.saturating_add(1));
                    demand.reach = demand.reach.max(reach);
                };
                let is_marked = |state: &CatalogState| {
                    state.store.as_ref().is_some_and(|row| {
                        let confirmed = row.markers.confirmed;
                        confirmed.is_some_and(|marker| marker.sequence > above)
                            && row.reach >= reach
                    })
                };
                self.demand(demand, is_marked, deadline).await
            }
            StoreRequest::Look => {
                let mut outcomes = self.store_work.outcomes.subscribe();
                self.store_work.demands.add(|demand| demand.looks = true);
                let _in_time = timeout_at(deadline, outcomes.changed()).await.is_ok();
                Ok(())
            }
            StoreRequest::OtherWriter { history } => {
                let has_left = |state: &CatalogState| state.history_number() > history;
                self.demand(|demand| demand.other_writer = Some(history), has_left, deadline).await
            }
            StoreRequest::BeginHistory { after } => {
                let has_left = |state: &CatalogState| state.history_number() > after;
                let is_missing = matches!(state.store_fault(), Some(StoreFaultRow::Missing { .. }));
                if !is_missing && !has_left(&state) {
                    let reason = "The backup store was neither emptied nor rolled back, so the cluster needs no new history. If single files are missing, make new backups";
                    return Err(Refusal::api(&ApiError::validation(reason)));
                }
                let is_over =
                    |state: &CatalogState| has_left(state) || state.store_fault().is_none();
                self.demand(|demand| demand.given_up = Some(after), is_over, deadline).await
            }
        }
    }

    /// Hands a demand to the task that keeps the history, and waits until it is served or has failed.
    async fn demand(
        &self,
        add: impl Fn(&mut Demand),
        is_served: impl Fn(&CatalogState) -> bool,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut outcomes = self.store_work.outcomes.subscribe();
        let mut versions = self.cluster.catalog.versions();
        let served = async {
            while !is_served(&self.cluster.catalog.current()) {
                self.store_work.demands.add(&add);
                tokio::select! {
                    biased;
                    _ = versions.changed() => {}
                    _ = outcomes.changed() => outcomes.borrow().clone()?,
                }
            }
            Ok::<(), String>(())
        };
        match timeout_at(deadline, served).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => {
                // A lost leadership is no fault of the store. The router then asks the next leader.
                self.cluster.local_group(GroupId::META)?.lead()?;
                Err(Refusal::api(&ApiError::unavailable(reason)))
            }
            Err(_) => Err(Refusal::NotExecuted),
        }
    }

    /// Marks the last backups of the deleted tables named `table` as removed, with the abandonment as their failure.
    async fn abandon_as_leader(&self, table: &str, deadline: Instant) -> Result<(), Refusal> {
        let failure = Some("an administrator has abandoned it".to_owned());
        let removed = BackupStateRow::Removed { since_millis: self.cluster.now_millis(), failure };
        let abandon = |state: &CatalogState, _: &mut _| {
            let write = |row: &BackupRow| {
                let row = BackupRow { state: removed.clone(), ..row.clone() };
                (backup_key(row.id), Some(row.encode()))
            };
            Ok(Change::of_rows(last_backups(state, table).map(write).collect(), Vec::new()))
        };
        self.cluster.change_catalog(self.cluster.request_id(), deadline, abandon).await?;
        tracing::warn!(table, "the last backup of a deleted table was abandoned");
        Ok(())
    }
}

fn last_backups<'a>(
    state: &'a CatalogState,
    table: &'a str,
) -> impl Iterator<Item = &'a BackupRow> {
    state.backups_of_deleted_tables().filter(move |row| row.table_name == table)
}
