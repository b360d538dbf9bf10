//! One writer per item at a time, on the leader.
//!
//! A write takes the item's latch before it reads the item, and holds it until its outcome is known. So a log entry
//! replaces the very item that its condition saw. The writes of a round hold it together. Items share latches by hash: that needs no allocation and no map, and
//! rarely makes a write wait for that of another item.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use futures::future::join_all;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};
use xxhash_rust::xxh3::xxh3_64;

/// Latches of a group. Two of `n` writes in flight share one with probability about `n² / 8192`: with 32 connections one
/// write in 128 waits for another item's. A partition has as many deletion marks, so the number is part of the format
/// (`state.rs`).
pub const LATCHES: u64 = 4096;

/// The number of an item's latch. It names deletion marks on disk, so it never changes.
pub fn latch_of(item_key: &[u8]) -> u64 {
    xxh3_64(item_key) % LATCHES
}

/// The latches of one group. The hash of an item's key selects its latch.
#[derive(Debug)]
pub struct Latches {
    /// Allocated at the first use, because a node may hold many groups that it does not lead.
    slots: LazyLock<Box<[Arc<Mutex<()>>]>>,
}

/// Held while one item is written. The log takes it with the proposal and drops it when the outcome is settled, even if
/// the client has gone.
#[derive(Debug)]
pub struct Latch {
    pub(crate) number: u64,
    _guard: OwnedMutexGuard<()>,
}

impl Default for Latches {
    fn default() -> Self {
        Self { slots: LazyLock::new(|| (0..LATCHES).map(|_| Arc::default()).collect()) }
    }
}

impl Latches {
    /// Waits for the latch of `item_key`, first come first served. `None` at the deadline.
    ///
    /// # Cancel safety
    /// Dropping the future gives up the place in the queue and nothing else.
    pub(crate) async fn lock(&self, item_key: &[u8], deadline: Instant) -> Option<Latch> {
        self.lock_number(latch_of(item_key), deadline).await
    }

    /// As [`Self::lock`], by the number of the latch.
    pub(crate) async fn lock_number(&self, number: u64, deadline: Instant) -> Option<Latch> {
        if let Some(latch) = self.try_lock_number(number) {
            return Some(latch);
        }
        let guard = timeout_at(deadline, self.slot(number)?.lock_owned()).await.ok()?;
        Some(Latch { number, _guard: guard })
    }

    fn slot(&self, number: u64) -> Option<Arc<Mutex<()>>> {
        self.slots.get(usize::try_from(number).ok()?).cloned()
    }

    /// Waits for the latches of several items. All callers take them in the same order, so that two of them never wait for
    /// each other. `None` at the deadline.
    ///
    /// # Cancel safety
    /// Dropping the future frees what was already held.
    pub(crate) async fn lock_all(
        &self,
        item_keys: impl Iterator<Item = &[u8]>,
        deadline: Instant,
    ) -> Option<Vec<Latch>> {
        let numbers: BTreeSet<u64> = item_keys.map(latch_of).collect();
        let mut latches = Vec::with_capacity(numbers.len());
        for number in numbers {
            latches.push(self.lock_number(number, deadline).await?);
        }
        Some(latches)
    }

    /// The latch of `item_key`, if it is free now. A caller that holds a latch already must not wait for another one,
    /// unless it uses `Latches::lock_all`.
    pub fn try_lock(&self, item_key: &[u8]) -> Option<Latch> {
        self.try_lock_number(latch_of(item_key))
    }

    pub(crate) fn try_lock_number(&self, number: u64) -> Option<Latch> {
        Some(Latch { number, _guard: self.slot(number)?.try_lock_owned().ok()? })
    }

    /// Waits until each latch was free at some moment after the call. Every write that held one at the call is then
    /// settled. `false` at the deadline.
    ///
    /// # Cancel safety
    /// Dropping the future gives up the place in a queue and nothing else.
    pub(crate) async fn all_were_free(&self, deadline: Instant) -> bool {
        let held = self.slots.iter().filter(|slot| slot.try_lock().is_err());
        // In all queues at once. One after the other would take as long as all these writes together.
        let waits = held.map(|slot| async { drop(slot.lock().await) });
        timeout_at(deadline, join_all(waits)).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_latch_of_a_key_is_frozen() {
        assert_eq!(LATCHES, 4096);
        assert_eq!(latch_of(b""), 0x2d06_8005_38d3_94c2 % 4096);
    }

    #[tokio::test(start_paused = true)]
    async fn several_items_take_a_shared_latch_once() {
        let latches = Latches::default();
        let deadline = Instant::now() + Duration::from_secs(1);
        let keys: [&[u8]; 3] = [b"b", b"a", b"b"];
        let held = latches.lock_all(keys.into_iter(), deadline).await.unwrap();
        assert_eq!(held.len(), 2);
        assert!(latches.lock(b"a", deadline).await.is_none());
        drop(held);
        assert!(latches.lock(b"a", deadline).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn one_holder_at_a_time_and_a_deadline_for_the_rest() {
        let latches = Latches::default();
        let deadline = Instant::now() + Duration::from_secs(1);
        let held = latches.lock(b"a", deadline).await;
        assert!(held.is_some());
        assert!(latches.lock(b"a", deadline).await.is_none());
        assert!(!latches.all_were_free(deadline).await);
        drop(held);
        assert!(latches.all_were_free(deadline).await);
        assert!(latches.lock(b"a", deadline).await.is_some());
    }
}
