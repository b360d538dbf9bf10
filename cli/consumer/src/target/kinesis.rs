//! A producer for a Kinesis data stream or a Firehose stream. It sends the records that DynamoDB sends to Kinesis ([`record`]).
//!
//! Kinesis may store the records of one call in any order, and may fail any of them. So a call has at most one change of each item,
//! and the next change waits until Kinesis has that one. Firehose keeps no order, so its calls are filled without that rule.
//! A retry may repeat records.

mod record;
mod service;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use stator_kit::task::TaskOwner;
use tracing::warn;

use self::record::Precision;
pub(super) use self::service::Api;
use self::service::{Entry, RECORD_BYTES_MAX, Service};
use super::change::{fingerprint, item_key, without_payload};
use super::{Failure, KinesisConfig, Source};
use crate::reader::Record;

/// The limits of a call that both services allow.
const CALL_RECORDS_MAX: usize = 500;
const CALL_BYTES_MAX: usize = 4_000_000;
/// The pauses after calls that had failed records. If no record of so many calls arrives, the trigger retries the whole batch.
const PAUSES_MILLIS: [u64; 4] = [50, 150, 400, 1_000];

pub(super) struct Kinesis {
    service: Service,
    source: Source,
    precision: Precision,
}

impl Kinesis {
    pub(super) async fn open(
        api: Api,
        config: &KinesisConfig,
        source: Source,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let precision =
            Precision::named(config.approximate_creation_date_time_precision.as_deref())?;
        Ok(Self { service: Service::open(api, config, tasks).await?, source, precision })
    }

    pub(super) async fn deliver(&self, records: &[Record]) -> Result<(), Failure> {
        let entry = |record: &Record| {
            let key = fingerprint([self.source.table.as_bytes(), item_key(record)?.as_bytes()]);
            let data = record::data(record, &self.source, self.precision)?;
            Ok(Entry { partition_key: key.to_ascii_uppercase(), data })
        };
        self.send(records.iter().map(entry).collect::<Result<_, Failure>>()?).await
    }

    /// A message that is too large loses its records, or it would block the shard for good. It still has their sequence numbers.
    pub(super) async fn deliver_failure(
        &self,
        shard_id: &str,
        mut data: Bytes,
    ) -> Result<(), Failure> {
        if data.len() > RECORD_BYTES_MAX
            && let Some(summary) = without_payload(&data)
        {
            warn!(shard = shard_id, "sending a failure message without its payload");
            data = summary;
        }
        self.send(vec![Entry { partition_key: shard_id.to_owned(), data }]).await
    }

    async fn send(&self, mut pending: Vec<Entry>) -> Result<(), Failure> {
        let mut pauses = PAUSES_MILLIS.iter();
        while !pending.is_empty() {
            let positions = next_call(&pending, self.service.api == Api::Kinesis);
            let entries = Vec::from_iter(positions.iter().filter_map(|at| pending.get(*at)));
            let outcomes = self.service.put(&entries).await?;
            let stored = positions.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
            let stored = BTreeSet::from_iter(stored.map(|(at, _)| *at));
            let mut all = 0..;
            pending.retain(|_| all.next().is_some_and(|at| !stored.contains(&at)));
            if !stored.is_empty() {
                pauses = PAUSES_MILLIS.iter();
            }
            if let Some(failure) = outcomes.into_iter().find_map(Result::err) {
                tokio::time::sleep(Duration::from_millis(*pauses.next().ok_or(failure)?)).await;
            }
        }
        Ok(())
    }
}

/// Returns the positions of the entries for the next call. An entry that the service may refuse for its size goes alone.
fn next_call(pending: &[Entry], keeps_order: bool) -> Vec<usize> {
    let mut keys = BTreeSet::new();
    let mut positions = Vec::new();
    let mut bytes = 0;
    for (at, entry) in pending.iter().enumerate() {
        if keeps_order && !keys.insert(&entry.partition_key) {
            continue;
        }
        let is_large = entry.data.len() > RECORD_BYTES_MAX;
        bytes += entry.data.len();
        if at == 0 || (!is_large && bytes <= CALL_BYTES_MAX) {
            positions.push(at);
        }
        if is_large || bytes > CALL_BYTES_MAX || positions.len() == CALL_RECORDS_MAX {
            break;
        }
    }
    positions
}

#[cfg(test)]
mod tests;
