//! Writes the output of flushes and compactions to the disk while it grows.
//!
//! Fjall syncs a table file once, when it is complete. The disk then gets 64 MiB at once, and every small sync waits behind them:
//! those of the Raft log, and the six with which fjall replaces its list of files while it holds a lock that all reads need.

use std::fs::File;
use std::io;
use std::time::Duration;

use fjall::{AbstractTree as _, Database};

use super::Keyspaces;
use super::watch::Watch;

/// A file is synced when it has grown by so much. A disk takes that in some ten milliseconds.
const STEP_BYTES: u64 = 2 << 20;

/// The pause between two looks while files grow, and while none does. A compaction writes a few megabytes in the first.
const LOOK_EVERY: Duration = Duration::from_millis(10);
const LOOK_EVERY_IF_IDLE: Duration = Duration::from_millis(100);

/// A file counts as complete when it has not grown for so many looks.
const STILL_LOOKS_MAX: u32 = 100;

/// The most files of a keyspace that are followed. Two flushes and two compactions can write at once, each to one file.
const FOLLOWED_MAX: usize = 16;

pub(super) fn start(database: Database, keyspaces: Keyspaces) -> io::Result<Watch> {
    let mut outputs = keyspaces.0.map(|keyspace| Output {
        next_id: keyspace.tree.next_table_id(),
        keyspace,
        followed: Vec::new(),
    });
    Watch::start("engine trickle", database, move || {
        outputs.iter_mut().for_each(Output::look);
        match outputs.iter().all(|output| output.followed.is_empty()) {
            true => LOOK_EVERY_IF_IDLE,
            false => LOOK_EVERY,
        }
    })
}

/// The new table files of a keyspace. Fjall names them by consecutive ids.
struct Output {
    keyspace: fjall::Keyspace,
    next_id: u64,
    followed: Vec<Followed>,
}

struct Followed {
    id: u64,
    synced_bytes: u64,
    seen_bytes: u64,
    still_looks: u32,
}

impl Output {
    fn look(&mut self) {
        let next_id = self.keyspace.tree.next_table_id();
        self.followed.extend((self.next_id..next_id).rev().take(FOLLOWED_MAX).map(Followed::new));
        self.next_id = next_id;
        let tables = self.keyspace.path().join("tables");
        for file in &mut self.followed {
            // By name and not held open, so that this thread keeps no removed file on the disk. It may not exist yet.
            let path = tables.join(file.id.to_string());
            if file.is_due(std::fs::metadata(&path).map_or(0, |data| data.len()))
                // An error of the disk is not lost: the kernel reports it to every open descriptor, and fjall has one.
                && let Err(error) = File::open(&path).and_then(|file| file.sync_data())
            {
                tracing::debug!(%error, "a table file was not written back ahead of its sync");
            }
        }
        self.followed.retain(|file| file.still_looks < STILL_LOOKS_MAX);
        self.followed.sort_by_key(|file| file.still_looks);
        self.followed.truncate(FOLLOWED_MAX);
    }
}

impl Followed {
    fn new(id: u64) -> Self {
        Self { id, synced_bytes: 0, seen_bytes: 0, still_looks: 0 }
    }

    /// Notes the file's size, and tells whether to sync it now.
    fn is_due(&mut self, size_bytes: u64) -> bool {
        self.still_looks = if size_bytes > self.seen_bytes { 0 } else { self.still_looks + 1 };
        self.seen_bytes = size_bytes;
        let is_due = size_bytes >= self.synced_bytes + STEP_BYTES;
        if is_due {
            self.synced_bytes = size_bytes;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_synced_in_steps_and_counts_the_looks_without_growth() {
        let mut file = Followed::new(1);
        let sizes = [0, 1, 2, 3, 9, 9, 9].map(|mebibytes: u64| mebibytes << 20);
        let seen = sizes.map(|size| (file.is_due(size), file.still_looks));
        let expected =
            [(false, 1), (false, 0), (true, 0), (false, 0), (true, 0), (false, 1), (false, 2)];
        assert_eq!(seen, expected);
    }
}
