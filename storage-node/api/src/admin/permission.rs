//! Authentication and authorisation of admin requests.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, any, any_service};
use http::StatusCode;
use http::request::Parts;
use http_body_util::BodyExt as _;
use serde_json::value::{RawValue, to_raw_value};
use stator_access::{Authorizer, Facts, Requester, Service, audit_failure, not_verified};
use stator_audit::{Event, Failure, Source};
use stator_database::Database;
use stator_kit::sigv4::{claimed_key_id, claimed_region};
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::Instant;

use super::{Admin, refuse};
use crate::guard::Guard;

/// The largest body; admin requests need far less.
const BODY_SIZE_BYTES_MAX: usize = 64 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// What a caller needs for a route. Each but the first is the action `stator-admin:<name>` in a policy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    /// The handler takes a [`TableCaller`], and checks the caller's rights on tables itself.
    OfTables,
    /// Like [`Self::OfTables`]. The handler also checks this action, whose resource is a table.
    ReadHistory,
    Read,
    DrainLeaders,
    ReplaceNode,
    RemoveNode,
    RaiseFormats,
    ChooseState,
    TrustClock,
    Scrub,
    ManageReplication,
    Restore,
    ManageBackupStore,
    ManageKeys,
    TrimStream,
    PackTable,
    ManageQuotas,
    /// For requests that no handler takes.
    Other,
}

impl Permission {
    /// Returns the action that policies and the audit log name.
    pub(super) fn action(self) -> &'static str {
        match self {
            Self::OfTables | Self::Read => "stator-admin:Read",
            Self::ReadHistory => "stator-admin:ReadHistory",
            Self::DrainLeaders => "stator-admin:DrainLeaders",
            Self::ReplaceNode => "stator-admin:ReplaceNode",
            Self::RemoveNode => "stator-admin:RemoveNode",
            Self::RaiseFormats => "stator-admin:RaiseFormats",
            Self::ChooseState => "stator-admin:ChooseState",
            Self::TrustClock => "stator-admin:TrustClock",
            Self::Scrub => "stator-admin:Scrub",
            Self::ManageReplication => "stator-admin:ManageReplication",
            Self::Restore => "stator-admin:Restore",
            Self::ManageBackupStore => "stator-admin:ManageBackupStore",
            Self::ManageKeys => "stator-admin:ManageKeys",
            Self::TrimStream => "stator-admin:TrimStream",
            Self::PackTable => "stator-admin:PackTable",
            Self::ManageQuotas => "stator-admin:ManageQuotas",
            Self::Other => "stator-admin:Other",
        }
    }

    fn is_of_tables(self) -> bool {
        matches!(self, Self::OfTables | Self::ReadHistory)
    }
}

/// Builds the router of the admin API. It takes no route without a permission.
pub(super) struct Routes {
    admin: Arc<Admin>,
    router: Router,
}

impl Routes {
    pub(super) fn new(admin: Arc<Admin>) -> Self {
        Self { admin, router: Router::new() }
    }

    /// Adds a route that serves only callers with `permission`. A request with another method needs it too, and gets a 405.
    pub(super) fn route(self, path: &str, permission: Permission, handler: MethodRouter) -> Self {
        let handler = self.guarded(permission, handler);
        Self { router: self.router.route(path, handler), ..self }
    }

    /// Returns the router. It verifies and audits requests for unknown paths too, before it answers 404.
    pub(super) fn finish(self) -> Router {
        let not_found = |permission| self.guarded(permission, any(async || StatusCode::NOT_FOUND));
        let unknown =
            any_service(not_found(Permission::Other)).get_service(not_found(Permission::Read));
        self.router.fallback_service(unknown)
    }

    fn guarded(&self, permission: Permission, handler: MethodRouter) -> MethodRouter {
        handler.layer(from_fn_with_state((Arc::clone(&self.admin), permission), verify))
    }
}

/// A handler's only way to the [`Admin`]. Only [`verify`] constructs it, so a route outside that layer answers 500.
#[derive(Clone)]
pub(super) struct Permitted(Arc<Admin>);

impl Deref for Permitted {
    type Target = Admin;

    fn deref(&self) -> &Admin {
        &self.0
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Permitted {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        parts.extensions.remove::<Self>().ok_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// The authenticated caller of a route that checks rights on tables itself. Such a route gets no [`Permitted`].
#[derive(Clone)]
pub(super) struct TableCaller {
    admin: Arc<Admin>,
    requester: Requester,
    /// The Region of the signature. In `dev` it selects the database.
    region: Option<String>,
}

impl TableCaller {
    /// Returns the database of the caller's Region if the process serves several, or else the node's own.
    pub(super) async fn database(&self) -> Result<Arc<Database>, ApiError> {
        let Admin { guard, others, .. } = &*self.admin;
        match (self.region.as_deref().filter(|region| *region != guard.region), others) {
            (Some(region), Some(others)) => others.database(region).await,
            _ => guard.database().cloned(),
        }
    }

    pub(super) fn authorizer<'a>(&'a self, database: &'a Database) -> Authorizer<'a> {
        Authorizer {
            requester: &self.requester,
            region: database.cluster.region(),
            account_id: database.cluster.account_id(),
            now: self.admin.guard.now(),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for TableCaller {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        parts.extensions.remove::<Self>().ok_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// Verifies the signature, and that the caller has the route's permission.
async fn verify(
    State((admin, permission)): State<(Arc<Admin>, Permission)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let deadline = Instant::now() + BODY_TIMEOUT;
    let limited = http_body_util::Limited::new(body, BODY_SIZE_BYTES_MAX);
    let Ok(Ok(body)) = tokio::time::timeout_at(deadline, limited.collect()).await else {
        return refuse(&ApiError::without_message(ErrorCode::RequestEntityTooLarge));
    };
    let body = body.to_bytes();
    // Only the handler checks rights on tables, and a request with another method does not reach it.
    let is_unchecked = permission.is_of_tables() && parts.method != http::Method::GET;
    let permission = if is_unchecked { Permission::Other } else { permission };
    let (guard, action) = (Arc::clone(&admin.guard), permission.action());
    let requester = authenticate(&guard, &parts, &body).await;
    let checks_tables = permission.is_of_tables();
    let decision = requester.as_ref().map_err(Clone::clone).and_then(|requester| {
        if checks_tables {
            return Ok(());
        }
        let authorizer = Authorizer {
            requester,
            region: &guard.region,
            account_id: &guard.account_id,
            now: guard.now(),
        };
        authorizer.on_resource(action, "*", Facts::default(), None)
    });
    let event = Event {
        source: Source::Admin,
        name: action.trim_start_matches("stator-admin:").to_owned(),
        read_only: parts.method == http::Method::GET,
        request: parameters(&parts, &body),
        ..guard.event(requester.as_ref().ok(), &parts)
    };
    if let Err(refusal) = decision {
        guard
            .audit
            .record(Event { error: Some(audit_failure(&refusal, requester.is_ok())), ..event });
        return refuse(&refusal);
    }
    match requester {
        Ok(requester) if checks_tables => {
            let region = claimed_region(&parts).ok().flatten().map(String::from);
            parts.extensions.insert(TableCaller { admin, requester, region });
        }
        _ => {
            parts.extensions.insert(Permitted(admin));
        }
    }
    let pending = guard.pending(event);
    let response = next.run(Request::from_parts(parts, Body::from(body))).await;
    let failed = Some(response.status()).filter(|status| !status.is_success());
    pending.finish(failed.map(|status| Failure {
        code: status.to_string(),
        message: String::new(),
        is_refusal: status == StatusCode::FORBIDDEN,
    }));
    response
}

/// Returns who sent an admin request. A request without a key id passes unverified if the node takes any caller.
async fn authenticate(guard: &Guard, parts: &Parts, body: &[u8]) -> Result<Requester, ApiError> {
    if guard.takes_any_caller() && claimed_key_id(parts).is_none() {
        return Ok(Requester::unverified(parts));
    }
    let caller = guard.authenticate(Service::Admin, parts, body).await;
    Ok(caller.map_err(|error| not_verified(&error))?.requester)
}

/// Returns the request's parameters for the audit log: the members of the body except a secret, the method and the path.
fn parameters(parts: &Parts, body: &[u8]) -> stator_audit::Body {
    // Raw values, because a handler ignores an unknown member that `Value` would refuse.
    let mut members: BTreeMap<String, Option<Box<RawValue>>> =
        serde_json::from_str(&String::from_utf8_lossy(body)).unwrap_or_default();
    // Handlers ignore `Path` too, but the log would prefer it to `path`.
    members.retain(|name, _| !name.starts_with(char::is_uppercase));
    members.remove("secret");
    members.insert("method".to_owned(), to_raw_value(parts.method.as_str()).ok());
    members.insert("path".to_owned(), to_raw_value(parts.uri.path()).ok());
    stator_audit::Body::Json(serde_json::to_vec(&members).unwrap_or_default().into())
}
