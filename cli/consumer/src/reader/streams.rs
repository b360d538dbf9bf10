//! The calls of DynamoDB Streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::{CallError, Client};

use super::Record;

/// How long Amazon DynamoDB keeps records. It applies unless the endpoint reports its own retention, as Stator does.
const RETENTION_SECONDS: u64 = 24 * 60 * 60;
/// Stator holds a GetRecords this long if there is no record. Other endpoints ignore the member.
const WAIT_MILLIS: u64 = 2_000;

pub(super) struct Stream {
    client: Arc<Client>,
    pub(super) arn: String,
    retention_seconds: AtomicU64,
}

pub(super) struct Description {
    pub(super) is_disabled: bool,
    pub(super) created: Option<Timestamp>,
    pub(super) shards: Vec<ShardDescription>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ShardDescription {
    pub(super) shard_id: String,
    pub(super) parent_shard_id: Option<String>,
    #[serde(default)]
    pub(super) sequence_number_range: Range,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Range {
    pub(super) starting_sequence_number: Option<String>,
    pub(super) ending_sequence_number: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) enum IteratorType<'a> {
    TrimHorizon,
    Latest,
    At(&'a str),
    After(&'a str),
}

pub(super) struct Page {
    pub(super) records: Vec<Record>,
    /// `None` at the end of a closed shard.
    pub(super) next_iterator: Option<String>,
    /// The endpoint has waited for records, so an empty page is the tip of the shard.
    pub(super) has_waited: bool,
}

impl Stream {
    pub(super) fn new(client: Arc<Client>, arn: String) -> Self {
        Self { client, arn, retention_seconds: AtomicU64::new(RETENTION_SECONDS) }
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::try_from(self.client.clock.now()).unwrap_or(Timestamp::MAX)
    }

    /// Stator tells its own with each page.
    pub(super) fn retention(&self) -> Duration {
        Duration::from_secs(self.retention_seconds.load(Ordering::Relaxed))
    }

    pub(super) async fn describe(&self) -> Result<Description, CallError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            stream_description: Part,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Part {
            stream_status: String,
            creation_request_date_time: Option<Value>,
            #[serde(default)]
            shards: Vec<ShardDescription>,
            last_evaluated_shard_id: Option<String>,
        }
        let mut request = json!({"StreamArn": self.arn});
        let (mut shards, mut is_disabled) = (Vec::new(), true);
        loop {
            let part =
                self.client.read::<Answer>("DescribeStream", &request).await?.stream_description;
            shards.extend(part.shards);
            is_disabled &= part.stream_status == "DISABLED";
            let Some(last) = part.last_evaluated_shard_id else {
                let created = part.creation_request_date_time.as_ref().and_then(timestamp);
                return Ok(Description { is_disabled, created, shards });
            };
            request = json!({"StreamArn": self.arn, "ExclusiveStartShardId": last});
        }
    }

    pub(super) async fn iterator(
        &self,
        shard_id: &str,
        start: IteratorType<'_>,
    ) -> Result<String, CallError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            shard_iterator: String,
        }
        let (kind, number) = match start {
            IteratorType::TrimHorizon => ("TRIM_HORIZON", None),
            IteratorType::Latest => ("LATEST", None),
            IteratorType::At(number) => ("AT_SEQUENCE_NUMBER", Some(number)),
            IteratorType::After(number) => ("AFTER_SEQUENCE_NUMBER", Some(number)),
        };
        let mut request =
            json!({"StreamArn": self.arn, "ShardId": shard_id, "ShardIteratorType": kind});
        if let (Some(request), Some(number)) = (request.as_object_mut(), number) {
            request.insert("SequenceNumber".to_owned(), number.into());
        }
        Ok(self.call_once::<Answer>("GetShardIterator", &request).await?.shard_iterator)
    }

    pub(super) async fn records(&self, iterator: &str, may_wait: bool) -> Result<Page, CallError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            #[serde(default)]
            records: Vec<Box<RawValue>>,
            next_shard_iterator: Option<String>,
            stator_retention_seconds: Option<u64>,
        }
        let wait = if may_wait { WAIT_MILLIS } else { 0 };
        let request = json!({"ShardIterator": iterator, "Limit": 1_000, "StatorWaitMillis": wait});
        let answer: Answer = self.call_once("GetRecords", &request).await?;
        if let Some(seconds) = answer.stator_retention_seconds {
            self.retention_seconds.store(seconds, Ordering::Relaxed);
        }
        let records: Option<_> = answer.records.into_iter().map(record).collect();
        Ok(Page {
            records: records.ok_or_else(|| self.invalid("GetRecords"))?,
            next_iterator: answer.next_shard_iterator,
            has_waited: answer.stator_retention_seconds.is_some(),
        })
    }

    async fn call_once<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, CallError> {
        let answer = self.client.call_once(operation, request.to_string().into()).await?;
        serde_json::from_slice(&answer).map_err(|_| self.invalid(operation))
    }

    fn invalid(&self, operation: &str) -> CallError {
        CallError::Declined(format!("{} sent an invalid answer to {operation}", self.client.name))
    }
}

pub(super) fn table_of(stream_arn: &str) -> Option<&str> {
    stream_arn.split('/').nth(1)
}

fn record(json: Box<RawValue>) -> Option<Record> {
    #[derive(Deserialize)]
    struct Outer {
        dynamodb: Inner,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Inner {
        approximate_creation_date_time: Value,
        keys: Box<RawValue>,
        sequence_number: String,
    }
    let Inner { approximate_creation_date_time, keys, sequence_number } =
        serde_json::from_str::<Outer>(json.get()).ok()?.dynamodb;
    Some(Record {
        sequence_number,
        created: timestamp(&approximate_creation_date_time)?,
        keys,
        json,
    })
}

/// Seconds since 1970. Some emulators send a date and time in UTC instead.
fn timestamp(value: &Value) -> Option<Timestamp> {
    if let Some(text) = value.as_str() {
        return text.parse().or_else(|_| format!("{text}Z").parse()).ok();
    }
    Timestamp::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(value.as_f64()?).ok()?).ok()
}
