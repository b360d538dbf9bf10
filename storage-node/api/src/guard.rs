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
use tokio::time::Instant;

/// How long a request that is about to be refused waits for the newest catalog.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);
const NO_CLUSTER: &str = "This node is starting, or is not part of a cluster yet";

pub struct Guard {
    /// Empty until the node is part of a cluster. Its identities also serve the other Regions of `dev`.
    pub database: Arc<OnceLock<Arc<Database>>>,
    pub authenticator: Authenticator,
    pub audit: AuditLog,
    pub tasks: TaskOwner,
    pub clock: SharedClock,
    pub region: String,
    pub account_id: String,
    pub requires_tls: bool,
    pub is_dev: bool,
}

impl Guard {
    pub(super) fn now(&self) -> SystemTime {
        self.clock.now()
    }

    pub(super) fn database(&self) -> Result<&Arc<Database>, ApiError> {
        self.database.get().ok_or_else(|| ApiError::unavailable(NO_CLUSTER))
    }

    pub(super) fn takes_any_caller(&self) -> bool {
        self.authenticator.credentials_file().is_none()
    }

    /// Their ARNs.
    pub(super) fn administrators(&self) -> Vec<String> {
        let principals = match self.authenticator.credentials_file() {
            Some(file) => file.principals(),
            None => vec![Arc::new(Principal::anonymous())],
        };
        principals.iter().map(|principal| principal.arn(&self.account_id)).collect()
    }

    /// A key that another node has just issued is valid here at once.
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

    /// Returns whether the catalog is the newest now.
    pub(super) async fn catch_up(&self) -> bool {
        let Some(database) = self.database.get() else { return false };
        Box::pin(database.identities.confirm(Instant::now() + CATCH_UP_WITHIN)).await.is_ok()
    }

    pub(super) fn pending(&self, event: Event) -> PendingEvent<'_> {
        let message = "The client disconnected. The request may have taken effect.".to_owned();
        let error =
            Some(Failure { code: "RequestCancelled".to_owned(), message, is_refusal: false });
        PendingEvent { log: &self.audit, event: Some(Event { error, ..event }) }
    }

    /// `requester` is `None` if authentication has failed.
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

    /// For a request that records a fuller event itself.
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
