//! Snapshots: a group's keys at one moment, as a sequence of checked blocks.
//!
//! The sender scans the group's ranges in a view of the engine, and sends the rows block by block. The receiver writes the
//! blocks to a file in the log's directory, and syncs it before it replaces anything. So after a crash the install goes on
//! from the file.
//!
//! Byte format in `docs/internals/formats.md`, section "Snapshots".

pub(crate) mod install;
pub(crate) mod outbox;
pub(crate) mod turns;

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_engine::{Direction, EngineError, EngineSnapshot, Keyspace};

use self::turns::Turn;
use crate::ids::GroupId;
use crate::state::rows::{AppliedState, get_ranges, put_ranges, replicated_range};
use crate::{GroupData, OwnedRange};
use stator_log_directory::{LogDirectory, LogFile};

const FORMAT_VERSION: u8 = 1;
const BLOCK_HEADER: u8 = 1;
const BLOCK_PAIRS: u8 = 2;
const BLOCK_END: u8 = 3;

/// Bytes of pairs after which a block is full. A block is one message, and the largest value has some 400 KB.
const BLOCK_SIZE_BYTES: usize = 512 << 10;

/// The bytes that a receiver writes between two syncs. One sync of the whole file would hold up the log's syncs.
const SYNC_BYTES: u64 = 2 << 20;

/// Length and checksum before each block.
const BLOCK_PREFIX: usize = 8;

/// A snapshot as openraft passes it around.
pub(crate) enum SnapshotData {
    /// A view of this node's engine, to send.
    View(Arc<SnapshotView>),
    /// A received file, whole and synced, to install.
    Received {
        file: String,
        /// Set when the install has taken the file over and will remove it.
        is_accepted: Arc<AtomicBool>,
        turn: Turn,
    },
    /// The engine itself, as far as it is persisted. It tells Raft how far the log may be purged, and is never sent.
    Persisted,
}

/// A group's part of a view of the engine.
pub(crate) struct SnapshotView {
    pub(crate) group: GroupId,
    pub(crate) state: AppliedState,
    pub(crate) ranges: Vec<OwnedRange>,
    view: Box<dyn EngineSnapshot>,
}

/// All ranges of a group: the data of the layer above, and replication's own rows.
pub(crate) fn ranges_of(
    view: &dyn EngineSnapshot,
    data: &dyn GroupData,
    group: GroupId,
) -> Result<Vec<OwnedRange>, EngineError> {
    let mut ranges = data.ranges(view, group)?;
    ranges.push(replicated_range(group));
    Ok(ranges)
}

impl SnapshotView {
    /// The newest state of `group`; `None` when the group has applied nothing yet.
    ///
    /// # Errors
    /// [`EngineError`] when the engine cannot be read.
    pub(crate) fn take(
        mut view: Box<dyn EngineSnapshot>,
        data: &dyn GroupData,
        group: GroupId,
    ) -> Result<Option<Self>, EngineError> {
        let Some(state) = AppliedState::read(&*view, group)? else {
            return Ok(None);
        };
        let ranges = ranges_of(&*view, data, group)?;
        let items = ranges.iter().filter(|(keyspace, ..)| *keyspace == Keyspace::Items);
        view.narrow_items(&Vec::from_iter(
            items.map(|(_, lower, upper)| (slice(lower), slice(upper))),
        ));
        Ok(Some(Self { group, state, ranges, view }))
    }

    /// The index of the last entry that the snapshot covers.
    pub(crate) fn last_index(&self) -> u64 {
        self.state.applied.map_or(0, |last| last.log_index)
    }

    /// The block at `cursor`, which moves on to the next block; `None` behind the last. One place always gives the same bytes.
    ///
    /// # Errors
    /// [`EngineError`] when the engine cannot be read.
    pub(crate) fn block(&self, cursor: &mut BlockCursor) -> Result<Option<Bytes>, EngineError> {
        if !std::mem::replace(&mut cursor.has_header, true) {
            return Ok(Some(frame(&self.header())));
        }
        if cursor.is_ended {
            return Ok(None);
        }
        let mut block = BytesMut::with_capacity(BLOCK_SIZE_BYTES + BLOCK_SIZE_BYTES / 16);
        block.put_u8(BLOCK_PAIRS);
        while let Some((keyspace, lower, upper)) = self.ranges.get(cursor.range) {
            let after = cursor.after.take();
            let lower = after.as_deref().map_or_else(|| slice(lower), Bound::Excluded);
            let rows = self.view.scan(*keyspace, lower, slice(upper), Direction::Forward);
            for row in rows {
                let (key, value) = row?;
                block.put_u8(keyspace.code());
                block.put_u32(u32::try_from(key.len()).unwrap_or(u32::MAX));
                block.put_slice(&key);
                block.put_u32(u32::try_from(value.len()).unwrap_or(u32::MAX));
                block.put_slice(&value);
                cursor.pairs += 1;
                if block.len() >= BLOCK_SIZE_BYTES {
                    cursor.after = Some(key);
                    return Ok(Some(frame(&block)));
                }
            }
            cursor.range += 1;
        }
        if block.len() == 1 {
            cursor.is_ended = true;
            block.clear();
            block.put_u8(BLOCK_END);
            block.put_u64(cursor.pairs);
        }
        Ok(Some(frame(&block)))
    }

    fn header(&self) -> BytesMut {
        let mut header = BytesMut::new();
        header.put_u8(BLOCK_HEADER);
        header.put_u8(FORMAT_VERSION);
        header.put_u32(self.group.0);
        let state = self.state.encode();
        header.put_u32(u32::try_from(state.len()).unwrap_or(u32::MAX));
        header.put_slice(&state);
        put_ranges(&mut header, &self.ranges);
        header
    }
}

/// A place between two blocks of a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockCursor {
    has_header: bool,
    /// The next range.
    range: usize,
    /// The key of that range behind which the next block begins.
    after: Option<Bytes>,
    /// Pairs in the blocks before.
    pairs: u64,
    is_ended: bool,
}

pub(crate) fn slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}

fn frame(block: &[u8]) -> Bytes {
    let mut framed = BytesMut::with_capacity(BLOCK_PREFIX + block.len());
    framed.put_u32(u32::try_from(block.len()).unwrap_or(u32::MAX));
    framed.put_u32(crc32c::crc32c(block));
    framed.put_slice(block);
    framed.freeze()
}

/// A block as the receiver reads it.
#[derive(Debug)]
pub(crate) enum Block {
    Header { group: GroupId, state: AppliedState, ranges: Vec<OwnedRange> },
    Pairs(Vec<(Keyspace, Bytes, Bytes)>),
    End { pairs: u64 },
}

impl Block {
    /// Reads one framed block; `None` for anything else.
    pub(crate) fn decode(framed: &Bytes) -> Option<Self> {
        let mut rest = framed.clone();
        let length = usize::try_from(rest.try_get_u32().ok()?).ok()?;
        let checksum = rest.try_get_u32().ok()?;
        if rest.len() != length || crc32c::crc32c(&rest) != checksum {
            return None;
        }
        match rest.try_get_u8().ok()? {
            BLOCK_HEADER => {
                if rest.try_get_u8().ok()? != FORMAT_VERSION {
                    return None;
                }
                let group = GroupId(rest.try_get_u32().ok()?);
                let state = AppliedState::decode(&take(&mut rest)?)?;
                let ranges = get_ranges(&mut rest)?;
                rest.is_empty().then_some(Self::Header { group, state, ranges })
            }
            BLOCK_PAIRS => {
                let mut pairs = Vec::new();
                while !rest.is_empty() {
                    let keyspace = Keyspace::from_code(rest.try_get_u8().ok()?)?;
                    let key = take(&mut rest).filter(|key| !key.is_empty())?;
                    pairs.push((keyspace, key, take(&mut rest)?));
                }
                Some(Self::Pairs(pairs))
            }
            BLOCK_END => {
                let pairs = rest.try_get_u64().ok()?;
                rest.is_empty().then_some(Self::End { pairs })
            }
            _ => None,
        }
    }
}

fn take(rest: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(rest.try_get_u32().ok()?).ok()?;
    (length <= rest.len()).then(|| rest.split_to(length))
}

/// Whether a file of the log's directory is a received snapshot.
pub(crate) fn is_snapshot_file(name: &str) -> bool {
    name.ends_with(".snapshot")
}

/// A snapshot that is arriving, block by block.
pub(crate) struct Receiving {
    /// The sender's number of this transfer.
    pub(crate) snapshot_id: u64,
    pub(crate) name: String,
    file: Arc<dyn LogFile>,
    /// Bytes written so far. The next block must begin here.
    pub(crate) offset: u64,
    header: Option<AppliedState>,
    pairs: u64,
    ended: bool,
}

impl Receiving {
    /// Starts to receive into a new file.
    ///
    /// # Errors
    /// Any error of the file system.
    pub(crate) fn start(
        directory: &dyn LogDirectory,
        group: GroupId,
        snapshot_id: u64,
    ) -> io::Result<Self> {
        let name = format!("{:010}-{snapshot_id:020}.snapshot", group.0);
        let file = directory.create(&name, 0)?;
        Ok(Self { snapshot_id, name, file, offset: 0, header: None, pairs: 0, ended: false })
    }

    /// Takes the next block.
    ///
    /// # Errors
    /// A damaged block, one of another group or out of order, or any error of the file system.
    pub(crate) fn block(&mut self, group: GroupId, framed: &Bytes) -> io::Result<()> {
        match Block::decode(framed) {
            Some(Block::Header { group: of, state, .. })
                if of == group && self.header.is_none() =>
            {
                self.header = Some(state);
            }
            Some(Block::Pairs(pairs)) if self.header.is_some() && !self.ended => {
                self.pairs += pairs.len() as u64;
            }
            Some(Block::End { pairs }) if !self.ended && pairs == self.pairs => self.ended = true,
            _ => {
                return Err(invalid("a block of the snapshot is damaged or out of order"));
            }
        }
        self.file.write_at(self.offset, framed)?;
        let end = self.offset + framed.len() as u64;
        if end / SYNC_BYTES > self.offset / SYNC_BYTES {
            self.file.sync()?;
        }
        self.offset = end;
        Ok(())
    }

    /// Makes the whole snapshot durable and returns the state that it holds.
    ///
    /// # Errors
    /// A snapshot that is not whole, or any error of the file system.
    pub(crate) fn finish(&self, directory: &dyn LogDirectory) -> io::Result<AppliedState> {
        if !self.ended {
            return Err(invalid("the snapshot has no end"));
        }
        self.file.sync()?;
        directory.sync()?;
        self.header.clone().ok_or_else(|| invalid("the snapshot has no header"))
    }
}

/// Reads a received snapshot block by block.
pub(crate) struct SnapshotReader {
    file: Arc<dyn LogFile>,
    offset: u64,
    length: u64,
    is_ended: bool,
}

impl SnapshotReader {
    /// # Errors
    /// Any error of the file system.
    pub(crate) fn open(directory: &dyn LogDirectory, name: &str) -> io::Result<Self> {
        let file = directory.open(name)?;
        let length = file.length()?;
        Ok(Self { file, offset: 0, length, is_ended: false })
    }

    /// The next block, or `None` after the last.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] for a damaged block, or any error of the file system.
    pub(crate) fn next(&mut self) -> io::Result<Option<Block>> {
        if self.offset == self.length {
            return if self.is_ended { Ok(None) } else { Err(invalid("the snapshot has no end")) };
        }
        let mut prefix = [0; BLOCK_PREFIX];
        self.file.read_at(self.offset, &mut prefix)?;
        let length = u64::from((&prefix[..]).get_u32()) + BLOCK_PREFIX as u64;
        if length > self.length - self.offset {
            return Err(invalid("a block of the snapshot is truncated"));
        }
        let mut framed = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.file.read_at(self.offset, &mut framed)?;
        self.offset += length;
        let block = Block::decode(&framed.into());
        self.is_ended = matches!(block, Some(Block::End { .. }));
        block.map(Some).ok_or_else(|| invalid("a block of the snapshot is damaged"))
    }
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use stator_engine::{Engine as _, MemoryEngine, WriteBatch};
    use stator_types::Hlc;

    use super::*;

    #[test]
    fn blocks_are_those_of_every_release() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, Bytes::from("key"), Bytes::from("value"));
        engine.write(batch).unwrap();
        let lower = Bound::Included(b"k".to_vec());
        let snapshot = SnapshotView {
            group: GroupId(3),
            state: AppliedState { hlc: Hlc(7), ..AppliedState::default() },
            ranges: vec![(Keyspace::Items, lower, Bound::Unbounded)],
            view: engine.snapshot(),
        };
        let mut cursor = BlockCursor::default();
        let blocks: Vec<Bytes> =
            std::iter::from_fn(|| snapshot.block(&mut cursor).unwrap()).collect();
        stator_frozen::hold_bytes(1, "snapshot", "all blocks", &blocks.concat());
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Invariant 8 for snapshots.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..80)) {
            drop(Block::decode(&frame(&noise)));
            drop(Block::decode(&Bytes::from(noise)));
        }
    }
}
