//! Seals memtables without filling the queue of fjall's worker.
//!
//! For each memtable that fjall seals, it queues a flush, and after that a compaction. Under heavy writes many memtables are sealed
//! during one compaction, and every queued compaction finds work. So the queue only grows. When it is full, each seal waits for a
//! whole compaction, and all writers with it. So while the worker is behind, the engine seals memtables without telling it, and
//! [`super::keeper`] flushes them.

use std::collections::VecDeque;

use fjall::{AbstractTree as _, Database};

use crate::Keyspace;

/// With so many flushes in its queue, the worker has enough to do. Only a queued flush begins a new journal, so few compactions may
/// stand before it.
const QUEUED_ENOUGH: usize = 4;

/// Fjall looks which old versions it may free whenever so many snapshots have been closed.
const SNAPSHOTS_BETWEEN_LOOKS: usize = 10_000;

/// The keyspaces whose flushes were queued last, the newest at the back.
#[derive(Default)]
pub(super) struct Sealer(VecDeque<Keyspace>);

impl Sealer {
    /// No batch of several rows may be written meanwhile: a table file must have all its rows of a keyspace, or none.
    pub(super) fn seal(
        &mut self,
        database: &Database,
        (keyspace, handle): (Keyspace, &fjall::Keyspace),
    ) -> fjall::Result<()> {
        if self.needs_worker(keyspace, database.outstanding_flushes()) {
            if handle.rotate_memtable()? {
                self.0.push_back(keyspace);
            }
        } else if handle.tree.rotate_memtable().is_some() {
            // Old versions keep flushed memtables in memory. Fjall has no other public way to make it look.
            (0..SNAPSHOTS_BETWEEN_LOOKS).for_each(|_| drop(database.snapshot()));
        }
        Ok(())
    }

    /// Whether to queue a flush beside the `queued` ones. Only a keyspace with a queued flush gets compacted.
    fn needs_worker(&mut self, keyspace: Keyspace, queued: usize) -> bool {
        self.0.drain(..self.0.len().saturating_sub(queued));
        queued < QUEUED_ENOUGH || !self.0.contains(&keyspace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_worker_hears_only_of_keyspaces_that_it_has_no_flush_of() {
        use Keyspace::{Catalog, Items, System};
        let mut sealer = Sealer([System, Items, Items, Items, Items].into());
        assert!(!sealer.needs_worker(Items, 5));
        assert!(!sealer.needs_worker(System, 5));
        assert!(sealer.needs_worker(Catalog, 5));
        // The worker has taken the oldest.
        assert!(sealer.needs_worker(System, 4));
        assert!(!sealer.needs_worker(Items, 4));
        assert!(sealer.needs_worker(Items, 3));
    }
}
