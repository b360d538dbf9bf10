//! The decisions of the election, with times in milliseconds.

use std::sync::LazyLock;

use super::super::primary::LEASE;
use super::*;

fn at(millis: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_millis(millis)
}

fn voucher(token: u64) -> Voucher {
    Voucher { name: "b".to_owned(), token }
}

/// A lease of `a` that lists `b` under the token 7.
fn lease(term: Term) -> LeaseRecord {
    let in_sync = vec!["b".to_owned()];
    let roster = Roster { in_sync, vouchers: [voucher(7)].into() };
    LeaseRecord { holder: "a".to_owned(), process: Some(1), transitions: 3, term, roster }
}

fn b(process: u64) -> Candidate {
    Candidate::new("b".to_owned(), process)
}

fn step(candidate: &mut Candidate, millis: u64) -> Step {
    candidate.next(&Roster::default(), true, at(millis))
}

/// Has the candidate read an unchanging lease from the time `from` on. Returns the time and the content of its first write.
fn takes(candidate: &mut Candidate, record: &LeaseRecord, from: u64) -> (u64, Attempt) {
    let attempt = (from..from + 20_000).step_by(50).find_map(|millis| {
        candidate.read(record.clone(), Some("1".to_owned()), at(millis));
        match step(candidate, millis) {
            Step::Write(attempt) => Some((millis, attempt)),
            _ => None,
        }
    });
    attempt.unwrap()
}

#[test]
fn a_listed_replica_takes_over_when_its_promise_has_expired() {
    let mut listed = b(7);
    assert_eq!(listed.vouch(at(100)), 7);
    let (millis, attempt) = takes(&mut listed, &lease(Term::Current), 100);
    assert_eq!((millis, attempt.is_in_sync, attempt.record.transitions), (1_600, true, 4));
    // The takeover may still take effect, so the old holder must not get another promise with the listed token.
    assert_ne!(listed.vouch(at(1_700)), 7);
    assert_eq!(takes(&mut listed, &lease(Term::Current), 1_700).0, 1_700, "it may try again");
}

#[test]
fn a_restarted_replica_and_a_restarted_holder_wait_out_the_lease() {
    assert_eq!(takes(&mut b(8), &lease(Term::Current), 0).0, 15_000);
    let own_name = LeaseRecord { holder: "b".to_owned(), ..lease(Term::Current) };
    assert_eq!(takes(&mut b(8), &own_name, 0).0, 15_000);
}

/// Releases before 0.4 preserve the vouchers of a previous holder, so the list is stale.
#[test]
fn the_vouchers_of_a_blank_lease_do_not_count() {
    assert_eq!(takes(&mut b(7), &lease(Term::Blank), 0).0, 15_000);
}

#[test]
fn a_lease_that_was_given_back_is_free_when_the_leases_of_replicas_are_over() {
    let mut holder = b(7);
    let (_, taken) = takes(&mut holder, &lease(Term::Current), 0);
    holder.written(taken.record, "2".to_owned(), at(0));
    let Step::Write(released) = holder.release() else { panic!("it holds the lease") };
    assert_eq!(takes(&mut b(8), &released.record, 0).0, 1_100);
    // The holder does not know that somebody has removed its name.
    let edited = LeaseRecord { holder: String::new(), ..lease(Term::Current) };
    assert_eq!(takes(&mut b(8), &edited, 0).0, 15_000);
}

/// A primary that restarts at once would otherwise race its replicas, and empty the cluster if it wins.
#[test]
fn a_replica_in_sync_has_a_head_start_for_a_released_lease() {
    let released = LeaseRecord { holder: String::new(), process: None, ..lease(Term::Current) };
    assert_eq!(takes(&mut b(8), &released, 0).0, 1_100);
    let mut restarted = Candidate::new("a".to_owned(), 9);
    assert_eq!(takes(&mut restarted, &released, 0).0, 2_600);
}

#[test]
fn a_blank_lease_is_taken_early_only_if_no_peer_holds_it() {
    let blank = LeaseRecord::default();
    let mut first = b(7);
    let (millis, taken) = takes(&mut first, &blank, 0);
    assert_eq!(millis, 15_000);
    first.written(taken.record, "2".to_owned(), at(15_000));
    assert_eq!(takes(&mut first, &blank, 15_100).0, 30_100, "its last holder waits too");
    let mut informed = b(7);
    informed.read(blank.clone(), Some("1".to_owned()), at(0));
    informed.found_vacant(at(200));
    assert_eq!(takes(&mut informed, &blank, 200).0, 1_300);
    assert!(!View::of(&blank, at(1)).rules_out("a", at(0)));
}

/// Between two reads, another node may have taken the blank lease, and somebody may have deleted it again.
#[test]
fn what_peers_have_said_holds_only_for_one_version_of_a_blank_lease() {
    let (mut candidate, blank) = (b(7), LeaseRecord::default());
    candidate.read(blank.clone(), None, at(0));
    assert!(!candidate.needs_vacancy());
    assert_eq!([step(&mut candidate, 0), step(&mut candidate, 0)], [Step::Create, Step::Read]);
    candidate.read(blank.clone(), Some("0".to_owned()), at(0));
    candidate.found_vacant(at(0));
    assert_eq!(step(&mut candidate, 0), Step::Read);
    assert_eq!(takes(&mut candidate, &blank, 2_000).0, 17_000);
}

#[test]
fn the_holder_writes_every_five_seconds_and_again_after_an_unknown_outcome() {
    let mut holder = b(7);
    let (_, taken) = takes(&mut holder, &lease(Term::Current), 0);
    // The answer is lost, and the write has landed.
    assert_eq!(step(&mut holder, 100), Step::Read);
    let (millis, again) = takes(&mut holder, &taken.record, 100);
    assert_eq!((millis, again.is_in_sync), (100, true), "the lost write has kept the list");
    holder.written(
        LeaseRecord { roster: Roster::default(), ..again.record.clone() },
        "3".to_owned(),
        at(100),
    );
    assert_eq!(step(&mut holder, 5_099), Step::Keep);
    assert!(matches!(step(&mut holder, 5_100), Step::Write(Attempt { is_in_sync: true, .. })));
    // Now the write has not landed, but still may.
    assert_eq!(takes(&mut holder, &again.record, 5_200).0, 5_200);
}

#[test]
fn a_replica_reads_seldom_and_once_more_when_the_holder_falls_silent() {
    let (mut replica, mut reads) = (b(7), Vec::new());
    for millis in (0..7_500).step_by(250) {
        if millis <= 6_000 {
            replica.vouch(at(millis));
        }
        if step(&mut replica, millis) == Step::Read {
            replica.read(lease(Term::Current), Some("1".to_owned()), at(millis));
            reads.push(millis);
        }
    }
    assert_eq!(reads, [0, 5_000, 6_500]);
    assert!(matches!(step(&mut replica, 7_500), Step::Write(_)));
}

#[test]
fn a_voucher_limits_the_holder_from_before_it_is_listed_until_it_is_surely_not() {
    let mut mandate = Mandate::default();
    let desired =
        |mandate: &mut Mandate, millis| mandate.desired_roster(vec!["b".to_owned()], at(millis));
    mandate.vouched(voucher(7), at(0));
    assert!(desired(&mut mandate, 426).vouchers.is_empty(), "a replica's lease may outlast it");
    assert_eq!(mandate.limit(), None);
    mandate.vouched(voucher(7), at(500));
    assert_eq!(desired(&mut mandate, 500).vouchers, [voucher(7)].into());
    assert_eq!(mandate.limit(), Some(at(1_925)));
    // Neither a late answer nor the promise of another process counts.
    mandate.vouched(voucher(7), at(250));
    mandate.vouched(voucher(8), at(1_000));
    let roster = desired(&mut mandate, 1_000);
    assert_eq!(mandate.limit(), Some(at(1_925)));
    mandate.listed(&roster);
    assert_eq!(mandate.limit(), Some(at(2_425)));
    assert_eq!(desired(&mut mandate, 1_725).vouchers.len(), 1);
    assert!(desired(&mut mandate, 1_726).vouchers.is_empty());
}

/// The others wait longer than the holder serves, by a margin for clocks of different speed.
#[test]
fn nothing_outlives_the_wait_of_the_others() {
    for (serves, wait) in [(TENURE, DURATION), (RELIED_ON, PROMISE), (LEASE, LEASES_OVER)] {
        assert!(serves <= wait * 19 / 20, "{serves:?}");
    }
}
