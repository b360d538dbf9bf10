//! Answers the polls of caches for the change feed.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use serde_json::json;
use stator_access::{Authorizer, NeedsPermission as _, Permission, Service, not_verified};
use stator_catalog::Table;
use stator_change_feed::{POLL_BYTES_MAX, Poll, decode, encode};
use stator_front::throttled;
use stator_kit::http::{AMZ_JSON, read_body_within};
use stator_kit::memory::{Intake, Reservation};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::ScanRequest;
use stator_throughput::admission::{ANY_TABLE, Kind};
use tokio::time::Instant;

use super::Api;

const BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// A poll is in memory as it arrived, decoded, and as the tables of its batch.
const POLL_COPIES: usize = 4;

impl Api {
    /// Answers a cache's poll with a batch, or with an error in DynamoDB's format.
    pub(super) async fn answer_feed(&self, parts: &Parts, body: Incoming) -> Response<Full<Bytes>> {
        let memory = self.memory.reservation();
        match self.batch(parts, body, &memory).await {
            Ok(batch) => self.front.text(StatusCode::OK, memory.attach(batch.into())),
            Err(error) => {
                self.front.respond(parts.headers.clone(), AMZ_JSON, Err(error).into(), memory).await
            }
        }
    }

    async fn batch(
        &self,
        parts: &Parts,
        body: Incoming,
        memory: &Reservation,
    ) -> Result<Vec<u8>, ApiError> {
        let malformed = || ApiError::without_message(ErrorCode::SerializationException);
        let (deadline, intake) = (Instant::now() + BODY_TIMEOUT, Intake::new(memory, POLL_COPIES));
        let body = read_body_within(body, POLL_BYTES_MAX, deadline, &intake).await;
        let body = body.map_err(|_| ApiError::unavailable("The node could not read the poll."))?;
        let caller = self.guard.authenticate(Service::DynamoDb, parts, &body).await;
        let caller = caller.map_err(|error| not_verified(&error))?;
        let poll: Poll = decode(&body).ok_or_else(malformed)?;
        let database = self.database_of(caller.claimed_region.as_deref()).await?;
        let authorizer = Authorizer {
            requester: &caller.requester,
            region: database.cluster.region(),
            account_id: database.cluster.account_id(),
            now: self.guard.now(),
        };
        let polled = pin!(database.feed.poll(&poll, |table| authorize(&authorizer, table)));
        let batch = database.throughput.admission.pace(ANY_TABLE, Kind::Control, polled).await?;
        let batch = encode(&batch);
        memory.keep(batch.len()).await.map_err(throttled)?;
        Ok(batch)
    }
}

/// Checks that the subscriber may read every key of the table and of its global indexes.
///
/// A key of the credentials file may, because it can fill a cache with any item. An issued key needs the right to scan them.
fn authorize(authorizer: &Authorizer<'_>, table: &Table) -> Result<(), ApiError> {
    if authorizer.requester.identity.is_administrator() {
        return Ok(());
    }
    let scan = ScanRequest::parse(json!({"TableName": table.row.name}).to_string().as_bytes())?;
    let indexes = table.global_indexes.iter().filter(|index| index.vector.is_none());
    for index in std::iter::once(None).chain(indexes.map(|index| Some(index.name.as_str()))) {
        for needed in scan.permissions() {
            authorizer.on_table(&Permission { index, ..needed }, Some(table.rules()))?;
        }
    }
    Ok(())
}
