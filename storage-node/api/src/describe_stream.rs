//! DescribeStream.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::PartitionId;
use stator_catalog::message::ShardOutcome;
use stator_model::error::ApiError;
use stator_model::operations::{
    DescribeStreamRequest, DescribeStreamResponse, Operation, SequenceNumberRange, Shard,
    StreamStatus,
};
use stator_streams::StreamSource;
use stator_table::shards::{sequence_number, shard_id};
use tokio::time::{Instant, sleep};

use super::call::{Call, Gate};
use super::request::newest_catalog;
use super::streams::find_stream;

const LOOK_AGAIN: Duration = Duration::from_millis(10);

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = DescribeStreamRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::DescribeStream.action(), &request.stream_arn)?;
    let (source, by_partition) = whole_lineage(&call, &request.stream_arn).await?;
    let mut shards = Vec::new();
    for (partition, outcomes) in &by_partition {
        let predecessor = source.predecessor_of(*partition).map(|row| row.partition.partition_id);
        let last = predecessor.and_then(|id| Some((id, by_partition.get(&id)?.last()?)));
        let mut inherited = last.map(|(id, outcome)| shard_id(outcome.start_millis, id.0));
        shards.extend(outcomes.iter().map(|outcome| shard(partition.0, outcome, inherited.take())));
    }
    shards.sort_by(|a, b| a.shard_id.cmp(&b.shard_id));
    if let Some(parent) = &request.child_shards_of {
        shards.retain(|shard| shard.parent_shard_id.as_ref() == Some(parent));
    }
    if let Some(start) = &request.exclusive_start_shard_id {
        shards.retain(|shard| shard.shard_id > *start);
    }
    let is_cut = shards.len() > request.page_length();
    shards.truncate(request.page_length());
    let last = shards.last().map(|shard| shard.shard_id.clone());
    let response = DescribeStreamResponse {
        stream_label: source.label(),
        stream_arn: request.stream_arn,
        stream_status: source.status,
        stream_view_type: source.row.view.into(),
        creation_request_date_time: seconds(source.row.enabled_millis),
        table_name: source.table_name,
        key_schema: source.key_schema,
        last_evaluated_shard_id: last.filter(|_| is_cut),
        shards,
    };
    Ok(response.to_json().into())
}

/// The stream with its shards by partition. A partition ends a moment before the catalog names its successors. This waits for them,
/// because the KCL takes a closed shard without children for a fault.
async fn whole_lineage(
    call: &Call<'_>,
    arn: &str,
) -> Result<(StreamSource, BTreeMap<PartitionId, Vec<ShardOutcome>>), ApiError> {
    loop {
        newest_catalog(call).await?;
        let source = find_stream(call, arn).await?;
        let shards = call.database.streams.stream_shards(&source, call.deadline).await?;
        let shards: BTreeMap<_, _> = shards.into_iter().collect();
        let mut last =
            source.partitions.iter().filter_map(|row| shards.get(&row.partition_id)?.last());
        if source.status != StreamStatus::Enabled || last.all(|shard| shard.ending.is_none()) {
            return Ok((source, shards));
        }
        if Instant::now() + LOOK_AGAIN >= call.deadline {
            return Err(ApiError::internal("the shards of the stream did not settle in time"));
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Describes one shard. `inherited` is its parent if that lies in another partition.
fn shard(partition_id: u64, outcome: &ShardOutcome, inherited: Option<String>) -> Shard {
    let parent = outcome.parent_start_millis;
    Shard {
        shard_id: shard_id(outcome.start_millis, partition_id),
        sequence_number_range: SequenceNumberRange {
            starting_sequence_number: sequence_number(outcome.starting),
            ending_sequence_number: outcome.ending.map(sequence_number),
        },
        parent_shard_id: parent.map(|parent| shard_id(parent, partition_id)).or(inherited),
    }
}

/// Converts milliseconds to seconds with a fraction.
fn seconds(millis: u64) -> f64 {
    let whole = f64::from(u32::try_from(millis / 1_000).unwrap_or(u32::MAX));
    let fraction = f64::from(u32::try_from(millis % 1_000).unwrap_or(0));
    whole + fraction / 1_000.0
}
