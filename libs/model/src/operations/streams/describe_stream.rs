//! DescribeStream: answers the settings of a stream and its shards.

use serde::de::MapAccess;

use super::{SHARD_ID_LENGTH, STREAM_ARN_LENGTH, cannot_be_null, optional_length, required_length};
use crate::error::ApiError;
use crate::json::read::{Member, Members, read_request};
use crate::json::write::{Object, write_double, write_list};
use crate::key::KeySchema;
use crate::operations::constraints::Constraints;
use crate::table::StreamViewType;

/// Shards on one page.
const PAGE_MAX: usize = 100;

/// A request for the description of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeStreamRequest {
    /// ARN of the stream.
    pub stream_arn: String,
    /// The most shards in the answer: 1 to 100; absent means 100.
    pub limit: Option<usize>,
    /// The shard after which the page begins.
    pub exclusive_start_shard_id: Option<String>,
    /// If present, the answer has only the children of this shard.
    pub child_shards_of: Option<String>,
}

impl DescribeStreamRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DescribeStreamRequest, ApiError> {
        let wire: RequestWire = read_request(body)?;
        let mut constraints = Constraints::default();
        let arn = wire.stream_arn;
        required_length(&mut constraints, "streamArn", arn.as_deref(), STREAM_ARN_LENGTH);
        constraints.range("limit", wire.limit, 1, i64::try_from(PAGE_MAX).unwrap_or(1));
        let start = wire.exclusive_start_shard_id;
        optional_length(
            &mut constraints,
            "exclusiveStartShardId",
            start.as_deref(),
            SHARD_ID_LENGTH,
        );
        let has_filter = wire.shard_filter.is_some();
        let filter = wire.shard_filter.unwrap_or_default();
        let child_shards = |name: &str| (name == "CHILD_SHARDS").then_some(());
        let kind = constraints.word(
            "shardFilter.type",
            filter.kind.as_deref(),
            "[CHILD_SHARDS]",
            child_shards,
        );
        optional_length(
            &mut constraints,
            "shardFilter.shardId",
            filter.shard_id.as_deref(),
            SHARD_ID_LENGTH,
        );
        constraints.finish()?;
        if has_filter && kind.is_none() {
            return Err(cannot_be_null("ShardFilter.Type"));
        }
        if kind.is_some() && filter.shard_id.is_none() {
            return Err(ApiError::validation(
                "ShardFilter of type CHILD_SHARDS requires a ShardId",
            ));
        }
        Ok(DescribeStreamRequest {
            stream_arn: arn.unwrap_or_default(),
            limit: wire.limit.and_then(|limit| usize::try_from(limit).ok()),
            exclusive_start_shard_id: start,
            child_shards_of: kind.and(filter.shard_id),
        })
    }

    /// The most shards in the answer, with the default.
    pub fn page_length(&self) -> usize {
        self.limit.unwrap_or(PAGE_MAX)
    }
}

/// The state of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamStatus {
    /// The stream is being enabled.
    Enabling,
    /// The stream records changes.
    Enabled,
    /// The stream is being disabled.
    Disabling,
    /// The stream records no changes. Its records stay readable for 24 hours.
    Disabled,
}

impl StreamStatus {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            StreamStatus::Enabling => "ENABLING",
            StreamStatus::Enabled => "ENABLED",
            StreamStatus::Disabling => "DISABLING",
            StreamStatus::Disabled => "DISABLED",
        }
    }
}

/// A shard of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The id of the shard.
    pub shard_id: String,
    /// The sequence numbers of its records.
    pub sequence_number_range: SequenceNumberRange,
    /// The shard that this one continues.
    pub parent_shard_id: Option<String>,
}

/// The sequence numbers of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SequenceNumberRange {
    /// No record has a smaller sequence number.
    pub starting_sequence_number: String,
    /// The greatest sequence number; only a closed shard has one.
    pub ending_sequence_number: Option<String>,
}

/// The answer to DescribeStream.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeStreamResponse {
    /// ARN of the stream.
    pub stream_arn: String,
    /// When the stream was enabled, in the form that its ARN has.
    pub stream_label: String,
    /// The state of the stream.
    pub stream_status: StreamStatus,
    /// The images in its records.
    pub stream_view_type: StreamViewType,
    /// When the stream was enabled: seconds since 1970 with a fraction.
    pub creation_request_date_time: f64,
    /// Name of the table.
    pub table_name: String,
    /// Key schema of the table.
    pub key_schema: KeySchema,
    /// One page of the shards, in the order of their ids.
    pub shards: Vec<Shard>,
    /// The shard after which the next page begins; absent on the last page.
    pub last_evaluated_shard_id: Option<String>,
}

impl DescribeStreamResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.shards.len() * 256 + 512);
        let mut outer = Object::begin(&mut out);
        let mut object = Object::begin(outer.member("StreamDescription"));
        object.text("StreamArn", &self.stream_arn);
        object.text("StreamLabel", &self.stream_label);
        object.text("StreamStatus", self.stream_status.as_str());
        object.text("StreamViewType", self.stream_view_type.as_str());
        write_double(self.creation_request_date_time, object.member("CreationRequestDateTime"));
        object.text("TableName", &self.table_name);
        let sort = self.key_schema.sort_key.as_ref();
        let elements = std::iter::once((&self.key_schema.partition_key, "HASH"))
            .chain(sort.map(|key| (key, "RANGE")));
        write_list(elements, object.member("KeySchema"), |(key, role), out| {
            let mut element = Object::begin(out);
            element.text("AttributeName", &key.name);
            element.text("KeyType", role);
            element.end();
        });
        write_list(&self.shards, object.member("Shards"), write_shard);
        let last = self.last_evaluated_shard_id.as_deref();
        object.optional_text("LastEvaluatedShardId", last);
        object.end();
        outer.end();
        out
    }
}

fn write_shard(shard: &Shard, out: &mut Vec<u8>) {
    let range = &shard.sequence_number_range;
    let mut object = Object::begin(out);
    object.text("ShardId", &shard.shard_id);
    let mut numbers = Object::begin(object.member("SequenceNumberRange"));
    numbers.text("StartingSequenceNumber", &range.starting_sequence_number);
    let ending = range.ending_sequence_number.as_deref();
    numbers.optional_text("EndingSequenceNumber", ending);
    numbers.end();
    object.optional_text("ParentShardId", shard.parent_shard_id.as_deref());
    object.end();
}

#[derive(Default)]
struct RequestWire {
    stream_arn: Option<String>,
    limit: Option<i64>,
    exclusive_start_shard_id: Option<String>,
    shard_filter: Option<FilterWire>,
}

#[derive(Default)]
struct FilterWire {
    kind: Option<String>,
    shard_id: Option<String>,
}

impl Members for RequestWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "StreamArn" => self.stream_arn = value.text()?,
            "Limit" => self.limit = value.integer()?,
            "ExclusiveStartShardId" => self.exclusive_start_shard_id = value.text()?,
            "ShardFilter" => self.shard_filter = value.new_structure()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl Members for FilterWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Type" => self.kind = value.text()?,
            "ShardId" => self.shard_id = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
