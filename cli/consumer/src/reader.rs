//! Shares the shards of a stream among workers, and reads each in order, parents before children (ADR 0045).
//!
//! - `entries`: what the workers keep in the state table.
//! - `plan`, `shards`, `status`: pure decisions on these entries.
//! - `standby`: keeps workers with different settings from sharing the shards.
//! - `succession`: chooses the stream, after the table has got a new one or has been replaced.
//! - `worker`: the round of one worker: heartbeat, discovery of shards, leases, status.
//! - `lease`: runs a [`Processor`] on one shard, and saves its checkpoints.
//! - `cursor`: reads one shard, and notices expired records.
//! - `budget`: bounds the memory of all shards of a worker together.
//! - `excerpt`: reads the records of a blocked batch for a user.

mod budget;
mod control;
mod cursor;
mod entries;
mod excerpt;
mod lease;
mod plan;
mod progress;
mod shards;
mod standby;
mod status;
mod succession;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use stator_client::streams::Record;
use stator_client::{Client, streams};
use stator_kit::task::TaskOwner;
use tokio_util::sync::CancellationToken;

pub use self::budget::{Budget, Share};
pub use self::control::{
    OLDEST, acknowledge, forget, replay, report_without_stream, set_paused, skip, status,
};
pub use self::excerpt::Excerpt;
pub(crate) use self::progress::LAG_AGE_MAX;
pub use self::progress::{Checkpoint, Progress};
pub use self::standby::Fingerprint;
pub use self::status::{
    Blocked, BlockedBatch, DISCARDED, Expired, Gap, LastError, Standby, Status,
};
pub use self::succession::{Wanted, select_stream};
use crate::state::StateTable;

/// Where a consumer without checkpoints begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// Begins at the oldest record that the stream still has.
    TrimHorizon,
    /// Skips the records that the stream already has.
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

/// The error for records that left the stream before the consumer read them.
#[derive(Debug, thiserror::Error)]
#[error("records of shard {shard_id} expired before they were read")]
pub struct RecordsExpired {
    /// The shard that lost the records.
    pub shard_id: String,
}

/// One worker of a consumer.
pub struct Reader {
    /// The endpoint of DynamoDB Streams.
    pub streams: Arc<Client>,
    /// The name of the table whose stream is read.
    pub table: String,
    /// The `TableId` of that table, if it is known. New checkpoints are bound to it.
    pub table_id: Option<String>,
    /// The stream to read.
    pub stream_arn: String,
    /// How long the stream keeps records, unless the endpoint reports that itself. `None` means Amazon's 24 hours.
    pub retention: Option<Duration>,
    /// The reader owns the entries `control`, `discarded`, `gap`, `settings`, `status`, `shard/…`, `skip/…` and `worker/…`.
    pub state: StateTable,
    /// Where the consumer begins if it has no checkpoints.
    pub start: Start,
    /// The settings that all workers with shards must have in common.
    pub settings: Fingerprint,
    /// What the reader does when records have expired unread.
    pub on_expiry: OnExpiry,
    /// Owns the tasks that the reader starts.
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

    /// Returns the budget within which the shards read. With `None` each reads on its own, and none waits for another.
    fn budget(&self) -> Option<Budget> {
        None
    }
}

impl Reader {
    /// Runs until `stop` is cancelled, or until the stream is disabled and has been read to its end. Then releases its shards.
    /// Outages are retried without limit.
    ///
    /// # Errors
    /// The start fails, the stream no longer exists, or [`RecordsExpired`].
    pub async fn run(
        self,
        processor: Arc<impl Processor>,
        stop: CancellationToken,
    ) -> Result<Ended> {
        Box::pin(worker::run(self, processor, stop)).await
    }
}

/// Why [`Reader::run`] has returned without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The caller cancelled the token `stop`.
    Stopped,
    /// The stream is disabled, and all its shards have been read to their end.
    StreamEnded,
    /// The checkpoints belong to another stream. [`select_stream`] returns it.
    OtherStream,
}

/// A shard that this worker holds.
pub struct Shard {
    id: String,
    is_inherited: bool,
    start: Start,
    progress: Progress,
    /// The mutex only makes the shard `Sync`.
    pages: Mutex<BoxStream<'static, Result<Vec<Record>>>>,
}

impl Shard {
    /// Returns the `ShardId` that DynamoDB Streams has given the shard.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether the previous owner of the shard died. Its last call of the target may still be running.
    #[must_use]
    pub fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    /// Returns a number that grows with each replay and each new stream. Within an epoch, the consumer gets every record after [`Self::start`].
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.progress.lease().epoch
    }

    /// Returns where the epoch begins.
    #[must_use]
    pub fn start(&self) -> Start {
        self.start
    }

    /// The state of the last checkpoint.
    #[must_use]
    pub fn saved_state(&self) -> Option<Value> {
        self.progress.lease().state
    }

    /// Returns the handle through which a processor sets checkpoints and reports failures.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Waits for the next 1 to 1,000 records. Returns `None` at the end of a closed shard. Outages are retried without limit.
    ///
    /// # Errors
    /// [`RecordsExpired`]. Pass the error on.
    ///
    /// # Cancel safety
    /// No record is lost by dropping the future.
    pub async fn next(&mut self) -> Result<Option<Vec<Record>>> {
        self.pages.get_mut().next().await.transpose()
    }
}
