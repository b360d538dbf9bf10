//! BatchGetItem: up to 100 items of any tables, 16 MB; the rest comes back as UnprocessedKeys.

mod rounds;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_access::Facts;
use stator_catalog::Table;
use stator_model::capacity::read_units;
use stator_model::error::{ApiError, Usage};
use stator_model::expression::ProjectionExpression;
use stator_model::json::Object;
use stator_model::key::PrimaryKey;
use stator_model::operations::{BatchGetItemRequest, KeysAndAttributes, ReturnConsumedCapacity};

use self::rounds::Rounds;
use super::admission::{Kind, Scope, first};
use super::call::{Call, Gate};
use super::consumed::{Consumed, write_reports};
use super::get_item::write_stored;
use super::request::{NamedItems, active_table};
use super::respond::Body;

/// After so much JSON, other requests get the thread. It takes about half a millisecond to write.
const YIELD_BYTES: usize = 256 * 1024;

/// One table of the request, ready to be read.
struct TableRead {
    /// Name or ARN of the table, as the request has it.
    given: String,
    table: Arc<Table>,
    asked: KeysAndAttributes,
    keys: Vec<PrimaryKey>,
    projection: Option<ProjectionExpression>,
}

/// The part of the answer that belongs to one table.
#[derive(Default)]
struct TableAnswer {
    /// Items as JSON objects separated by commas.
    items_json: Vec<u8>,
    consumed: Consumed,
    /// How many keys were read; the rest are unprocessed.
    processed: usize,
}

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = BatchGetItemRequest::parse(gate.body())?;
    let mode = request.return_consumed_capacity;
    let whole = Facts { return_capacity: Some(mode), ..Facts::default() };
    let (mut call, validated) = gate
        .authorize_each(request.into_tables().map(|table| (table, whole)), |table| {
            table.validate()
        })?;
    let mut reads = Vec::with_capacity(validated.len());
    for (asked, projection) in validated {
        let table = active_table(&call, &asked.table_name).await?;
        let (given, asked) = (asked.table_name, asked.asked);
        let keys = keys_of(&table, &asked)?;
        if let Some(projection) = &projection {
            projection.check_key_attributes_scalar(&table.key_schema)?;
        }
        reads.push(TableRead { given, table, asked, keys, projection });
    }
    let admitted = call.admit(&first(&reads)?.table, Kind::Query, Scope::Table).await?;
    let answers = admitted.run(pin!(read_tables(&mut call, &reads))).await?;
    for (read, answer) in reads.iter().zip(&answers) {
        call.count_usage(&read.given, Usage::Read, answer.consumed.total());
    }
    Ok(response(&reads, &answers, mode, gate.body().len()))
}

/// Returns the primary keys that the request asks of `table`. It refuses duplicates.
fn keys_of(table: &Table, asked: &KeysAndAttributes) -> Result<Vec<PrimaryKey>, ApiError> {
    let keys = asked.keys.iter().map(|key| table.key_schema.key_from_map(key));
    let keys: Vec<PrimaryKey> = keys.collect::<Result<_, _>>()?;
    NamedItems::check_distinct(keys.iter().map(|key| (table, key)))?;
    Ok(keys)
}

/// Reads one table after the other. The keys of a throttled table stay unprocessed; only when nothing at all was read
/// does the call fail.
async fn read_tables(
    call: &mut Call<'_>,
    reads: &[TableRead],
) -> Result<Vec<TableAnswer>, ApiError> {
    let mut rounds = Rounds::new(call, reads.iter().map(|read| read.keys.len()).sum());
    let mut answers = Vec::with_capacity(reads.len());
    let mut throttled = None;
    for read in reads {
        if rounds.is_full() {
            answers.push(TableAnswer::default());
            continue;
        }
        match call.database.items.admit_many(&read.table, &read.keys) {
            Ok(()) => answers.push(read_table(call, read, &mut rounds).await?),
            Err(error) if error.is_throttled() => {
                answers.push(TableAnswer::default());
                throttled = throttled.or(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
    match throttled {
        Some(error) if answers.iter().all(|answer| answer.processed == 0) => Err(error),
        _ => Ok(answers),
    }
}

/// Reads one table's keys in rounds, and reserves memory for each round.
/// It stops at the first item that does not fit the response. `processed` counts the keys before that item.
async fn read_table(
    call: &mut Call<'_>,
    read: &TableRead,
    rounds: &mut Rounds,
) -> Result<TableAnswer, ApiError> {
    let mut answer = TableAnswer::default();
    let consistent = read.asked.consistent_read == Some(true);
    let mut left = read.keys.as_slice();
    while !left.is_empty() {
        let (keys, rest) = left.split_at(rounds.reserve(call, left.len()).await?);
        left = rest;
        let items =
            call.database.items.get_many(&read.table, keys, consistent, call.deadline).await?;
        rounds.reserve_for(call, &items).await?;
        for (key, stored) in keys.iter().zip(items) {
            call.note_version(&read.table, key, stored.as_ref().map(|stored| stored.hlc.0));
            let size = stored.as_ref().map_or(0, |stored| stored.size_bytes);
            if !rounds.add_item(size) {
                return Ok(answer);
            }
            answer.processed += 1;
            answer.consumed.table += read_units(
                read.table.item_rules().metered_stored_bytes(stored.as_ref()),
                consistent,
            );
            if let Some(stored) = stored {
                let before = answer.items_json.len();
                if before > 0 {
                    answer.items_json.push(b',');
                }
                write_stored(&stored, read.projection.as_ref(), &mut answer.items_json)?;
                rounds.add_json(answer.items_json.len() - before);
                if before / YIELD_BYTES != answer.items_json.len() / YIELD_BYTES {
                    tokio::task::yield_now().await;
                }
            }
        }
    }
    Ok(answer)
}

/// Writes the answer. Its buffer also has `request_bytes` for the unprocessed keys, so that the body is not copied to a larger one.
fn response(
    reads: &[TableRead],
    answers: &[TableAnswer],
    mode: ReturnConsumedCapacity,
    request_bytes: usize,
) -> Bytes {
    let size: usize = answers.iter().map(|answer| answer.items_json.len() + 128).sum();
    let mut body = Body::begin(size + request_bytes);
    let both = || reads.iter().zip(answers);
    let mut responses = Object::begin(body.member("Responses"));
    for (read, answer) in both() {
        let items = responses.member(&read.given);
        items.push(b'[');
        items.extend_from_slice(&answer.items_json);
        items.push(b']');
    }
    responses.end();
    let mut unprocessed = Object::begin(body.member("UnprocessedKeys"));
    for (read, answer) in both() {
        let left = read.asked.keys.get(answer.processed..).unwrap_or_default();
        if !left.is_empty() {
            read.asked.write(left, unprocessed.member(&read.given));
        }
    }
    unprocessed.end();
    let consumed = both().map(|(read, answer)| (read.given.as_str(), &answer.consumed));
    write_reports(&mut body, mode, consumed);
    body.end()
}
