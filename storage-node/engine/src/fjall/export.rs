//! Hands the trees of a fjall store to the engine without a journal, and removes the store afterwards (ADR 0062).

use std::path::Path;
use std::{fs, io};

use fjall::AbstractTree as _;

use super::{FjallEngine, journal_path, journals};
use crate::tree::files::{if_found, io_error, table_path, version_path};
use crate::{EngineError, Keyspace};

/// The files of a store beside its journals and its folder `keyspaces`.
const SMALL_FILES: [&str; 4] = ["version", "manifest", "manifest.new", "lock"];

impl FjallEngine {
    /// Flushes all memtables, so that the tables have every earlier write.
    pub(crate) fn flush(&self) -> Result<(), EngineError> {
        for keyspace in Keyspace::ALL {
            self.keeper.wait_for_flushes(keyspace)?;
            let mut writing = self.writing.lock();
            self.sync_journal()?;
            self.seal(&mut writing, keyspace)?;
        }
        Keyspace::ALL.into_iter().try_for_each(|keyspace| self.keeper.wait_until_flushed(keyspace))
    }

    /// Makes `folder` a durable copy of the tables of `keyspace` and of their list. Returns the id of that version.
    ///
    /// The tables are hard links where the file system has them, so the copy takes no space.
    pub(crate) fn export(&self, keyspace: Keyspace, folder: &Path) -> Result<u64, EngineError> {
        let handle = self.keyspaces.of(keyspace);
        // The snapshot keeps the version's file from being removed, and the version keeps its tables.
        let _snapshot = self.database.snapshot();
        let version = handle.tree.current_version();
        let export = || {
            fs::create_dir_all(folder.join("tables"))?;
            copy(&version_path(handle.path(), version.id()), &version_path(folder, version.id()))?;
            for table in version.iter_tables() {
                let link = table_path(folder, table.id());
                fs::hard_link(&*table.path, &link).or_else(|_| copy(&table.path, &link))?;
            }
            fs::File::open(folder.join("tables"))?.sync_all()
        };
        export().map(|()| version.id()).map_err(io_error)
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to)?;
    fs::File::open(to)?.sync_all()
}

/// Whether `directory` has any file of a fjall store.
pub(crate) fn has_store(directory: &Path) -> io::Result<bool> {
    let mut names = SMALL_FILES.iter().chain(&["keyspaces"]);
    Ok(names.any(|name| directory.join(name).exists()) || !journals(directory)?.is_empty())
}

/// Removes all files of the fjall store in `directory`, which must be closed.
pub(crate) fn remove_store(directory: &Path) -> io::Result<()> {
    // The marker goes first. Without it, fjall refuses whatever a crash leaves of the rest.
    for name in SMALL_FILES {
        if_found(fs::remove_file(directory.join(name)))?;
    }
    for number in journals(directory)? {
        fs::remove_file(journal_path(directory, number))?;
    }
    if_found(fs::remove_dir_all(directory.join("keyspaces"))).map(drop)
}
