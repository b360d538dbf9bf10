//! The writes that wait for the latch of their item, so that whoever gets the latch can put them into one round (ADR 0068).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use stator_replication::GroupId;

/// The group and engine key of an item, and the number of a write's arrival.
type Position = (GroupId, Bytes, u64);

/// The writes that wait for each item's latch. Each belongs to a running request, so the limit on requests bounds these queues.
#[derive(Debug)]
pub struct Waiting<T> {
    writes: Mutex<BTreeMap<Position, T>>,
    arrivals: AtomicU64,
}

/// Keeps one write in its queue. Dropping it withdraws the write, unless a round has taken it.
#[derive(Debug)]
pub struct Ticket<'a, T> {
    waiting: &'a Waiting<T>,
    position: Position,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self { writes: Mutex::default(), arrivals: AtomicU64::new(0) }
    }
}

impl<T> Waiting<T> {
    /// Appends a write to the queue of the item under `key`.
    pub fn join(&self, group: GroupId, key: Bytes, write: T) -> Ticket<'_, T> {
        let position = (group, key, self.arrivals.fetch_add(1, Ordering::Relaxed));
        self.writes.lock().insert(position.clone(), write);
        Ticket { waiting: self, position }
    }

    /// Removes the item's oldest write, if it `fits`.
    pub fn take_if(&self, group: GroupId, key: &Bytes, fits: impl FnOnce(&T) -> bool) -> Option<T> {
        let mut writes = self.writes.lock();
        let of_item = (group, key.clone(), 0)..=(group, key.clone(), u64::MAX);
        let (position, oldest) = writes.range(of_item).next()?;
        let position = fits(oldest).then(|| position.clone())?;
        writes.remove(&position)
    }
}

impl<T> Ticket<'_, T> {
    /// Whether no round has taken the write yet.
    pub fn is_waiting(&self) -> bool {
        self.waiting.writes.lock().contains_key(&self.position)
    }

    /// Takes the write out of its queue. `None` if a round has taken it.
    pub fn withdraw(&self) -> Option<T> {
        self.waiting.writes.lock().remove(&self.position)
    }
}

impl<T> Drop for Ticket<'_, T> {
    fn drop(&mut self) {
        drop(self.withdraw());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writes_of_one_item_leave_in_order_and_only_once() {
        let (waiting, group) = (Waiting::default(), GroupId(1));
        let join = |group, key: &'static str, write| waiting.join(group, key.into(), write);
        let others = [join(group, "b", 0), join(GroupId(2), "a", 0), join(group, "aa", 0)];
        let [first, gone, third] = [1, 2, 3].map(|write| join(group, "a", write));
        drop(gone);
        let take = |fits: fn(&i32) -> bool| waiting.take_if(group, &"a".into(), fits);
        assert_eq!(take(|write| *write == 3), None, "no write overtakes another");
        assert_eq!((take(|_| true), first.is_waiting(), first.withdraw()), (Some(1), false, None));
        assert!(third.is_waiting());
        assert_eq!([take(|_| true), take(|_| true)], [Some(3), None]);
        drop(others);
        assert!(waiting.writes.lock().is_empty());
    }
}
