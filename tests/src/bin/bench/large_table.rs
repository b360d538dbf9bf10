//! Fills a table with many items, and measures their files.

use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::servers::{Endpoint, table};

pub(crate) const SORT_KEY: &str = "1";
const BATCH: u64 = 25;
/// Batches in flight while loading.
const IN_FLIGHT: usize = 16;
/// The deadline of one batch. It is long, because the engine slows writes down while its compactions are behind.
const BATCH_LIMIT: Duration = Duration::from_secs(60);

pub(crate) fn partition_key(number: u64) -> String {
    format!("item-{number:012}")
}

pub(crate) fn key(number: u64) -> Value {
    json!({"pk": {"S": partition_key(number)}, "sk": {"S": SORT_KEY}})
}

/// Makes a table and writes `items` items that `item` makes of their numbers. Tells how long the writing took in seconds.
pub(crate) async fn load(
    endpoint: &Endpoint,
    name: &str,
    items: u64,
    item: fn(u64) -> Value,
) -> Result<f64> {
    endpoint.client().call_until_ok("CreateTable", &table(name), BATCH_LIMIT).await?;
    put_all(endpoint, name, items, item).await
}

/// As [`load`], for a table that exists.
pub(crate) async fn put_all(
    endpoint: &Endpoint,
    name: &str,
    items: u64,
    item: fn(u64) -> Value,
) -> Result<f64> {
    let client = endpoint.client();
    let started = Instant::now();
    let batches = (0..items.div_ceil(BATCH)).map(|batch| {
        let client = client.clone();
        let last = items.min((batch + 1) * BATCH);
        let puts: Vec<Value> = (batch * BATCH..last)
            .map(|number| json!({"PutRequest": {"Item": item(number)}}))
            .collect();
        async move {
            let mut left = json!({ name: puts });
            // A busy node may leave some items unprocessed.
            while left.as_object().is_some_and(|left| !left.is_empty()) {
                let request = json!({"RequestItems": left});
                let answer = client.call_until_ok("BatchWriteItem", &request, BATCH_LIMIT).await?;
                left = answer["UnprocessedItems"].clone();
            }
            Ok::<(), anyhow::Error>(())
        }
    });
    let mut done = 0;
    let mut running = futures::stream::iter(batches).buffer_unordered(IN_FLIGHT);
    while let Some(batch) = running.next().await {
        batch?;
        done += 1;
        if done % 40_000 == 0 {
            eprintln!("{} items of {items}, {:?}", done * BATCH, started.elapsed());
        }
    }
    Ok(started.elapsed().as_secs_f64())
}

/// The size of all files below a folder.
pub(crate) fn disk_mib(folder: &Path) -> Result<f64> {
    let bytes: u64 = files_below(folder)?.iter().map(|(_, bytes)| bytes).sum();
    Ok(bytes as f64 / f64::from(1 << 20))
}

/// Returns each file below a folder, with its size in bytes.
pub(crate) fn files_below(folder: &Path) -> Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).context("cannot list a folder")? {
            let entry = entry.context("cannot list a folder")?;
            // The engine removes files meanwhile.
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            if metadata.is_dir() {
                folders.push(entry.path());
            } else {
                files.push((entry.path(), metadata.len()));
            }
        }
    }
    Ok(files)
}

/// An item of 1 KB. The value is random, so that compression does not fit the table into the engine's cache.
pub(crate) fn large_item(number: u64) -> Value {
    let (mut item, random) = (key(number), RandomState::new());
    let bytes = (0..120).flat_map(|word| random.hash_one(word).to_le_bytes());
    let value: String = bytes.map(|byte| char::from(b'a' + byte % 26)).collect();
    item["value"] = json!({"S": value});
    item
}
