//! The waiting requests of one lane. Pure.
//!
//! Callers take turns, and each caller's requests go in their order. A request that has waited long is *set aside*, and starts only
//! when no other waits. Its client is about to give up, so serving it first would waste the work.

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
    /// The caller and the arrival of each request that is not set aside.
    fresh: BTreeMap<Id, (u64, Instant)>,
    /// The same requests, by caller.
    by_caller: BTreeSet<(u64, Id)>,
    /// The caller that has had the last turn.
    last_caller: u64,
    /// The arrival of each request that is set aside.
    aside: BTreeMap<Id, Instant>,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.fresh.len() + self.aside.len()
    }

    pub(crate) fn push(&mut self, id: Id, caller: u64, now: Instant) {
        self.fresh.insert(id, (caller, now));
        self.by_caller.insert((caller, id));
    }

    pub(crate) fn set_aside(&mut self, id: Id, arrived: Instant) {
        self.aside.insert(id, arrived);
    }

    pub(crate) fn remove(&mut self, id: Id) {
        match self.fresh.remove(&id) {
            Some((caller, _)) => assert!(self.by_caller.remove(&(caller, id))),
            None => assert!(self.aside.remove(&id).is_some(), "only a waiting request is removed"),
        }
    }

    /// Removes the request that starts next.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Id> {
        let aside = self.aside.first_key_value();
        let is_starved = aside.is_some_and(|(_, arrived)| now - *arrived >= STARVED);
        let mut later = self.by_caller.range((Excluded((self.last_caller, Id::MAX)), Unbounded));
        let next = later.next().or_else(|| self.by_caller.first()).copied();
        let Some((caller, id)) = next.filter(|_| !is_starved) else {
            return self.aside.pop_first().map(|(id, _)| id);
        };
        self.last_caller = caller;
        self.remove(id);
        Some(id)
    }

    /// Removes the oldest request that is not set aside, if it has waited longer than `limit`. Returns it with its arrival.
    pub(crate) fn pop_late(&mut self, limit: Duration, now: Instant) -> Option<(Id, Instant)> {
        let (&id, &(_, arrived)) = self.fresh.first_key_value()?;
        (now - arrived > limit).then(|| {
            self.remove(id);
            (id, arrived)
        })
    }
}
