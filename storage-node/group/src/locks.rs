//! The leader's cache of the locks that transactions have on items of its group. Thanks to it a write of one item need
//! not ask the engine.
//!
//! The leader fills the cache once in each term. Whoever changes locks holds the latches of their items and hands them to
//! the log in a [`LockGuard`]. The guard reads the changed locks from the engine before it frees the latches, so under an
//! item's latch the cache is current.
//!
//! A request may wait here until the locks of others are gone (ADR 0069). It holds no latch meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::Attempt;
use stator_engine::{Engine, EngineError, Keyspace};
use stator_kit::task::boxed;
use stator_replication::{GroupId, PartitionId};
use stator_types::Hlc;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::LocalGroup;
use super::faults::{self, Fault};
use super::guard::Known;
use super::latch::{Latch, Latches};
use super::leader::Leader;
use super::state::{partitions_of, retired_of};
use super::transaction_rows::{LockRow, decode, lock_key, locks_of};

/// How long one lock may keep a request waiting. A router repeats a message that has no answer after 1.5 s.
pub const WAIT_MAX: Duration = Duration::from_secs(1);

/// The leader's cache of the locks in its group.
#[derive(Debug, Default)]
pub(super) struct GroupLocks {
    held: Mutex<Held>,
    /// Orders the requests that wait for locks: only the one that has the turns of all its items looks at them.
    turns: Latches,
    /// Notified when a [`LockGuard`] ends.
    changed: Notify,
}

/// The locks of a group by item key, as the leader of one term knows them.
#[derive(Debug, Default)]
struct Held {
    /// The term in which the rest was read. No leader's term is 0.
    term: u64,
    by_item: BTreeMap<Bytes, Holder>,
    /// A lock could not be read, and may be missing here.
    is_incomplete: bool,
}

/// The transaction that has locked an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    /// The partition of the locked item.
    pub partition_id: PartitionId,
    /// The attempt of the transaction that took the lock.
    pub attempt: Attempt,
    /// The group that knows the outcome.
    pub coordinator: GroupId,
    /// The timestamp that it was locked with.
    pub hlc: u64,
    /// When this node saw the item being locked. `None` for a lock that is older than its leadership. A wrong wall clock
    /// does not matter here.
    pub since: Option<Instant>,
}

/// A transaction with one coordinator, through all its attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    /// See [`Attempt::record`].
    pub record: u128,
    /// A token can pass to another group, whose attempts are not ordered with those of the former one.
    pub coordinator: GroupId,
}

/// How long a request waits for locked items.
#[derive(Debug, Clone, Copy)]
pub enum LockWait {
    /// Until this time. It is for a transaction that holds locks elsewhere meanwhile.
    Until(Instant),
    /// Until it has waited [`WAIT_MAX`] for one lock, however long the queue is.
    WhileLocksChange,
}

impl Holder {
    fn is_of(&self, owner: Option<Owner>) -> bool {
        owner == Some(Owner { record: self.attempt.record, coordinator: self.coordinator })
    }

    fn of(partition_id: PartitionId, row: &LockRow, since: Option<Instant>) -> Self {
        Self {
            partition_id,
            attempt: row.attempt,
            coordinator: row.coordinator,
            hlc: row.hlc,
            since,
        }
    }
}

impl Leader {
    /// Who has locked the item of `key`. The caller holds the item's latch.
    ///
    /// While somebody has, the item must not change: a client's request gets `ApiError::transaction_conflict`, and work
    /// that no client asked for is tried again later.
    pub fn holder(&self, key: &[u8]) -> Result<Option<Holder>, Refusal> {
        let held = self.held_locks()?;
        Ok(held.by_item.get(key).copied())
    }

    /// The locks that `wanted` picks, by item key. Locks in partitions that are closed for ever are left out.
    pub fn locks(&self, wanted: impl Fn(&Holder) -> bool) -> Result<Vec<(Bytes, Holder)>, Refusal> {
        let held = self.held_locks()?;
        let picked = held.by_item.iter().filter(|(_, holder)| wanted(holder));
        let picked: Vec<_> = picked.map(|(key, holder)| (key.clone(), *holder)).collect();
        drop(held);
        let mut living = Vec::with_capacity(picked.len());
        for (key, holder) in picked {
            if self.known(holder.partition_id)? == Known::Retired {
                self.local.locks.held.lock().by_item.remove(&key);
            } else {
                living.push((key, holder));
            }
        }
        Ok(living)
    }

    /// The timestamp of the oldest lock in the group. Locks in partitions that are closed for ever are left out.
    ///
    /// # Errors
    /// Also if a lock could not be read in this term.
    pub fn oldest_lock(&self) -> Result<Option<Hlc>, Refusal> {
        self.oldest_lock_of(|_| true)
    }

    /// As [`Leader::oldest_lock`], among the locks that `wanted` picks.
    pub(crate) fn oldest_lock_of(
        &self,
        wanted: impl Fn(&Holder) -> bool,
    ) -> Result<Option<Hlc>, Refusal> {
        if self.held_locks()?.is_incomplete {
            return Err(Refusal::StorageFailed);
        }
        Ok(self.locks(wanted)?.into_iter().map(|(_, holder)| Hlc(holder.hlc)).min())
    }

    /// Takes the latches of several items once no other transaction than `owner` has locked any of them, first come first served.
    ///
    /// When `wait` is over, or this leadership ends, it takes them although they are locked.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] at the deadline.
    #[boxed]
    pub async fn latch_unlocked(
        &self,
        keys: &[Bytes],
        owner: Option<Owner>,
        wait: LockWait,
        deadline: Instant,
    ) -> Result<Vec<Latch>, Refusal> {
        let (locks, began) = (&self.local.locks, Instant::now());
        let turn_until = match wait {
            LockWait::Until(until) => until.min(deadline),
            LockWait::WhileLocksChange => deadline,
        };
        // Others may be waiting for a lock of this very request, so it must not queue behind them.
        if turn_until <= began
            || self.find_lock(keys, |holder| holder.is_of(owner))?.is_some()
            || faults::has(Fault::LocksNotAwaited)
        {
            return self.local.latch_all(keys.iter().map(Bytes::as_ref), deadline).await;
        }
        let _turns = locks.turns.lock_all(keys.iter().map(Bytes::as_ref), turn_until).await;
        loop {
            let changed = locks.changed.notified();
            let latches = self.local.latch_all(keys.iter().map(Bytes::as_ref), deadline).await?;
            let Some((_, holder)) = self.find_lock(keys, |holder| !holder.is_of(owner))? else {
                return Ok(latches);
            };
            let until = match wait {
                LockWait::Until(_) => turn_until,
                LockWait::WhileLocksChange => holder.since.unwrap_or(began).max(began) + WAIT_MAX,
            };
            if until <= Instant::now() || !self.still_leads() {
                return Ok(latches);
            }
            drop(latches);
            tokio::select! {
                biased;
                () = changed => {}
                () = sleep_until(until) => {}
                () = sleep_until(deadline) => return Err(Refusal::NotExecuted),
                () = self.lost() => {}
            }
        }
    }

    /// Returns one of `keys` that another transaction than `owner` has locked.
    pub fn locked_key<'k>(
        &self,
        keys: &'k [Bytes],
        owner: Option<Owner>,
    ) -> Result<Option<&'k Bytes>, Refusal> {
        Ok(self.find_lock(keys, |holder| !holder.is_of(owner))?.map(|(key, _)| key))
    }

    fn find_lock<'k>(
        &self,
        keys: &'k [Bytes],
        wanted: impl Fn(&Holder) -> bool,
    ) -> Result<Option<(&'k Bytes, Holder)>, Refusal> {
        let held = self.held_locks()?;
        let mut locks = keys.iter().filter_map(|key| Some((key, *held.by_item.get(key)?)));
        Ok(locks.find(|(_, holder)| wanted(holder)))
    }

    fn held_locks(&self) -> Result<MutexGuard<'_, Held>, Refusal> {
        let mut held = self.local.locks.held.lock();
        held.load(self.engine(), self.local.replica.id(), self.term())?;
        Ok(held)
    }
}

impl GroupLocks {
    /// Reads the lock of an item from the engine. The caller holds the item's latch.
    fn follow(&self, engine: &dyn Engine, partition_id: PartitionId, key: &Bytes) {
        let row = engine
            .get(Keyspace::System, &lock_key(partition_id, key))
            .and_then(|value| value.map(|value| decode::<LockRow>(&value)).transpose());
        let mut held = self.held.lock();
        match row {
            Ok(Some(row)) => {
                let known = held.by_item.get(key);
                let known = known.filter(|known| known.attempt == row.attempt);
                let since = known.map_or_else(|| Some(Instant::now()), |known| known.since);
                held.by_item.insert(key.clone(), Holder::of(partition_id, &row, since));
            }
            Ok(None) => {
                held.by_item.remove(key);
            }
            Err(problem) => {
                // Until the next term this leader goes by what it knew. The next leader reads all locks anew, and fails.
                tracing::error!(%problem, "a lock cannot be read");
                held.is_incomplete = true;
            }
        }
    }
}

impl Held {
    fn load(&mut self, engine: &dyn Engine, group: GroupId, term: u64) -> Result<(), EngineError> {
        if term <= self.term {
            return Ok(());
        }
        let state = engine.snapshot();
        let retired = retired_of(&*state, group)?;
        self.by_item.clear();
        self.is_incomplete = false;
        for (partition_id, _) in partitions_of(&*state, group)? {
            if retired.contains(&partition_id) {
                continue;
            }
            for (key, row) in locks_of(&*state, partition_id)? {
                self.by_item.insert(key, Holder::of(partition_id, &row, None));
            }
        }
        self.term = term;
        Ok(())
    }
}

/// Latches of items whose locks are about to change. The log drops it when the change is settled.
pub struct LockGuard {
    locks: Arc<GroupLocks>,
    engine: Arc<dyn Engine>,
    /// Partition and key of each item.
    items: Vec<(PartitionId, Bytes)>,
    /// Freed last.
    latches: Vec<Latch>,
}

impl LocalGroup {
    /// Guards a change of the locks of `items` (partition and key), whose latches the caller holds.
    pub fn lock_guard(
        &self,
        items: impl Iterator<Item = (PartitionId, Bytes)>,
        latches: Vec<Latch>,
    ) -> Arc<LockGuard> {
        Arc::new(LockGuard {
            locks: Arc::clone(&self.locks),
            engine: Arc::clone(&self.engine),
            items: items.collect(),
            latches,
        })
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        for (partition_id, key) in &self.items {
            self.locks.follow(&*self.engine, *partition_id, key);
        }
        self.latches.clear();
        self.locks.changed.notify_waiters();
    }
}

/// Whether `asking` may take an item that `holder` has locked. Only an older attempt of the same request gives way: its
/// coordinator was replaced or has given it up, so it will never be decided. Each comes with the group that coordinates it,
/// because only the attempts of one group are ordered.
pub fn gives_way(
    (holder, its_group): (Attempt, GroupId),
    (asking, group): (Attempt, GroupId),
) -> bool {
    holder.record == asking.record && its_group == group && holder <= asking
}

#[cfg(test)]
mod tests {
    use stator_catalog::message::Route;
    use stator_engine::{MemoryEngine, WriteBatch};
    use stator_replication::Epoch;
    use stator_table::keys::StorageId;

    use super::*;
    use crate::transaction_rows::{LockedChange, lock_write};

    fn attempt(record: u128, term: u64, number: u64) -> Attempt {
        Attempt { record, term, number }
    }

    #[test]
    fn only_an_older_attempt_of_the_same_request_gives_way() {
        let asking = attempt(1, 5, 10);
        assert!(!gives_way((attempt(1, 4, 99), GroupId(2)), (asking, GroupId(1))));
        let gives_way = |holder, asking| gives_way((holder, GroupId(1)), (asking, GroupId(1)));
        assert!(gives_way(attempt(1, 4, 99), asking));
        assert!(gives_way(attempt(1, 5, 9), asking));
        assert!(gives_way(asking, asking), "a repetition of the message");
        assert!(!gives_way(attempt(1, 5, 11), asking));
        assert!(!gives_way(attempt(1, 6, 1), asking));
        assert!(!gives_way(attempt(2, 1, 1), asking));
    }

    #[test]
    fn the_copy_follows_the_engine_when_the_latches_are_freed() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let locks = Arc::new(GroupLocks::default());
        let group = GroupId(1);
        let key = Bytes::from_static(b"item");
        let holder = || {
            let mut held = locks.held.lock();
            held.load(&*engine, group, 1).unwrap();
            held.by_item.get(&key).copied()
        };
        assert_eq!(holder(), None);
        let guard = |items| LockGuard {
            locks: Arc::clone(&locks),
            engine: Arc::clone(&engine),
            items,
            latches: Vec::new(),
        };
        let row = LockRow {
            attempt: attempt(1, 1, 1),
            coordinator: GroupId(2),
            hlc: 3,
            table: "T".to_owned(),
            route: Route {
                storage_id: StorageId(1),
                partition_id: PartitionId(9),
                group_id: GroupId(1),
                epoch: Epoch(1),
            },
            change: LockedChange::Nothing,
        };
        for (row, expected) in [(Some(&row), Some(row.attempt)), (None, None)] {
            let guard = guard(vec![(PartitionId(9), key.clone())]);
            let write = lock_write(PartitionId(9), &key, row);
            let mut batch = WriteBatch::new();
            match write.value {
                Some(value) => batch.put(write.keyspace, write.key, value),
                None => batch.delete(write.keyspace, write.key),
            }
            engine.write(batch).unwrap();
            drop(guard);
            assert_eq!(holder().map(|holder| holder.attempt), expected);
        }
    }
}
