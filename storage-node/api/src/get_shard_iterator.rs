//! GetShardIterator.

use bytes::Bytes;
use stator_catalog::message::StreamPlace;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    GetShardIteratorRequest, GetShardIteratorResponse, Operation, ShardIteratorStart,
};
use stator_streams::view::no_such_shard;
use stator_table::change_log::ChangePosition;
use stator_table::shards::{parse_sequence_number, parse_shard_id};

use super::call::Gate;
use super::shard_iterator::ShardPlace;
use super::streams::find_stream;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = GetShardIteratorRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::GetShardIterator.action(), &request.stream_arn)?;
    let now_millis = call.database.cluster.now_millis();
    let (place, since_millis) = place(&request.start, now_millis)?;
    let source =
        find_stream(&call, &request.stream_arn).await.map_err(|error| match error.code {
            ErrorCode::ResourceNotFoundException => {
                ApiError::new(error.code, "Requested resource not found: Stream does not exist")
            }
            _ => error,
        })?;
    let shard = parse_shard_id(&request.shard_id).ok_or_else(no_such_shard)?;
    let from = call.database.streams.stream_place(&source, shard, place, call.deadline).await?;
    let place = ShardPlace {
        storage_id: source.storage_id.0,
        enabled_millis: source.row.enabled_millis,
        partition_id: shard.1,
        start_millis: shard.0,
        from,
        since_millis,
        issued_millis: now_millis,
    };
    let cluster_id = gate.cluster_id();
    let response = GetShardIteratorResponse {
        shard_iterator: place.to_iterator(&request.stream_arn, cluster_id),
    };
    Ok(response.to_json().into())
}

/// The place that a request describes, and the time before which records are skipped.
fn place(
    start: &ShardIteratorStart,
    now_millis: u64,
) -> Result<(StreamPlace, Option<u64>), ApiError> {
    Ok(match start {
        ShardIteratorStart::TrimHorizon => (StreamPlace::Horizon, None),
        ShardIteratorStart::Latest => (StreamPlace::Latest, None),
        ShardIteratorStart::AtSequenceNumber(number) => (StreamPlace::At(position(number)?), None),
        ShardIteratorStart::AfterSequenceNumber(number) => {
            (StreamPlace::After(position(number)?), None)
        }
        ShardIteratorStart::AtTimestamp(seconds) => {
            let millis = millis(*seconds);
            if millis > now_millis {
                return Err(ApiError::validation("Timestamp is in the future"));
            }
            (StreamPlace::Horizon, Some(millis))
        }
    })
}

fn position(number: &str) -> Result<ChangePosition, ApiError> {
    parse_sequence_number(number).ok_or_else(|| ApiError::validation("Invalid SequenceNumber"))
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, as wanted"
)]
fn millis(seconds: f64) -> u64 {
    (seconds * 1_000.0) as u64
}
