//! The engine of one node: new items under random keys, with their flushes and compactions, and reads of them.

use std::time::Duration;

use anyhow::{Context as _, Result};
use stator_engine::{DiskEngine, Engine as _, EngineOptions, Journal, Keyspace, WriteBatch};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use crate::{Usage, VALUE_BYTES};

pub(crate) fn run(duration: Duration) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let engine = DiskEngine::open(folder.path(), &EngineOptions::default(), Journal::Log)?;
    let key = |number: u64| xxh3_128(&number.to_le_bytes()).to_le_bytes();
    let value: Vec<u8> = (0..).flat_map(key).take(VALUE_BYTES).collect();
    let (before, mut written) = (Usage::now()?, 0);
    while before.at.elapsed() < duration {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, key(written).to_vec(), value.clone());
        engine.write(batch)?;
        written += 1;
    }
    engine.persist()?;
    before.report("engine, a new item", written)?;
    let (before, mut read) = (Usage::now()?, 0_u64);
    while before.at.elapsed() < duration {
        engine
            .get(Keyspace::Items, &key(xxh3_64(&read.to_le_bytes()) % written))?
            .context("an item is missing")?;
        read += 1;
    }
    before.report("engine, a read of one of these", read)
}
