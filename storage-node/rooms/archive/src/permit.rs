//! Permits to write into the cluster's history in the backup store (ADR 0036).
//!
//! A writer first decides what it will write, and then gets a permit: a marker that the leader of the meta group has chosen since.
//! If the cluster's volumes were cloned before that, at most one of the clusters gets a permit. If they were cloned later, both
//! write the same data.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use stator_admin_api::NodeStatus;
use stator_backup_files::writers::Marker;
use stator_backup_files::{BackupStore, StoreError};
use stator_catalog::CatalogState;
use stator_catalog::backup_keys::began_encrypted;
use stator_catalog::message::store::{StoreMessage, StoreRequest};
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_catalog::rows::{StoreFaultRow, SubjectRow};
use stator_catalog::unavailable::{OTHER_WRITER, STORE_LACKS_FILES};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::Instant;

use super::Archive;

/// A marker takes three store requests, and may first wait for those of the previous marker.
const MARK_WITHIN: Duration = Duration::from_secs(20);

/// The folder of a history, with the right to write there.
#[derive(Debug, Clone)]
pub struct Permit {
    pub store: BackupStore,
    pub(crate) history: u32,
    /// Older spans belong to earlier histories.
    pub(crate) began_millis: u64,
    marker: Option<Marker>,
}

fn unavailable(reason: impl Into<String>) -> StoreError {
    StoreError::Unavailable { store: "the backup store".to_owned(), reason: reason.into() }
}

fn no_leader<T>(_: T) -> StoreError {
    unavailable("the meta group has no leader that permits the write")
}

impl Archive {
    /// The folder of the history that the cluster writes, for reading.
    pub fn history_store(&self, state: &CatalogState) -> Result<BackupStore, StoreError> {
        Ok(self.store()?.with_suffix(state.history_suffix()))
    }

    /// The folder of the history that has a backup or a span, for reading.
    pub fn store_of(
        &self,
        state: &CatalogState,
        subject: SubjectRow,
    ) -> Result<BackupStore, StoreError> {
        let suffix = state.history_of(subject).map_or("", |history| &history.suffix);
        Ok(self.store()?.with_suffix(suffix).refusing_plain_files(began_encrypted(state, subject)))
    }

    /// Gets a permit for what the caller has decided to write. `reach` is the timestamp of its newest change.
    #[boxed]
    pub async fn permit(&self, reach: Hlc) -> Result<Permit, StoreError> {
        let permit = async {
            self.store()?;
            if self.leader_marks().await? {
                self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await.map_err(no_leader)?;
                let state = self.cluster.catalog.current();
                let above = state.store.as_ref().map_or(0, |row| row.markers.sequence());
                let request = StoreRequest::Mark { above, reach: reach.0 };
                let marked = self.ask_about_store(request, Instant::now() + MARK_WITHIN).await;
                marked.map_err(|error| unavailable(error.message.unwrap_or_default()))?;
            }
            self.standing_permit().await
        };
        permit.await.inspect_err(|problem| self.metrics.store_failed(problem))
    }

    /// A permit for the history with this number.
    #[boxed]
    pub async fn permit_in(&self, history: u32) -> Result<Permit, StoreError> {
        let permit = self.permit(Hlc::ZERO).await?;
        (permit.history == history).then_some(permit).ok_or_else(left_history)
    }

    /// A permit for the history that has the span.
    #[boxed]
    pub async fn permit_in_span(&self, span_millis: u64, reach: Hlc) -> Result<Permit, StoreError> {
        let permit = self.permit(reach).await?;
        (permit.began_millis <= span_millis).then_some(permit).ok_or_else(left_history)
    }

    /// A permit without a new marker. That is enough for files with random names, which count only once a manifest names them.
    #[boxed]
    pub async fn standing_permit(&self) -> Result<Permit, StoreError> {
        if self.cluster.format_level() >= FormatLevel::BACKUPS {
            self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await.map_err(no_leader)?;
        }
        let state = self.cluster.catalog.current();
        match state.store_fault() {
            Some(StoreFaultRow::Missing { .. }) => return Err(unavailable(STORE_LACKS_FILES)),
            Some(StoreFaultRow::OtherWriter) => return Err(unavailable(OTHER_WRITER)),
            None => {}
        }
        let row = state.store.as_deref();
        let permit = Permit {
            store: self.history_store(&state)?,
            history: state.history_number(),
            began_millis: row.map_or(0, |row| row.history.began_millis),
            marker: row.and_then(|row| row.markers.confirmed),
        };
        self.check_permit(&permit).await?;
        Ok(permit)
    }

    /// Checks that this node still sees the store that the leader of the meta group has marked.
    pub(crate) async fn check_permit(&self, permit: &Permit) -> Result<(), StoreError> {
        // The permit's own marker may have been pruned.
        let state = self.cluster.catalog.current();
        let row = state.store.as_ref().filter(|row| row.history.number == permit.history);
        let marker = row.and_then(|row| row.markers.confirmed).or(permit.marker);
        match marker.filter(|_| !faults::has(Fault::MarkersIgnored)) {
            Some(marker) if !marker.is_in(&permit.store).await? => {
                self.store_state.look_again();
                Err(unavailable(STORE_LACKS_FILES))
            }
            _ => Ok(()),
        }
    }

    /// Writes a file into a span, under a permit of its own.
    #[boxed]
    pub async fn put_in_span(
        &self,
        span_millis: u64,
        path: &str,
        body: Bytes,
    ) -> Result<(), StoreError> {
        let permit = self.permit_in_span(span_millis, Hlc::ZERO).await?;
        self.put_in(&permit.store, path, body).await
    }

    /// Whether the leader of the meta group puts markers. One of release 0.2 does not.
    async fn leader_marks(&self) -> Result<bool, StoreError> {
        /// The part of a node's report that this check reads.
        #[derive(Deserialize)]
        struct Report {
            node: NodeStatus,
        }
        if self.cluster.format_level() != FormatLevel::BACKUPS {
            return Ok(self.cluster.format_level() >= FormatLevel::HISTORIES);
        }
        let leader = self.cluster.groups.get(GroupId::META).and_then(|meta| meta.replica.leader());
        let leader = leader.ok_or_else(|| no_leader(()))?;
        if leader == self.cluster.node_id() {
            return Ok(true);
        }
        let asked =
            self.cluster.call(leader, &DataRequest::NodeInfo, Instant::now() + REQUEST_TIMEOUT);
        let Ok(DataAnswer::NodeInfo(json)) = asked.await else { return Err(no_leader(())) };
        let report: Report = serde_json::from_slice(&json).map_err(no_leader)?;
        Ok(report.node.newest_format_level >= FormatLevel::HISTORIES.number())
    }

    /// Sends a request to the leader of the meta group, and waits until it is served.
    #[boxed]
    pub async fn ask_about_store(
        &self,
        request: StoreRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if !self.leader_marks().await.unwrap_or(true) {
            let needed = FormatLevel::HISTORIES;
            return Err(ApiError::validation(format!(
                "The leader of the meta group runs a release that does not know format level {needed}"
            )));
        }
        Ok(self.cluster.route(&StoreMessage { request, deadline_millis: 0 }, deadline).await?)
    }
}

fn left_history() -> StoreError {
    unavailable("the cluster has begun a new history")
}
