//! A thread that flushes memtables while fjall's worker is busy with a compaction.
//!
//! Fjall has one worker here, and a compaction keeps it busy for seconds. Meanwhile memtables wait for their flush, and when
//! four wait, fjall stops all writers. More workers do not help: the first one leaves compactions to the others. It puts them
//! back into the queue, again and again for as long as the others are busy.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use fjall::{AbstractTree as _, Database, PersistMode};
use parking_lot::{Condvar, Mutex};

use super::{Keyspaces, error};
use crate::{EngineError, Keyspace};

/// The most memtables of one keyspace that may wait for a flush. Fjall stops writers at four.
const SEALED_MAX: usize = 3;

/// The pause between two looks at waiting memtables. The worker begins to flush earlier, unless it is busy.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// After so many looks this thread flushes, whatever the worker does. If the worker has failed, the flush shows the error.
const LOOKS_MAX: u32 = 100;

/// Dropping this ends the thread, which must happen before the database closes.
pub(super) struct Keeper {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    database: Database,
    keyspaces: Keyspaces,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Whether a memtable was sealed since the last look.
    sealed: bool,
    stopping: bool,
    /// Why the thread could not flush a memtable. It flushes nothing afterwards.
    failure: Option<String>,
}

impl Keeper {
    pub(super) fn start(database: Database, keyspaces: Keyspaces) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            database,
            keyspaces,
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("engine flush".to_owned())
            .spawn(move || of_thread.run())?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Tells the thread that a memtable waits for its flush.
    pub(super) fn sealed(&self) {
        self.shared.state.lock().sealed = true;
        self.shared.changed.notify_all();
    }

    /// Waits until one more memtable of a keyspace may wait for its flush.
    ///
    /// # Errors
    /// [`EngineError::Io`] when memtables cannot be flushed.
    pub(super) fn wait_for_flushes(&self, keyspace: Keyspace) -> Result<(), EngineError> {
        self.wait_until_fewer(keyspace, SEALED_MAX)
    }

    /// Waits until every sealed memtable of a keyspace is flushed.
    ///
    /// # Errors
    /// [`EngineError::Io`] when memtables cannot be flushed.
    pub(super) fn wait_until_flushed(&self, keyspace: Keyspace) -> Result<(), EngineError> {
        self.wait_until_fewer(keyspace, 1)
    }

    fn wait_until_fewer(&self, keyspace: Keyspace, than: usize) -> Result<(), EngineError> {
        let tree = &self.shared.keyspaces.of(keyspace).tree;
        while tree.sealed_memtable_count() >= than {
            let mut state = self.shared.state.lock();
            if let Some(failure) = &state.failure {
                return Err(EngineError::Io(failure.clone().into()));
            }
            state.sealed = true;
            self.shared.changed.notify_all();
            self.shared.changed.wait_for(&mut state, LOOK_EVERY);
        }
        Ok(())
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.shared.state.lock().stopping = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that flushes the engine panicked");
        }
    }
}

impl Shared {
    fn run(&self) {
        let mut looks = 0;
        loop {
            {
                let mut state = self.state.lock();
                if looks == 0 {
                    while !state.sealed && !state.stopping {
                        self.changed.wait(&mut state);
                    }
                } else if !state.stopping {
                    self.changed.wait_for(&mut state, LOOK_EVERY);
                }
                if state.stopping || state.failure.is_some() {
                    return;
                }
                state.sealed = false;
            }
            let is_due = self.database.active_compactions() > 0 || looks > LOOKS_MAX;
            match self.look(is_due) {
                Ok(true) => looks += 1,
                Ok(false) => looks = 0,
                Err(problem) => {
                    tracing::error!(%problem, "the engine cannot flush");
                    self.state.lock().failure = Some(problem.to_string());
                }
            }
            self.changed.notify_all();
        }
    }

    /// Flushes the waiting memtables, if that is due. Returns whether any still waits.
    fn look(&self, is_due: bool) -> Result<bool, EngineError> {
        let mut waits = false;
        for keyspace in Keyspace::ALL {
            let tree = &self.keyspaces.of(keyspace).tree;
            if tree.sealed_memtable_count() > 0 && is_due {
                let lock = tree.get_flush_lock();
                // Syncs first: a table file must not hold a batch that a loss of power could take from the journal.
                self.database.persist(PersistMode::SyncAll).map_err(error)?;
                let readable = self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                tree.flush(&lock, readable).map_err(|cause| error(cause.into()))?;
            }
            waits |= tree.sealed_memtable_count() > 0;
        }
        Ok(waits)
    }
}
