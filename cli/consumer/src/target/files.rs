//! Files of gzipped JSON lines, in Hive's layout:
//!
//! ```text
//! PREFIX/table=T/date=YYYY-MM-DD/hour=HH/SEQUENCE-HASH.jsonl.gz
//! PREFIX/failures/table=T/HASH.json
//! ```
//!
//! The hash covers the identity of each record in the file. So a retry replaces its own file, and never one with other records.

use std::collections::BTreeMap;
use std::io::Write as _;

use anyhow::{Result, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::value::RawValue;
use stator_kit::task::{TaskOwner, blocking};

use super::change::{Change, fingerprint, malformed};
use super::{Failure, FilesConfig, Source, Store};
use crate::reader::Record;

/// The most that DynamoDB's sequence numbers have.
const SEQUENCE_DIGITS: usize = 40;

pub(super) struct Files {
    store: Store,
    source: Source,
}

/// Keys and images stay in DynamoDB JSON, whose numbers are texts: no reader rounds them.
#[derive(Serialize)]
struct Row<'a> {
    event_id: String,
    event_name: String,
    event_time: Timestamp,
    sequence_number: String,
    expired: bool,
    keys: &'a RawValue,
    new_image: Option<&'a RawValue>,
    old_image: Option<&'a RawValue>,
}

impl Files {
    pub(super) async fn open(
        config: &FilesConfig,
        source: Source,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        ensure!(config.columns.is_empty(), "Columns needs the Format PARQUET");
        ensure!(
            config.retire_after_seconds.is_none(),
            "RetireAfterSeconds needs the Format PARQUET"
        );
        Ok(Self { store: Store::open(config, tasks).await?, source })
    }

    pub(super) async fn deliver(&self, shard_id: &str, records: &[Record]) -> Result<(), Failure> {
        let mut hours = BTreeMap::<i64, Vec<&Record>>::new();
        for record in records {
            hours.entry(record.created.as_second().div_euclid(3_600)).or_default().push(record);
        }
        for records in hours.into_values() {
            let Some(first) = records.first() else { continue };
            let numbers = records.iter().map(|record| record.sequence_number.as_str());
            let identity = [self.source.stream_arn.as_str(), shard_id].into_iter().chain(numbers);
            let hash = fingerprint(identity.map(str::as_bytes));
            let name = [
                format!("table={}", self.source.table),
                first.created.strftime("date=%Y-%m-%d").to_string(),
                first.created.strftime("hour=%H").to_string(),
                format!("{}-{hash}.jsonl.gz", sortable_number(first)),
            ];
            let file = compressed(lines(&records, self.source.ttl_attribute.as_deref())?).await?;
            self.put(&name, file).await?;
        }
        Ok(())
    }

    pub(super) async fn deliver_failure(
        &self,
        shard_id: &str,
        message: Bytes,
    ) -> Result<(), Failure> {
        let Source { trigger, table, .. } = &self.source;
        let hash = fingerprint([trigger.as_bytes(), shard_id.as_bytes(), message.as_ref()]);
        let name = ["failures".to_owned(), format!("table={table}"), format!("{hash}.json")];
        self.put(&name, message).await
    }

    /// Writes one file. No record is at fault when a store fails, so every failure is [`Failure::Unavailable`].
    async fn put(&self, name: &[String], file: Bytes) -> Result<(), Failure> {
        self.store
            .put(&name.join("/"), file)
            .await
            .map_err(|error| Failure::Unavailable(error.to_string()))
    }
}

pub(super) fn sortable_number(record: &Record) -> String {
    format!("{:0>SEQUENCE_DIGITS$}", record.sequence_number)
}

fn lines(records: &[&Record], ttl_attribute: Option<&str>) -> Result<Vec<u8>, Failure> {
    let mut lines = Vec::new();
    for record in records {
        let change = Change::of(record)?;
        let expired = change.is_expiry(record.created, ttl_attribute);
        let Change { event_id, event_name, dynamodb, .. } = change;
        let row = Row {
            event_id,
            event_name,
            event_time: record.created,
            sequence_number: sortable_number(record),
            expired,
            keys: &record.keys,
            new_image: dynamodb.new_image,
            old_image: dynamodb.old_image,
        };
        let line = serde_json::to_string(&row).map_err(|_| malformed(record))?;
        // An endpoint may indent its JSON. Inside texts, line breaks are escaped.
        for part in line.lines() {
            lines.extend_from_slice(part.as_bytes());
        }
        lines.push(b'\n');
    }
    Ok(lines)
}

async fn compressed(lines: Vec<u8>) -> Result<Bytes, Failure> {
    let work = blocking::spawn(move || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::new(3));
        encoder.write_all(&lines)?;
        encoder.finish()
    });
    let file = work.await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
    file.map(Bytes::from).map_err(|error| Failure::Unavailable(format!("cannot compress: {error}")))
}

#[cfg(test)]
mod tests;
