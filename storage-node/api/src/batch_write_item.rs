//! BatchWriteItem: up to 25 puts and deletes, each by itself.
//!
//! Everything is validated before anything is written. A write that surely was not executed comes
//! back in UnprocessedItems. The call fails when no write was executed, or when no retry can help.
//! It also fails when the outcome of a write is unknown, because that write could still overwrite
//! what the client writes next.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use stator_core::routing::finality::WriteError;
use stator_items::write::{Acknowledged, ItemWrite};
use stator_model::error::{ApiError, Usage};
use stator_model::json::{Object, write_list};
use stator_model::operations::{BatchWriteItemRequest, WriteRequest};
use stator_table::WriteAction;

use super::admission::{Kind, Scope, first};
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
    let (mut call, request) = gate.authorize_items(BatchWriteItemRequest::parse(gate.body())?)?;
    let mut request = request.into_request();
    let mut by_table = std::mem::take(&mut request.request_items);
    let writes = checked_writes(&call, &mut by_table).await?;
    let admitted = call.admit(&first(&writes)?.write.table, Kind::Write, Scope::Table).await?;
    let results = admitted.run(pin!(execute(&call, &writes))).await?;

    let mut done: BTreeMap<&str, Done<'_>> = BTreeMap::new();
    let mut left: BTreeMap<&str, Vec<&BatchWrite<'_>>> = BTreeMap::new();
    for (one, result) in writes.iter().zip(results) {
        match result {
            Ok(Acknowledged { outcome, is_repeated, version }) => {
                call.note_repeated(is_repeated);
                call.note_version(&one.write.table, &one.write.key, version);
                let done = done.entry(one.given).or_default();
                done.consumed.add_write(&outcome);
                done.writes.push(&one.write);
            }
            Err(_) => left.entry(one.given).or_default().push(one),
        }
    }
    Ok(response(&call, done, &left, &request).await)
}

/// Executes the writes, and returns their results unless the whole call fails.
async fn execute(
    call: &Call<'_>,
    writes: &[BatchWrite<'_>],
) -> Result<Vec<Result<Acknowledged, WriteError>>, ApiError> {
    let item_writes: Vec<_> = writes.iter().map(|one| &one.write).collect();
    let results = call.database.items.write_many(call.named(), &item_writes, call.deadline).await;
    match error_of_call(&results) {
        Some(error) => Err(error.clone()),
        None => Ok(results),
    }
}

/// Returns the error of the whole call. Without one, the writes that have failed are unprocessed.
///
/// Throttling, a conflict and a 503 tell the client that nothing was written. So they are returned only if that is certain.
fn error_of_call<T>(results: &[Result<T, WriteError>]) -> Option<&ApiError> {
    let mut errors = Vec::new();
    for error in results.iter().filter_map(|result| result.as_ref().err()) {
        match error {
            WriteError::Unknown(error) => return Some(error),
            WriteError::Final(error) => errors.push(error),
        }
    }
    let lasting = errors.iter().find(|error| !error.code.is_retryable());
    lasting.or_else(|| errors.first().filter(|_| errors.len() == results.len())).copied()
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

#[cfg(test)]
mod tests {
    use stator_model::error::ErrorCode::{
        self, InternalServerError as Unknown, ItemCollectionSizeLimitExceededException as TooLarge,
        ServiceUnavailable as Unavailable, ThrottlingException as Throttled,
    };

    use super::*;

    fn check(writes: &[Option<ErrorCode>], expected: Option<ErrorCode>) {
        let result = |code: &Option<_>| match *code {
            None => Ok(()),
            Some(Unknown) => Err(WriteError::Unknown(ApiError::new(Unknown, ""))),
            Some(code) => Err(WriteError::Final(ApiError::new(code, ""))),
        };
        let results = Vec::from_iter(writes.iter().map(result));
        assert_eq!(error_of_call(&results).map(|error| error.code), expected, "{writes:?}");
    }

    #[test]
    fn a_call_is_refused_only_if_none_of_its_writes_can_have_taken_effect() {
        for refusal in [Some(Unavailable), Some(Throttled)] {
            check(&[None, refusal], None);
            check(&[refusal, Some(Unknown)], Some(Unknown));
            check(&[refusal, refusal], refusal);
        }
    }

    #[test]
    fn a_write_that_may_still_take_effect_is_never_called_unprocessed() {
        check(&[None, Some(Unknown)], Some(Unknown));
        check(&[Some(TooLarge), Some(Unknown)], Some(Unknown));
    }

    #[test]
    fn an_error_that_no_retry_mends_is_not_hidden() {
        check(&[None, Some(Throttled), Some(TooLarge)], Some(TooLarge));
    }
}
