//! Finds rows in one table file.
//!
//! `lsm-tree` decodes the blocks. Its own readers would also load them, and they cannot tell a read from memory from one that waits
//! for the disk. A table that fjall has written may have several rows of a key, the newest first. This returns only the newest.

use std::cmp::Ordering;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use lsm_tree::table::block::BlockType;
use lsm_tree::table::block::decoder::ParsedItem as _;
use lsm_tree::table::data_block::DataBlockParsedItem;
use lsm_tree::table::filter::block::FilterBlock;
use lsm_tree::table::{BlockHandle, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{InternalValue, Result, SeqNo, Slice, Table};

use super::blocks::{Blocks, Heat};
use crate::Direction;

/// One table, and where its blocks come from.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) blocks: &'a Blocks,
    pub(super) table: &'a Table,
    pub(super) heat: Heat,
}

/// The position of a scan in one table.
pub(super) struct Cursor {
    /// The keys whose blocks are not loaded yet. `None` after the last block.
    rest: Option<(Bound<Slice>, Bound<Slice>)>,
    direction: Direction,
    /// The loaded block, and its remaining rows in ascending order.
    loaded: Option<(DataBlock, std::vec::IntoIter<DataBlockParsedItem>)>,
}

impl Reader<'_> {
    /// Returns the newest row or tombstone of `key`, whose hash for the Bloom filter is `hash`.
    pub(super) fn get(self, key: &[u8], hash: u64) -> Result<Option<InternalValue>> {
        if !self.may_have(key, hash)? {
            return Ok(None);
        }
        let Some(handle) = self.first_block(Included(key))? else { return Ok(None) };
        let found = self.data(handle.into_inner())?.point_read(key, SeqNo::MAX);
        Ok(found.map(|row| self.numbered(row)))
    }

    fn numbered(self, mut row: InternalValue) -> InternalValue {
        row.key.seqno += self.table.global_seqno();
        row
    }

    fn may_have(self, key: &[u8], hash: u64) -> Result<bool> {
        if let Some(filter) = &self.table.pinned_filter_block {
            return filter.maybe_contains_hash(hash);
        }
        let (handle, heat) = match self.table.regions.filter_tli {
            Some(top) => {
                let partition = first_entry(&self.index(top, Heat::Warm)?, Included(key));
                (partition.map(KeyedBlockHandle::into_inner), self.heat)
            }
            // The small cache cannot keep the filter of a whole file.
            None => (self.table.regions.filter, Heat::Warm),
        };
        let Some(handle) = handle else { return Ok(true) };
        let block = self.blocks.load(self.table, handle, BlockType::Filter, heat)?;
        FilterBlock::new(block).maybe_contains_hash(hash)
    }

    fn index(self, handle: BlockHandle, heat: Heat) -> Result<IndexBlock> {
        self.blocks.load(self.table, handle, BlockType::Index, heat).map(IndexBlock::new)
    }

    /// Every read of the table needs its top-level index, so that is always in the main cache.
    fn top_index(self) -> Result<IndexBlock> {
        self.index(self.table.regions.tli, Heat::Warm)
    }

    fn is_partitioned(self) -> bool {
        self.table.regions.index.is_some()
    }

    fn data(self, handle: BlockHandle) -> Result<DataBlock> {
        self.blocks.load(self.table, handle, BlockType::Data, self.heat).map(DataBlock::new)
    }

    /// Returns the first data block that has a key within `lower`.
    fn first_block(self, lower: Bound<&[u8]>) -> Result<Option<KeyedBlockHandle>> {
        match first_entry(&self.top_index()?, lower) {
            Some(partition) if self.is_partitioned() => {
                Ok(first_entry(&self.index(partition.into_inner(), self.heat)?, lower))
            }
            block => Ok(block),
        }
    }

    /// Returns the first data block that ends at or after `key`, and the last key of the block before it.
    fn block_with(self, key: &[u8]) -> Result<(BlockHandle, Option<Slice>)> {
        let (handle, before) = entry_with(&self.top_index()?, key)?;
        if !self.is_partitioned() {
            return Ok((handle, before));
        }
        let (block, before_block) = entry_with(&self.index(handle, self.heat)?, key)?;
        Ok((block, before_block.or(before)))
    }
}

/// Returns the first entry of `index` whose last key is within `lower`.
fn first_entry(index: &IndexBlock, lower: Bound<&[u8]>) -> Option<KeyedBlockHandle> {
    let mut entries = index.iter();
    // The search passes an entry that ends with the key, if its sequence number is at least the given one.
    let is_found = match lower {
        Included(key) => entries.seek(key, SeqNo::MAX),
        Excluded(key) => entries.seek(key, 0),
        Unbounded => true,
    };
    entries.next().filter(|_| is_found).map(|entry| entry.materialize(index.as_slice()))
}

/// As [`Reader::block_with`], in one block of an index. `key` must not lie beyond that block.
fn entry_with(index: &IndexBlock, key: &[u8]) -> Result<(BlockHandle, Option<Slice>)> {
    let (mut entries, mut found, mut before) = (index.iter(), None, None);
    entries.seek_upper(key, SeqNo::MAX);
    for entry in entries.rev().map(|entry| entry.materialize(index.as_slice())) {
        if **entry.end_key() < *key {
            before = Some(entry.end_key().clone());
            break;
        }
        found = Some(entry.into_inner());
    }
    Ok((found.ok_or(lsm_tree::Error::Unrecoverable)?, before))
}

fn borrowed(bound: &Bound<Slice>) -> Bound<&[u8]> {
    bound.as_ref().map(|key| &**key)
}

impl Cursor {
    pub(super) fn new(bounds: (Bound<Slice>, Bound<Slice>), direction: Direction) -> Self {
        Self { rest: Some(bounds), direction, loaded: None }
    }

    /// Returns the next row or tombstone. Every call must pass the same table.
    pub(super) fn next(&mut self, reader: Reader<'_>) -> Result<Option<InternalValue>> {
        loop {
            if let Some(row) = self.next_loaded() {
                return Ok(Some(reader.numbered(row)));
            }
            let Some(bounds) = self.rest.take() else { return Ok(None) };
            match self.direction {
                Direction::Forward => self.load_forward(reader, bounds)?,
                Direction::Backward => self.load_backward(reader, bounds)?,
            }
        }
    }

    fn next_loaded(&mut self) -> Option<InternalValue> {
        let (block, rows) = self.loaded.as_mut()?;
        let bytes = block.as_slice();
        let has_key = |row: Option<&DataBlockParsedItem>, key: &[u8]| {
            row.is_some_and(|row| row.compare_key(key, bytes) == Ordering::Equal)
        };
        if self.direction == Direction::Forward {
            let row = rows.next()?.materialize(bytes);
            while has_key(rows.as_slice().first(), &row.key.user_key) {
                rows.next();
            }
            return Some(row);
        }
        let mut row = rows.next_back()?.materialize(bytes);
        while has_key(rows.as_slice().last(), &row.key.user_key) {
            row = rows.next_back()?.materialize(bytes);
        }
        Some(row)
    }

    fn load_forward(
        &mut self,
        reader: Reader<'_>,
        (lower, upper): (Bound<Slice>, Bound<Slice>),
    ) -> Result<()> {
        let Some(handle) = reader.first_block(borrowed(&lower))? else { return Ok(()) };
        let last = handle.end_key().clone();
        let is_last = matches!(&upper, Included(end) | Excluded(end) if *end <= last);
        let end = if is_last { borrowed(&upper) } else { Unbounded };
        self.load(reader.data(handle.into_inner())?, borrowed(&lower), end);
        self.rest = (!is_last).then_some((Excluded(last), upper));
        Ok(())
    }

    fn load_backward(
        &mut self,
        reader: Reader<'_>,
        (lower, upper): (Bound<Slice>, Bound<Slice>),
    ) -> Result<()> {
        let last = reader.table.metadata.key_range.max();
        let key = match &upper {
            Included(key) | Excluded(key) => key.min(last),
            Unbounded => last,
        };
        let (handle, before) = reader.block_with(key)?;
        // The newest row of the key `before` is in an earlier block, even if this one begins with older rows of it.
        let before = before.filter(|before| match &lower {
            Included(start) => before >= start,
            Excluded(start) => before > start,
            Unbounded => true,
        });
        let start = before.as_ref().map_or_else(|| borrowed(&lower), |before| Excluded(&**before));
        self.load(reader.data(handle)?, start, borrowed(&upper));
        self.rest = before.map(|before| (lower, Included(before)));
        Ok(())
    }

    fn load(&mut self, block: DataBlock, lower: Bound<&[u8]>, upper: Bound<&[u8]>) {
        let order = |row: &DataBlockParsedItem, key| row.compare_key(key, block.as_slice());
        let mut rows = block.iter();
        match lower {
            Included(key) => rows.seek(key),
            Excluded(key) => rows.seek_exclusive(key),
            Unbounded => true,
        };
        let rows = rows.take_while(|row| match upper {
            Included(key) => order(row, key).is_le(),
            Excluded(key) => order(row, key).is_lt(),
            Unbounded => true,
        });
        let mut kept = Vec::with_capacity(block.len());
        kept.extend(rows);
        self.loaded = Some((block, kept.into_iter()));
    }
}

#[cfg(test)]
mod tests;
