//! The admin API, for the operator and administrators: JSON over HTTP, signed for the service `stator-admin`.
//!
//! [`Admin::router`] lists the routes. The types of most answers are in `stator_admin_api`.
//! The API answers even before the node is part of a cluster, so that a node which does not vote can say why.
//!
//! `serve` has a port for it. `dev` answers it at the port of the DynamoDB API, and without a credentials file unsigned, too.

mod backup_store;
mod figures;
mod keys;
mod metrics;
mod permission;
mod replication;
mod restore;
mod streams;
mod teams;
mod versions;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde::Serialize;
use stator_admin_api::{
    ChooseStateRequest, ClusterStatus, DrainLeadersResponse, NodeCause, NodeState, NodeStatus,
    ReplaceNodeRequest,
};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_model::error::ApiError;
use stator_volume::identity::{Bootstrap, Outcome};
use tokio::time::Instant;
use tower::ServiceExt as _;

pub use self::metrics::Caches;
use self::permission::{Permission, Permitted, Routes};
use super::guard::Guard;
use super::service::RegionalDatabases;

/// How long the nodes may take to accept a new format level. Those of a healthy cluster need less.
const RAISE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it may take to ask all nodes and to change the catalog.
const NODES_TIMEOUT: Duration = Duration::from_secs(10);

/// The admin API of one node.
pub struct Admin {
    database: Arc<OnceLock<Arc<Database>>>,
    bootstrap: Arc<Bootstrap>,
    guard: Arc<Guard>,
    /// The databases of other Regions, which `dev` has beside `database`.
    others: Option<Arc<dyn RegionalDatabases>>,
    caches: Caches,

    restoring: restore::ClusterRestore,
}

/// Whether `path` is one of [`Admin::router_of_versions`].
pub(super) fn is_path_of_versions(path: &str) -> bool {
    path.starts_with("/v1/tables/") && path.ends_with("/versions")
}

impl Admin {
    /// Creates the admin API in front of `database`, which may be filled in later.
    pub fn new(
        database: Arc<OnceLock<Arc<Database>>>,
        bootstrap: Arc<Bootstrap>,
        guard: Arc<Guard>,
        others: Option<Arc<dyn RegionalDatabases>>,
        caches: Caches,
    ) -> Arc<Self> {
        let restoring = restore::ClusterRestore::default();
        Arc::new(Self { database, bootstrap, guard, others, caches, restoring })
    }

    /// Returns all routes, each with the permission that it needs.
    ///
    /// The router has no state: a handler gets the `Admin` only from the permission check.
    pub fn router(self: Arc<Self>) -> Router {
        use Permission::*;
        Routes::new(self)
            .route("/v1/cluster", Read, get(database))
            .route("/v1/node", Read, get(node))
            .route("/v1/metrics", Read, get(metrics::metrics))
            .route("/v1/nodes/{name}/drain-leaders", DrainLeaders, post(drain_leaders))
            .route("/v1/nodes/{name}/replace", ReplaceNode, post(replace_node))
            .route("/v1/nodes/{name}/remove", RemoveNode, post(remove_node))
            .route("/v1/nodes/{name}/keep", RemoveNode, post(keep_node))
            .route("/v1/format-level/{level}", RaiseFormats, post(raise_formats))
            .route("/v1/choose-state", ChooseState, post(choose_state))
            .route("/v1/trust-clock", TrustClock, post(trust_clock))
            .route("/v1/keys/adopt", ManageKeys, post(keys::adopt))
            .route("/v1/keys/rotate", ManageKeys, post(keys::rotate_of_cluster))
            .route("/v1/tables/{name}/rotate-key", ManageKeys, post(keys::rotate_of_table))
            .route("/v1/keys/sessions", ManageKeys, post(teams::set_session_key))
            .route("/v1/table-prefixes", ManageQuotas, post(teams::set_prefixes))
            .route("/v1/scrub", Scrub, post(scrub))
            .route("/v1/tables/{name}/partitions", Read, get(partitions))
            .route("/v1/tables/{name}/pack", PackTable, post(pack_table))
            .route("/v1/tables/{name}/hot-keys", OfTables, get(figures::hot_keys))
            .route("/v1/tables/{name}/advice", OfTables, get(figures::advice))
            .route("/v1/tables/{name}/versions", ReadHistory, get(versions::versions))
            .route("/v1/tables/{name}/trim-stream", TrimStream, post(streams::trim))
            .route("/v1/tables/{name}/trim-stream/preview", TrimStream, post(streams::preview))
            .route("/v1/usage", OfTables, get(figures::usage))
            .route("/v1/tables/{name}/replication", ManageReplication, post(replication::change))
            .route(
                "/v1/tables/{name}/replication/preview",
                ManageReplication,
                post(replication::preview),
            )
            .route("/v1/replication/rotate", ManageReplication, post(replication::rotate))
            .route("/v1/replication", Read, get(replication::status))
            .route("/v1/replication/identity", ManageReplication, post(replication::identity))
            .route("/v1/peers", ManageReplication, post(replication::add_peer))
            .route("/v1/peers/{region}/remove", ManageReplication, post(replication::remove_peer))
            .route("/v1/restore-table", Restore, post(restore::restore_table))
            .route("/v1/recoverable", Read, get(restore::recoverable))
            .route("/v1/restored", Read, get(restore::restored))
            .route("/v1/restore-cluster", Restore, post(restore::restore_cluster))
            .route("/v1/restore-cluster/preview", Read, get(restore::preview))
            .route("/v1/restore-cluster/progress", Read, get(restore::progress))
            .route("/v1/backup-store/folders", Read, get(backup_store::folders))
            .route("/v1/backup-store/origin", ManageBackupStore, post(backup_store::record_origin))
            .route("/v1/backups/{id}/copy", Read, get(restore::backup_copy))
            .route("/v1/backup-store/check", ManageBackupStore, post(backup_store::check))
            .route(
                "/v1/backup-store/begin-history",
                ManageBackupStore,
                post(backup_store::begin_history),
            )
            .route(
                "/v1/backup-store/abandon-last-backup/{table}",
                ManageBackupStore,
                post(backup_store::abandon_last_backup),
            )
            .finish()
    }

    /// Returns the one route that the API port serves too. The owners of a table need it, and may not reach the admin port.
    pub fn router_of_versions(self: Arc<Self>) -> Router {
        use Permission::ReadHistory;
        Routes::new(self)
            .route("/v1/tables/{name}/versions", ReadHistory, get(versions::versions))
            .finish()
    }

    /// Returns this node's status. Until the database is open, the status comes from the bootstrap.
    fn node_status(&self) -> NodeStatus {
        if let Some(database) = self.database.get() {
            return database.status.node_status();
        }
        let (state, reason) = match &*self.bootstrap.outcome().borrow() {
            Outcome::NotVoting(reason) => (NodeState::NotVoting, reason.clone()),
            Outcome::Waiting(reason) => (NodeState::Bootstrapping, reason.clone()),
            Outcome::Member(_) => (NodeState::Bootstrapping, "starting".to_owned()),
        };
        NodeStatus {
            name: self.bootstrap.name().to_owned(),
            rack: self.bootstrap.rack().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cause: (state != NodeState::NotVoting && self.bootstrap.is_member())
                .then_some(NodeCause::Starting),
            state,
            reason: Some(reason),
            ..NodeStatus::default()
        }
    }
}

/// Answers one request.
pub(super) async fn answer(
    router: &Router,
    request: http::Request<Incoming>,
) -> http::Response<Full<Bytes>> {
    let answered = router.clone().oneshot(request.map(Body::new)).await;
    let (parts, body) = answered.unwrap_or_else(|never| match never {}).into_parts();
    // The handlers make whole bodies, which cannot fail.
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    http::Response::from_parts(parts, Full::new(body))
}

/// Answers with the status of the cluster and of its backup store.
async fn database(admin: Permitted) -> Response {
    match admin.database.get() {
        Some(database) => {
            let (status, backup_store) = tokio::join!(
                database.cluster.cluster_status(),
                database.backups.backup_store_status()
            );
            Json(ClusterStatus { backup_store, ..status }.with_findings()).into_response()
        }
        // A node without a cluster only knows itself. The empty cluster id says that there is no cluster.
        None => {
            let nodes = vec![admin.node_status()];
            Json(ClusterStatus { nodes, ..ClusterStatus::default() }.with_findings())
                .into_response()
        }
    }
}

async fn node(admin: Permitted) -> Response {
    Json(admin.node_status()).into_response()
}

/// Moves leadership away from the named node, and answers with the number of leaders that moved.
async fn drain_leaders(admin: Permitted, Path(name): Path<String>) -> Response {
    let Some(database) = admin.database.get() else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "this node is not part of a cluster");
    };
    let Some(node) = database.cluster.node_named(&name) else {
        return plain(StatusCode::NOT_FOUND, "no node of this name");
    };
    match database.health.drain_leaders_of(node).await {
        Some(moved_leaders) => Json(DrainLeadersResponse { moved_leaders }).into_response(),
        None => plain(StatusCode::BAD_GATEWAY, "the node does not answer"),
    }
}

/// Answers with a report on the partitions of the named table.
async fn partitions(admin: Permitted, Path(name): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    match database.reshape.partitions_of(&name, Instant::now() + NODES_TIMEOUT).await {
        Ok(None) => plain(StatusCode::NOT_FOUND, "no table of this name"),
        report => answer_with(report),
    }
}

/// Has the cluster pack the named table, and answers how far that is.
async fn pack_table(admin: Permitted, Path(name): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(database.reshape.pack_table(&name, Instant::now() + NODES_TIMEOUT).await)
}

async fn replace_node(admin: Permitted, Path(name): Path<String>, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    let deadline = Instant::now() + NODES_TIMEOUT;
    match optional_body(&body) {
        Ok(ReplaceNodeRequest { address }) => {
            answer_with(database.membership.replace_node(&name, address.as_deref(), deadline).await)
        }
        Err(refused) => refuse(&refused),
    }
}

async fn trust_clock(admin: Permitted) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(database.health.trust_clock().await)
}

/// Reads a body that may be left out.
fn optional_body<T: Default + serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if body.is_empty() { Ok(T::default()) } else { required_body(body) }
}

fn required_body<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|problem| ApiError::validation(format!("The body cannot be read: {problem}")))
}

async fn remove_node(admin: Permitted, Path(name): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(database.membership.remove_node(&name, Instant::now() + NODES_TIMEOUT).await)
}

async fn keep_node(admin: Permitted, Path(name): Path<String>) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(database.membership.keep_node(&name, Instant::now() + NODES_TIMEOUT).await)
}

async fn choose_state(admin: Permitted, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    match optional_body::<ChooseStateRequest>(&body) {
        Ok(request) => answer_with(database.rollbacks.choose_state(&request).await),
        Err(refused) => refuse(&refused),
    }
}

async fn scrub(admin: Permitted) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    Json(database.scrubber.scrub_now().await).into_response()
}

fn ask_another() -> Response {
    plain(StatusCode::SERVICE_UNAVAILABLE, "this node is not part of a cluster; ask another one")
}

fn answer_with<T: Serialize>(answer: Result<T, ApiError>) -> Response {
    match answer {
        Ok(answer) => Json(answer).into_response(),
        Err(refused) => refuse(&refused),
    }
}

/// Raises the format level of this node's cluster, and then of the other Regions that the process serves.
async fn raise_formats(admin: Permitted, Path(level): Path<u8>) -> Response {
    let Some(database) = admin.database.get() else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "this node is not part of a cluster");
    };
    let Some(level) = FormatLevel::of(level) else {
        return plain(StatusCode::BAD_REQUEST, "format levels begin with 1");
    };
    let deadline = Instant::now() + RAISE_TIMEOUT;
    match database.formats.raise_formats(level, deadline).await {
        Ok(raised) => {
            if let Some(others) = &admin.others {
                others.raise_formats(level, deadline).await;
            }
            Json(raised).into_response()
        }
        Err(refused) => refuse(&refused),
    }
}

/// Returns `error` as a JSON response, with the HTTP status of its code.
fn refuse(error: &ApiError) -> Response {
    let status =
        StatusCode::from_u16(error.code.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let json = [(http::header::CONTENT_TYPE, "application/json")];
    (status, json, error.to_json_body()).into_response()
}

/// An error that is not one of DynamoDB's.
fn plain(status: StatusCode, message: &str) -> Response {
    /// The JSON body of the error.
    #[derive(Serialize)]
    struct Message<'a> {
        message: &'a str,
    }
    (status, Json(Message { message })).into_response()
}
