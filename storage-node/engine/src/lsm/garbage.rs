//! Estimates how many bytes of a tree belong to rows that were deleted or overwritten.
//!
//! Counts of tombstones cannot tell that: rows differ in size, and an overwrite leaves no tombstone. So this picks random bytes of
//! the tables, and checks whether the row there has a newer one. The cost does not depend on the size of the tree.

use std::fs;

use bytes::Bytes;
use lsm_tree::Table;
use lsm_tree::table::block::decoder::ParsedItem as _;
use lsm_tree::table::{Block, BlockHandle, IndexBlock, KeyedBlockHandle};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::memtable::NEWEST;
use super::view::View;
use crate::tree::verify::error;
use crate::{EngineError, Keyspace, Sample};

/// With this many, the standard error is below 5 % of the tree.
const SAMPLES: u64 = 128;

/// An estimate for one tree.
#[derive(Default)]
pub(super) struct Garbage {
    pub(super) size_bytes: u64,
    /// The tables in which a sample was garbage.
    pub(super) tables: Vec<Wasteful>,
}

pub(super) struct Wasteful {
    pub(super) id: u64,
    /// An estimate of the table's size without its garbage.
    pub(super) live_bytes: u64,
}

pub(super) fn estimate(view: &View, keyspace: Keyspace) -> Result<Garbage, EngineError> {
    let mut garbage = Garbage::default();
    for (table, samples) in sample(view, keyspace)? {
        let replaced = Vec::from_iter(samples.iter().filter(|sample| sample.is_garbage));
        if !replaced.is_empty() {
            let (all, live) = (samples.len() as u64, (samples.len() - replaced.len()) as u64);
            garbage.size_bytes += replaced.iter().map(|sample| sample.size_bytes).sum::<u64>();
            let live_bytes = table.metadata.file_size * live / all;
            garbage.tables.push(Wasteful { id: table.id(), live_bytes });
        }
    }
    Ok(garbage)
}

/// Returns each table of a tree with the samples that fell into it.
pub(super) fn sample(
    view: &View,
    keyspace: Keyspace,
) -> Result<Vec<(&Table, Vec<Sample>)>, EngineError> {
    let tables = view.tables.of(keyspace);
    let stride = tables.size_bytes().div_ceil(SAMPLES).max(1);
    let offset = |sample: u64| {
        sample * stride + xxh3_64_with_seed(&sample.to_le_bytes(), tables.version) % stride
    };
    let mut offsets = (0..SAMPLES).map(offset).peekable();
    let (mut all, mut start) = (Vec::new(), 0);
    for table in tables.iter() {
        let end = start + table.metadata.file_size;
        let mut samples = Vec::new();
        while let Some(offset) = offsets.next_if(|offset| *offset < end) {
            let block = block_at(table, offset - start).map_err(error)?;
            // A block ends with the row that has filled it, so larger rows are more often the last.
            let (key, number) = (block.end_key(), block.seqno() + table.global_seqno());
            let mut memtables = view.sealed.iter().chain([&view.active]);
            let is_garbage = memtables
                .any(|memtable| memtable.get(keyspace, key, NEWEST).is_some())
                || tables.has_newer(key, number, |other| other.id() == table.id())?;
            samples.push(Sample {
                key: Bytes::copy_from_slice(key),
                size_bytes: stride,
                is_garbage,
            });
        }
        all.push((table, samples));
        start = end;
    }
    Ok(all)
}

/// Returns the index entry of the data block that has the byte at `offset`.
fn block_at(table: &Table, offset: u64) -> lsm_tree::Result<KeyedBlockHandle> {
    let file = fs::File::open(&*table.path)?;
    let read = |handle: BlockHandle| {
        Block::from_file(&file, handle, table.metadata.index_block_compression).map(IndexBlock::new)
    };
    let mut index = read(table.regions.tli)?;
    if table.regions.index.is_some() {
        // The top-level index lists partitions. This finds the last one that begins at or before the offset.
        let handles: Vec<_> =
            index.iter().map(|entry| BlockHandle::new(entry.offset, entry.size)).collect();
        let mut candidates = handles.as_slice();
        while let (before, [middle, after @ ..]) = candidates.split_at(candidates.len() / 2) {
            let partition = read(*middle)?;
            if partition.iter().next().is_some_and(|first| *first.offset <= offset) {
                index = partition;
                candidates = after;
            } else {
                candidates = before;
            }
        }
    }
    let entry = index.iter().take_while(|entry| *entry.offset <= offset).last();
    entry.map(|entry| entry.materialize(index.as_slice())).ok_or(lsm_tree::Error::Unrecoverable)
}
