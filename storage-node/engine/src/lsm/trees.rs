//! The folders of the four trees, and the one way in which their lists of tables change. Only background work calls this.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use lsm_tree::{Checksum, SequenceNumberCounter, Table};
use parking_lot::Mutex;

use super::blocks::{Blocks, Caches};
use super::checkpoint;
use super::levels::Edit;
use super::state::{Cause, Core};
use super::tables::Tables;
use crate::each::Each;
use crate::tree::files::{io_error, table_path, version_path};
use crate::tree::space::FILE_SIZE_BYTES;
use crate::tree::verify::error;
use crate::tree::version::{self, Entry, Level};
use crate::{EngineError, EngineOptions, KeyBounds, Keyspace};

/// The size of the whole cache, divided by the part for cold reads.
const COLD_CACHE_PART: u64 = 16;
/// A disk has space for at least this many tables, unless it is smaller than 1 GiB.
const FILES_PER_DISK: u64 = 128;

/// The disk as the engine sees it. Tests scale it down.
#[derive(Clone)]
pub(super) struct Disk {
    /// The size at which a table ends. The sizes of levels and compactions follow from it.
    pub(super) file_bytes: u64,
    pub(super) free_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
}

/// Returns the size of a table on a disk of `size_bytes`, which is zero if unknown.
///
/// Compactions need the space of about ten tables, which would be much of a small disk.
fn file_bytes(size_bytes: u64) -> u64 {
    match size_bytes {
        0 => FILE_SIZE_BYTES,
        _ => (size_bytes / FILES_PER_DISK).clamp(FILE_SIZE_BYTES / 8, FILE_SIZE_BYTES),
    }
}

impl Disk {
    pub(super) fn of(directory: &Path) -> Self {
        let size_bytes = rustix::fs::statvfs(directory)
            .map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        let directory = directory.to_owned();
        // A file system that reports no size still reports a full disk at a write.
        let free_bytes = move || {
            let disk = rustix::fs::statvfs(&directory);
            disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
        };
        Self { file_bytes: file_bytes(size_bytes), free_bytes: Arc::new(free_bytes) }
    }

    /// Returns the free space that a compaction may use. The rest is for the next flush and checkpoint, whose failure would stop the node.
    pub(super) fn usable_bytes(&self, core: &Core) -> u64 {
        (self.free_bytes)()
            .saturating_sub(self.file_bytes / 16 + core.view().unflushed_size_bytes())
    }
}

pub(super) struct Trees {
    root: PathBuf,
    pub(super) disk: Disk,
    pub(super) caches: Caches,
    pub(super) table_ids: Each<SequenceNumberCounter>,
    /// Numbers the flushes. All rows of a flush have the same sequence number.
    pub(super) flushes: SequenceNumberCounter,
    /// Held from the choice of tables to remove from a tree until the commit.
    pub(super) compacting: Each<Mutex<()>>,
    pub(super) committing: Mutex<()>,
}

/// Makes the folder of an empty tree, and returns the id of its version.
pub(crate) fn empty(_: Keyspace, folder: &Path) -> Result<u64, EngineError> {
    let tables = Tables::default();
    fs::create_dir_all(folder.join("tables"))
        .and_then(|()| write_version(folder, &tables))
        .map_err(io_error)?;
    Ok(tables.version)
}

/// Writes the version file of `tables`, durably. It has no effect until a checkpoint names it.
pub(super) fn write_version(folder: &Path, tables: &Tables) -> io::Result<()> {
    let mut file = fs::File::create(version_path(folder, tables.version))?;
    file.write_all(&version::encode(&tables.entries())?)?;
    file.sync_all()?;
    checkpoint::sync(folder)
}

/// Removes the versions and tables that a crash has left beside those of the checkpoint.
fn remove_orphans(folder: &Path, tables: &Tables) -> io::Result<()> {
    let kinds = [
        (folder.to_owned(), "v", BTreeSet::from([tables.version])),
        (folder.join("tables"), "", tables.iter().map(Table::id).collect()),
    ];
    for (folder, prefix, kept) in kinds {
        // Some tools that copy a volume leave out empty folders.
        fs::create_dir_all(&folder)?;
        for id in checkpoint::numbers(&folder, prefix)?.into_iter().filter(|id| !kept.contains(id))
        {
            fs::remove_file(folder.join(format!("{prefix}{id}")))?;
        }
    }
    Ok(())
}

impl Trees {
    /// Opens the trees as of their checkpoint, and publishes their tables.
    pub(super) fn open(
        directory: &Path,
        options: &EngineOptions,
        disk: Disk,
        core: &Core,
    ) -> Result<Self, EngineError> {
        let root = checkpoint::root(directory);
        let versions = checkpoint::restore(&root)?;
        let cold_bytes = options.cache_size_bytes / COLD_CACHE_PART;
        let trees = Self {
            root,
            disk,
            caches: Caches::new(
                options.cache_size_bytes - cold_bytes,
                cold_bytes,
                options.open_files_max,
            ),
            table_ids: Each::default(),
            flushes: SequenceNumberCounter::new(1),
            compacting: Each::default(),
            committing: Mutex::default(),
        };
        let tables = Each::try_new(|keyspace| {
            let (version, levels) = versions.of(keyspace);
            trees.open_tables(keyspace, *version, levels).map(Arc::new)
        })?;
        for keyspace in Keyspace::ALL {
            remove_orphans(&trees.folder(keyspace), tables.of(keyspace)).map_err(io_error)?;
        }
        core.publish(tables, Cause::Compaction);
        Ok(trees)
    }

    fn open_tables(
        &self,
        keyspace: Keyspace,
        version: u64,
        levels: &[Level],
    ) -> Result<Tables, EngineError> {
        let blocks = Blocks { tree: keyspace.code().into(), caches: self.caches.clone() };
        Tables::open(version, levels, blocks, |entry, level| {
            let table = self.open_table(keyspace, entry, level == 0)?;
            self.table_ids.of(keyspace).fetch_max(table.id() + 1);
            self.flushes.fetch_max(table.get_highest_seqno() + 1);
            Ok(table)
        })
    }

    pub(super) fn folder(&self, keyspace: Keyspace) -> PathBuf {
        checkpoint::folder(&self.root, keyspace)
    }

    /// A table that `is_pinned` keeps its filter in memory, unless that is partitioned. That is for level 0, which every read searches.
    pub(super) fn open_table(
        &self,
        keyspace: Keyspace,
        entry: Entry,
        is_pinned: bool,
    ) -> Result<Table, EngineError> {
        Table::recover(
            table_path(&self.folder(keyspace), entry.id),
            Checksum::from_raw(entry.checksum),
            entry.sequence_offset,
            keyspace.code().into(),
            Arc::clone(&self.caches.warm),
            Some(Arc::clone(&self.caches.open_files)),
            is_pinned,
            false,
        )
        .map_err(error)
    }

    /// Applies at most one edit to each tree, records the result as the checkpoint, and publishes it.
    ///
    /// # Errors
    /// Any error poisons the engine, because a start may then find either checkpoint.
    pub(super) fn commit(
        &self,
        core: &Core,
        edits: Vec<(Keyspace, Edit)>,
        cause: Cause<'_>,
    ) -> Result<(), EngineError> {
        let _committing = self.committing.lock();
        core.check()?;
        self.record(core, edits, cause).map_err(io_error).inspect_err(|problem| core.fail(problem))
    }

    fn record(
        &self,
        core: &Core,
        edits: Vec<(Keyspace, Edit)>,
        cause: Cause<'_>,
    ) -> io::Result<()> {
        let mut tables = core.view().tables.clone();
        let mut replaced = Vec::new();
        for (keyspace, edit) in edits {
            let edited = Arc::new(tables.of(keyspace).edited(edit));
            write_version(&self.folder(keyspace), &edited)?;
            replaced.push((keyspace, std::mem::replace(tables.of_mut(keyspace), edited)));
        }
        checkpoint::record(&self.root, &Each::new(|keyspace| tables.of(keyspace).version))?;
        for (keyspace, old) in replaced {
            fs::remove_file(version_path(&self.folder(keyspace), old.version))?;
            let kept: BTreeSet<_> = tables.of(keyspace).iter().map(Table::id).collect();
            for table in old.iter().filter(|table| !kept.contains(&table.id())) {
                // The table's last handle removes its file.
                table.is_deleted.store(true, Ordering::Release);
            }
        }
        core.publish(tables, cause);
        Ok(())
    }

    /// Removes the tables whose rows all lie in `range`. Waits for the running step of a compaction.
    pub(super) fn drop_range(
        &self,
        core: &Core,
        keyspace: Keyspace,
        range: KeyBounds<'_>,
    ) -> Result<(), EngineError> {
        let _compacting = self.compacting.of(keyspace).lock();
        let edit = core.view().tables.of(keyspace).dropping(range);
        edit.map_or(Ok(()), |edit| self.commit(core, vec![(keyspace, edit)], Cause::Rows(range)))
    }
}
