//! BatchWriteItem: each put and delete has a fence and an outcome of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::value::RawValue;
use stator_dax_cache::{CacheKey, CachedItem, WriteOutcome, WriteTicket, item_key};
use stator_dax_codec::wire::{Members, ObjectWriter, array, item_json, parse_item};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Failure, Refusal};
use stator_dax_upstream::{AnswerMemory, Table, UpstreamAnswer};
use stator_model::operations::BatchWriteItemRequest;
use stator_model::{ApiError, KeySchema, PrimaryKey};
use tokio::time::Instant;

use super::write::outcome_of_silence;
use super::{Call, Proxy};

/// The upstream refuses more than 25 requests. This only bounds the work of the proxy.
const REQUESTS_MAX: usize = 1_000;

struct BatchWrite {
    table: Arc<Table>,
    key: CacheKey,
    image: CachedItem,
}

impl Proxy {
    pub(super) async fn batch_write_item(self: &Arc<Self>, call: &Call) -> Result<Answer, Refusal> {
        let members = Members::parse(&call.body)?;
        let by_table = members.required("RequestItems")?;
        let by_table = Members::parse(by_table.as_bytes())?;
        for (table_name, _) in by_table.iter() {
            stator_kit::trace::record_table(table_name);
        }
        let now = Instant::now();
        let mut asked = Vec::new();
        for (table_name, requests) in by_table.iter() {
            let Some(table) = self.table(table_name, now).await? else {
                // One missing table fails the whole call, whatever else is wrong with it. The upstream says so.
                return self.write_unknown_table(call).await;
            };
            asked.push((table_name, requests, table));
        }
        let mut tables = BTreeMap::new();
        let mut writes = Vec::new();
        // The proxy sends the items as it has read them: see `write`.
        let mut request_items = ObjectWriter::new();
        for (table_name, requests, table) in asked {
            let mut sent = Vec::new();
            for request in requests_of(requests)? {
                let ReadWrite { primary_key, image, json } =
                    write_of(&table.key_schema, request)
                        .map_err(|refusal| in_the_upstreams_words(&call.body, refusal))?;
                let key = item_key(table.handle.id(), &primary_key);
                sent.push(json);
                writes.push(BatchWrite { table: Arc::clone(&table), key, image });
                if writes.len() > REQUESTS_MAX {
                    return Err(ApiError::validation(
                        "Too many items requested for the BatchWriteItem call",
                    )
                    .into());
                }
            }
            request_items.member(table_name, &array(sent.iter().map(Vec::as_slice)));
            tables.insert(table_name.to_owned(), table);
        }
        let body = members.with(&[("RequestItems", Some(&request_items.finish()))]).into();

        let proxy = Arc::clone(self);
        self.run_to_end(
            "batch write",
            call,
            proxy.send_batch(Call { body, ..call.clone() }, writes, tables),
        )
        .await
    }

    /// Sends the batch, with a fence for each write. `tables` has the tables by name.
    async fn send_batch(
        self: Arc<Self>,
        call: Call,
        writes: Vec<BatchWrite>,
        tables: BTreeMap<String, Arc<Table>>,
    ) -> Answer {
        let fenced: Vec<Fenced> = writes
            .into_iter()
            .map(|BatchWrite { table, key, image }| Fenced {
                may_store: table.may_store(),
                ticket: self.items.start_write(&table.handle, key),
                image,
            })
            .collect();
        let Call { sender, operation, body, memory, invocation, .. } = call;
        let memory = AnswerMemory::Write(&memory);
        let sent = self.upstream.call_named(&sender, operation, body, invocation, memory);
        let answered = sent.await.map_err(Failure::Upstream);
        let now = Instant::now();
        let tenure = self.tenure();
        let failure = match answered {
            Ok(answered) if answered.is_success() => {
                let unprocessed = unprocessed_keys(&answered, &tables);
                let keys = fenced.iter().map(|one| one.ticket.key());
                let mut changes = self.changes_of_keys(keys);
                for write in fenced {
                    let may_store = write.may_store && !answered.is_repeated;
                    let version = answered.version_of(write.ticket.key());
                    let ticket = write.ticket.versioned(version);
                    Fenced { ticket, image: write.image, may_store }
                        .finish(unprocessed.as_deref(), now);
                }
                for (name, table) in &tables {
                    changes.extend(self.drop_successor(name, table));
                }
                let answer = Answer::passed(answered, CacheOutcome::Bypass);
                return self.settled(tenure, &changes, answer).await;
            }
            Ok(answered) => {
                tables.keys().for_each(|name| self.note_error(name, &answered));
                Failure::Refused(answered)
            }
            Err(failure) => failure,
        };
        // The upstream validates a batch before it writes any of it. But "refused" is believed only of single writes:
        // a batch that was throttled half-way may look the same.
        let outcome = match &failure {
            _ if failure.refuses_sender() => WriteOutcome::NotExecuted,
            Failure::Refused(answered) if answered.surely_not_executed() => WriteOutcome::NoImage,
            Failure::Refused(_) => WriteOutcome::Unknown,
            Failure::Upstream(error) => outcome_of_silence(*error),
        };
        let changes = self.changes_of_keys(fenced.iter().map(|one| one.ticket.key()));
        for write in fenced {
            write.ticket.finish(outcome.clone(), now);
        }
        self.settled(tenure, &changes, Refusal::from(failure).into()).await
    }
}

struct Fenced {
    ticket: WriteTicket<Failure>,
    image: CachedItem,
    may_store: bool,
}

impl Fenced {
    /// `unprocessed` has the keys that the upstream has not written; `None`: that part of the answer could not be read.
    fn finish(self, unprocessed: Option<&[CacheKey]>, now: Instant) {
        let outcome = match unprocessed {
            None => WriteOutcome::Unknown,
            Some(keys) if keys.contains(self.ticket.key()) => WriteOutcome::NotExecuted,
            Some(_) if self.may_store => WriteOutcome::Image(self.image),
            Some(_) => WriteOutcome::NoImage,
        };
        self.ticket.finish(outcome, now);
    }
}

/// The requests of one table, each a JSON object.
fn requests_of(requests: &str) -> Result<Vec<&RawValue>, Refusal> {
    serde_json::from_str(requests)
        .map_err(|_| ApiError::serialization("Unexpected value type in payload").into())
}

/// A request of a batch that has been read.
struct ReadWrite {
    primary_key: PrimaryKey,
    /// The new entry of the key.
    image: CachedItem,
    /// The request again, as JSON.
    json: Vec<u8>,
}

/// What the upstream would say about the whole request, of which the proxy has refused one write: the upstream checks in an
/// order of its own. If only the table's key shows the error, this is `refusal`.
fn in_the_upstreams_words(body: &[u8], refusal: Refusal) -> Refusal {
    match BatchWriteItemRequest::parse(body) {
        Err(error) => error.into(),
        Ok(_) => refusal,
    }
}

fn write_of(schema: &KeySchema, request: &RawValue) -> Result<ReadWrite, Refusal> {
    let request = Members::parse(request.get().as_bytes())?;
    let (kind, member, raw) = match (request.get("PutRequest"), request.get("DeleteRequest")) {
        (Some(put), None) => ("PutRequest", "Item", put),
        (None, Some(delete)) => ("DeleteRequest", "Key", delete),
        _ => {
            return Err(ApiError::validation(
                "Supplied AttributeValue has more than one datatypes set, must contain exactly one \
                 of the supported datatypes",
            )
            .into());
        }
    };
    let inner = Members::parse(raw.as_bytes())?;
    let attributes = parse_item(inner.required(member)?)?;
    let json = item_json(&attributes);
    let (primary_key, image) = match member {
        "Item" => (schema.key_of_batch_item(&attributes)?, CachedItem::from_item_json(&json)),
        _ => (schema.key_from_map(&attributes)?, CachedItem::Absent),
    };
    let mut sent = ObjectWriter::new();
    sent.member(kind, &inner.with(&[(member, Some(&json))]));
    Ok(ReadWrite { primary_key, image, json: sent.finish() })
}

/// The keys in `UnprocessedItems`; `None` if they cannot be read.
fn unprocessed_keys(
    answered: &UpstreamAnswer,
    tables: &BTreeMap<String, Arc<Table>>,
) -> Option<Vec<CacheKey>> {
    let members = Members::parse(&answered.body).ok()?;
    let Some(by_table) = members.get("UnprocessedItems") else {
        return Some(Vec::new());
    };
    let by_table = Members::parse(by_table.as_bytes()).ok()?;
    let mut keys = Vec::new();
    for (table_name, requests) in by_table.iter() {
        let table = tables.get(table_name)?;
        for request in requests_of(requests).ok()? {
            let write = write_of(&table.key_schema, request).ok()?;
            keys.push(item_key(table.handle.id(), &write.primary_key));
        }
    }
    Some(keys)
}
