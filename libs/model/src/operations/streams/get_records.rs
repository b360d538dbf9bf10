//! GetRecords: answers the records after a place in a shard.

use serde::de::MapAccess;

use super::{SHARD_ITERATOR_LENGTH, required_length};
use crate::error::ApiError;
use crate::json::read::{Member, Members, read_request};
use crate::json::write::Object;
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

impl Record {
    /// Appends the record as a member of `Records` in the answer.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        let mut object = Object::begin(out);
        object.text("eventID", &self.event_id);
        object.text("eventName", self.event_name.as_str());
        object.text("eventVersion", "1.1");
        object.text("eventSource", "aws:dynamodb");
        object.text("awsRegion", &self.aws_region);
        let mut change = Object::begin(object.member("dynamodb"));
        change.whole("ApproximateCreationDateTime", self.approximate_creation_date_time);
        change.optional_item("Keys", Some(&self.keys));
        change.optional_item("NewImage", self.new_image.as_ref());
        change.optional_item("OldImage", self.old_image.as_ref());
        change.text("SequenceNumber", &self.sequence_number);
        change.whole("SizeBytes", self.size_bytes);
        change.text("StreamViewType", self.stream_view_type.as_str());
        change.end();
        if self.by_expiry {
            let mut identity = Object::begin(object.member("userIdentity"));
            identity.text("PrincipalId", "dynamodb.amazonaws.com");
            identity.text("Type", "Service");
            identity.end();
        }
        object.end();
    }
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
