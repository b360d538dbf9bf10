//! The calls of DynamoDB Streams and their pace, for every reader of a stream: triggers, migrations and the coherent cache.

mod pace;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use stator_model::ErrorCode;
use tokio::time::{Instant, sleep_until};

pub use self::pace::{EMPTY_PAGES_MAX, POLL_EVERY, Pace, Place};
use crate::{CallError, Client, Pause};

/// How long Amazon DynamoDB keeps records. It applies unless the endpoint reports its own retention, as Stator does.
const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// Stator holds a GetRecords this long if there is no record. Other endpoints ignore the member.
const WAIT_MILLIS: u64 = 2_000;
/// Amazon allows ten calls of DescribeStream a second. All workers of a consumer together take half of that.
const DESCRIBE_EVERY: Duration = Duration::from_millis(200);
/// How long a call outside a cursor is retried while the endpoint throttles it.
const THROTTLING_TIMEOUT: Duration = Duration::from_secs(120);

/// The body of a successful answer, once it has arrived.
pub type Answering<'a> = Pin<Box<dyn Future<Output = Result<Bytes, CallError>> + Send + 'a>>;

/// Sends signed calls to an endpoint of DynamoDB Streams.
pub trait Endpoint: Send + Sync + 'static {
    /// Returns what messages call the endpoint.
    fn name(&self) -> &str;

    /// Returns the time of the caller's wall clock.
    fn now(&self) -> SystemTime;

    /// Sends a call once.
    fn send<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a>;

    /// Sends a call, and retries failures that may pass.
    fn send_with_retries<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a>;
}

impl Endpoint for Client {
    fn name(&self) -> &str {
        &self.name
    }

    fn now(&self) -> SystemTime {
        self.clock.now()
    }

    fn send<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a> {
        Box::pin(self.call_once(operation, body))
    }

    fn send_with_retries<'a>(&'a self, operation: &'a str, body: Bytes) -> Answering<'a> {
        Box::pin(self.call(operation, body.to_vec()))
    }
}

/// One record of a stream.
#[derive(Clone, Debug)]
pub struct Record {
    /// The record's position in its shard: a decimal number that grows.
    pub sequence_number: String,
    /// `ApproximateCreationDateTime`.
    pub created: Timestamp,
    /// The same time in microseconds, if the endpoint tells it.
    pub exact_time: Option<Timestamp>,
    /// The member `dynamodb.Keys`.
    pub keys: Box<RawValue>,
    /// The whole record, as GetRecords sent it.
    pub json: Box<RawValue>,
}

/// One stream at an endpoint.
pub struct Stream {
    client: Arc<dyn Endpoint>,
    /// The stream's ARN.
    pub arn: String,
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

/// What DescribeStream says, over all its pages.
pub struct Description {
    /// Whether the stream gets no more records.
    pub is_disabled: bool,
    /// When the stream was created.
    pub created: Option<Timestamp>,
    /// The listed shards.
    pub shards: Vec<ShardDescription>,
    /// The number of calls that it took.
    pub pages: usize,
}

/// A shard as DescribeStream lists it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ShardDescription {
    /// `ShardId`.
    pub shard_id: String,
    /// `ParentShardId`.
    pub parent_shard_id: Option<String>,
    /// `SequenceNumberRange`.
    #[serde(default)]
    pub sequence_number_range: Range,
}

/// The sequence numbers of a shard.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Range {
    /// The first one.
    pub starting_sequence_number: Option<String>,
    /// The last one. `None` while the shard is open.
    pub ending_sequence_number: Option<String>,
}

/// Where an iterator begins.
#[derive(Clone, Copy)]
pub enum IteratorType<'a> {
    /// At the oldest record.
    TrimHorizon,
    /// After the newest record.
    Latest,
    /// At the record with this sequence number.
    At(&'a str),
    /// After the record with this sequence number.
    After(&'a str),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct IteratorAnswer {
    shard_iterator: String,
}

/// An answer to GetRecords.
pub struct Page {
    /// The records, in the order of the shard.
    pub records: Vec<Record>,
    /// `None` at the end of a closed shard.
    pub next_iterator: Option<String>,
    /// The endpoint has waited for records, so an empty page is the tip of the shard.
    pub has_waited: bool,
}

impl ShardDescription {
    /// Whether the shard gets no more records.
    pub fn is_closed(&self) -> bool {
        self.sequence_number_range.ending_sequence_number.is_some()
    }
}

impl Stream {
    /// `retention` holds unless the endpoint reports its own. `None` means Amazon's 24 hours.
    pub fn new(client: &Arc<impl Endpoint>, arn: &str, retention: Option<Duration>) -> Self {
        Self {
            client: Arc::clone(client) as Arc<dyn Endpoint>,
            arn: arn.to_owned(),
            assumed_retention: retention.unwrap_or(RETENTION),
            known: Mutex::default(),
            next_description: Mutex::new(Instant::now()),
        }
    }

    /// Returns the time of the reader's wall clock.
    pub fn now(&self) -> Timestamp {
        Timestamp::try_from(self.client.now()).unwrap_or(Timestamp::MAX)
    }

    /// Stator tells its own with each page.
    pub fn retention(&self) -> Duration {
        self.known.lock().retention.unwrap_or(self.assumed_retention)
    }

    /// Returns the retention once a page has told it. If none has, reads one of `shard_id`.
    pub async fn learn_retention(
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
    pub fn has_exact_tips(&self) -> bool {
        self.known.lock().retention.is_some()
    }

    /// When the stream was created, by its last description.
    pub fn created(&self) -> Option<Timestamp> {
        self.known.lock().created
    }

    /// Returns all shards, or the children of `parent`. All `workers` share the rate limit of DescribeStream.
    pub async fn describe(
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
    pub async fn siblings(&self, table: &str) -> Result<Vec<String>, CallError> {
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

    /// Returns an iterator. It makes one attempt.
    pub async fn iterator(
        &self,
        shard_id: &str,
        start: IteratorType<'_>,
    ) -> Result<String, CallError> {
        let request = self.iterator_request(shard_id, start);
        Ok(self.call_once::<IteratorAnswer>("GetShardIterator", &request).await?.shard_iterator)
    }

    /// Returns an iterator at LATEST. Unlike [`Self::iterator`], it retries.
    pub async fn latest_iterator(&self, shard_id: &str) -> Result<String, CallError> {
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

    /// Reads one page. With `may_wait`, Stator holds the call until there is a record.
    pub async fn records(&self, iterator: &str, may_wait: bool) -> Result<Page, CallError> {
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
            match self.client.send_with_retries(operation, request.to_string().into()).await {
                Err(error)
                    if error.has_code(ErrorCode::LimitExceededException)
                        && Instant::now() < deadline => {}
                answer => {
                    return serde_json::from_slice(&answer?).map_err(|_| self.invalid(operation));
                }
            }
            pause.wait().await;
        }
    }

    async fn call_once<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, CallError> {
        let answer = self.client.send(operation, request.to_string().into()).await?;
        serde_json::from_slice(&answer).map_err(|_| self.invalid(operation))
    }

    fn invalid(&self, operation: &str) -> CallError {
        CallError::Declined(format!("{} sent an invalid answer to {operation}", self.client.name()))
    }
}

/// Returns the table's name in the ARN of a stream.
pub fn table_of(stream_arn: &str) -> Option<&str> {
    stream_arn.split('/').nth(1)
}

/// Returns when a stream was enabled. The last part of its ARN is that time.
pub fn enabled_at(stream_arn: &str) -> Option<Timestamp> {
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
pub fn timestamp(value: &Value) -> Option<Timestamp> {
    if let Some(text) = value.as_str() {
        return text.parse().or_else(|_| format!("{text}Z").parse()).ok();
    }
    Timestamp::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(value.as_f64()?).ok()?).ok()
}
