//! The routes of the admin API for a backup store that is in use.

use axum::Json;
use axum::extract::{Path, Query};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use stator_admin_api::BackupCheckResponse;
use stator_backups::origin::Origin;
use tokio::time::Instant;

use super::{NODES_TIMEOUT, Permitted, answer_with, ask_another};

/// The query string of a check of the backup store.
#[derive(Debug, Deserialize)]
pub(super) struct CheckQuery {
    #[serde(default)]
    contents: bool,
}

/// Requests a check of the backup store. The answer has the time of the request, not the result.
pub(super) async fn check(admin: Permitted, Query(query): Query<CheckQuery>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    let begun =
        database.backups.check_backup_store(query.contents, Instant::now() + NODES_TIMEOUT).await;
    answer_with(begun.map(|requested_at_millis| BackupCheckResponse { requested_at_millis }))
}

pub(super) async fn begin_history(admin: Permitted) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(
        database
            .backups
            .begin_backup_history(Instant::now() + NODES_TIMEOUT)
            .await
            .map(|()| json!({})),
    )
}

pub(super) async fn abandon_last_backup(admin: Permitted, Path(table): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    let abandoned =
        database.backups.abandon_last_backup(&table, Instant::now() + NODES_TIMEOUT).await;
    answer_with(abandoned.map(|()| json!({})))
}

/// The query string of a listing of the clusters in a store.
#[derive(Debug, Deserialize)]
pub(super) struct FoldersQuery {
    location: Option<String>,
}

pub(super) async fn folders(admin: Permitted, Query(query): Query<FoldersQuery>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(database.backups.folders(query.location.as_deref()).await)
}

pub(super) async fn record_origin(admin: Permitted, Json(origin): Json<Origin>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    let recorded = database.backups.record_origin(origin, Instant::now() + NODES_TIMEOUT).await;
    answer_with(recorded.map(|()| json!({})))
}
