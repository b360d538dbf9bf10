//! Authentication and auditing, for all APIs and ports of a node.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use http::request::Parts;
use stator_access::{
    Authenticated, Authenticator, IssuedKey, IssuedKeys, Requester, Service, unauthenticated_event,
};
use stator_audit::{AuditLog, Event, Failure};
use stator_database::Database;
use stator_kit::access::Principal;
use stator_kit::clock::SharedClock;
use stator_kit::sigv4::SigV4Error;
use stator_kit::task::TaskOwner;
use stator_model::error::ApiError;

/// How long a request that is about to be refused waits for the newest catalog.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);
const NO_CLUSTER: &str = "This node is starting, or is not part of a cluster yet";

/// Authenticates the callers of a node, and records their requests in the audit log.
pub struct Guard {
    /// Empty until the node is part of a cluster. Its identities also serve the other Regions of `dev`.
    pub database: Arc<OnceLock<Arc<Database>>>,
    /// Verifies the signatures of requests.
    pub authenticator: Authenticator,
    /// Receives the events of requests.
    pub audit: AuditLog,
    /// Owns the tasks that requests start.
    pub tasks: TaskOwner,
    /// The clock for the age of signatures and sessions.
    pub clock: SharedClock,
    /// The node's own Region.
    pub region: String,
    /// The cluster's account id, twelve digits.
    pub account_id: String,
    /// Whether plain text is refused, except for the health check.
    pub requires_tls: bool,
    /// Whether the node runs as `dev`.
    pub is_dev: bool,
}

impl Guard {
    pub(super) fn now(&self) -> SystemTime {
        self.clock.now()
    }

    pub(super) fn database(&self) -> Result<&Arc<Database>, ApiError> {
        self.database.get().ok_or_else(|| ApiError::unavailable(NO_CLUSTER))
    }

    /// Whether the node has no credentials file, and so accepts any caller.
    pub(super) fn takes_any_caller(&self) -> bool {
        self.authenticator.credentials_file().is_none()
    }

    /// Returns the ARNs of the administrators.
    pub(super) fn administrators(&self) -> Vec<String> {
        let principals = match self.authenticator.credentials_file() {
            Some(file) => file.principals(),
            None => vec![Arc::new(Principal::anonymous())],
        };
        principals.iter().map(|principal| principal.arn(&self.account_id)).collect()
    }

    /// Verifies a request's signature. After an unknown key it retries on the newest catalog, so a new key is valid here at once.
    pub(super) async fn authenticate<'r>(
        &self,
        service: Service,
        parts: &'r Parts,
        body: &[u8],
    ) -> Result<Authenticated<'r>, SigV4Error> {
        let attempt = || self.authenticator.authenticate(service, self, parts, body, self.now());
        match attempt() {
            Err(SigV4Error::UnrecognizedClient | SigV4Error::Unavailable(_))
                if self.catch_up().await =>
            {
                attempt()
            }
            outcome => outcome,
        }
    }

    /// Fetches the newest catalog, for a second at most. Returns whether that has succeeded.
    pub(super) async fn catch_up(&self) -> bool {
        let Some(database) = self.database.get() else { return false };
        Box::pin(database.identities.confirm(database.cluster.deadline_after(CATCH_UP_WITHIN, 3)))
            .await
            .is_ok()
    }

    /// Returns a guard that records `event` as cancelled, unless the request finishes or discards it.
    pub(super) fn pending(&self, event: Event) -> PendingEvent<'_> {
        let message = "The client disconnected. The request may have taken effect.".to_owned();
        let error =
            Some(Failure { code: "RequestCancelled".to_owned(), message, is_refusal: false });
        PendingEvent { log: &self.audit, event: Some(Event { error, ..event }) }
    }

    /// Begins the audit event of a request. `requester` is `None` if authentication has failed.
    pub(super) fn event(&self, requester: Option<&Requester>, parts: &Parts) -> Event {
        match requester {
            Some(requester) => requester.event(&self.region, &self.account_id),
            None => unauthenticated_event(parts, &self.region, &self.account_id),
        }
    }
}

impl IssuedKeys for Guard {
    fn issued_key(
        &self,
        id: &str,
        session_token: Option<&[u8]>,
    ) -> Result<Arc<IssuedKey>, SigV4Error> {
        let database =
            self.database.get().ok_or_else(|| SigV4Error::Unavailable(NO_CLUSTER.into()))?;
        database.identities.issued_key(id, session_token)
    }
}

/// Records its event even if the request is cancelled. Otherwise a client could hide a change by hanging up.
pub(super) struct PendingEvent<'a> {
    log: &'a AuditLog,
    event: Option<Event>,
}

impl PendingEvent<'_> {
    pub(super) fn finish(mut self, error: Option<Failure>) {
        if let Some(event) = &mut self.event {
            event.error = error;
        }
    }

    /// Records nothing, for a request that records a fuller event itself.
    pub(super) fn discard(mut self) {
        self.event = None;
    }
}

impl Drop for PendingEvent<'_> {
    fn drop(&mut self) {
        if let Some(event) = self.event.take() {
            self.log.record(event);
        }
    }
}
