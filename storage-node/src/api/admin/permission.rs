//! Authentication and authorisation of admin requests.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::StatusCode;
use http::request::Parts;
use http_body_util::BodyExt as _;
use stator_kit::access::Principal;
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::Instant;

use super::{Admin, refuse};
use crate::api::service::{Access, not_verified};

/// The largest body; admin requests need far less.
const BODY_SIZE_BYTES_MAX: usize = 64 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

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

/// Verifies the signature, and that the caller may make the request.
pub(super) async fn verify(
    State(admin): State<Arc<Admin>>,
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
    let principal = match &admin.access {
        Access::AnyCaller => Arc::new(Principal::anonymous()),
        Access::Signed(verifier) => match verifier.verify(&parts, &body, admin.clock.now()) {
            Ok(principal) => principal,
            Err(problem) => return refuse(&not_verified(&problem)),
        },
    };
    let action = match parts.method {
        http::Method::GET => "stator-admin:Read",
        _ if parts.uri.path().starts_with("/v1/format-level/") => "stator-admin:RaiseFormats",
        _ if parts.uri.path().starts_with("/v1/backup-store/") => "stator-admin:ManageBackupStore",
        _ if parts.uri.path().starts_with("/v1/restore-") => "stator-admin:Restore",
        _ if ["/v1/peers", "/v1/replication", "/v1/tables/"]
            .iter()
            .any(|prefix| parts.uri.path().starts_with(prefix)) =>
        {
            "stator-admin:ManageReplication"
        }
        _ if parts.uri.path().ends_with("/replace") => "stator-admin:ReplaceNode",
        _ if parts.uri.path().ends_with("/remove") => "stator-admin:RemoveNode",
        _ if parts.uri.path().ends_with("/keep") => "stator-admin:RemoveNode",
        _ if parts.uri.path() == "/v1/choose-state" => "stator-admin:ChooseState",
        _ if parts.uri.path() == "/v1/scrub" => "stator-admin:Scrub",
        _ => "stator-admin:DrainLeaders",
    };
    if let Err(denied) = stator_kit::access::authorize(&principal, action, "*") {
        return refuse(&ApiError::new(ErrorCode::AccessDeniedException, denied.to_string()));
    }
    parts.extensions.insert(Permitted(admin));
    next.run(Request::from_parts(parts, Body::from(body))).await
}
