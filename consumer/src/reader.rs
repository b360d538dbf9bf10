//! The interface of the stream reader.
#![allow(unused, clippy::all, clippy::todo, reason = "placeholder")]

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use stator_client::Client;
use stator_kit::task::TaskOwner;
use tokio_util::sync::CancellationToken;

use crate::state::StateTable;

/// Where a consumer without checkpoints begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    TrimHorizon,
    Latest,
    /// Skips the records that were created before this second.
    At(Timestamp),
}

/// What to do when records have left the stream unread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExpiry {
    /// Records it in [`Status::expired`], and goes on at the oldest record.
    Report,
    /// [`Reader::run`] fails with [`RecordsExpired`].
    Fail,
}

#[derive(Debug, thiserror::Error)]
#[error("records of shard {shard_id} expired before they were read")]
pub struct RecordsExpired {
    pub shard_id: String,
}

/// One worker of a consumer.
pub struct Reader {
    /// The endpoint of DynamoDB Streams.
    pub streams: Arc<Client>,
    pub table: String,
    pub stream_arn: String,
    /// The reader owns the entries `control`, `status`, `shard/…` and `worker/…`.
    pub state: StateTable,
    pub start: Start,
    pub on_expiry: OnExpiry,
    pub tasks: TaskOwner,
    /// The reader publishes the status of the whole consumer here, about every two seconds. The first value follows once all
    /// shards have their starting positions.
    pub status: tokio::sync::watch::Sender<Option<Status>>,
}

/// What a consumer does with the records of a shard.
pub trait Processor: Send + Sync + 'static {
    /// Processes records until [`Shard::next`] returns `None` and all of them are done. Only then may it return `Ok`: the shard's
    /// children start after that.
    ///
    /// The reader drops the future when the worker loses the shard, pauses or stops. After an error it records the message,
    /// waits, and calls again from the last checkpoint.
    fn process(&self, shard: &mut Shard) -> impl Future<Output = Result<()>> + Send;
}

impl Reader {
    /// Runs until `stop` is cancelled, or until the stream is disabled and has been read to its end. Then releases its shards.
    /// Outages are retried without limit.
    ///
    /// # Errors
    /// The start fails, the checkpoints belong to another stream, the stream no longer exists, or [`RecordsExpired`].
    pub async fn run(
        self,
        processor: Arc<impl Processor>,
        stop: CancellationToken,
    ) -> Result<Ended> {
        todo!()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    Stopped,
    StreamEnded,
}

#[derive(Clone, Debug)]
pub struct Record {
    pub sequence_number: String,
    /// `ApproximateCreationDateTime`.
    pub created: Timestamp,
    /// The member `dynamodb.Keys`.
    pub keys: Box<RawValue>,
    /// The whole record, as GetRecords sent it.
    pub json: Box<RawValue>,
}

/// A shard that this worker holds.
pub struct Shard {}

/// What a processor saves.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    /// All records up to this one are done. `None` leaves the position as it is.
    pub sequence_number: Option<String>,
    /// Added to [`Status::counts`].
    pub counts: BTreeMap<&'static str, u64>,
    /// Replaces what [`Shard::saved_state`] returns.
    pub state: Option<Value>,
}

/// Saves the progress of a shard. It can be used while [`Shard::next`] waits.
#[derive(Clone)]
pub struct Progress {}

impl Shard {
    #[must_use]
    pub fn id(&self) -> &str {
        todo!()
    }

    /// The state of the last checkpoint.
    #[must_use]
    pub fn saved_state(&self) -> Option<Value> {
        todo!()
    }

    #[must_use]
    pub fn progress(&self) -> Progress {
        todo!()
    }

    /// Waits for the next 1 to 1,000 records. Returns `None` at the end of a closed shard.
    ///
    /// # Errors
    /// The stream cannot be read. Pass the error on.
    ///
    /// # Cancel safety
    /// No record is lost by dropping the future.
    pub async fn next(&mut self) -> Result<Option<Vec<Record>>> {
        todo!()
    }
}

impl Progress {
    /// Returns at once. The reader writes the newest checkpoint in the background, within about 100 ms, and when it stops.
    /// It also clears what [`Self::blocked`] reported.
    pub fn checkpoint(&self, checkpoint: Checkpoint) {
        todo!()
    }

    /// Reports a failed attempt at the batch that begins with `sequence_number`. It also becomes [`Status::last_error`].
    pub fn blocked(&self, sequence_number: &str, attempts: u64, message: &str) {
        todo!()
    }
}

/// The entry `status`. The operator and the console read it too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    pub table: String,
    pub stream_arn: String,
    /// A worker writes the entry at least every 10 seconds.
    pub updated_at: Timestamp,
    pub paused: bool,
    pub workers: u32,
    /// The shards that have not been read to their end.
    pub shards: u32,
    /// The age of the oldest record that is not done; 0 if there is none. `None` while a shard has no worker or has not been read.
    pub lag_millis: Option<u64>,
    /// All records that were in the stream at this time, by the workers' clocks, are done.
    pub caught_up_at: Option<Timestamp>,
    pub counts: BTreeMap<String, u64>,
    pub expired: Option<Expired>,
    pub last_error: Option<LastError>,
    pub blocked: Vec<Blocked>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Expired {
    /// How often a shard has lost unread records.
    pub times: u64,
    pub last_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastError {
    pub at: Timestamp,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Blocked {
    pub shard_id: String,
    pub sequence_number: String,
    pub attempts: u64,
    pub since: Timestamp,
    pub message: String,
}

/// Workers follow within about two seconds. Works before the first worker has started, too.
///
/// # Errors
/// The state table cannot be used.
pub async fn set_paused(state: &StateTable, paused: bool) -> Result<()> {
    todo!()
}

/// Makes the workers read the stream again from `from`. It also accepts a new stream of the table, and clears [`Status::expired`].
/// A call with the same `id` as the last one does nothing.
///
/// # Errors
/// The state table cannot be used.
pub async fn replay(state: &StateTable, from: Timestamp, id: &str) -> Result<()> {
    todo!()
}

/// The last status that a worker wrote.
///
/// # Errors
/// The state table cannot be used.
pub async fn status(state: &StateTable) -> Result<Option<Status>> {
    todo!()
}

/// Deletes all entries of the consumer.
///
/// # Errors
/// The state table cannot be used.
pub async fn forget(state: &StateTable) -> Result<()> {
    todo!()
}
