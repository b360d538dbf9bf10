use super::Decision::{Renew, Take, Wait};
use super::*;

/// Rules like those of the cache, whose primary makes promises to replicas.
const WARY: Rules = Rules {
    tenure: Duration::from_millis(1_425),
    wait_if_released: Duration::from_millis(1_100),
    wait_if_missing: Duration::from_secs(2),
    trusts_own_name: false,
};
/// Rules like those of the operator.
const EAGER: Rules = Rules {
    wait_if_released: Duration::ZERO,
    wait_if_missing: Duration::ZERO,
    trusts_own_name: true,
    ..WARY
};

/// The candidate `me`, with times in milliseconds since its start.
struct Candidate(Election, Instant);

impl Candidate {
    fn new(rules: Rules) -> Self {
        Self(Election::new("me".to_owned(), rules), Instant::now())
    }

    fn at(&self, millis: u64) -> Instant {
        self.1 + Duration::from_millis(millis)
    }

    fn sees(&mut self, holder: &str, version: &str, millis: u64) -> Decision {
        let lease = Lease { version, holder, duration: Duration::from_millis(1_500) };
        self.0.decide(Some(lease), self.at(millis))
    }

    fn misses(&mut self, millis: u64) -> Decision {
        self.0.decide(None, self.at(millis))
    }

    fn writes(&mut self, millis: u64) {
        assert_eq!(self.0.written(self.at(millis)), self.at(millis + 1_425));
    }
}

#[test]
fn a_lease_runs_out_by_the_clock_of_who_looks_at_it() {
    for mut me in [WARY, EAGER].map(Candidate::new) {
        assert_eq!(me.sees("other", "1", 0), Wait);
        assert_eq!(me.sees("other", "1", 1_499), Wait);
        // Renewed just in time.
        assert_eq!(me.sees("other", "2", 1_500), Wait);
        assert_eq!(me.sees("other", "2", 2_999), Wait);
        assert_eq!(me.sees("other", "2", 3_000), Take);
    }
}

#[test]
fn a_released_or_missing_lease_is_taken_after_the_wait_of_the_rules() {
    let mut me = Candidate::new(WARY);
    assert_eq!([0, 1_099, 1_100].map(|millis| me.sees("", "1", millis)), [Wait, Wait, Take]);
    assert_eq!([2_000, 3_999, 4_000].map(|millis| me.misses(millis)), [Wait, Wait, Take]);
    let mut me = Candidate::new(EAGER);
    assert_eq!([me.sees("", "1", 0), me.misses(0)], [Take, Take]);
}

#[test]
fn the_lease_of_an_earlier_process_counts_only_if_names_are_trusted() {
    assert_eq!(Candidate::new(EAGER).sees("me", "1", 0), Renew);
    let mut me = Candidate::new(WARY);
    assert_eq!([0, 1_499, 1_500].map(|millis| me.sees("me", "1", millis)), [Wait, Wait, Take]);
    me.writes(1_500);
    assert_eq!(me.sees("me", "2", 9_000), Renew);
}

#[test]
fn a_deleted_lease_is_its_holders_only_during_the_tenure() {
    let mut me = Candidate::new(WARY);
    assert_eq!([0, 2_000].map(|millis| me.misses(millis)), [Wait, Take]);
    me.writes(2_000);
    let decisions = [3_424, 3_425, 5_424, 5_425].map(|millis| me.misses(millis));
    assert_eq!(decisions, [Renew, Wait, Wait, Take]);
}

#[test]
fn a_holder_that_was_succeeded_or_has_resigned_waits_like_everybody() {
    let mut me = Candidate::new(WARY);
    me.writes(0);
    assert_eq!([me.sees("other", "2", 1), me.misses(2)], [Wait, Wait]);
    me.writes(3);
    me.0.resign();
    assert_eq!(me.sees("me", "3", 4), Wait);
}
