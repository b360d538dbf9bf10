//! GetRecords: answers the records after a place in a shard.

use serde::de::MapAccess;

use super::{SHARD_ITERATOR_LENGTH, required_length};
use crate::error::ApiError;
use crate::json::read::{Member, Members, read_request};
use crate::json::write::{Object, write_list};
use crate::operations::constraints::Constraints;
use crate::table::StreamViewType;
use crate::value::Item;

/// Records in one answer.
const PAGE_MAX: usize = 1_000;

/// A request for records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetRecordsRequest {
    /// The place in the shard where the page begins.
    pub shard_iterator: String,
    /// The most records in the answer: 1 to 1,000; absent means 1,000.
    pub limit: Option<usize>,
}

impl GetRecordsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<GetRecordsRequest, ApiError> {
        let wire: RequestWire = read_request(body)?;
        let mut constraints = Constraints::default();
        let iterator = wire.shard_iterator;
        required_length(
            &mut constraints,
            "shardIterator",
            iterator.as_deref(),
            SHARD_ITERATOR_LENGTH,
        );
        constraints.range("limit", wire.limit, 1, i64::try_from(PAGE_MAX).unwrap_or(1));
        constraints.finish()?;
        Ok(GetRecordsRequest {
            shard_iterator: iterator.unwrap_or_default(),
            limit: wire.limit.and_then(|limit| usize::try_from(limit).ok()),
        })
    }

    /// The most records in the answer, with the default.
    pub fn page_length(&self) -> usize {
        self.limit.unwrap_or(PAGE_MAX)
    }
}

/// The change of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordEvent {
    /// The item was made.
    Insert,
    /// The item was changed.
    Modify,
    /// The item was removed.
    Remove,
}

impl RecordEvent {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            RecordEvent::Insert => "INSERT",
            RecordEvent::Modify => "MODIFY",
            RecordEvent::Remove => "REMOVE",
        }
    }
}

/// A record of a stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// 32 hexadecimal digits, the same whenever the record is read.
    pub event_id: String,
    /// The change of the item.
    pub event_name: RecordEvent,
    /// The Region of the table.
    pub aws_region: String,
    /// When the change happened: whole seconds since 1970.
    pub approximate_creation_date_time: u64,
    /// Key of the item.
    pub keys: Item,
    /// The item after the change.
    pub new_image: Option<Item>,
    /// The item before the change.
    pub old_image: Option<Item>,
    /// The place of the record in its shard.
    pub sequence_number: String,
    /// The size of key and images in bytes, by the rules for items.
    pub size_bytes: u64,
    /// The images in the records of the stream.
    pub stream_view_type: StreamViewType,
    /// Whether the service has removed the item because it expired.
    pub by_expiry: bool,
}

/// One page of records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GetRecordsResponse {
    /// The records in the order of their sequence numbers.
    pub records: Vec<Record>,
    /// The place where the next page begins; absent after the last record of a closed shard.
    pub next_shard_iterator: Option<String>,
}

impl GetRecordsResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let size: u64 = self.records.iter().map(|record| record.size_bytes).sum();
        let size = usize::try_from(size).unwrap_or(0) * 2 + self.records.len() * 400 + 512;
        let mut out = Vec::with_capacity(size);
        let mut object = Object::begin(&mut out);
        write_list(&self.records, object.member("Records"), write_record);
        let next = self.next_shard_iterator.as_deref();
        object.optional_text("NextShardIterator", next);
        object.end();
        out
    }
}

fn write_record(record: &Record, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    object.text("eventID", &record.event_id);
    object.text("eventName", record.event_name.as_str());
    object.text("eventVersion", "1.1");
    object.text("eventSource", "aws:dynamodb");
    object.text("awsRegion", &record.aws_region);
    let mut change = Object::begin(object.member("dynamodb"));
    change.whole("ApproximateCreationDateTime", record.approximate_creation_date_time);
    change.optional_item("Keys", Some(&record.keys));
    change.optional_item("NewImage", record.new_image.as_ref());
    change.optional_item("OldImage", record.old_image.as_ref());
    change.text("SequenceNumber", &record.sequence_number);
    change.whole("SizeBytes", record.size_bytes);
    change.text("StreamViewType", record.stream_view_type.as_str());
    change.end();
    if record.by_expiry {
        let mut identity = Object::begin(object.member("userIdentity"));
        identity.text("PrincipalId", "dynamodb.amazonaws.com");
        identity.text("Type", "Service");
        identity.end();
    }
    object.end();
}

#[derive(Default)]
struct RequestWire {
    shard_iterator: Option<String>,
    limit: Option<i64>,
}

impl Members for RequestWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "ShardIterator" => self.shard_iterator = value.text()?,
            "Limit" => self.limit = value.integer()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
