//! Loads the blocks of table files: from a block cache, else from the page cache, else from the disk (ADR 0086).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use crate::disk_queue::DiskQueue;
use crate::waits::{before_disk_read, off_runtime};
use lsm_tree::table::block::BlockType;
use lsm_tree::table::{Block, BlockHandle};
use lsm_tree::{Cache, CompressionType, DescriptorTable, GlobalTableId, Table, TreeId};

/// Which cache a read uses.
#[derive(Clone, Copy)]
pub(super) enum Heat {
    Warm,
    /// A small cache of its own, so that the read does not push other blocks out.
    Cold,
}

/// The block caches and the open files, which all trees share.
#[derive(Clone)]
pub(super) struct Caches {
    disk_queue: Arc<DiskQueue>,
    pub(super) warm: Arc<Cache>,
    pub(super) cold: Arc<Cache>,
    /// The last handle of a removed table closes its file here.
    pub(super) open_files: Arc<DescriptorTable>,
    /// Makes every read miss the page cache, and runs while it waits for the disk.
    #[cfg(test)]
    pub(super) slow_disk: Arc<std::sync::OnceLock<Box<dyn Fn() + Send + Sync>>>,
}

/// The blocks of the tables of one tree.
#[derive(Clone)]
pub(super) struct Blocks {
    pub(super) tree: TreeId,
    pub(super) caches: Caches,
}

impl Caches {
    pub(super) fn new(warm_bytes: u64, cold_bytes: u64, open_files_max: usize) -> Self {
        Self {
            warm: Arc::new(Cache::with_capacity_bytes(warm_bytes)),
            cold: Arc::new(Cache::with_capacity_bytes(cold_bytes)),
            open_files: Arc::new(DescriptorTable::new(open_files_max)),
            disk_queue: Arc::default(),
            #[cfg(test)]
            slow_disk: Arc::default(),
        }
    }
}

impl Blocks {
    /// Returns a block of `table` whose checksum was verified.
    pub(super) fn load(
        &self,
        table: &Table,
        handle: BlockHandle,
        kind: BlockType,
        heat: Heat,
    ) -> lsm_tree::Result<Block> {
        let id = GlobalTableId::from((self.tree, table.id()));
        let cache = match heat {
            Heat::Warm => &self.caches.warm,
            Heat::Cold => &self.caches.cold,
        };
        if let Some(block) = cache.get_block(id, handle.offset()) {
            return Ok(block);
        }
        let compression = match kind {
            BlockType::Data => table.metadata.data_block_compression,
            BlockType::Index => table.metadata.index_block_compression,
            BlockType::Filter | BlockType::Meta => CompressionType::None,
        };
        let block = Block::from_reader(&mut &*self.read(table, id, handle)?, compression)?;
        if block.header.block_type != kind {
            return Err(lsm_tree::Error::InvalidTag(("BlockType", block.header.block_type.into())));
        }
        cache.insert_block(id, handle.offset(), block.clone());
        Ok(block)
    }

    fn read(&self, table: &Table, id: GlobalTableId, handle: BlockHandle) -> io::Result<Vec<u8>> {
        let (mut bytes, offset) = (vec![0; handle.size() as usize], *handle.offset());
        let open = self.caches.open_files.access_for_table(&id);
        let may_be_cached = open.as_ref();
        #[cfg(test)]
        let may_be_cached = may_be_cached.filter(|_| self.caches.slow_disk.get().is_none());
        if may_be_cached.is_some_and(|file| read_page_cache(file, &mut bytes, offset)) {
            return Ok(bytes);
        }
        before_disk_read();
        off_runtime(|| {
            let _permit = self.caches.disk_queue.enter();
            #[cfg(test)]
            self.caches.slow_disk.get().inspect(|wait| wait());
            let file = match open {
                Some(file) => file,
                None => {
                    let file = Arc::new(File::open(&*table.path)?);
                    self.caches.open_files.insert_for_table(id, Arc::clone(&file));
                    file
                }
            };
            file.read_exact_at(&mut bytes, offset)
        })?;
        Ok(bytes)
    }
}

/// Fills `bytes` if that needs no disk. Returns `false` otherwise, also on a file system that cannot tell.
#[cfg(target_os = "linux")]
fn read_page_cache(file: &File, bytes: &mut [u8], offset: u64) -> bool {
    let (length, flags) = (bytes.len(), rustix::io::ReadWriteFlags::NOWAIT);
    rustix::io::preadv2(file, &mut [io::IoSliceMut::new(bytes)], offset, flags) == Ok(length)
}

#[cfg(not(target_os = "linux"))]
fn read_page_cache(_: &File, _: &mut [u8], _: u64) -> bool {
    false
}
