//! Answers the polls of caches for identities and policies.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use stator_access::{
    Authenticated, POLL_WAIT, Poll, Requester, Service, Snapshot, audit_failure, not_verified,
};
use stator_audit::{Event, Source};
use stator_database::Database;
use stator_kit::http::{AMZ_JSON, Peer, read_body};
use stator_kit::sigv4::claimed_key_id;
use stator_model::error::{ApiError, ErrorCode};
use tokio::time::{Instant, timeout};

use super::Api;

const POLL_BYTES_MAX: usize = 4 * 1024;
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// A full set of readers is emptied, so they are recorded again.
const READERS_MAX: usize = 1_024;

/// The access key ids and addresses whose first poll the audit log has.
pub(super) type Readers = BTreeSet<(String, Option<IpAddr>)>;

/// The newest snapshot, shared by all polls.
#[derive(Clone, Default)]
pub(super) struct Encoded {
    /// The Region of its tables, and the catalog versions of tables and identities.
    source: (String, u64, u64),
    json: Bytes,
    digest: String,
}

impl Api {
    /// Answers a cache's poll with the sealed snapshot, or with an error in DynamoDB's format.
    pub(super) async fn answer_poll(&self, parts: &Parts, body: Incoming) -> Response<Full<Bytes>> {
        match self.poll(parts, body).await {
            Ok(sealed) => self.front.text(StatusCode::OK, sealed),
            Err(error) => {
                self.front
                    .respond(
                        parts.headers.clone(),
                        AMZ_JSON,
                        Err(error).into(),
                        self.memory.reservation(),
                    )
                    .await
            }
        }
    }

    /// Returns the sealed snapshot for an administrator's poll.
    /// If the cache has it already, the node waits up to `POLL_WAIT` for a change. Without a change it seals an empty answer.
    async fn poll(&self, parts: &Parts, body: Incoming) -> Result<Vec<u8>, ApiError> {
        let malformed = || ApiError::without_message(ErrorCode::SerializationException);
        let body = read_body(body, POLL_BYTES_MAX, Instant::now() + STEP_TIMEOUT)
            .await
            .map_err(|_| malformed())?;
        let caller = self.administrator(parts, &body).await?;
        let poll: Poll = serde_json::from_slice(&body).map_err(|_| malformed())?;
        let (own, regional) =
            (self.guard.database()?, self.database_of(caller.claimed_region.as_deref()).await?);
        // A node that is cut off must not vouch for its catalog. A cache would take a 500 for an endpoint without this route.
        own.identities
            .confirm(Instant::now() + STEP_TIMEOUT)
            .await
            .map_err(|error| ApiError::unavailable(error.to_string()))?;
        let mut versions = own.cluster.catalog().versions();
        let mut snapshot = self.encoded(own, &regional)?;
        if poll.known.as_ref() == Some(&snapshot.digest) {
            drop(timeout(POLL_WAIT, versions.changed()).await);
            snapshot = self.encoded(own, &regional)?;
        }
        let answer = if poll.known == Some(snapshot.digest) { Bytes::new() } else { snapshot.json };
        let salt = own.cluster.random().next_u128().to_be_bytes();
        Ok(poll.seal(caller.secret.as_ref().map(|secret| secret.secret()), salt, &answer))
    }

    /// Authenticates a poll, and refuses all but administrators. No policy can grant the snapshot, because it has every secret.
    async fn administrator<'r>(
        &self,
        parts: &'r Parts,
        body: &[u8],
    ) -> Result<Authenticated<'r>, ApiError> {
        let (requester, error) = match self.guard.authenticate(Service::DynamoDb, parts, body).await
        {
            Ok(caller) if caller.requester.identity.is_administrator() => {
                if self.is_new_reader(parts) {
                    self.guard.audit.record(self.poll_event(Some(&caller.requester), parts));
                }
                return Ok(caller);
            }
            Ok(caller) => {
                let reason = "Only a key of the credentials file may read the access snapshot.";
                (Some(caller.requester), ApiError::new(ErrorCode::AccessDeniedException, reason))
            }
            Err(error) => (None, not_verified(&error)),
        };
        let failure = Some(audit_failure(&error, requester.is_some()));
        let event = self.poll_event(requester.as_ref(), parts);
        self.guard.audit.record(Event { error: failure, ..event });
        Err(error)
    }

    /// Whether this is the first verified poll of its key from its address. A cache polls every second.
    fn is_new_reader(&self, parts: &Parts) -> bool {
        let key = claimed_key_id(parts).unwrap_or_default().into_owned();
        let mut readers = self.snapshot_readers.lock();
        if readers.len() >= READERS_MAX {
            readers.clear();
        }
        readers.insert((key, Peer::current().address))
    }

    fn poll_event(&self, requester: Option<&Requester>, parts: &Parts) -> Event {
        Event {
            source: Source::Admin,
            name: "GetAccessSnapshot".to_owned(),
            read_only: true,
            ..self.guard.event(requester, parts)
        }
    }

    /// Returns the snapshot of the identities in `own` and the tables in `regional`.
    /// The node reuses the last encoding until the Region or a catalog version differs.
    fn encoded(&self, own: &Database, regional: &Database) -> Result<Encoded, ApiError> {
        let mut held = self.snapshot.lock();
        let state = regional.cluster.catalog().current();
        let source = (
            regional.cluster.region().to_owned(),
            state.version,
            own.cluster.catalog().current().version,
        );
        if held.source != source {
            let mut snapshot = Snapshot::new(&own.identities.current()?.directory);
            snapshot.is_encrypted = state.is_encrypted();
            for (name, table) in state.tables.iter().filter(|(_, table)| !table.row.is_hidden()) {
                snapshot.tables.insert(name.to_string(), table.rules().clone());
                let id = uuid::Uuid::from_u128(table.row.table_id.0);
                snapshot.table_ids.insert(name.to_string(), id.to_string());
                if state.check_accessible(table.storage_id()).is_err() {
                    snapshot.closed_tables.insert(name.to_string());
                }
            }
            let json = serde_json::to_vec(&snapshot)
                .map_err(|problem| ApiError::internal(problem.to_string()))?;
            *held = Encoded { source, digest: Snapshot::digest(&json), json: json.into() };
        }
        Ok(held.clone())
    }
}
