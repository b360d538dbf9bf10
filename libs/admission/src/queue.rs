//! The waiting requests of one flow. Pure.
//!
//! Callers take turns, and each caller's requests go in their order. A request that has waited long is *set aside*, and starts only
//! when no other waits. Its client is about to give up, so serving it first would waste the work. A request whose refusal
//! is delayed is *held*, and comes last.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use tokio::time::Instant;

/// A request that was set aside goes first after this time, because its client is evidently patient.
const STARVED: Duration = Duration::from_secs(3);

/// Identifies a request. Later requests have greater ids.
pub(crate) type Id = u64;

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The caller and the arrival of each request that is neither set aside nor held.
    fresh: BTreeMap<Id, (u64, Instant)>,
    /// The same requests, by caller. No set is empty.
    by_caller: BTreeMap<u64, BTreeSet<Id>>,
    /// The caller that has had the last turn.
    last_caller: u64,
    /// The arrival of each request that is set aside.
    aside: BTreeMap<Id, Instant>,
    /// The arrival of each request that is held.
    held: BTreeMap<Id, Instant>,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.fresh.len() + self.aside.len() + self.held.len()
    }

    pub(crate) fn held(&self) -> usize {
        self.held.len()
    }

    /// Returns about how many requests would start before a new one of `caller`. It is zero for a caller without a waiting request.
    pub(crate) fn ahead_of(&self, caller: u64) -> usize {
        let own = self.by_caller.get(&caller).map_or(0, BTreeSet::len);
        self.fresh.len().min(own * self.by_caller.len())
    }

    pub(crate) fn push(&mut self, id: Id, caller: u64, now: Instant) {
        self.fresh.insert(id, (caller, now));
        self.by_caller.entry(caller).or_default().insert(id);
    }

    pub(crate) fn set_aside(&mut self, id: Id, arrived: Instant) {
        self.aside.insert(id, arrived);
    }

    pub(crate) fn hold(&mut self, id: Id, arrived: Instant) {
        self.held.insert(id, arrived);
    }

    pub(crate) fn remove(&mut self, id: Id) {
        let Some((caller, _)) = self.fresh.remove(&id) else {
            let removed = self.held.remove(&id).or_else(|| self.aside.remove(&id));
            return assert!(removed.is_some(), "only a waiting request is removed");
        };
        let own = self.by_caller.get_mut(&caller).expect("a fresh request has its caller");
        assert!(own.remove(&id));
        if own.is_empty() {
            self.by_caller.remove(&caller);
        }
    }

    /// Removes the request that starts next.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Id> {
        let aside = self.aside.first_key_value();
        let is_starved = aside.is_some_and(|(_, arrived)| now - *arrived >= STARVED);
        let mut later = self.by_caller.range((Excluded(self.last_caller), Unbounded));
        let next = later.next().or_else(|| self.by_caller.first_key_value());
        let next = next.and_then(|(caller, own)| Some((*caller, *own.first()?)));
        let Some((caller, id)) = next.filter(|_| !is_starved) else {
            return self.aside.pop_first().or_else(|| self.held.pop_last()).map(|(id, _)| id);
        };
        self.last_caller = caller;
        self.remove(id);
        Some(id)
    }

    /// Removes the oldest held request, if it has waited longer than `limit`.
    pub(crate) fn pop_held(&mut self, limit: Duration, now: Instant) -> Option<Id> {
        let oldest = self.held.first_entry().filter(|oldest| now - *oldest.get() > limit)?;
        Some(oldest.remove_entry().0)
    }

    /// Removes the oldest fresh request, if it has waited longer than `limit`. Returns it with its arrival.
    pub(crate) fn pop_late(&mut self, limit: Duration, now: Instant) -> Option<(Id, Instant)> {
        let (&id, &(_, arrived)) = self.fresh.first_key_value()?;
        (now - arrived > limit).then(|| {
            self.remove(id);
            (id, arrived)
        })
    }
}
