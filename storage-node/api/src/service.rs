//! The DynamoDB API of one node: what every request goes through before and after its operation.
//!
//! [`stator_front`] reads and answers requests. This file adds what only the storage node has: the health answer
//! to `GET /`, CORS for browsers, a database for each Region, and the ways to the admin API and the console.

mod audit;
mod auto_scaling;
mod feed;
mod iam;
mod snapshot;

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{ACCEPT, HOST, HeaderValue, LOCATION, ORIGIN};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;
use stator_access::{SNAPSHOT_PATH, Service, audit_class, audit_failure, not_verified};
use stator_audit::{Event, Source};
use stator_change_feed::VERSIONS_HEADER;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_front::{
    ApiCall, Front, Invocation, OtherCall, OtherProtocol, REPEATED, REPEATED_HEADER, Received,
    decompressed, operation, read_request, share_with_any_origin, throttled,
};
use stator_kit::http::{AMZ_JSON, Peer};
use stator_kit::memory::{Budget, Reservation};
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::Operation;
use tokio::time::Instant;

use self::audit::Trail;
use super::admission::{Class, class_of};
use super::call::{Gate, SdkAttempt};
use super::coherence::Coherence;
use super::guard::Guard;
use super::lag::CatalogLag;
use super::memory::is_large_read;
pub use super::metrics::ApiMetrics;

/// A request to the admin API has at most 64 KiB.
const ADMIN_REQUEST_BYTES: usize = 64 * 1024;

/// Not a redirect: behind a load balancer or a forwarded port, the node does not know where a browser reaches the admin port.
const CONSOLE_ELSEWHERE: &str = "This port serves the DynamoDB API. The console is at /console/ on the admin port \
                                 (--admin-listen, 7001 by default).\n";

/// Finds the databases of other Regions than the node's own.
pub trait RegionalDatabases: Send + Sync {
    /// The database of that Region, which is made if there is none.
    fn database<'a>(&'a self, region: &'a str) -> BoxFuture<'a, Result<Arc<Database>, ApiError>>;

    /// Raises the formats of all of them to `level`, that of the node's own database. Waits for those that are open; the others
    /// follow when they are opened.
    fn raise_formats(&self, level: FormatLevel, deadline: Instant) -> BoxFuture<'_, ()>;
}

/// A port of a node, by what it answers beside the DynamoDB API.
pub enum Port {
    /// At most the versions of items.
    Api(Option<Router>),
    /// The only port of `dev`: the console, and the admin API if only this machine can reach the port.
    Dev(Option<Router>),
    /// The console and the admin API. The DynamoDB API is here for the console, so other websites may not call it.
    Admin(Router),
}

/// What one port of a node answers.
pub struct Api {
    guard: Arc<Guard>,
    front: Front,
    snapshot: Mutex<snapshot::Encoded>,
    snapshot_readers: Mutex<snapshot::Readers>,
    /// For callers who sign for another Region. Without it they get the node's own database.
    others: Option<Arc<dyn RegionalDatabases>>,
    port: Port,
    console: stator_console::Settings,
    metrics: ApiMetrics,
    memory: Budget,
}

impl Api {
    /// Creates a port that answers the DynamoDB API only. `others` has the databases of other Regions, for `dev`.
    pub fn new(
        guard: Arc<Guard>,
        front: Front,
        others: Option<Arc<dyn RegionalDatabases>>,
        metrics: ApiMetrics,
    ) -> Self {
        let console = stator_console::Settings {
            region: guard.region.clone(),
            needs_key: !guard.takes_any_caller(),
            has_admin_api: false,
            signed_host: None,
        };
        let memory = Budget::default();
        Self {
            guard,
            front,
            snapshot: Mutex::default(),
            snapshot_readers: Mutex::default(),
            others,
            port: Port::Api(None),
            console,
            metrics,
            memory,
        }
    }

    /// Bounds the memory of requests in flight.
    #[must_use]
    pub fn within(self, memory: Budget) -> Self {
        Self { memory, ..self }
    }

    /// Sets what the port answers beside the DynamoDB API.
    #[must_use]
    pub fn at(mut self, port: Port) -> Self {
        self.console.has_admin_api = matches!(port, Port::Dev(Some(_)) | Port::Admin(_));
        Self { port, ..self }
    }

    /// Answers one HTTP request.
    #[boxed]
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (parts, body) = request.into_parts();
        let is_health_check = parts.method == Method::GET && parts.uri.path() == "/";
        if self.guard.requires_tls && !Peer::current().is_tls && !is_health_check {
            return Box::pin(self.refuse_plain_text(&parts)).await;
        }
        let may_share = parts.headers.contains_key(ORIGIN) && !matches!(self.port, Port::Admin(_));
        let mut response = match (&parts.method, parts.uri.path()) {
            (&Method::POST, "/") => match OtherProtocol::of(&parts.headers) {
                None => self.post(parts, body).await,
                Some(protocol) => Box::pin(self.other_service(protocol, &parts, body)).await,
            },
            (&Method::POST, SNAPSHOT_PATH) => {
                return Box::pin(self.answer_poll(&parts, body)).await;
            }
            (&Method::POST, stator_change_feed::PATH) => {
                return Box::pin(self.answer_feed(&parts, body)).await;
            }
            (&Method::GET, "/")
                if !matches!(self.port, Port::Api(_)) && is_from_browser(&parts) =>
            {
                let mut response = self.front.text(StatusCode::TEMPORARY_REDIRECT, "");
                response.headers_mut().insert(LOCATION, HeaderValue::from_static("console/"));
                response
            }
            (&Method::GET, "/") => {
                let text = format!("healthy: {} ", host(&parts).unwrap_or_default());
                self.front.text(StatusCode::OK, text)
            }
            (&Method::OPTIONS, _) if may_share => return self.front.preflight(&parts.headers),
            _ => match self.beside_dynamodb(&parts, body).await {
                Some(response) => return response,
                None => self.front.not_found(),
            },
        };
        if may_share {
            share_with_any_origin(response.headers_mut());
        }
        response
    }

    /// Refuses a request without TLS. An answer tells the client more than a closed connection would.
    async fn refuse_plain_text(&self, parts: &Parts) -> Response<Full<Bytes>> {
        let error = ApiError::new(
            ErrorCode::AccessDeniedException,
            "This endpoint requires TLS. Use https:// with the same port.",
        );
        if let Some(operation) = operation(&parts.headers) {
            self.audit(operation, parts, Trail::default(), Err(error.clone()), &mut None);
        } else {
            let (name, error) = ("PlainTextRequest".to_owned(), Some(audit_failure(&error, false)));
            self.guard.audit.record(Event {
                source: Source::Admin,
                name,
                error,
                ..self.guard.event(None, parts)
            });
        }
        match OtherProtocol::of(&parts.headers) {
            Some(protocol) => self.front.refuse_other(protocol, &error),
            None => {
                let answer = stator_front::ApiAnswer {
                    status: StatusCode::UPGRADE_REQUIRED,
                    ..Err(error).into()
                };
                self.front
                    .respond(parts.headers.clone(), AMZ_JSON, answer, self.memory.reservation())
                    .await
            }
        }
    }

    /// Answers a request for the console or the admin API, if this port has them.
    async fn beside_dynamodb(
        &self,
        parts: &Parts,
        body: Incoming,
    ) -> Option<Response<Full<Bytes>>> {
        let admin = match &self.port {
            Port::Api(versions) if super::admin::is_path_of_versions(parts.uri.path()) => {
                versions.as_ref()
            }
            Port::Api(_) => {
                let is_console = parts.uri.path().split('/').nth(1) == Some("console");
                return is_console
                    .then(|| self.front.text(StatusCode::NOT_FOUND, CONSOLE_ELSEWHERE));
            }
            Port::Dev(admin) => admin.as_ref().filter(|_| self.may_administer_dev(parts)),
            Port::Admin(admin) => Some(admin),
        };
        if let Some(page) = stator_console::answer(parts, &self.console) {
            return Some(page.map(Full::new));
        }
        let request = Request::from_parts(parts.clone(), body);
        Some(Box::pin(self.administer(admin?, request)).await)
    }

    /// Answers a request of the admin API. The answer counts against the memory budget, but is never dropped:
    /// an operator must reach an overloaded node, and the request may have changed something.
    async fn administer(
        &self,
        admin: &Router,
        request: Request<Incoming>,
    ) -> Response<Full<Bytes>> {
        let memory = self.memory.reservation();
        if memory.reserve(ADMIN_REQUEST_BYTES).await.is_err() {
            return self
                .front
                .text(StatusCode::SERVICE_UNAVAILABLE, "out of memory for requests\n");
        }
        let (parts, body) = super::admin::answer(admin, request).await.into_parts();
        let Ok(body) = body.collect().await;
        Response::from_parts(parts, Full::new(memory.attach(body.to_bytes())))
    }

    /// Whether a request may reach the admin API of `dev`. Other websites may not, because that API takes no signature.
    fn may_administer_dev(&self, parts: &Parts) -> bool {
        parts.uri.path().starts_with("/v1/")
            && !stator_console::is_from_other_site(&parts.headers)
            && (self.console.needs_key || stator_console::names_this_machine(&parts.headers))
    }

    /// Answers a call to IAM, STS or Application Auto Scaling, which share the port with DynamoDB.
    async fn other_service(
        &self,
        protocol: OtherProtocol,
        parts: &Parts,
        body: Incoming,
    ) -> Response<Full<Bytes>> {
        let memory = self.memory.reservation();
        match self.front.read_other_call(protocol, &parts.headers, body, &memory).await {
            OtherCall::Query(form) => self.answer_iam(parts, &form).await,
            OtherCall::AutoScaling(name, body) => {
                self.answer_auto_scaling(&name, parts, &body, &memory).await
            }
            OtherCall::Refused(response) => response,
        }
    }

    /// Answers a DynamoDB request, and records it in the metrics, the trace and the audit log.
    async fn post(&self, parts: Parts, body: Incoming) -> Response<Full<Bytes>> {
        let started = Instant::now();
        let operation = operation(&parts.headers);
        let trace = self.front.trace(&parts.headers, operation);
        let memory = self.memory.reservation();
        let received = read_request(&parts.headers, operation, body, &memory).await;
        let Some(Received { content_type, call }) = received else {
            return self.front.not_found();
        };
        let audited =
            call.as_ref().ok().map(|call| call.operation).filter(|_| self.guard.audit.is_on());
        let mut trail = Trail::default();
        let result = match call {
            Ok(call) => trace.scope(pin!(self.run(call, &parts, &memory, &mut trail))).await,
            Err(refusal) => Err(refusal),
        };
        self.metrics.answered(
            operation,
            result.as_ref().map(|_| ()),
            started + trail.checks.waited,
        );
        let (is_repeated, versions) = (trail.is_repeated, trail.versions.take());
        let audited = audited.map(|operation| (operation, trail, result.clone()));
        let mut answer = stator_front::ApiAnswer::from(result);
        trace.record_answer(answer.status, &mut answer.request_id);
        if let Some((operation, trail, result)) = audited {
            self.audit(operation, &parts, trail, result, &mut answer.request_id);
        }
        let mut response = self.front.respond(parts.headers, content_type, answer, memory).await;
        if is_repeated {
            response.headers_mut().insert(REPEATED_HEADER, REPEATED);
        }
        if let Some(versions) = versions {
            response.headers_mut().insert(VERSIONS_HEADER, versions);
        }
        response
    }

    /// Authenticates and executes `call`, and returns the response body. It fills `trail` for the audit log, even if the call fails.
    async fn run(
        &self,
        call: ApiCall,
        parts: &Parts,
        memory: &Reservation,
        trail: &mut Trail,
    ) -> Result<Bytes, ApiError> {
        let ApiCall { operation, body } = call;
        let guard = &*self.guard;
        let origin = super::origin::screen(guard, operation, parts, &body).await?;
        let caller = guard
            .authenticate(Service::DynamoDb, parts, &body)
            .await
            .map_err(|error| not_verified(&error))?;
        let requester = trail.requester.insert(caller.requester);
        let body = decompressed(&parts.headers, body, memory).await?;
        trail.body = guard.audit.is_on().then(|| body.clone());
        let database = self.database_of(caller.claimed_region.as_deref()).await?;
        let (_, is_read_only) = audit_class(operation);
        let invocation =
            if is_read_only { None } else { Invocation::of(&parts.headers, operation, &body) };
        let attempt =
            invocation.map(|invocation| SdkAttempt { invocation, is_repeated: false.into() });
        let coherence = Coherence::of(&parts.headers);
        let mut is_first_try = true;
        let answer = loop {
            let lag = CatalogLag::default();
            let gate =
                Gate::new(&database, guard, requester, &body, host(parts), memory, is_first_try)
                    .with_origin(origin)
                    .with_attempt(attempt.as_ref())
                    .with_coherence(coherence.as_ref())
                    .with_lag(&lag);
            let pending = self.pending_write(operation, parts, requester, &body);
            let result = dispatch(operation, &gate, &self.port).await;
            if let Some(pending) = pending {
                pending.discard();
            }
            trail.checks = gate.into_checks();
            // A refused request had no effect. It gets a second try, because this node may lack a recent grant.
            let is_refused = result.is_err() && trail.checks.refusal.is_some();
            if !is_refused || !is_first_try {
                break result.map_err(|error| lag.judge(error))?;
            }
            is_first_try = false;
            guard.catch_up().await;
            requester.refresh(guard, guard.now()).map_err(|error| not_verified(&error))?;
        };
        trail.is_repeated = attempt.is_some_and(|attempt| attempt.is_repeated.into_inner());
        trail.versions = coherence.map(Coherence::into_header);
        // The body must not stay in memory while the answer waits for space.
        drop(body);
        if is_large_read(operation) {
            memory.keep(answer.len()).await.map_err(throttled)?;
        }
        Ok(answer)
    }

    /// Returns the database of `claimed_region` if the process serves several Regions, or else the node's own.
    async fn database_of(
        &self,
        claimed_region: Option<&str>,
    ) -> Result<Cow<'_, Arc<Database>>, ApiError> {
        match (claimed_region.filter(|region| *region != self.guard.region), &self.others) {
            (Some(region), Some(others)) => others.database(region).await.map(Cow::Owned),
            _ => self.guard.database().map(Cow::Borrowed),
        }
    }
}

fn host(parts: &Parts) -> Option<&str> {
    parts.headers.get(HOST)?.to_str().ok()
}

fn is_from_browser(parts: &Parts) -> bool {
    let accepted = parts.headers.get(ACCEPT).and_then(|types| types.to_str().ok());
    // Java's HTTP client asks for `text/html` by default, too, but not for XHTML.
    accepted.is_some_and(|types| types.contains("application/xhtml+xml"))
}

/// Runs the handler of `operation`, and returns the response body.
async fn dispatch(operation: Operation, gate: &Gate<'_>, port: &Port) -> Result<Bytes, ApiError> {
    if operation == Operation::GetItem {
        return super::get_item::run(gate).await;
    }
    // Boxed, so that a read does not allocate and copy the largest future of all operations.
    let mut handler = Box::pin(dispatch_any(operation, gate, port));
    match class_of(operation) {
        Class::Data => handler.await,
        Class::Control => gate.pace_control(handler.as_mut()).await,
    }
}

async fn dispatch_any(
    operation: Operation,
    gate: &Gate<'_>,
    port: &Port,
) -> Result<Bytes, ApiError> {
    match operation {
        Operation::GetItem => super::get_item::run(gate).await,
        Operation::PutItem => super::put_item::run(gate).await,
        Operation::UpdateItem => super::update_item::run(gate).await,
        Operation::DeleteItem => super::delete_item::run(gate).await,
        Operation::Query => super::query::run(gate).await,
        Operation::Scan => super::scan::run(gate).await,
        Operation::SearchVectors => Box::pin(super::search_vectors::run(gate)).await,
        Operation::BatchGetItem => super::batch_get_item::run(gate).await,
        Operation::BatchWriteItem => super::batch_write_item::run(gate).await,
        Operation::TransactGetItems => super::transact_get_items::run(gate).await,
        Operation::TransactWriteItems => super::transact_write_items::run(gate).await,
        Operation::ExecuteStatement => super::execute_statement::run(gate).await,
        Operation::BatchExecuteStatement => super::batch_execute_statement::run(gate).await,
        Operation::ExecuteTransaction => super::execute_transaction::run(gate).await,
        Operation::CreateTable => super::create_table::run(gate).await,
        Operation::UpdateTable => super::update_table::run(gate).await,
        Operation::DeleteTable => {
            super::delete_table::run(gate, matches!(port, Port::Dev(_))).await
        }
        Operation::DescribeTable => super::describe_table::run(gate).await,
        Operation::ListTables => super::list_tables::run(gate).await,
        Operation::UpdateTimeToLive => super::update_time_to_live::run(gate).await,
        Operation::DescribeTimeToLive => super::describe_time_to_live::run(gate).await,
        Operation::TagResource => super::tags::tag(gate).await,
        Operation::UntagResource => super::tags::untag(gate).await,
        Operation::ListTagsOfResource => super::tags::list(gate).await,
        Operation::DescribeLimits => super::describe_limits::limits(gate),
        Operation::DescribeEndpoints => super::describe_limits::endpoints(gate),
        Operation::UpdateContinuousBackups => super::continuous_backups::update(gate).await,
        Operation::DescribeContinuousBackups => super::continuous_backups::describe(gate).await,
        Operation::CreateBackup => super::backups::create(gate).await,
        Operation::DescribeBackup => super::backups::describe(gate).await,
        Operation::ListBackups => super::backups::list(gate).await,
        Operation::DeleteBackup => super::backups::delete(gate).await,
        Operation::RestoreTableFromBackup => super::restores::from_backup(gate).await,
        Operation::RestoreTableToPointInTime => super::restores::to_point_in_time(gate).await,
        Operation::ExportTableToPointInTime => super::exports::begin(gate).await,
        Operation::DescribeExport => super::exports::describe(gate).await,
        Operation::ListExports => super::exports::list(gate).await,
        Operation::ImportTable => super::imports::begin(gate).await,
        Operation::DescribeImport => super::imports::describe(gate).await,
        Operation::ListImports => super::imports::list(gate).await,
        Operation::StartBulkPutItems => super::bulk_operations::start(gate).await,
        Operation::DescribeBulkOperation => super::bulk_operations::describe(gate).await,
        Operation::ListBulkOperations => super::bulk_operations::list(gate).await,
        Operation::CancelBulkOperation => super::bulk_operations::cancel(gate).await,
        Operation::UpdateContributorInsights => super::contributor_insights::update(gate).await,
        Operation::DescribeContributorInsights => super::contributor_insights::describe(gate).await,
        Operation::ListContributorInsights => super::contributor_insights::list(gate).await,
        Operation::PutResourcePolicy => super::resource_policy::put(gate).await,
        Operation::GetResourcePolicy => super::resource_policy::get(gate).await,
        Operation::DeleteResourcePolicy => super::resource_policy::delete(gate).await,
        Operation::ListStreams => super::list_streams::run(gate).await,
        Operation::DescribeStream => super::describe_stream::run(gate).await,
        Operation::GetShardIterator => super::get_shard_iterator::run(gate).await,
        Operation::GetRecords => super::get_records::run(gate).await,
        Operation::DescribeTableReplicaAutoScaling | Operation::UpdateTableReplicaAutoScaling => {
            Box::pin(super::replica_auto_scaling::run(operation, gate)).await
        }
        Operation::CreateGlobalTable
        | Operation::DescribeGlobalTable
        | Operation::DescribeGlobalTableSettings
        | Operation::DescribeKinesisStreamingDestination
        | Operation::DisableKinesisStreamingDestination
        | Operation::EnableKinesisStreamingDestination
        | Operation::ListGlobalTables
        | Operation::UpdateGlobalTable
        | Operation::UpdateGlobalTableSettings
        | Operation::UpdateKinesisStreamingDestination => {
            super::unbuilt::run(operation, gate).await
        }
    }
}

#[cfg(test)]
mod tests;
