//! Where a trigger delivers records: an HTTP service, a receiver of CloudEvents, a Kafka topic, Kinesis, Firehose, or files.
//!
//! A target has stored or handled a whole batch when [`Target::deliver`] succeeds. After a failure it may have any part of it.

mod change;
mod cloud_events;
mod config;
mod emulator;
mod endpoint;
mod files;
mod function;
mod kafka;
mod kinesis;
mod parquet;
mod secret;
mod store;
#[cfg(test)]
mod testing;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use stator_kit::task::TaskOwner;

pub(crate) use self::change::fingerprint;
use self::cloud_events::CloudEvents;
pub use self::config::{FilesConfig, HttpConfig, KafkaConfig, KinesisConfig, TargetConfig};
use self::endpoint::Endpoint;
use self::files::Files;
use self::function::Function;
use self::kafka::Kafka;
use self::kinesis::{Api, Kinesis};
use self::parquet::Parquet;
pub use self::parquet::parquet_notes;
pub use self::store::Store;
use crate::reader::{Record, Shard};
use crate::state::StateTable;

/// Where the records come from.
#[derive(Clone, Debug)]
pub struct Source {
    /// The name of the trigger.
    pub trigger: String,
    /// The name of the table that changed.
    pub table: String,
    /// The ARN of the table's stream.
    pub stream_arn: String,
    /// The Region of the table.
    pub region: String,
    /// The TTL attribute of a global table. Only it identifies the expiries that another Region has made.
    pub ttl_attribute: Option<String>,
}

/// Records of one shard, in their order.
pub struct Batch<'a> {
    /// The shard that the records come from.
    pub shard_id: &'a str,
    /// The [`Shard::epoch`] in which they were read.
    pub epoch: u64,
    /// Empty in the final call of a tumbling window.
    pub records: &'a [Record],
    /// Lambda's event. Only [`TargetConfig::Http`] sends it.
    pub event: Bytes,
}

/// The messages have no secret and no value of an item.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The target got the batch, and failed. It counts as an attempt.
    #[error("{0}")]
    Rejected(String),
    /// The target gave no answer of its own. It may be down behind a proxy, or a record may crash it or make it hang.
    /// [`Target::probe`] tells these apart.
    #[error("{0}")]
    Unanswered(String),
    /// The records are not at fault. Retry without counting or bisecting.
    #[error("{0}")]
    Unavailable(String),
}

/// The failure of a delivery.
#[derive(Debug)]
pub struct Undelivered {
    /// The record that failed, if the target takes records one by one. It has all records before this index.
    pub index: Option<usize>,
    /// What went wrong.
    pub failure: Failure,
}

impl From<Failure> for Undelivered {
    fn from(failure: Failure) -> Self {
        Self { index: None, failure }
    }
}

/// Deliveries may run concurrently, and may be dropped at any time.
pub struct Target(Kind);

enum Kind {
    Http(Function),
    CloudEvents(CloudEvents),
    Kafka(Kafka),
    Kinesis(Kinesis),
    Files(Files),
    Parquet(Box<Parquet>),
}

impl Target {
    /// Connects to nothing yet. Tasks of `tasks` follow the changes of the folders.
    ///
    /// # Errors
    /// The configuration or one of its folders cannot be used.
    pub async fn open(config: &TargetConfig, source: Source, tasks: &TaskOwner) -> Result<Self> {
        let kind = match config {
            TargetConfig::Http(config) => {
                Kind::Http(Function::open(config, tasks).await.context("Http target")?)
            }
            TargetConfig::CloudEvents(config) => {
                let endpoint = Endpoint::open(config, tasks).await.context("CloudEvents target")?;
                Kind::CloudEvents(CloudEvents { endpoint, source })
            }
            TargetConfig::Kafka(config) => {
                Kind::Kafka(Kafka::open(config, source, tasks).await.context("Kafka target")?)
            }
            TargetConfig::Kinesis(config) => {
                let stream = Kinesis::open(Api::Kinesis, config, source, tasks);
                Kind::Kinesis(Box::pin(stream).await.context("Kinesis target")?)
            }
            TargetConfig::Firehose(config) => {
                let stream = Kinesis::open(Api::Firehose, config, source, tasks);
                Kind::Kinesis(Box::pin(stream).await.context("Firehose target")?)
            }
            TargetConfig::Files(config) => {
                Kind::Files(Files::open(config, source, tasks).await.context("Files target")?)
            }
        };
        Ok(Self(kind))
    }

    /// As [`Self::open`], for a target that keeps a copy of the table as Parquet files. It saves its progress in `state`.
    ///
    /// # Errors
    /// The configuration cannot be used, or the table's stream has no new images.
    pub async fn open_parquet(
        config: &FilesConfig,
        source: Source,
        state: StateTable,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        Ok(Self(Kind::Parquet(
            Parquet::open(config, source, state, tasks).await.context("Files target")?.into(),
        )))
    }

    /// Prepares the target for the records of `shard`. For Parquet files, that can include copying the table.
    ///
    /// # Errors
    /// The store or the database fails. The next call continues.
    pub async fn prepare(&self, shard: &Shard) -> Result<()> {
        match &self.0 {
            Kind::Parquet(files) => Box::pin(files.prepare(shard)).await,
            _ => Ok(()),
        }
    }

    /// Returns the body of a function's answer. That of other targets is empty.
    ///
    /// # Errors
    /// [`Undelivered`].
    pub async fn deliver(&self, batch: Batch<'_>) -> Result<Bytes, Undelivered> {
        match &self.0 {
            Kind::Http(function) => return Ok(function.invoke(batch.event).await?),
            Kind::CloudEvents(receiver) => receiver.deliver(batch.records).await?,
            Kind::Kafka(topic) => Box::pin(topic.deliver(batch.records)).await?,
            Kind::Kinesis(stream) => Box::pin(stream.deliver(batch.records)).await?,
            Kind::Files(files) => files.deliver(batch.shard_id, batch.records).await?,
            Kind::Parquet(files) => Box::pin(files.deliver(&batch))
                .await
                .map_err(|error| Failure::Unavailable(format!("{error:#}")))?,
        }
        Ok(Bytes::new())
    }

    /// Returns whether the target is up: it gets a batch without records, and may accept or reject it.
    ///
    /// The probe is a POST like a delivery, because a proxy may answer other methods itself. `event` is the one for a function.
    ///
    /// # Errors
    /// The target itself has not answered.
    pub async fn probe(&self, event: Bytes) -> Result<(), String> {
        let outcome = match &self.0 {
            Kind::Http(function) => function.invoke(event).await.map(drop),
            Kind::CloudEvents(receiver) => receiver.deliver_empty_batch().await,
            Kind::Kafka(_) | Kind::Kinesis(_) | Kind::Files(_) | Kind::Parquet(_) => Ok(()),
        };
        match outcome {
            Ok(()) | Err(Failure::Rejected(_)) => Ok(()),
            Err(Failure::Unanswered(message) | Failure::Unavailable(message)) => Err(message),
        }
    }

    /// Reports that a worker has died, perhaps during a call. Lambda's emulator then gets no call for the time of one.
    pub fn note_abandoned_call(&self) {
        if let Kind::Http(function) = &self.0 {
            function.note_abandoned_call();
        }
    }

    /// Starts no more calls of Lambda's emulator, and waits until it is free. For other targets it returns at once.
    pub async fn finish_calls(&self) {
        if let Kind::Http(function) = &self.0 {
            function.finish_calls().await;
        }
    }

    /// `message` is the JSON that describes a batch that was given up.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn deliver_failure(&self, shard_id: &str, message: Bytes) -> Result<(), Failure> {
        match &self.0 {
            Kind::Http(function) => function.invoke(message).await.map(drop),
            Kind::CloudEvents(receiver) => receiver.deliver_failure(shard_id, &message).await,
            Kind::Kafka(topic) => Box::pin(topic.deliver_failure(shard_id, message)).await,
            Kind::Kinesis(stream) => Box::pin(stream.deliver_failure(shard_id, message)).await,
            Kind::Files(files) => files.deliver_failure(shard_id, message).await,
            Kind::Parquet(_) => {
                Err(Failure::Unavailable("Parquet files take no failures".to_owned()))
            }
        }
    }
}
