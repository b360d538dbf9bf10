//! The calls of DynamoDB Streams.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use stator_client::{CallError, Client, Pause};
use stator_model::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::Record;

/// How long Amazon DynamoDB keeps records. It applies unless the endpoint reports its own retention, as Stator does.
const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// Stator holds a GetRecords this long if there is no record. Other endpoints ignore the member.
const WAIT_MILLIS: u64 = 2_000;
/// Amazon allows ten calls of DescribeStream a second. All workers of a consumer together take half of that.
const DESCRIBE_EVERY: Duration = Duration::from_millis(200);
/// How long a call outside a cursor is retried while the endpoint throttles it.
const THROTTLING_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Stream {
    client: Arc<Client>,
    pub(super) arn: String,
    assumed_retention: Duration,
    known: Mutex<Known>,
    next_description: Mutex<Instant>,
}

/// What the endpoint's answers have told so far.
#[derive(Clone, Copy, Default)]
struct Known {
    created: Option<Timestamp>,
    has_sent_page: bool,
    /// Only Stator reports it, with each page.
    retention: Option<Duration>,
}

pub(super) struct Description {
    pub(super) is_disabled: bool,
    pub(super) created: Option<Timestamp>,
    pub(super) shards: Vec<ShardDescription>,
    /// The number of calls that it took.
    pub(super) pages: usize,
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

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct IteratorAnswer {
    shard_iterator: String,
}

pub(super) struct Page {
    pub(super) records: Vec<Record>,
    /// `None` at the end of a closed shard.
    pub(super) next_iterator: Option<String>,
    /// The endpoint has waited for records, so an empty page is the tip of the shard.
    pub(super) has_waited: bool,
}

impl ShardDescription {
    pub(super) fn is_closed(&self) -> bool {
        self.sequence_number_range.ending_sequence_number.is_some()
    }
}

impl Stream {
    pub(super) fn new(client: &Arc<Client>, arn: &str, retention: Option<Duration>) -> Self {
        Self {
            client: Arc::clone(client),
            arn: arn.to_owned(),
            assumed_retention: retention.unwrap_or(RETENTION),
            known: Mutex::default(),
            next_description: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::try_from(self.client.clock.now()).unwrap_or(Timestamp::MAX)
    }

    /// Stator tells its own with each page.
    pub(super) fn retention(&self) -> Duration {
        self.known.lock().retention.unwrap_or(self.assumed_retention)
    }

    /// Returns the retention once a page has told it. If none has, reads one of `shard_id`.
    pub(super) async fn learn_retention(
        &self,
        shard_id: Option<&str>,
    ) -> Result<Option<Duration>, CallError> {
        let has_sent_page = self.known.lock().has_sent_page;
        if !has_sent_page {
            let Some(shard_id) = shard_id else { return Ok(None) };
            self.records(&self.latest_iterator(shard_id).await?, false).await?;
        }
        Ok(Some(self.retention()))
    }

    /// Whether the endpoint is known to be Stator, which has no empty pages before the end of a closed shard.
    pub(super) fn has_exact_tips(&self) -> bool {
        self.known.lock().retention.is_some()
    }

    /// When the stream was created, by its last description.
    pub(super) fn created(&self) -> Option<Timestamp> {
        self.known.lock().created
    }

    /// Returns all shards, or the children of `parent`. All `workers` share the rate limit of DescribeStream.
    pub(super) async fn describe(
        &self,
        parent: Option<&str>,
        workers: usize,
    ) -> Result<Description, CallError> {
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
        let mut request = Map::from_iter([("StreamArn".to_owned(), json!(self.arn))]);
        let filter = parent.map(|id| json!({"Type": "CHILD_SHARDS", "ShardId": id}));
        request.extend(filter.map(|filter| ("ShardFilter".to_owned(), filter)));
        let (mut shards, mut is_disabled, mut pages) = (Vec::new(), true, 0);
        loop {
            sleep_until(self.reserve_description(workers)).await;
            let answer: Answer = self.call("DescribeStream", &request.clone().into()).await?;
            let part = answer.stream_description;
            shards.extend(part.shards);
            is_disabled &= part.stream_status == "DISABLED";
            pages += 1;
            let Some(last) = part.last_evaluated_shard_id else {
                let created = part.creation_request_date_time.as_ref().and_then(timestamp);
                self.learn(|known| known.created = created);
                return Ok(Description { is_disabled, created, shards, pages });
            };
            request.insert("ExclusiveStartShardId".to_owned(), last.into());
        }
    }

    /// Returns when the next call of DescribeStream may be sent.
    fn reserve_description(&self, workers: usize) -> Instant {
        let mut next = self.next_description.lock();
        let at = Instant::now().max(*next);
        *next = at + DESCRIBE_EVERY * u32::try_from(workers.max(1)).unwrap_or(1);
        at
    }

    /// Returns the ARNs of all streams of the tables with this name.
    pub(super) async fn siblings(&self, table: &str) -> Result<Vec<String>, CallError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            #[serde(default)]
            streams: Vec<Listed>,
            last_evaluated_stream_arn: Option<String>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Listed {
            stream_arn: String,
        }
        let (mut arns, mut request) = (Vec::new(), json!({"TableName": table}));
        loop {
            let answer: Answer = self.call("ListStreams", &request).await?;
            arns.extend(answer.streams.into_iter().map(|listed| listed.stream_arn));
            let Some(last) = answer.last_evaluated_stream_arn else { return Ok(arns) };
            request = json!({"TableName": table, "ExclusiveStartStreamArn": last});
        }
    }

    pub(super) async fn iterator(
        &self,
        shard_id: &str,
        start: IteratorType<'_>,
    ) -> Result<String, CallError> {
        let request = self.iterator_request(shard_id, start);
        Ok(self.call_once::<IteratorAnswer>("GetShardIterator", &request).await?.shard_iterator)
    }

    /// Returns an iterator at LATEST. Unlike [`Self::iterator`], it retries.
    pub(super) async fn latest_iterator(&self, shard_id: &str) -> Result<String, CallError> {
        let request = self.iterator_request(shard_id, IteratorType::Latest);
        Ok(self.call::<IteratorAnswer>("GetShardIterator", &request).await?.shard_iterator)
    }

    fn iterator_request(&self, shard_id: &str, start: IteratorType<'_>) -> Value {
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
        request
    }

    pub(super) async fn records(&self, iterator: &str, may_wait: bool) -> Result<Page, CallError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            #[serde(default)]
            records: Vec<Box<RawValue>>,
            next_shard_iterator: Option<String>,
            stator_retention_seconds: Option<u64>,
            #[serde(default)]
            stator_created_micros: Vec<i64>,
        }
        let wait = if may_wait { WAIT_MILLIS } else { 0 };
        let request = json!({"ShardIterator": iterator, "Limit": 1_000, "StatorWaitMillis": wait});
        let answer: Answer = self.call_once("GetRecords", &request).await?;
        let retention = answer.stator_retention_seconds.map(Duration::from_secs);
        self.learn(|known| (known.has_sent_page, known.retention) = (true, retention));
        let mut micros = answer.stator_created_micros.into_iter();
        let timed = |json| {
            let exact_time = micros.next().and_then(|it| Timestamp::from_microsecond(it).ok());
            Some(Record { exact_time, ..record(json)? })
        };
        let records: Option<_> = answer.records.into_iter().map(timed).collect();
        Ok(Page {
            records: records.ok_or_else(|| self.invalid("GetRecords"))?,
            next_iterator: answer.next_shard_iterator,
            has_waited: answer.stator_retention_seconds.is_some(),
        })
    }

    fn learn(&self, change: impl FnOnce(&mut Known)) {
        change(&mut self.known.lock());
    }

    /// Retries what the client retries, and also the LimitExceededException with which Amazon throttles streams.
    async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, CallError> {
        let (mut pause, deadline) = (Pause::default(), Instant::now() + THROTTLING_TIMEOUT);
        loop {
            match self.client.read(operation, request).await {
                Err(error)
                    if error.has_code(ErrorCode::LimitExceededException)
                        && Instant::now() < deadline => {}
                outcome => return outcome,
            }
            pause.wait().await;
        }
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

/// Returns when a stream was enabled. The last part of its ARN is that time.
pub(super) fn enabled_at(stream_arn: &str) -> Option<Timestamp> {
    timestamp(&stream_arn.rsplit('/').next()?.into())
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
        exact_time: None,
        keys,
        json,
    })
}

/// Seconds since 1970. Some emulators send a date and time in UTC instead.
pub(super) fn timestamp(value: &Value) -> Option<Timestamp> {
    if let Some(text) = value.as_str() {
        return text.parse().or_else(|_| format!("{text}Z").parse()).ok();
    }
    Timestamp::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(value.as_f64()?).ok()?).ok()
}
