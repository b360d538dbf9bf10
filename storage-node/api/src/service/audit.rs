//! Records DynamoDB requests in the audit log.

use bytes::Bytes;
use http::HeaderValue;
use http::request::Parts;
use stator_access::{Requester, audit_class, audit_failure};
use stator_audit::{Body, Event};
use stator_model::error::ApiError;
use stator_model::operations::Operation;

use super::Api;
use crate::call::Checks;
use crate::guard::PendingEvent;

/// What a request leaves for the audit log and the headers of its answer, as far as it has come.
#[derive(Default)]
pub(super) struct Trail {
    pub(super) requester: Option<Requester>,
    pub(super) body: Option<Bytes>,
    pub(super) checks: Checks,
    /// See [`crate::call::SdkAttempt::is_repeated`].
    pub(super) is_repeated: bool,
    /// For a coherent cache: the versions of the items that the request has read or changed.
    pub(super) versions: Option<HeaderValue>,
}

impl Api {
    /// Begins the event that is recorded even if the client hangs up. `None` for reads, which show nothing to a client that has left.
    pub(super) fn pending_write(
        &self,
        operation: Operation,
        parts: &Parts,
        requester: &Requester,
        body: &Bytes,
    ) -> Option<Box<PendingEvent<'_>>> {
        let (category, read_only) = audit_class(operation);
        (!read_only && self.guard.audit.wants(category, false, false)).then(|| {
            let (name, request) = (operation.as_str().to_owned(), Body::Json(body.clone()));
            Box::new(self.guard.pending(Event {
                name,
                category,
                request,
                ..self.guard.event(Some(requester), parts)
            }))
        })
    }

    /// Records a request in the audit log. Gives the answer a request id, if the event needs one.
    pub(super) fn audit(
        &self,
        operation: Operation,
        parts: &Parts,
        trail: Trail,
        result: Result<Bytes, ApiError>,
        request_id: &mut Option<HeaderValue>,
    ) {
        let Trail { requester, body, checks, .. } = trail;
        let (category, read_only) = audit_class(operation);
        let error = checks.refusal.as_ref().or_else(|| result.as_ref().err());
        let error = error.map(|error| audit_failure(error, requester.is_some()));
        if !self.guard.audit.wants(
            category,
            read_only,
            error.as_ref().is_some_and(|error| error.is_refusal),
        ) {
            return;
        }
        let request_id = request_id.get_or_insert_with(|| self.front.request_id().header_value());
        self.guard.audit.record(Event {
            name: operation.as_str().to_owned(),
            category,
            read_only,
            request_id: request_id.to_str().unwrap_or_default().to_owned(),
            resources: checks.resources,
            request: body.map_or(Body::None, Body::Json),
            response: result.map_or(Body::None, Body::Json),
            error,
            ..self.guard.event(requester.as_ref(), parts)
        });
    }
}
