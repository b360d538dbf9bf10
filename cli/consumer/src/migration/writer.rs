//! Writes to the target in batches, and only while this process holds the lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_client::{Attempts, CallError, Pause};
use stator_model::ErrorCode;
use stator_model::json::{Object, write_list};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::Failure;
use super::item::Key;
use super::lease::Lease;
use super::table::{THROTTLING_TIMEOUT, Table};
use crate::renewal::is_key_expired;

const OPERATION: &str = "BatchWriteItem";
const BATCH_ITEMS_MAX: usize = 25;
/// A quarter of what BatchWriteItem takes.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Four times the default of `stator import`, because nobody can tune it.
const REQUESTS_MAX: usize = 32;

pub(super) enum Change {
    Put(Box<RawValue>),
    Delete(Key),
}

pub(super) struct Writer {
    target: Table,
    lease: Arc<Lease>,
    requests: Semaphore,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    #[serde(default)]
    unprocessed_items: BTreeMap<String, Box<RawValue>>,
}

impl Change {
    /// Makes the target's item what `item` is in the source.
    pub(super) fn to(key: &Key, item: Option<Box<RawValue>>) -> Self {
        item.map_or_else(|| Self::Delete(key.clone()), Self::Put)
    }

    /// The JSON of the request around the item or key, and that itself.
    fn json(&self) -> (&'static str, &[u8]) {
        match self {
            Self::Put(item) => (r#"{"PutRequest":{"Item":"#, item.get().as_bytes()),
            Self::Delete(key) => (r#"{"DeleteRequest":{"Key":"#, &key.0),
        }
    }
}

impl Writer {
    pub(super) fn new(target: Table, lease: Arc<Lease>) -> Self {
        Self { target, lease, requests: Semaphore::new(REQUESTS_MAX) }
    }

    /// The changes must have different keys, because they are written in any order.
    pub(super) async fn write(&self, changes: &[Change]) -> Result<()> {
        let mut writes = Vec::new();
        for batch in batches(changes) {
            writes.push(Box::pin(self.write_batch(batch)));
        }
        try_join_all(writes).await.map(drop)
    }

    /// Retries by itself, because the client would also retry after the lease has run out.
    async fn write_batch(&self, batch: &[Change]) -> Result<()> {
        let _permit = self.requests.acquire().await?;
        let mut request = self.request(|out| {
            write_list(batch, out, |change, out| {
                let (opening, json) = change.json();
                out.extend_from_slice(opening.as_bytes());
                out.extend_from_slice(json);
                out.extend_from_slice(b"}}");
            });
        });
        let name = &self.target.name;
        let (mut pause, mut deadline) = (Pause::default(), Instant::now() + THROTTLING_TIMEOUT);
        let mut attempts = Attempts::default();
        loop {
            self.lease.held().await;
            match self.target.client.attempt(OPERATION, request.clone(), &mut attempts).await {
                Ok(answer) => {
                    let answer: Answer = serde_json::from_slice(&answer)
                        .context("the answer to BatchWriteItem is invalid")?;
                    let left = answer.unprocessed_items.into_values().next();
                    let Some(left) = left.filter(|left| left.get() != "[]") else { return Ok(()) };
                    let rest = self.request(|out| out.extend_from_slice(left.get().as_bytes()));
                    if rest.len() < request.len() {
                        deadline = Instant::now() + THROTTLING_TIMEOUT;
                    }
                    ensure!(
                        Instant::now() < deadline,
                        "the target table {name} has throttled writes for five minutes"
                    );
                    request = rest;
                    attempts = Attempts::default();
                }
                Err(error) if error.has_code(ErrorCode::ValidationException) => {
                    bail!(Failure(format!("the target table {name} refuses an item: {error}")));
                }
                Err(error) if is_transient(&error) && Instant::now() < deadline => {}
                Err(error) => return Err(self.target.failure(OPERATION, error)),
            }
            pause.wait().await;
        }
    }

    fn request(&self, write_requests: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        let mut out = Vec::with_capacity(8 * 1024);
        let mut request = Object::begin(&mut out);
        let mut tables = Object::begin(request.member("RequestItems"));
        write_requests(tables.member(&self.target.name));
        tables.end();
        request.end();
        out.into()
    }
}

fn is_transient(error: &CallError) -> bool {
    match error {
        CallError::Refused(refusal) => refusal.code.is_retryable() || is_key_expired(error),
        CallError::Unreachable { .. } => true,
        CallError::Declined(_) | CallError::NotServed { .. } => false,
    }
}

fn batches(mut changes: &[Change]) -> Vec<&[Change]> {
    let mut batches = Vec::new();
    while !changes.is_empty() {
        let mut bytes = 0;
        let fitting = changes.iter().take(BATCH_ITEMS_MAX).take_while(|change| {
            bytes += change.json().1.len();
            bytes <= BATCH_BYTES_MAX
        });
        let (batch, rest) = changes.split_at(fitting.count().max(1));
        batches.push(batch);
        changes = rest;
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_bounded_in_items_and_in_bytes() {
        let lengths = |sizes: &[usize]| {
            let changes: Vec<_> = sizes.iter().map(|n| Change::Delete(Key(vec![0; *n]))).collect();
            batches(&changes).iter().map(|batch| batch.len()).collect::<Vec<_>>()
        };
        assert_eq!(lengths(&[10; 60]), [25, 25, 10]);
        assert_eq!(lengths(&[1, BATCH_BYTES_MAX + 1, 1, 1]), [1, 1, 2]);
        assert!(lengths(&[]).is_empty());
    }
}
