//! Answers sidecars, which ask on the port for clients what has changed in the caches, and what they may serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use serde_json::json;
use stator_access::{Service, not_verified};
use stator_audit::Source;
use stator_dax_cache::CacheKey;
use stator_dax_cache::lifetimes::TtlAttribute;
use stator_dax_cluster::ChangeSource;
use stator_dax_codec::message::{decode, encode};
use stator_dax_codec::wire::Members;
use stator_dax_upstream::Question;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_kit::http::read_body;
use stator_kit::sigv4::SigV4Error;
use stator_model::{ApiError, Item, KeySchema, Operation, PrimaryKey, memcomparable};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::debug;
use uuid::Uuid;

use super::Clients;
use crate::access::Decider;
use crate::operations::{Call, Proxy};
use crate::sidecar::{
    ENCRYPTED_HEADER, FED_HEADER, FRESH_QUERIES_HEADER, Feed, FeedRequest, Invalidation,
    PAUSED_HEADER, Permit, SNAPSHOT_HEADER, TABLE_NAMES_BYTES_MAX,
};

const BODY_BYTES_MAX: usize = 1_024 + TABLE_NAMES_BYTES_MAX;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Well below the timeout of a sidecar's poll. The sidecar replaces an invalid session only if it sees the refusal.
const UNKNOWN_KEY_WAIT: Duration = Duration::from_millis(400);

/// A sidecar that gets no TTL attribute in this time asks again a minute later.
const TTL_ATTRIBUTE_WAIT: Duration = Duration::from_millis(500);

/// Sidecars that one node answers at once. The others are refused, and ask again or ask another node.
const SIDECARS_MAX: usize = 4_096;

pub(crate) struct SidecarService {
    /// `None` in a sidecar: others ask the cluster.
    feed: Option<Arc<Feed>>,
    permits: Semaphore,
}

impl SidecarService {
    pub(crate) fn new(feed: Option<Arc<Feed>>) -> Self {
        Self { feed, permits: Semaphore::new(SIDECARS_MAX) }
    }

    pub(super) async fn answer(
        &self,
        clients: &Clients,
        parts: &Parts,
        body: Incoming,
    ) -> Response<Full<Bytes>> {
        match self.try_answer(clients, parts, body).await {
            Ok(answer) => answer,
            Err(status) => clients.front.text(status, ""),
        }
    }

    async fn try_answer(
        &self,
        clients: &Clients,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Response<Full<Bytes>>, StatusCode> {
        let (Some(feed), Ok(_permit)) = (&self.feed, self.permits.try_acquire()) else {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        };
        let deadline = Instant::now() + BODY_TIMEOUT;
        let body = read_body(body, BODY_BYTES_MAX, deadline).await;
        let body = body.map_err(|_| StatusCode::BAD_REQUEST)?;
        let proxy = &clients.proxy;
        let verifying = clients.gate.requester(Service::DynamoDb, parts, &body);
        let verified = timeout(UNKNOWN_KEY_WAIT, verifying).await;
        let requester =
            verified.unwrap_or(Err(SigV4Error::UnrecognizedClient)).map_err(|error| {
                proxy.auditor.refuse_request(
                    parts,
                    Source::Admin,
                    "FollowCache",
                    &not_verified(&error),
                );
                StatusCode::FORBIDDEN
            })?;
        let (is_issued, decider) =
            (!requester.identity.is_administrator(), proxy.policies.decider(&requester));
        if decider.is_none() && !proxy.policies.exempt(&requester, &[]) {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        }
        let decider = decider.filter(|decider| is_issued || decider.view.limits_administrators);
        // An older sidecar cannot enforce policies. It sends no table names, so with an issued key its request is refused.
        let decoded = if is_issued {
            decode(&body)
        } else {
            decode(&body).map(|request| (request, Vec::new()))
        };
        let (mut request, tables): (FeedRequest, Vec<String>) = decoded.map_err(|error| {
            debug!(%error, "cannot parse a sidecar's request");
            StatusCode::BAD_REQUEST
        })?;
        proxy.metrics.feed_requests.inc();
        let mut paused = Some(Vec::new());
        let serving = || {
            let now = Instant::now();
            if let Some(coherence) = &proxy.coherence {
                paused = coherence.paused_tables(now);
            }
            paused.is_some() && proxy.mode.may_hit(now)
        };
        // Changed rights invalidate the cursor. So the sidecar drops the entries whose changes were hidden from it.
        let rights = decider.as_ref().map_or(0, Decider::rights_hash);
        if let Some(cursor) = &mut request.cursor {
            cursor.epoch ^= rights;
        }
        let mut answer = feed.answer(request, serving).await;
        answer.cursor.epoch ^= rights;
        if let Some(decider) = &decider
            && is_issued
            && !answer.changes.is_empty()
        {
            answer.changes = visible(proxy, decider, &tables, answer.changes).await;
        }
        let answer = encode(&answer);
        let memory = clients.memory.reservation();
        memory.keep(answer.len()).await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
        let mut response = clients.front.text(StatusCode::OK, memory.attach(answer.into()));
        if let Some(decider) = decider {
            let digest =
                decider.view.digest.parse().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
            response.headers_mut().insert(SNAPSHOT_HEADER, digest);
        }
        if proxy.policies.view().is_some_and(|view| view.is_encrypted) {
            response.headers_mut().insert(ENCRYPTED_HEADER, HeaderValue::from_static("true"));
        }
        add_page_rules(proxy, response.headers_mut());
        for id in paused.into_iter().flatten() {
            let id = HeaderValue::try_from(Uuid::from_bytes(*id.as_bytes()).to_string());
            response.headers_mut().append(PAUSED_HEADER, id.expect("a UUID is ASCII"));
        }
        Ok(response)
    }
}

/// Tells a sidecar which writes end the pages of this node.
fn add_page_rules(proxy: &Proxy, headers: &mut HeaderMap) {
    if proxy.has_fresh_queries() {
        headers.insert(FRESH_QUERIES_HEADER, HeaderValue::from_static("true"));
    }
    if proxy.coherence.as_ref().is_some_and(|coherence| coherence.source() == ChangeSource::Feed) {
        headers.insert(FED_HEADER, HeaderValue::from_static("true"));
    }
}

pub(super) async fn answer_question(
    proxy: &Proxy,
    question: Question,
    call: Call,
) -> Result<Answer, Refusal> {
    let json = match question {
        Question::Permit => json!(permit(proxy, &call).await?),
        Question::Invalidate => {
            proxy.invalidate(&call).await?;
            json!({"Invalidated": true})
        }
        Question::Schema => {
            let name = Members::parse(&call.body)?.table_name()?;
            proxy.authorize_schema(&call.sender, Operation::DescribeTable, &name).await?;
            let table = proxy.known_table(&name, Instant::now()).await?;
            let (mut schema, mut definitions) = (Vec::new(), Vec::new());
            for (key, role) in table.key_schema.attributes().zip(["HASH", "RANGE"]) {
                schema.push(json!({"AttributeName": key.name, "KeyType": role}));
                definitions.push(
                    json!({"AttributeName": key.name, "AttributeType": key.scalar_type.as_str()}),
                );
            }
            let id = Uuid::from_bytes(*table.handle.id().as_bytes());
            let lifetimes = table.handle.lifetimes();
            if matches!(lifetimes.attribute(), TtlAttribute::Unknown) {
                drop(timeout(TTL_ATTRIBUTE_WAIT, proxy.learn_ttl_attribute(&table)).await);
            }
            json!({
                "Table": {"TableId": id, "KeySchema": schema, "AttributeDefinitions": definitions},
                "TimeToLiveDescription": {"AttributeName": lifetimes.attribute().name()},
            })
        }
    };
    Ok(Answer::ok(json.to_string(), CacheOutcome::Bypass))
}

/// Authorizes a read for a sidecar. The permit has the ids of the tables to which the decision applies.
async fn permit(proxy: &Proxy, call: &Call) -> Result<Permit, Refusal> {
    let decider = proxy.decider(&call.sender);
    let decider = decider.ok_or_else(|| ApiError::unavailable("This node has no policies."))?;
    let scope = decider.permit(call.operation, &call.body);
    let mut permit =
        Permit { snapshot: decider.view.digest.clone(), scope, tables: BTreeMap::new() };
    if scope.is_none() {
        return Ok(permit);
    }
    let members = Members::parse(&call.body)?;
    let names: Vec<String> = match members.get("RequestItems") {
        Some(by_table) if call.operation == Operation::BatchGetItem => {
            let by_table = Members::parse(by_table.as_bytes())?;
            by_table.iter().map(|(name, _)| name.to_owned()).collect()
        }
        _ => vec![members.table_name()?.into_owned()],
    };
    let given: Vec<&str> = names.iter().map(String::as_str).collect();
    let ids = proxy.confirm_tables(&decider.view, &given).await?;
    let ids = ids.iter().map(|id| Uuid::from_bytes(*id.as_bytes()));
    permit.tables = names.into_iter().zip(ids).collect();
    Ok(permit)
}

/// Removes the changes of items that the sidecar may not read whole. If the node cannot tell, it reports the table instead.
async fn visible(
    proxy: &Proxy,
    decider: &Decider,
    names: &[String],
    changes: Vec<Invalidation>,
) -> Vec<Invalidation> {
    let mut tables = BTreeMap::new();
    for name in names {
        if decider.view.table(name).is_some()
            && proxy.known_table(name, Instant::now()).await.is_ok()
            && let Some(table) = proxy.confirm_table(&decider.view, name).await
        {
            tables.insert(*table.handle.id().as_bytes(), (name, table));
        }
    }
    let (mut visible, mut unclear) = (Vec::new(), BTreeSet::new());
    for change in changes {
        tokio::task::consume_budget().await;
        if let Invalidation::Key { key, .. } = &change {
            // The pages of such a sidecar live for only a second.
            if CacheKey::from_bytes(key).is_some_and(|(_, key)| key.index_key().is_some()) {
                continue;
            }
            let Some((id, key)) = key.split_first_chunk::<16>() else { continue };
            let item = tables
                .get(id)
                .and_then(|(name, table)| Some((name, primary_key(&table.key_schema, key)?)));
            let Some((name, key)) = item else {
                unclear.insert(*id);
                continue;
            };
            if ![Operation::GetItem, Operation::BatchGetItem]
                .into_iter()
                .any(|read| decider.allows_item(read, name, &key))
            {
                continue;
            }
        }
        visible.push(change);
    }
    visible.extend(unclear.into_iter().map(|table| Invalidation::Table { table }));
    visible
}

fn primary_key(schema: &KeySchema, mut encoded: &[u8]) -> Option<PrimaryKey> {
    let mut key = Item::new();
    for attribute in schema.attributes() {
        let (value, length) = memcomparable::decode(encoded)?;
        key.insert(attribute.name.clone(), value);
        encoded = encoded.get(length..)?;
    }
    schema.key_from_map(&key).ok()
}
