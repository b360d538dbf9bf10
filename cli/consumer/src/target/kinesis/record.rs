//! Converts a stream record into the JSON that DynamoDB writes to a Kinesis destination.
//!
//! Source: developer guide, "Using Kinesis Data Streams to capture changes to DynamoDB".

use anyhow::{Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::reader::Record;
use crate::target::change::malformed;
use crate::target::{Failure, Source};

/// The unit of `ApproximateCreationDateTime`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Precision {
    Millisecond,
    Microsecond,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StreamRecord {
    #[serde(rename = "eventID")]
    event_id: String,
    event_name: String,
    user_identity: Option<Value>,
    dynamodb: Images,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Images {
    #[serde(skip_deserializing)]
    approximate_creation_date_time: i64,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    approximate_creation_date_time_precision: Option<&'static str>,
    keys: Map<String, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_image: Option<Map<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_image: Option<Map<String, Value>>,
    #[serde(default)]
    size_bytes: u64,
}

/// The members are in DynamoDB's order.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KinesisRecord<'a> {
    aws_region: &'a str,
    #[serde(rename = "eventID")]
    event_id: String,
    event_name: String,
    user_identity: Option<Value>,
    record_format: &'static str,
    table_name: &'a str,
    dynamodb: Images,
    event_source: &'static str,
}

impl Precision {
    pub(super) fn named(name: Option<&str>) -> Result<Self> {
        match name {
            None | Some("MILLISECOND") => Ok(Self::Millisecond),
            Some("MICROSECOND") => Ok(Self::Microsecond),
            Some(_) => {
                bail!("ApproximateCreationDateTimePrecision must be MILLISECOND or MICROSECOND")
            }
        }
    }
}

/// Returns the data of the Kinesis record for a change.
pub(super) fn data(
    record: &Record,
    source: &Source,
    precision: Precision,
) -> Result<Bytes, Failure> {
    let StreamRecord { event_id, event_name, user_identity, mut dynamodb } =
        serde_json::from_str(record.json.get()).map_err(|_| malformed(record))?;
    let time = record.exact_time.unwrap_or(record.created);
    dynamodb.approximate_creation_date_time = match precision {
        Precision::Millisecond => time.as_millisecond(),
        Precision::Microsecond => time.as_microsecond(),
    };
    dynamodb.approximate_creation_date_time_precision =
        (precision == Precision::Microsecond).then_some("MICROSECOND");
    let images = dynamodb.new_image.iter_mut().chain(&mut dynamodb.old_image);
    images.chain([&mut dynamodb.keys]).flat_map(Map::values_mut).for_each(encode_binaries);
    let by_expiry = json!({"principalId": "dynamodb.amazonaws.com", "type": "Service"});
    let converted = KinesisRecord {
        aws_region: &source.region,
        event_id: Uuid::try_parse(&event_id).map_or(event_id, |id| id.to_string()),
        event_name,
        user_identity: user_identity.map(|_| by_expiry),
        record_format: "application/json",
        table_name: &source.table,
        dynamodb,
        event_source: "aws:dynamodb",
    };
    serde_json::to_vec(&converted).map(Bytes::from).map_err(|_| malformed(record))
}

/// Encodes each binary value in an attribute value a second time, as DynamoDB does.
fn encode_binaries(value: &mut Value) {
    let encode = |value: &mut Value| {
        if let Value::String(text) = value {
            *text = BASE64_STANDARD.encode(&*text);
        }
    };
    for (kind, content) in value.as_object_mut().into_iter().flatten() {
        match (kind.as_str(), content) {
            ("B", binary) => encode(binary),
            ("BS", Value::Array(binaries)) => binaries.iter_mut().for_each(encode),
            ("L", Value::Array(elements)) => elements.iter_mut().for_each(encode_binaries),
            ("M", Value::Object(members)) => members.values_mut().for_each(encode_binaries),
            _ => {}
        }
    }
}
