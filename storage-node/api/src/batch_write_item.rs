//! BatchWriteItem: up to 25 puts and deletes, each by itself.
//!
//! Everything is validated before anything is written. A write that got no answer in time comes back in
//! UnprocessedItems, because a put or delete may be repeated. The call fails only when no write was answered.

use std::collections::BTreeMap;

use bytes::Bytes;
use stator_items::write::ItemWrite;
use stator_model::error::{ApiError, ErrorCode, Usage};
use stator_model::json::{Object, write_list};
use stator_model::operations::{BatchWriteItemRequest, WriteRequest};
use stator_table::WriteAction;

use super::call::{Call, Gate};
use super::consumed::{Consumed, write_reports};
use super::item_collection::Collections;
use super::request::{NamedItems, active_table};
use super::respond::Body;
use super::write::WriteTerms;

/// One write of the request, ready to be executed.
struct BatchWrite<'a> {
    /// Name or ARN of the table, as the request has it.
    given: &'a str,
    /// The item of a put has moved to `write`, so that it is not in memory twice.
    asked: &'a WriteRequest,
    write: ItemWrite,
}

impl BatchWrite<'_> {
    /// Appends the write as the client can send it again.
    fn write_request(&self, out: &mut Vec<u8>) {
        match &self.write.operation.action {
            WriteAction::Put(item) => WriteRequest::Put(item.clone()).write(out),
            _ => self.asked.write(out),
        }
    }
}

/// The writes to one table that were executed.
#[derive(Default)]
struct Done<'a> {
    consumed: Consumed,
    writes: Vec<&'a ItemWrite>,
}

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (call, request) = gate.authorize_items(BatchWriteItemRequest::parse(gate.body())?)?;
    let mut request = request.into_request();
    let mut by_table = std::mem::take(&mut request.request_items);
    let writes = checked_writes(&call, &mut by_table).await?;
    let item_writes: Vec<_> = writes.iter().map(|one| &one.write).collect();
    let results = call.database.items.write_many(&item_writes, call.deadline).await;

    let mut done: BTreeMap<&str, Done<'_>> = BTreeMap::new();
    let mut left: BTreeMap<&str, Vec<&BatchWrite<'_>>> = BTreeMap::new();
    let mut first_error = None;
    for (one, result) in writes.iter().zip(results) {
        match result {
            Ok(outcome) => {
                let done = done.entry(one.given).or_default();
                done.consumed.add_write(&outcome);
                done.writes.push(&one.write);
            }
            // A transaction that holds the item soon lets it go. The other writes go on all the same.
            Err(error)
                if error.code == ErrorCode::InternalServerError
                    || error.code == ErrorCode::TransactionConflictException
                    || error.is_throttled() =>
            {
                left.entry(one.given).or_default().push(one);
                first_error = first_error.or(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
    match first_error {
        Some(error) if done.is_empty() => Err(error),
        _ => Ok(response(&call, done, &left, &request).await),
    }
}

/// Checks all writes in the service's order: first that the tables exist, then keys and what indexes refuse, then
/// duplicates.
async fn checked_writes<'a>(
    call: &Call<'_>,
    by_table: &'a mut BTreeMap<String, Vec<WriteRequest>>,
) -> Result<Vec<BatchWrite<'a>>, ApiError> {
    let mut tables = Vec::new();
    for (given, asked) in by_table {
        tables.push((given.as_str(), active_table(call, given).await?, asked));
    }
    let mut writes = Vec::new();
    for (given, table, asked) in tables {
        for asked in asked {
            let (key, action) = match &mut *asked {
                WriteRequest::Put(item) => {
                    let key = table.key_schema.key_of_batch_item(item)?;
                    table.item_rules().check_put(item)?;
                    (key, WriteAction::Put(std::mem::take(item)))
                }
                WriteRequest::Delete(key) => {
                    (table.key_schema.key_from_map(key)?, WriteAction::Delete)
                }
            };
            let write = WriteTerms::default().write(table.clone(), key, action);
            writes.push(BatchWrite { given, asked, write });
        }
    }
    NamedItems::check_distinct(writes.iter().map(|one| (&*one.write.table, &one.write.key)))?;
    Ok(writes)
}

/// Returns the response body, with the writes in `left` as `UnprocessedItems`. It also counts the usage of the writes in `done`.
async fn response(
    call: &Call<'_>,
    mut done: BTreeMap<&str, Done<'_>>,
    left: &BTreeMap<&str, Vec<&BatchWrite<'_>>>,
    request: &BatchWriteItemRequest,
) -> Bytes {
    let mut body = Body::begin(64);
    let mut unprocessed = Object::begin(body.member("UnprocessedItems"));
    for (given, writes) in left {
        write_list(writes, unprocessed.member(given), |one, out| one.write_request(out));
    }
    unprocessed.end();
    let consumed = done.iter().map(|(given, done)| (*given, &done.consumed));
    write_reports(&mut body, request.return_consumed_capacity, consumed);
    let mut collections = Collections::default();
    for (given, done) in &mut done {
        call.count_usage(given, Usage::Write, done.consumed.total());
        // The answer lists the collections of a table in the order of their keys.
        done.writes.sort_by_cached_key(|write| {
            let mut key = Vec::new();
            write.key.encode_partition(&mut key);
            key
        });
        for write in &done.writes {
            collections.add(request.return_item_collection_metrics, given, write);
        }
    }
    collections.write(call, &mut body).await;
    body.end()
}
