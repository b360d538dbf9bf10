//! Frees the blocks of obsolete files on a thread of its own.
//!
//! Whoever lets go of a file last frees its blocks. That takes up to half a second for each file where the file system tells the
//! disk of every free block (`discard`). In fjall that is the writer who seals a memtable, while it holds locks that all reads and
//! writes need. So this thread holds every file a little longer than fjall does.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use fjall::{AbstractTree as _, Database};

use super::watch::Watch;
use super::{Keyspaces, journal_path, journals};

/// Fjall itself frees a file that comes and goes between two looks. Such a file is small.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) fn start(
    database: Database,
    keyspaces: Keyspaces,
    directory: PathBuf,
) -> io::Result<Watch> {
    let mut tables = keyspaces.0.map(|keyspace| (keyspace, Versions::default()));
    let mut journals = Journals { directory, open: BTreeMap::new() };
    Watch::start("engine trash", database, move || {
        for (keyspace, versions) in &mut tables {
            let current = keyspace.tree.current_version();
            let id = current.id();
            // Read second: if a new version comes in between, this thread holds more than it has to, never less.
            let history = keyspace.tree.get_version_history_lock();
            let oldest_id = id.saturating_sub(history.free_list_len() as u64);
            let oldest = history.get_version_for_snapshot(0);
            drop(history);
            versions.hold((oldest_id, Box::new(oldest)), (id, Box::new(current)));
        }
        if let Err(error) = journals.look() {
            tracing::debug!(%error, "fjall frees its journals itself");
        }
        LOOK_EVERY
    })
}

/// A list of table files with its id. It keeps the files on the disk. Fjall does not export its type.
type Version = (u64, Box<dyn Send>);

/// The versions of a keyspace that this thread holds.
#[derive(Default)]
struct Versions {
    /// Fjall's oldest. It may be one that was never current at a look.
    oldest: Option<Version>,
    /// Those that were current at a look, and that fjall still has.
    seen: VecDeque<Version>,
}

impl Versions {
    fn hold(&mut self, oldest: Version, current: Version) {
        if self.seen.back().is_none_or(|(newest, _)| *newest < current.0) {
            self.seen.push_back(current);
        }
        self.seen.retain(|(id, _)| *id >= oldest.0);
        self.oldest = Some(oldest);
    }
}

/// The journals by their numbers. Fjall keeps only the newest one open.
struct Journals {
    directory: PathBuf,
    open: BTreeMap<u64, File>,
}

impl Journals {
    fn look(&mut self) -> io::Result<()> {
        self.open.retain(|_, file| file.metadata().is_ok_and(|data| data.nlink() > 0));
        for number in journals(&self.directory)? {
            if !self.open.contains_key(&number) {
                self.open.insert(number, File::open(journal_path(&self.directory, number))?);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_file_is_held_as_long_as_fjall_holds_it_and_no_longer() {
        let file = Arc::new(());
        // A compaction has removed the file from version 5 on.
        let version = |id| -> Version { (id, Box::new((id < 5).then(|| Arc::clone(&file)))) };
        let mut versions = Versions::default();
        let mut is_held = |oldest, current| {
            versions.hold(version(oldest), version(current));
            Arc::strong_count(&file) > 1
        };
        assert!(is_held(3, 3));
        // No look has seen 4 or 5 as the current version.
        assert!(is_held(4, 6));
        assert!(!is_held(5, 6));
    }

    #[test]
    fn a_journal_is_open_until_it_was_removed() {
        let folder = tempfile::tempdir().unwrap();
        let mut journals = Journals { directory: folder.path().to_owned(), open: BTreeMap::new() };
        for name in ["4.jnl", "5.jnl", "lock"] {
            File::create(folder.path().join(name)).unwrap();
        }
        journals.look().unwrap();
        assert!(journals.open.keys().eq(&[4, 5]));
        std::fs::remove_file(folder.path().join("4.jnl")).unwrap();
        journals.look().unwrap();
        assert!(journals.open.keys().eq(&[5]));
    }
}
