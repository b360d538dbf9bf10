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

use fjall::AbstractTree as _;

use super::watch::Watch;
use super::{Keyspaces, journal_path, journals};

/// Fjall itself frees a file that comes and goes between two looks. Such a file is small.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) fn start(keyspaces: Keyspaces, directory: PathBuf) -> io::Result<Watch> {
    let mut tables = keyspaces.0.map(|keyspace| (keyspace, Versions::default()));
    let mut journals = Journals { directory, open: BTreeMap::new() };
    Watch::start("engine trash", move || {
        for (keyspace, versions) in &mut tables {
            let current = keyspace.tree.current_version();
            let id = current.id();
            // Read second: if a new version comes in between, this thread holds more than it has to, never less.
            let older = keyspace.tree.version_free_list_len() as u64;
            versions.hold(id, Box::new(current));
            versions.release_before(id.saturating_sub(older));
        }
        if let Err(error) = journals.look() {
            tracing::debug!(%error, "fjall frees its journals itself");
        }
        LOOK_EVERY
    })
}

/// Versions of a keyspace by their ids, the oldest first. A version is a list of table files, and keeps them on the disk.
/// Fjall does not export its type.
#[derive(Default)]
struct Versions(VecDeque<(u64, Box<dyn Send>)>);

impl Versions {
    fn hold(&mut self, id: u64, version: Box<dyn Send>) {
        if self.0.back().is_none_or(|(newest, _)| *newest < id) {
            self.0.push_back((id, version));
        }
    }

    /// Lets go of the versions whose files fjall has in no version from `oldest` on, or this thread has in another one.
    fn release_before(&mut self, oldest: u64) {
        // Fjall may hold a version that this thread has not seen, with the files of the one before.
        while self.0.get(1).is_some_and(|(next, _)| *next <= oldest) {
            self.0.pop_front();
        }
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
    use super::*;

    #[test]
    fn a_version_is_held_until_fjall_has_none_before_the_next_that_is_held() {
        let mut versions = Versions::default();
        for id in [3, 3, 4, 7, 9] {
            versions.hold(id, Box::new(()));
        }
        let mut check = |oldest, expected: &[u64]| {
            versions.release_before(oldest);
            assert_eq!(versions.0.iter().map(|(id, _)| *id).collect::<Vec<_>>(), expected);
        };
        check(3, &[3, 4, 7, 9]);
        check(6, &[4, 7, 9]);
        check(7, &[7, 9]);
        check(20, &[9]);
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
