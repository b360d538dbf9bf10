//! GetRecords.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use stator_catalog::message::StreamPage;
use stator_model::error::ApiError;
use stator_model::json::write_text;
use stator_model::operations::{GetRecordsRequest, Operation, Record, RecordEvent};
use stator_model::value::Item;
use stator_streams::StreamSource;
use stator_streams::readers::{Reached, Reader};
use stator_table::change_log::{ChangePosition, StreamEvent, StreamRecord};
use stator_table::codec::{CodecError, decode_attributes};
use stator_table::keys::StorageId;
use stator_table::shards::sequence_number;
use stator_types::Hlc;
use tokio::task::yield_now;
use xxhash_rust::xxh3::xxh3_128;

use super::admission::{Kind, Scope};
use super::call::{Call, Gate};
use super::shard_iterator::ShardPlace;
use super::streams::{find_stream, no_such_stream};

/// A stopping node waits for the calls in flight.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// After so much JSON, other requests get the thread.
const YIELD_BYTES: usize = 32 << 10;

/// Stator's extension of GetRecords: the call waits for a record, and its answer tells the retention and the exact
/// times of the records (ADR 0045).
#[derive(Deserialize)]
struct LongPoll {
    #[serde(rename = "StatorWaitMillis")]
    wait_millis: Option<serde_json::Value>,
}

impl LongPoll {
    /// Returns the request's `StatorWaitMillis`, capped at `WAIT_MAX`, or `None` if the body has none.
    fn of(body: &[u8]) -> Result<Option<Duration>, ApiError> {
        let Ok(Self { wait_millis: Some(millis) }) = serde_json::from_slice(body) else {
            return Ok(None);
        };
        let millis = millis.as_u64().ok_or_else(|| {
            ApiError::validation("StatorWaitMillis must be a whole number, at least 0")
        })?;
        Ok(Some(Duration::from_millis(millis).min(WAIT_MAX)))
    }
}

/// A page of a shard, with its records as JSON.
struct WrittenPage {
    page: StreamPage,
    /// The answer up to the end of `Records`.
    json: Vec<u8>,
    /// The time of each record: see [`record`].
    created_micros: Vec<u64>,
}

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = GetRecordsRequest::parse(gate.body())?;
    let cluster_id = gate.cluster_id();
    let now_millis = gate.now_millis();
    let (arn, place) = ShardPlace::from_iterator(&request.shard_iterator, cluster_id, now_millis)?;
    let mut call = gate.authorize(Operation::GetRecords.action(), arn)?;
    let source = find_stream(&call, arn).await?;
    if source.storage_id != StorageId(place.storage_id)
        || source.row.enabled_millis != place.enabled_millis
    {
        return Err(no_such_stream(arn));
    }
    let limit = u32::try_from(request.page_length()).unwrap_or(u32::MAX);
    let streams = &call.database.streams;
    let wait = LongPoll::of(gate.body())?;
    let mut changes = streams.changes(&source, place.partition_id, wait.unwrap_or_default());
    let deadline = call.deadline;
    let WrittenPage { page, mut json, created_micros } = loop {
        call.deadline = deadline + changes.waited();
        let written = admitted_page(&mut call, &source, &place, limit).await?;
        let page = &written.page;
        let has_news = !page.records.is_empty() || page.at_end || page.next > place.from;
        if has_news || !changes.wait().await {
            break written;
        }
    };
    gate.note_wait(changes.waited());
    note_reader(&call, &source, &place, &page, created_micros.last().copied());
    if !page.at_end {
        let next = ShardPlace {
            from: page.next,
            // Once a record of that time or later was found, all records after it are wanted.
            since_millis: place.since_millis.filter(|_| page.records.is_empty()),
            issued_millis: now_millis,
            ..place
        };
        json.extend(br#","NextShardIterator":"#);
        write_text(&next.to_iterator(arn, cluster_id), &mut json);
    }
    if wait.is_some() {
        let seconds = streams.retention().as_secs();
        json.extend(format!(r#","StatorRetentionSeconds":{seconds}"#).bytes());
        let micros = serde_json::Value::from(created_micros);
        json.extend(format!(r#","StatorCreatedMicros":{micros}"#).bytes());
    }
    json.push(b'}');
    let answer = Bytes::from(json);
    let throughput = &call.database.throughput;
    throughput.count_returned_records(&source.table_name, page.records.len(), &answer);
    Ok(answer)
}

/// Reads one page under admission control. The wait of a long poll is outside, because it costs nothing.
async fn admitted_page(
    call: &mut Call<'_>,
    source: &StreamSource,
    place: &ShardPlace,
    limit: u32,
) -> Result<WrittenPage, ApiError> {
    let table = call.database.cluster.catalog().table(&source.table_name);
    let Some(table) = table.filter(|table| table.storage_id() == source.storage_id) else {
        // A stream outlives its table, which a refusal would have to name.
        let page = pin!(read_page(call, source, place, limit));
        return call
            .database
            .throughput
            .admission
            .pace(source.storage_id, Kind::Stream, page)
            .await;
    };
    let admitted = call.admit(&table, Kind::Stream, Scope::Table).await?;
    admitted.run(pin!(read_page(call, source, place, limit))).await
}

async fn read_page(
    call: &Call<'_>,
    source: &StreamSource,
    place: &ShardPlace,
    limit: u32,
) -> Result<WrittenPage, ApiError> {
    let shard = (place.start_millis, place.partition_id);
    let streams = &call.database.streams;
    let page = streams
        .stream_records(source, shard, place.from, place.since_millis, limit, call.deadline)
        .await?;
    let size_bytes: usize = page.records.iter().map(|(_, stored)| stored.len() + 400).sum();
    let mut json = Vec::with_capacity(size_bytes + size_bytes / 4 + 512);
    json.extend(br#"{"Records":["#);
    let mut created_micros = Vec::with_capacity(page.records.len());
    for (position, stored) in &page.records {
        let (record, micros) = record(call, source, place.partition_id, *position, stored)
            .map_err(|problem| {
                tracing::error!(%problem, "a stream record cannot be read");
                ApiError::internal("a stream record cannot be read")
            })?;
        let before = json.len();
        if !created_micros.is_empty() {
            json.push(b',');
        }
        record.write_json(&mut json);
        created_micros.push(micros);
        if before / YIELD_BYTES != json.len() / YIELD_BYTES {
            yield_now().await;
        }
    }
    json.push(b']');
    Ok(WrittenPage { page, json, created_micros })
}

/// Notes how far the caller has read, for the preview of a trim. `last_micros` is the time of the last record of `page`.
fn note_reader(
    call: &Call<'_>,
    source: &StreamSource,
    place: &ShardPlace,
    page: &StreamPage,
    last_micros: Option<u64>,
) {
    let (cluster, partition_id) = (&call.database.cluster, place.partition_id);
    let now_millis = cluster.now_millis();
    let reached = match last_micros {
        _ if page.at_end && source.has_ended_in(partition_id) => Reached::End,
        // The start of the record's second, which is the time that its reader sees.
        Some(micros) => Reached::Time(micros / 1_000_000 * 1_000),
        None if page.at_end || page.next > place.from => Reached::Unknown,
        None => Reached::Time(now_millis),
    };
    let caller = call.requester.identity.caller(cluster.account_id()).arn().to_owned();
    let address = call.requester.peer.address;
    let reader = Reader { storage_id: source.storage_id, partition_id, caller, address };
    call.database.streams.readers.note(reader, reached, now_millis);
}

/// Decodes a stored stream record into the form that `GetRecords` returns.
/// The event id is a hash of the stream, partition and position, so every read of the record gets the same id.
///
/// Also returns its time in microseconds since 1970. The digits below a millisecond count the writes within it, and so keep their order.
fn record(
    call: &Call<'_>,
    source: &StreamSource,
    partition_id: u64,
    position: ChangePosition,
    stored: &[u8],
) -> Result<(Record, u64), CodecError> {
    let stored = StreamRecord::decode(stored)?;
    let image = |bytes: &Option<Bytes>| -> Result<Option<Item>, CodecError> {
        bytes.as_deref().map(decode_attributes).transpose()
    };
    let sequence_number = sequence_number(position);
    let identity = format!(
        "{}/{}/{partition_id}/{sequence_number}",
        source.storage_id.0, source.row.enabled_millis
    );
    let time = Hlc(stored.hlc);
    let record = Record {
        event_id: format!("{:032x}", xxh3_128(identity.as_bytes())),
        event_name: match stored.event {
            StreamEvent::Insert => RecordEvent::Insert,
            StreamEvent::Modify => RecordEvent::Modify,
            StreamEvent::Remove => RecordEvent::Remove,
        },
        aws_region: call.database.cluster.region().to_owned(),
        approximate_creation_date_time: time.millis() / 1_000,
        keys: decode_attributes(&stored.keys)?,
        new_image: image(&stored.new_image)?,
        old_image: image(&stored.old_image)?,
        sequence_number,
        size_bytes: stored.size_bytes,
        stream_view_type: source.row.view.into(),
        by_expiry: stored.is_expiry,
    };
    Ok((record, time.millis() * 1_000 + time.counter().min(999)))
}
