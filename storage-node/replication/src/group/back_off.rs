//! Lengthens the pause between elections that fail, for a cause that no measurement shows (ADR 0049). Pure.

/// How often the pause between elections may double.
/// Four times the usual pause outlasts two syncs of a second, and allows several elections within 30 s.
const DOUBLINGS_MAX: u64 = 2;

/// Counts the elections that this replica has seen since the last one whose winner has reached it.
///
/// Only a new term counts. A pre-vote that fails begins none, so a node that was cut off stands as promptly as ever.
#[derive(Debug, Default)]
pub(super) struct BackOff {
    term: Option<u64>,
    elections: u64,
}

impl BackOff {
    /// Takes the replica's `term` and that of its last log entry. Returns the factor for the pause before its next candidacy.
    pub(super) fn factor(&mut self, term: u64, last_entry_term: u64) -> u32 {
        let has_risen = self.term.replace(term).is_some_and(|before| before < term);
        let without_entry = term.saturating_sub(last_entry_term);
        self.elections = (self.elections + u64::from(has_risen)).min(without_entry);
        // One split vote is ordinary.
        1 << self.elections.saturating_sub(1).min(DOUBLINGS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(terms: &[(u64, u64)], expected: &[u32]) {
        let mut back_off = BackOff::default();
        let factors = terms.iter().map(|(term, last_entry)| back_off.factor(*term, *last_entry));
        assert_eq!(Vec::from_iter(factors), expected, "{terms:?}");
    }

    #[test]
    fn the_pause_doubles_from_the_second_failed_election_until_a_leader_logs_an_entry() {
        check(&[(3, 3), (4, 3), (5, 3), (6, 3), (7, 3), (7, 7), (8, 7)], &[1, 1, 2, 4, 4, 1, 1]);
    }

    #[test]
    fn failed_pre_votes_and_terms_that_the_replica_has_missed_do_not_count() {
        check(&[(3, 3), (4, 3), (4, 3), (4, 3)], &[1; 4]);
        check(&[(9, 2), (9, 2), (20, 2)], &[1; 3]);
    }
}
