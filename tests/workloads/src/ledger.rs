//! The oracle for items that only one client writes: the states that each item can be in.
//!
//! A write with an unknown outcome stays open for ever, because a paused node can execute it much later. The ledger lets it take
//! effect more than once, which keeps the number of states small. The counter's oracle checks that requests take effect only once.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use crate::endpoint::{Failure, require};
use crate::item::{Item, Key};
use crate::request::Write;

/// An item, or its absence.
type State = Option<Item>;

#[derive(Default)]
pub(crate) struct Ledger {
    /// An item without an entry is absent.
    entries: BTreeMap<Key, Entry>,
    /// Whether entries keep their earlier states, for eventually consistent reads. It suits only items with few writes.
    has_history: bool,
    live_bytes: usize,
}

struct Entry {
    /// The states that fit the last definite answer. There is at least one.
    states: Vec<State>,
    /// The writes whose outcomes are unknown.
    open: Vec<Write>,
    history: Vec<State>,
}

impl Default for Entry {
    fn default() -> Self {
        Self { states: vec![None], open: Vec::new(), history: Vec::new() }
    }
}

impl Entry {
    fn latest(&self) -> Option<&Item> {
        self.states[0].as_ref()
    }

    /// Returns all states to which open writes and TTL can have led.
    fn reachable(&self, now_seconds: i64) -> Vec<State> {
        let mut states = self.states.clone();
        let mut visited = 0;
        while let Some(state) = states.get(visited) {
            let state = state.as_ref();
            let written = self.open.iter().filter(|write| write.accepts(state));
            let expired = state.filter(|item| item.is_expired(now_seconds)).map(|_| None);
            let next: Vec<_> = written.map(|write| write.apply(state)).chain(expired).collect();
            add_new(&mut states, next);
            visited += 1;
        }
        states
    }
}

fn add_new(states: &mut Vec<State>, more: impl IntoIterator<Item = State>) {
    for state in more {
        if !states.contains(&state) {
            states.push(state);
        }
    }
}

impl Ledger {
    pub(crate) fn new(has_history: bool) -> Self {
        Self { has_history, ..Self::default() }
    }

    /// Returns the item as of the last definite answer.
    pub(crate) fn latest(&self, key: &Key) -> Option<&Item> {
        self.entries.get(key)?.latest()
    }

    /// Returns the size of all items as of their last definite answers.
    pub(crate) fn live_bytes(&self) -> usize {
        self.live_bytes
    }

    /// Returns the keys in `range` that may have an item.
    pub(crate) fn keys(&self, range: impl RangeBounds<Key>) -> impl Iterator<Item = &Key> {
        self.entries.range(range).map(|(key, _)| key)
    }

    /// Checks an acknowledged write. `new` is the item that `ALL_NEW` has returned.
    pub(crate) fn applied(
        &mut self,
        write: &Write,
        new: Option<&State>,
        now_seconds: i64,
    ) -> Result<(), Failure> {
        let next = |state: State| {
            let after = write.accepts(state.as_ref()).then(|| write.apply(state.as_ref()))?;
            new.is_none_or(|new| *new == after).then_some(after)
        };
        self.advance(&write.key, now_seconds, next, || format!("{write:?} gave {new:?}"))
    }

    /// Checks a write whose condition has failed.
    pub(crate) fn rejected(&mut self, write: &Write, now_seconds: i64) -> Result<(), Failure> {
        let next = |state: State| (!write.accepts(state.as_ref())).then_some(state);
        self.advance(&write.key, now_seconds, next, || format!("the condition of {write:?} failed"))
    }

    /// Records a write whose outcome is unknown. An increment must have a condition that it makes false.
    pub(crate) fn unknown(&mut self, write: Write) {
        self.entries.entry(write.key.clone()).or_default().open.push(write);
    }

    /// Checks a strongly consistent read.
    pub(crate) fn read(
        &mut self,
        key: &Key,
        found: Option<&Item>,
        now_seconds: i64,
    ) -> Result<(), Failure> {
        let next = |state: State| (state.as_ref() == found).then_some(state);
        self.advance(key, now_seconds, next, || format!("a read of {key:?} gave {found:?}"))
    }

    /// Checks an eventually consistent read. The ledger forgets deleted items, so it accepts any state of an item without an entry.
    pub(crate) fn read_eventually(
        &self,
        key: &Key,
        found: &Item,
        now_seconds: i64,
    ) -> Result<(), Failure> {
        assert!(self.has_history);
        let Some(entry) = self.entries.get(key) else { return Ok(()) };
        let is_found = |state: &State| state.as_ref() == Some(found);
        let has_existed = entry.history.iter().chain(&entry.reachable(now_seconds)).any(is_found);
        require(has_existed, || format!("{key:?} never was {found:?}"))
    }

    pub(crate) fn forget_table(&mut self, table: &str) {
        for (_, entry) in self.entries.extract_if(.., |key, _| key.table == table) {
            self.live_bytes -= entry.latest().map_or(0, Item::size_bytes);
        }
    }

    /// Replaces each reachable state by `next`, which gives `None` if the answer contradicts that state.
    fn advance(
        &mut self,
        key: &Key,
        now_seconds: i64,
        next: impl Fn(State) -> Option<State>,
        answer: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let entry = self.entries.entry(key.clone()).or_default();
        let reachable = entry.reachable(now_seconds);
        let mut states = Vec::new();
        add_new(&mut states, reachable.iter().cloned().filter_map(next));
        require(!states.is_empty(), || {
            format!("{}, but at {now_seconds} the item was one of {reachable:?}", answer())
        })?;
        if self.has_history {
            add_new(&mut entry.history, reachable);
        }
        self.live_bytes -= entry.latest().map_or(0, Item::size_bytes);
        entry.states = states;
        self.live_bytes += entry.latest().map_or(0, Item::size_bytes);
        if entry.states == [None] && entry.open.is_empty() {
            self.entries.remove(key);
        }
        Ok(())
    }
}
