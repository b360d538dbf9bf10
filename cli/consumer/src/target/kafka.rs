//! A Kafka producer for one topic.
//!
//! The key of a message is the key of its item, so an item stays in one partition. A delivery has at most one batch in flight for
//! each partition, and waits until all in-sync replicas have it. The producer is not idempotent: a retry may repeat messages,
//! and a broker may append a request that has timed out after later ones.

mod cluster;
mod connection;
mod messages;
mod response;
mod sasl;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::records::NO_TIMESTAMP;
use stator_kit::task::TaskOwner;
use tokio::sync::Semaphore;
use tracing::warn;

use self::cluster::Cluster;
use self::messages::{Message, Request};
use super::change::{item_key, without_payload};
use super::{Failure, KafkaConfig, Source};
use crate::reader::Record;

/// Below the default of `message.max.bytes`, which is 1 MiB.
const REQUEST_BYTES_MAX: usize = 1_000_000;
/// Each has at most one connection to each broker.
const DELIVERIES_MAX: usize = 32;
/// The pauses between attempts. They cover a change of leader; for longer outages the trigger retries the whole batch.
const PAUSES_MILLIS: [u64; 4] = [50, 150, 400, 1_000];

pub(super) struct Kafka {
    cluster: Cluster,
    source: Source,
    deliveries: Semaphore,
    /// It shrinks when the topic turns out to have a lower limit.
    request_bytes_max: AtomicUsize,
}

impl Kafka {
    pub(super) async fn open(
        config: &KafkaConfig,
        source: Source,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        ensure!(
            (1..=249).contains(&config.topic.len()) && config.topic.chars().all(is_legal),
            "Topic must have 1 to 249 letters, digits, '.', '_' or '-'"
        );
        Ok(Self {
            cluster: Cluster::open(config, tasks).await?,
            source,
            deliveries: Semaphore::new(DELIVERIES_MAX),
            request_bytes_max: AtomicUsize::new(REQUEST_BYTES_MAX),
        })
    }

    pub(super) async fn deliver(&self, records: &[Record]) -> Result<(), Failure> {
        let message = |record: &Record| {
            let value = Bytes::copy_from_slice(record.json.get().as_bytes());
            Ok(Message::new(item_key(record)?.into(), value, record.created.as_millisecond()))
        };
        let messages = records.iter().map(message).collect::<Result<_, Failure>>()?;
        self.send(messages).await
    }

    /// A message that is too large loses its records, or it would block the shard for good. It still has their sequence numbers.
    pub(super) async fn deliver_failure(
        &self,
        shard_id: &str,
        message: Bytes,
    ) -> Result<(), Failure> {
        let send =
            |value| self.send(vec![Message::new(shard_id.to_owned().into(), value, NO_TIMESTAMP)]);
        let outcome = send(message.clone()).await;
        if let Err(Failure::Rejected(error)) = &outcome
            && let Some(summary) = without_payload(&message)
        {
            warn!(shard = shard_id, error, "sending a failure message without its payload");
            return send(summary).await;
        }
        outcome
    }

    async fn send(&self, mut pending: Vec<Message>) -> Result<(), Failure> {
        let _permit = self.deliveries.acquire().await;
        let mut pauses = PAUSES_MILLIS.iter();
        while !pending.is_empty() {
            match self.round(&mut pending).await {
                Ok(()) => pauses = PAUSES_MILLIS.iter(),
                Err(failure @ Failure::Rejected(_)) => return Err(failure),
                Err(failure) => {
                    self.cluster.invalidate();
                    let pause = pauses.next().ok_or(failure)?;
                    tokio::time::sleep(Duration::from_millis(*pause)).await;
                }
            }
        }
        Ok(())
    }

    /// Sends one request to each leader, and removes the messages that were written.
    async fn round(&self, pending: &mut Vec<Message>) -> Result<(), Failure> {
        let leaders = self.cluster.leaders().await.map_err(|error| unavailable(&error))?;
        let bytes_max = self.request_bytes_max.load(Ordering::Relaxed);
        let requests =
            messages::plan(pending, &leaders, bytes_max).map_err(|error| unavailable(&error))?;
        let mut written = vec![false; pending.len()];
        let mut outcome = Ok(());
        let calls =
            requests.iter().map(|request| self.cluster.produce(request, &self.source.table));
        let answers = join_all(calls.collect::<Vec<_>>()).await;
        for (request, answer) in requests.iter().zip(answers) {
            let result = match answer {
                Ok(codes) => self.settle(request, &codes, &mut written),
                Err(error) => Err(unavailable(&error)),
            };
            outcome = outcome.and(result);
        }
        let mut written = written.into_iter();
        pending.retain(|_| written.next() != Some(true));
        outcome
    }

    /// `codes` has the error code of each partition.
    fn settle(
        &self,
        request: &Request<'_>,
        codes: &[(i32, i16)],
        written: &mut [bool],
    ) -> Result<(), Failure> {
        use ResponseError::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
        let mut outcome = Ok(());
        for (partition, batch) in &request.batches {
            let code = codes.iter().find(|(answered, _)| answered == partition);
            let code = code.map_or(ResponseError::UnknownServerError.code(), |(_, code)| *code);
            let describe = |error: ResponseError| {
                format!("Kafka answers {error} for partition {partition} of the topic")
            };
            match ResponseError::try_from_code(code) {
                None => {
                    for (at, _) in batch {
                        if let Some(is_written) = written.get_mut(*at) {
                            *is_written = true;
                        }
                    }
                }
                Some(MessageTooLarge | RecordListTooLarge) if batch.len() > 1 => {
                    let bytes: usize = batch.iter().map(|(_, message)| message.size_bytes()).sum();
                    self.request_bytes_max.fetch_min(bytes / 2, Ordering::Relaxed);
                }
                Some(
                    error @ (MessageTooLarge | RecordListTooLarge | InvalidRecord
                    | InvalidTimestamp),
                ) => outcome = Err(Failure::Rejected(describe(error))),
                // A missing permission is among them: giving up records would not mend it.
                Some(error) if outcome.is_ok() => {
                    outcome = Err(Failure::Unavailable(describe(error)))
                }
                Some(_) => {}
            }
        }
        outcome
    }
}

fn unavailable(error: &anyhow::Error) -> Failure {
    Failure::Unavailable(format!("{error:#}"))
}

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;
