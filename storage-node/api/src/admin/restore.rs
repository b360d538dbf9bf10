//! The routes of the admin API for the time when a cluster, its tables, its objects or its backup store are gone.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query};
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use http::StatusCode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stator_admin_api::{RestoreClusterRequest, RestoreClusterResponse, RestoreTableRequest};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_model::error::ApiError;
use stator_model::operations::JobId;
use tokio::time::Instant;

use super::{Permitted, plain, refuse};

/// How long reading the files and making a table may take.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a restore of a cluster is kept after the last request for it. The operator repeats its request sooner.
const ABANDONED_AFTER: Duration = Duration::from_secs(300);

type Outcome = Result<RestoreClusterResponse, ApiError>;

/// The restore of a cluster whose outcome no client has received yet. With thousands of tables it takes longer than a client waits, so
/// a repeated request joins it.
#[derive(Default)]
pub(super) struct ClusterRestore(Mutex<Option<Pending>>);

/// A restore of a cluster that was begun, with its request and its shared outcome.
struct Pending {
    request: RestoreClusterRequest,
    outcome: Shared<BoxFuture<'static, Outcome>>,
    asked_at: Instant,
}

impl ClusterRestore {
    /// Returns the outcome of the pending restore for `request`, or of a new one. `start` begins work that must go on without polling.
    async fn join_or_start(
        &self,
        request: RestoreClusterRequest,
        start: impl FnOnce(RestoreClusterRequest) -> BoxFuture<'static, Outcome>,
    ) -> Outcome {
        let shared = {
            let mut slot = self.0.lock();
            let pending = slot.take().filter(|pending| {
                let is_running = pending.outcome.clone().now_or_never().is_none();
                is_running
                    || (pending.request == request && pending.asked_at.elapsed() < ABANDONED_AFTER)
            });
            let outcome = match pending {
                Some(other) if other.request != request => {
                    let location = &slot.insert(other).request.location;
                    let reason = format!("another restore, from {location}, is still running");
                    return Err(ApiError::unavailable(reason));
                }
                Some(same) => same.outcome,
                None => start(request.clone()).shared(),
            };
            *slot = Some(Pending { request, outcome: outcome.clone(), asked_at: Instant::now() });
            outcome
        };
        let outcome = shared.clone().await;
        self.0.lock().take_if(|pending| pending.outcome.ptr_eq(&shared));
        outcome
    }
}

/// The query string that names the location to search for recoverable tables.
#[derive(Debug, Deserialize)]
pub(super) struct At {
    location: String,
}

pub(super) async fn restore_table(
    admin: Permitted,
    Json(request): Json<RestoreTableRequest>,
) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    let deadline = Instant::now() + RESTORE_TIMEOUT;
    answer(database.backups.restore_from_location(&request, deadline).await)
}

/// The query string of a request about a restored table.
#[derive(Debug, Deserialize)]
pub(super) struct Question {
    table: String,
    /// Whether the table is to be compared with its files.
    #[serde(default)]
    compare: bool,
}

/// Answers with the state of a table's recent restore. `compare` also asks for the table's contents, to compare with the files.
pub(super) async fn restored(
    admin: Permitted,
    Query(Question { table, compare }): Query<Question>,
) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    match database.backups.restored(&table, compare, Instant::now() + REQUEST_TIMEOUT).await {
        Ok(None) => plain(StatusCode::NOT_FOUND, "no table of this name was restored recently"),
        found => answer(found),
    }
}

pub(super) async fn recoverable(admin: Permitted, Query(at): Query<At>) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    answer(database.backups.recoverable(&at.location).await)
}

/// Restores a cluster from a location. A repeated request joins the restore that is under way.
pub(super) async fn restore_cluster(
    admin: Permitted,
    Json(request): Json<RestoreClusterRequest>,
) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    let start = |request| database.backups.restore_cluster(request).boxed();
    answer(admin.restoring.join_or_start(request, start).await)
}

pub(super) async fn preview(admin: Permitted, Query(at): Query<At>) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    answer(database.backups.preview_restore(&at.location).await)
}

pub(super) async fn progress(admin: Permitted) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    answer(database.backups.restore_progress(Instant::now() + REQUEST_TIMEOUT).await)
}

pub(super) async fn backup_copy(admin: Permitted, Path(id): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return no_cluster() };
    match JobId::parse(&id).and_then(|id| database.backups.backup_copy(id)) {
        Some(copy) => Json(copy).into_response(),
        None => plain(StatusCode::NOT_FOUND, "no backup with this id"),
    }
}

fn no_cluster() -> Response {
    plain(StatusCode::SERVICE_UNAVAILABLE, "this node is not part of a cluster")
}

fn answer<T: Serialize>(answer: Result<T, ApiError>) -> Response {
    match answer {
        Ok(answer) => Json(answer).into_response(),
        Err(error) => refuse(&error),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::{sleep, sleep_until, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_times_out_gets_the_outcome_by_asking_again() {
        let (restoring, starts) = (ClusterRestore::default(), Cell::new(0));
        let ask = async |location: &str| {
            let request =
                RestoreClusterRequest { location: location.to_owned(), restore_date_time: None };
            let start = |_| {
                starts.set(starts.get() + 1);
                let end = sleep_until(Instant::now() + Duration::from_secs(25));
                end.map(|()| Ok(RestoreClusterResponse::default())).boxed()
            };
            let asked = timeout(Duration::from_secs(10), restoring.join_or_start(request, start));
            (asked.await.ok().map(|outcome| outcome.is_ok()), starts.get())
        };
        assert_eq!(ask("a").await, (None, 1));
        assert_eq!(ask("b").await, (Some(false), 1));
        assert_eq!(ask("a").await, (None, 1));
        sleep(Duration::from_secs(60)).await;
        assert_eq!(ask("a").await, (Some(true), 1));
        // An outcome is delivered once, and not long after its request.
        assert_eq!(ask("a").await, (None, 2));
        sleep(ABANDONED_AFTER).await;
        assert_eq!(ask("a").await, (None, 3));
    }
}
