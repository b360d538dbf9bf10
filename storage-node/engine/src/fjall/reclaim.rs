//! Frees the space of deleted rows.
//!
//! A deleted row leaves a tombstone. Both go when a compaction brings them together in the last level. But fjall compacts
//! only because of writes: after many deletions and few writes, it would never free the space. So a thread watches for
//! keyspaces that are full of tombstones, and compacts them level by level until the tombstones are gone.
//!
//! A file whose rows are all unwanted needs no compaction: see [`drop_files`].

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::{AbstractTree as _, Database, PersistMode};
use parking_lot::{Condvar, Mutex};

use super::seal::Sealer;
use super::{Keyspaces, error};
use crate::tree::space::{LEVEL_SIZE_BYTES, Trouble, is_due, tombstones_left};
use crate::{EngineError, Keyspace};

/// The pause between two looks. A look that finds little to do costs microseconds.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How often and how many times this looks whether a memtable is flushed, which must happen first. If it is not, the next
/// compaction handles its tombstones.
const FLUSH_LOOK_EVERY: Duration = Duration::from_millis(20);
const FLUSH_LOOKS_MAX: u32 = 500;

/// The most compactions in a row for one keyspace. Each moves a part of one level down by one level.
const STEPS_MAX: usize = 10_000;

/// A key that no row has: keys begin with a group's tag, a table's name or a storage id, and none of these begins with 0.
pub(super) const NO_ROW: &[u8] = &[0];

/// The number of deletions in the current memtable of each keyspace. Fjall does not count them.
#[derive(Default)]
pub(super) struct Deletions([AtomicU64; Keyspace::ALL.len()]);

impl Deletions {
    fn of(&self, keyspace: Keyspace) -> &AtomicU64 {
        let [system, catalog, items, changes] = &self.0;
        match keyspace {
            Keyspace::System => system,
            Keyspace::Catalog => catalog,
            Keyspace::Items => items,
            Keyspace::Changes => changes,
        }
    }

    pub(super) fn add(&self, keyspace: Keyspace) {
        self.of(keyspace).fetch_add(1, Ordering::Relaxed);
    }

    /// Call this when the memtable was sealed: the next one is empty.
    pub(super) fn sealed(&self, keyspace: Keyspace) {
        self.of(keyspace).store(0, Ordering::Relaxed);
    }
}

/// The thread that compacts for tombstones. Dropping this ends the thread after its current compaction.
pub(super) struct Reclaimer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    database: Database,
    keyspaces: Keyspaces,
    deletions: Arc<Deletions>,
    /// The lock of the engine's writers.
    writing: Arc<Mutex<Sealer>>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    stopping: bool,
    is_short: bool,
}

impl Reclaimer {
    pub(super) fn start(
        database: Database,
        keyspaces: Keyspaces,
        deletions: Arc<Deletions>,
        writing: Arc<Mutex<Sealer>>,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            database,
            keyspaces,
            deletions,
            writing,
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("engine reclaim".to_owned())
            .spawn(move || of_thread.run())?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Tells the thread whether the disk is short of space. If it is, nearly every tombstone counts.
    pub(super) fn set_short(&self, is_short: bool) {
        self.shared.state.lock().is_short = is_short;
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.shared.state.lock().stopping = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that reclaims space for the engine panicked");
        }
    }
}

impl Shared {
    fn run(&self) {
        // Tombstones that the last such compaction of each keyspace has left, because they hid nothing, or because a snapshot
        // still saw them.
        let mut left = [0; Keyspace::ALL.len()];
        let mut trouble = [Trouble::default(); Keyspace::ALL.len()];
        loop {
            let is_short = {
                let mut state = self.state.lock();
                if !state.stopping {
                    self.changed.wait_for(&mut state, LOOK_EVERY);
                }
                if state.stopping {
                    return;
                }
                state.is_short
            };
            let of_keyspaces = left.iter_mut().zip(&mut trouble);
            for (keyspace, (left, trouble)) in Keyspace::ALL.into_iter().zip(of_keyspaces) {
                if trouble.rests() {
                    continue;
                }
                let tree = &self.keyspaces.of(keyspace).tree;
                let in_memory = self.deletions.of(keyspace).load(Ordering::Relaxed);
                let tombstones = tree.tombstone_count();
                *left = tombstones.min(*left);
                let new = tombstones - *left + in_memory;
                if !is_due(new, tree.approximate_len() as u64, is_short) {
                    continue;
                }
                match self.compact(keyspace) {
                    Ok(()) => {
                        *trouble = Trouble::default();
                        *left = tombstones_left(tree);
                        tracing::debug!(?keyspace, tombstones, left, "compacted for tombstones");
                    }
                    Err(problem) => {
                        // This loses nothing. Most likely there is no space for the files that a compaction makes.
                        trouble.add();
                        tracing::warn!(%problem, ?keyspace, "space of deleted rows cannot be reclaimed now");
                    }
                }
            }
        }
    }

    /// Brings a keyspace down to its last level, where tombstones end.
    fn compact(&self, keyspace: Keyspace) -> Result<(), EngineError> {
        self.deletions.sealed(keyspace);
        let keyspace = self.keyspaces.of(keyspace);
        {
            let _writing = self.writing.lock();
            sync_and_seal(&self.database, keyspace)?;
        }
        for _ in 0..FLUSH_LOOKS_MAX {
            let mut state = self.state.lock();
            if state.stopping || keyspace.tree.sealed_memtable_count() == 0 {
                break;
            }
            self.changed.wait_for(&mut state, FLUSH_LOOK_EVERY);
        }
        settle(&self.database, &self.keyspaces, &self.writing)?;
        if keyspace.disk_space() <= LEVEL_SIZE_BYTES {
            // One compaction of everything needs no more space than fjall's own compactions, and leaves no tombstone.
            keyspace.major_compact().map_err(error)?;
            return settle(&self.database, &self.keyspaces, &self.writing);
        }
        // With no space in any level but the last, every level is worth compacting into the one below.
        let strategy = Arc::new(Leveled::default().with_l0_threshold(0));
        for _ in 0..STEPS_MAX {
            let version = keyspace.tree.current_version().id();
            let readable = self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
            let compacted = keyspace.tree.compact(strategy.clone(), readable);
            compacted.map_err(|cause| error(cause.into()))?;
            let is_done = keyspace.tree.current_version().id() == version;
            if is_done || self.state.lock().stopping {
                break;
            }
        }
        settle(&self.database, &self.keyspaces, &self.writing)
    }
}

/// Frees files that only old versions of a keyspace still hold, which nobody can read any more.
///
/// Fjall frees them when it seals a memtable, for versions before the newest write. So this writes and seals.
pub(super) fn settle(
    database: &Database,
    keyspaces: &Keyspaces,
    writing: &Mutex<Sealer>,
) -> Result<(), EngineError> {
    let _writing = writing.lock();
    let system = keyspaces.of(Keyspace::System);
    let mut write = database.batch();
    write.remove(system, NO_ROW);
    write.commit().map_err(error)?;
    sync_and_seal(database, system)
}

/// The caller holds the lock of the writers. Otherwise a table could get a batch that a crash takes from the journal.
fn sync_and_seal(database: &Database, keyspace: &fjall::Keyspace) -> Result<(), EngineError> {
    database.persist(PersistMode::SyncAll).map_err(error)?;
    keyspace.rotate_memtable().map_err(error)?;
    Ok(())
}

/// Drops the files whose rows all lie between two bounds.
///
/// The newest write of the keyspace must be in a file outside of the bounds, because fjall derives from it where to begin when
/// it replays a journal.
pub(super) fn drop_files(
    keyspace: &fjall::Keyspace,
    lower: Bound<&[u8]>,
    upper: Bound<&[u8]>,
) -> Result<(), EngineError> {
    let dropped = keyspace.tree.drop_range::<&[u8], _>((lower, upper));
    dropped.map_err(|cause| error(cause.into()))
}
