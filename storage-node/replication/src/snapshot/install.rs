//! Installs a received snapshot. A crash at any point leaves the old state, the new state, or a mark from which the next
//! start goes on.
//!
//! 1. The received file is whole and synced before this begins.
//! 2. The node writes and persists a mark with the file's name and all ranges to delete. From here on it cannot lose the
//!    snapshot: its log may go on behind it, and it counts as a member that has it.
//! 3. It deletes the ranges and writes the snapshot's pairs. The engine ingests most items as table files. While the disk is short
//!    of space, the writing waits for compactions to free the deleted rows.
//! 4. It removes the mark and persists the engine, then removes the file.

use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use stator_engine::{Engine, KeyBounds, Keyspace, WriteBatch};

use super::turns::{lacks_space, wait_for_space};
use super::{BLOCK_SIZE_BYTES, Block, SnapshotReader, is_snapshot_file, ranges_of, slice};
use crate::ids::GroupId;
use crate::state::rows::{AppliedState, Installing};
use crate::{GroupData, OwnedRange};
use stator_log_directory::LogDirectory;

/// The bytes of items that the engine ingests as one file.
const INGESTED_BYTES: usize = 8 << 20;
/// The memory that a row takes meanwhile, beside its key and value.
const ROW_BYTES: usize = size_of::<(Bytes, Bytes)>();

/// After this many batches of deleted items, the engine drops the files that hold nothing but rows of the range.
const BATCHES_ONE_BY_ONE: usize = 100;

/// Installs snapshots of one group.
#[derive(Clone)]
pub(crate) struct Installer {
    pub(crate) group: GroupId,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) data: Arc<dyn GroupData>,
    pub(crate) directory: Arc<dyn LogDirectory>,
}

impl Installer {
    /// Replaces the group's state by the marked snapshot; durable when it returns.
    ///
    /// # Errors
    /// Any error leaves the mark, and the next start goes on with the install.
    pub(crate) async fn install(&self, mark: &Installing) -> io::Result<()> {
        self.delete(&mark.ranges).await?;
        self.write(mark).await?;
        self.finish(&mark.file)
    }

    /// Ends an install that a crash interrupted, and removes received files that nothing refers to.
    ///
    /// # Errors
    /// Any error of the engine or the file.
    pub(crate) async fn resume(&self) -> io::Result<()> {
        let installing = Installing::read(&*self.engine.snapshot(), self.group);
        if let Some(installing) = installing.map_err(io::Error::other)? {
            tracing::warn!(group = %self.group, "resuming an interrupted install of a snapshot");
            self.install(&installing).await?;
        }
        remove_received(&*self.directory, self.group)
    }

    /// Marks the snapshot in `file` as the state of the group, durably, and returns that state.
    ///
    /// # Errors
    /// Any error of the engine or the file. The mark may be there or not.
    pub(crate) fn mark(&self, file: &str) -> io::Result<(AppliedState, Installing)> {
        let view = self.engine.snapshot();
        let mut ranges = ranges_of(&*view, &*self.data, self.group).map_err(io::Error::other)?;
        drop(view);
        let mut reader = SnapshotReader::open(&*self.directory, file)?;
        let Some(Block::Header { ranges: carried, state, .. }) = reader.next()? else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a snapshot without header"));
        };
        for range in carried {
            if !ranges.contains(&range) {
                ranges.push(range);
            }
        }
        let mark = Installing { file: file.to_owned(), ranges };
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::System, Installing::key(self.group), mark.encode());
        self.engine.write(batch).map_err(io::Error::other)?;
        self.engine.persist().map_err(io::Error::other)?;
        Ok((state, mark))
    }

    async fn delete(&self, ranges: &[OwnedRange]) -> io::Result<()> {
        for (keyspace, lower, upper) in ranges {
            let range = (slice(lower), slice(upper));
            let batches =
                if *keyspace == Keyspace::Items { BATCHES_ONE_BY_ONE } else { usize::MAX };
            if !self.delete_rows(*keyspace, range, batches).await? {
                self.engine.drop_files(*keyspace, range.0, range.1).map_err(io::Error::other)?;
                self.delete_rows(*keyspace, range, usize::MAX).await?;
            }
        }
        Ok(())
    }

    /// Deletes the first rows of a range, in at most `batches_max` batches. Returns whether the range is empty now.
    async fn delete_rows(
        &self,
        keyspace: Keyspace,
        (lower, upper): KeyBounds<'_>,
        batches_max: usize,
    ) -> io::Result<bool> {
        let mut rows = self.engine.hold(keyspace, lower, upper).peekable();
        for _ in 0..batches_max {
            if rows.peek().is_none() {
                return Ok(true);
            }
            let batch = WriteBatch::deleting(keyspace, &mut rows).map_err(io::Error::other)?;
            self.write_batch(batch).await?;
        }
        Ok(false)
    }

    async fn write(&self, mark: &Installing) -> io::Result<()> {
        let mut reader = SnapshotReader::open(&*self.directory, &mark.file)?;
        let (mut items, mut size_bytes, mut range) = (Vec::new(), 0, None);
        while let Some(block) = reader.next()? {
            let Block::Pairs(pairs) = block else { continue };
            if lacks_space(&*self.engine, self.group) {
                tracing::info!(group = %self.group, "the install of a snapshot waits for disk space");
                wait_for_space(&*self.engine, self.group).await;
            }
            let mut batch = WriteBatch::new();
            for (keyspace, key, value) in pairs {
                // A gathered item keeps its whole block in memory, so all rows count.
                size_bytes += key.len() + value.len() + ROW_BYTES;
                if keyspace != Keyspace::Items {
                    batch.put(keyspace, key, value);
                    continue;
                }
                // A file that spans two ranges would overlap the items of other groups.
                if size_bytes >= INGESTED_BYTES || !range.is_some_and(|range| has_item(range, &key))
                {
                    self.write_items(&std::mem::take(&mut items)).await?;
                    (size_bytes, range) =
                        (0, mark.ranges.iter().find(|range| has_item(range, &key)));
                }
                items.push((key, value));
            }
            self.write_batch(batch).await?;
        }
        self.write_items(&items).await
    }

    async fn write_items(&self, items: &[(Bytes, Bytes)]) -> io::Result<()> {
        if self.engine.try_ingest(Keyspace::Items, items).map_err(io::Error::other)? {
            return Ok(());
        }
        let size_bytes: usize = items.iter().map(|(key, value)| key.len() + value.len()).sum();
        for chunk in items.chunks(1 + items.len() / (1 + size_bytes / BLOCK_SIZE_BYTES)) {
            let mut batch = WriteBatch::new();
            chunk.iter().cloned().for_each(|(key, value)| batch.put(Keyspace::Items, key, value));
            self.write_batch(batch).await?;
        }
        Ok(())
    }

    async fn write_batch(&self, batch: WriteBatch) -> io::Result<()> {
        if !batch.is_empty() {
            self.engine.write(batch).map_err(io::Error::other)?;
        }
        // Requests to other groups may share this thread, and the node may stop.
        tokio::task::yield_now().await;
        Ok(())
    }

    fn finish(&self, file: &str) -> io::Result<()> {
        // The pairs must be durable before the mark is gone. A later batch is never durable without the earlier ones, so one
        // persist serves both.
        let mut batch = WriteBatch::new();
        batch.delete(Keyspace::System, Installing::key(self.group));
        self.engine.write(batch).map_err(io::Error::other)?;
        self.engine.persist().map_err(io::Error::other)?;
        let opened = self.directory.open(file)?;
        self.directory.remove(file)?;
        self.directory.sync()?;
        opened.shrink_removed(&std::thread::sleep);
        Ok(())
    }
}

fn has_item((keyspace, lower, upper): &OwnedRange, key: &[u8]) -> bool {
    *keyspace == Keyspace::Items
        && RangeBounds::<[u8]>::contains(&(slice(lower), slice(upper)), key)
}

/// Removes the files of all snapshots that this node has received for `group`.
///
/// # Errors
/// Any error of the file system.
pub(crate) fn remove_received(directory: &dyn LogDirectory, group: GroupId) -> io::Result<()> {
    let own = format!("{:010}-", group.0);
    for name in directory.list()? {
        if is_snapshot_file(&name) && name.starts_with(&own) {
            directory.remove(&name)?;
        }
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
