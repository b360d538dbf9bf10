//! The latest changes of the cluster, numbered, so that a replica need drop only what it has missed (ADR 0095).
//!
//! The primary numbers each change. A replica records the changes under the same numbers, so after a takeover it can tell
//! the other replicas what the old primary had sent to it and not yet to them.

use std::collections::VecDeque;

use super::message::{CacheChange, Position};

/// The most that the journal holds: about 100,000 changes of short keys. A replica that has missed more copies all entries.
const BYTES_MAX: usize = 8 << 20;

/// A node's position, and the invalidations that have led to it.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// `None`: the node has no entries that follow any primary.
    position: Option<Position>,
    /// Each has a number that is at least the change's own. The numbers never fall.
    changes: VecDeque<(u64, CacheChange)>,
    bytes: usize,
    /// Every change with a higher number is in `changes`.
    floor: u64,
    /// The history that this primary continues.
    inherited: Option<Inheritance>,
}

/// What a primary knows of its predecessor's replicas.
#[derive(Debug)]
struct Inheritance {
    /// The primary's own position at the takeover.
    end: Position,
    /// The replicas that were in sync then. Only they surely have the writes that nodes have settled without a primary.
    heirs: Vec<String>,
}

impl Journal {
    pub(crate) fn position(&self) -> Option<Position> {
        self.position
    }

    /// Returns the number of the last change.
    pub(crate) fn last(&self) -> u64 {
        self.position.map_or(0, |position| position.number)
    }

    /// Begins the `history` of a new primary. The replicas `heirs` may resume from the previous one.
    pub(crate) fn lead(&mut self, history: u64, heirs: Vec<String>) {
        self.inherited = self.position.map(|end| Inheritance { end, heirs });
        self.position = Some(Position { history, number: self.last() });
    }

    /// Numbers a change of this primary.
    pub(crate) fn append(&mut self, change: &CacheChange) {
        let Some(position) = &mut self.position else { return };
        let Some(invalidation) = change.invalidation() else { return };
        position.number += 1;
        let number = position.number;
        self.push(number, invalidation);
    }

    /// Begins anew at the first position of a replica's session. The replay before it was not numbered.
    pub(crate) fn restart(&mut self, position: Position) {
        *self = Self { position: Some(position), floor: position.number, ..Self::default() };
    }

    /// Records the changes that have brought this replica to `position`.
    pub(crate) fn follow(&mut self, position: Position, changes: &[CacheChange]) {
        // A message may come twice, and its copy late.
        let number = position.number.max(self.last());
        self.position = Some(Position { number, ..position });
        for invalidation in changes.iter().filter_map(CacheChange::invalidation) {
            self.push(number, invalidation);
        }
    }

    /// Returns the number after which the replica `name` needs all changes; `None` if the journal lacks some of them.
    pub(crate) fn resumes_after(&self, name: &str, theirs: Position) -> Option<u64> {
        let own = self.position?;
        let after = match &self.inherited {
            _ if theirs.history == own.history => theirs.number,
            Some(Inheritance { end, heirs })
                if theirs.history == end.history && heirs.iter().any(|heir| heir == name) =>
            {
                theirs.number.min(end.number)
            }
            _ => return None,
        };
        (after >= self.floor).then_some(after)
    }

    /// Returns about `count` changes with numbers above `after` and up to `until`, and the number that they reach.
    /// `None` if the journal no longer has them.
    pub(crate) fn slice(
        &self,
        after: u64,
        until: u64,
        count: usize,
    ) -> Option<(Vec<CacheChange>, u64)> {
        if after < self.floor {
            return None;
        }
        let first = self.changes.partition_point(|(number, _)| *number <= after);
        // Changes with one number stay together.
        let reached =
            self.changes.get(first + count).map_or(until, |(number, _)| until.min(*number));
        let changes = self.changes.range(first..).take_while(|(number, _)| *number <= reached);
        Some((changes.map(|(_, change)| change.clone()).collect(), reached))
    }

    fn push(&mut self, number: u64, invalidation: CacheChange) {
        self.bytes += invalidation.size_bytes();
        self.changes.push_back((number, invalidation));
        while self.bytes > BYTES_MAX
            && let Some((number, oldest)) = self.changes.pop_front()
        {
            self.bytes -= oldest.size_bytes();
            self.floor = number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drop_of(key: u8) -> CacheChange {
        CacheChange::Drop { key: vec![key] }
    }

    fn at(history: u64, number: u64) -> Position {
        Position { history, number }
    }

    fn missed(journal: &Journal, name: &str, position: Position) -> Option<Vec<CacheChange>> {
        let after = journal.resumes_after(name, position)?;
        Some(journal.slice(after, journal.last(), 100)?.0)
    }

    #[test]
    fn a_replica_misses_the_keys_of_later_writes_and_no_copy() {
        let mut journal = Journal::default();
        journal.lead(7, Vec::new());
        journal.append(&drop_of(1));
        journal.append(&CacheChange::Store { key: vec![2], item: Some(vec![0]), age_millis: 0 });
        journal.append(&CacheChange::Store { key: vec![3], item: None, age_millis: 5 });

        assert_eq!(missed(&journal, "b", at(7, 1)), Some(vec![drop_of(2)]));
        assert_eq!(missed(&journal, "b", at(7, 2)), Some(Vec::new()));
        assert_eq!(missed(&journal, "b", at(8, 1)), None, "another history");
    }

    #[test]
    fn after_a_takeover_only_replicas_in_sync_resume_and_get_the_tail_of_the_old_history() {
        let mut journal = Journal::default();
        journal.restart(at(7, 10));
        journal.follow(at(7, 12), &[drop_of(1), drop_of(2)]);
        journal.follow(at(7, 11), &[]);
        journal.lead(8, vec!["b".to_owned()]);
        journal.append(&drop_of(3));

        let behind = missed(&journal, "b", at(7, 11));
        assert_eq!(behind, Some(vec![drop_of(1), drop_of(2), drop_of(3)]));
        let ahead = missed(&journal, "b", at(7, 13));
        assert_eq!(ahead, Some(vec![drop_of(3)]), "its 13 is another change than ours");
        assert_eq!(missed(&journal, "c", at(7, 12)), None, "it was not in sync");
        assert_eq!(missed(&journal, "b", at(7, 9)), None, "it is from before the journal");
    }

    #[test]
    fn the_journal_is_bounded_and_its_slices_have_every_change_once() {
        let mut journal = Journal::default();
        journal.lead(7, Vec::new());
        (0..200_000).for_each(|_| journal.append(&drop_of(1)));
        assert!(journal.bytes <= BYTES_MAX);
        assert_eq!(journal.resumes_after("b", at(7, 0)), None);
        assert_eq!(journal.slice(0, 200_000, 10), None);

        let (mut after, mut count) = (journal.resumes_after("b", at(7, 100_000)).unwrap(), 0);
        while after < 199_000 {
            let (changes, reached) = journal.slice(after, 199_000, 1_000).unwrap();
            assert!(changes.len() <= 1_001);
            (after, count) = (reached, count + changes.len());
        }
        assert_eq!(count, 99_000);
    }
}
