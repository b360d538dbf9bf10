//! The pure parts of the reader. `tests/tools` runs whole workers against storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use jiff::Timestamp;
use serde_json::value::RawValue;
use stator_kit::clock::ManualWallClock;
use tokio::time::Instant;

use super::entries::{Entries, Heartbeat, Lease, Position, ShardReport, Skip, lease_name};
use super::plan::{Liveness, TAKEOVER, is_at_most, moves};
use super::progress::Activity;
use super::standby::{Candidate, GRACE};
use super::*;
use crate::state::{Entry, Version};

fn entry<T>(name: &str, value: T) -> Entry<T> {
    Entry { name: name.to_owned(), version: Version::random(), value }
}

fn second(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// Shards as (id, parent, owner); an empty text is none.
fn entries(workers: &[&str], shards: &[(&str, &str, &str)]) -> Entries {
    let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let mut entries = Entries::default();
    for id in workers {
        entries.workers.insert((*id).to_owned(), entry(id, Heartbeat::default()));
    }
    for (id, parent, owner) in shards {
        let (shard_id, name) = ((*id).to_owned(), lease_name(0, id));
        let lease = Lease {
            shard_id,
            parent_shard_id: some(parent),
            owner: some(owner),
            ..Lease::default()
        };
        entries.leases.insert(name.clone(), entry(&name, lease));
    }
    entries
}

fn lease<'a>(entries: &'a mut Entries, id: &str) -> &'a mut Lease {
    &mut entries.leases.get_mut(&lease_name(0, id)).unwrap().value
}

/// The ids of the shards that `me` takes and releases, when it processes all that name it.
fn planned(entries: &Entries, me: &str) -> (Vec<String>, Vec<String>) {
    let own = entries.leases.values().filter(|lease| lease.value.owner.as_deref() == Some(me));
    let running: BTreeSet<_> = own.map(|lease| lease.name.as_str()).collect();
    let moves = moves(entries, me, &running);
    let id = |name: &String| name.rsplit('/').next().unwrap().to_owned();
    (
        moves.take.iter().map(|lease| id(&lease.name)).collect(),
        moves.release.iter().map(id).collect(),
    )
}

#[test]
fn a_child_waits_for_its_parent_unless_that_has_expired() {
    let mut entries = entries(&["w"], &[("a", "", ""), ("b", "a", ""), ("c", "gone", "")]);
    assert_eq!(planned(&entries, "w").0, ["a", "c"]);
    lease(&mut entries, "a").is_finished = true;
    assert_eq!(planned(&entries, "w").0, ["b", "c"]);
}

#[test]
fn a_new_worker_gets_only_what_the_others_release() {
    let mut entries = entries(&["new", "old"], &[("a", "", "old"), ("b", "", "old")]);
    assert_eq!(planned(&entries, "new"), (vec![], vec![]));
    assert_eq!(planned(&entries, "old").1, ["b"]);
    lease(&mut entries, "b").owner = None;
    assert_eq!(planned(&entries, "old"), (vec![], vec![]));
    assert_eq!(planned(&entries, "new").0, ["b"]);
}

#[test]
fn the_shards_of_a_dead_worker_are_free() {
    assert_eq!(planned(&entries(&["w"], &[("a", "", "dead")]), "w").0, ["a"]);
}

fn target(hash: &str) -> Fingerprint {
    Fingerprint([("Target".to_owned(), hash.to_owned())].into())
}

/// The workers `a` and `b` have different targets. The settings in force are those of `a`.
fn with_two_targets() -> Entries {
    let mut entries = entries(&["a", "b"], &[("x", "", ""), ("y", "", "")]);
    entries.workers.iter_mut().for_each(|(id, worker)| worker.value.settings = target(id));
    Entries { settings: Some(entry("settings", target("a"))), ..entries }
}

#[test]
fn a_worker_with_other_settings_gets_no_share_and_an_earlier_release_does() {
    let mut entries = with_two_targets();
    assert_eq!((planned(&entries, "a").0.len(), planned(&entries, "b").0.len()), (2, 0));
    let standby = Status::of(&entries, "t", "arn", second(0)).standby;
    assert_eq!(standby, Some(Standby { workers: 1, settings: ["Target".to_owned()].into() }));
    entries.workers.get_mut("b").unwrap().value = serde_json::from_str("{}").unwrap();
    assert_eq!((planned(&entries, "a").0.len(), planned(&entries, "b").0.len()), (1, 1));
}

#[test]
fn other_settings_come_into_force_only_when_the_earlier_workers_stay_away() {
    let (both, mut alone, start) = (with_two_targets(), with_two_targets(), Instant::now());
    alone.workers.remove("a");
    let mut b = Candidate::new(target("b"));
    assert!(!b.is_due(&both, true, start) && b.is_due(&alone, true, start));
    assert!(!b.is_due(&alone, false, start) && !b.is_due(&both, false, start + GRACE));
    assert!(!b.is_due(&alone, false, start + GRACE) && b.is_due(&alone, false, start + 2 * GRACE));
}

#[test]
fn a_skip_holds_for_one_shard_and_epoch_until_the_checkpoint_has_passed_it() {
    let mut entries = entries(&[], &[("a", "", ""), ("b", "", "")]);
    let skip = Skip { epoch: 0, shard_id: "a".to_owned(), sequence_number: "10".to_owned() };
    entries.skips.push(entry("skip", skip));
    let [a, b] = ["a", "b"].map(|id| lease(&mut entries, id).clone());
    assert_eq!(entries.skips_of(&a), ["10"]);
    assert!(
        entries.skips_of(&b).is_empty() && entries.skips_of(&Lease { epoch: 1, ..a }).is_empty()
    );
    for (done, spent) in [("9", 0), ("10", 1)] {
        lease(&mut entries, "a").position = Position::After(done.to_owned());
        assert_eq!(entries.spent_skips().count(), spent);
    }
}

#[test]
fn a_pause_releases_everything() {
    let mut entries = entries(&["w"], &[("a", "", "w"), ("b", "", "")]);
    entries.control.is_paused = true;
    assert_eq!(planned(&entries, "w"), (vec![], vec!["a".to_owned()]));
}

#[test]
fn a_replay_begins_when_the_old_leases_are_released() {
    let mut entries = entries(&["v", "w"], &[("a", "", "v")]);
    entries.control.epoch = 1;
    let (name, new) =
        (lease_name(1, "a"), Lease { epoch: 1, shard_id: "a".to_owned(), ..Lease::default() });
    entries.leases.insert(name.clone(), entry(&name, new));
    assert_eq!(planned(&entries, "w"), (vec![], vec![]));
    assert_eq!(planned(&entries, "v").1, ["a"]);
    lease(&mut entries, "a").owner = None;
    assert_eq!(planned(&entries, "w").0, ["a"]);
}

#[test]
fn a_worker_is_dead_only_by_a_read_that_began_after_the_takeover_time() {
    let (mut liveness, start) = (Liveness::default(), Instant::now());
    let mut workers = entries(&["beating", "silent"], &[]).workers;
    assert!(liveness.remove_dead(&mut workers, start, start).is_empty());
    assert!(liveness.remove_dead(&mut workers, start, start + 2 * TAKEOVER).is_empty());
    workers.get_mut("beating").unwrap().version = Version::random();
    let late = start + TAKEOVER;
    assert_eq!(liveness.remove_dead(&mut workers, late, late), ["silent"]);
    assert!(workers.keys().eq(["beating"]));
}

#[test]
fn the_lag_is_known_only_when_every_readable_shard_reports_it() {
    let mut entries = entries(&["w"], &[("a", "", "w"), ("b", "", "w"), ("c", "b", "")]);
    let report = |entries: &mut Entries, id: &str, lag, at| {
        let report =
            ShardReport { lag_millis: Some(lag), caught_up_at: Some(second(at)), blocked: None };
        entries.workers.get_mut("w").unwrap().value.shards.insert(id.to_owned(), report);
        let status = Status::of(entries, "t", "arn", second(100));
        (status.lag_millis, status.caught_up_at)
    };
    assert_eq!(report(&mut entries, "a", 5, 90), (None, None));
    assert_eq!(report(&mut entries, "b", 7, 80), (Some(7), None));
    lease(&mut entries, "b").is_finished = true;
    lease(&mut entries, "c").owner = Some("w".to_owned());
    assert_eq!(report(&mut entries, "c", 0, 95), (Some(5), Some(second(90))));
}

#[test]
fn the_lag_is_unknown_while_a_child_waits_or_is_not_listed_yet() {
    let mut entries = entries(&["w"], &[("a", "", "w"), ("b", "", "w"), ("c", "b", "")]);
    for id in ["a", "b"] {
        let idle =
            ShardReport { lag_millis: Some(0), caught_up_at: Some(second(9)), blocked: None };
        entries.workers.get_mut("w").unwrap().value.shards.insert(id.to_owned(), idle);
    }
    let measured = |entries: &Entries, now| {
        let status = Status::of(entries, "t", "arn", second(now));
        (status.lag_millis, status.caught_up_at)
    };
    assert_eq!(measured(&entries, 10), (None, None));
    entries.leases.remove(&lease_name(0, "c"));
    let parent = lease(&mut entries, "b");
    (parent.is_finished, parent.finished_at) = (true, Some(second(10)));
    assert_eq!(measured(&entries, 69), (None, None));
    assert_eq!(measured(&entries, 70), (Some(0), Some(second(9))));
    assert_eq!(measured(&Entries::default(), 70), (None, None));
}

#[test]
fn an_old_measurement_is_no_lag_and_an_outage_ends_with_a_success_of_its_kind() {
    let clock = Arc::new(ManualWallClock::new(UNIX_EPOCH));
    let progress = Progress::new(Lease::default(), clock.clone());
    progress.reached_tip(second(0));
    assert_eq!(progress.report().shard.lag_millis, Some(0));
    clock.advance(Duration::from_secs(6));
    assert_eq!(progress.report().shard.lag_millis, None);
    progress.failed(Activity::Processing, "the target refuses");
    progress.read(&[]);
    assert!(progress.report().outage.is_some());
    progress.checkpoint(Checkpoint::default());
    assert!(progress.report().outage.is_none() && progress.report().last_error.is_some());
}

#[test]
fn a_retired_lease_counts_once() {
    let mut entries = entries(&[], &[("a", "", ""), ("b", "", "")]);
    lease(&mut entries, "a").totals.counts.insert("delivered".to_owned(), 3);
    lease(&mut entries, "b").totals.counts.insert("delivered".to_owned(), 4);
    lease(&mut entries, "a").note_expiry(second(1));
    let before = Status::of(&entries, "t", "arn", second(9));
    assert_eq!(before.counts, BTreeMap::from([("delivered".to_owned(), 7)]));
    assert_eq!(before.expired, Some(Expired { times: 1, last_at: second(1) }));
    entries.control.totals = entries.totals(entries.leases.values().take(1));
    entries.control.retired.insert(lease_name(0, "a"));
    assert_eq!(Status::of(&entries, "t", "arn", second(9)), before);
}

#[test]
fn a_shard_has_caught_up_when_the_records_before_its_tip_are_done() {
    let clock = Arc::new(ManualWallClock::new(UNIX_EPOCH + Duration::from_secs(20)));
    let progress = Progress::new(Lease::default(), clock);
    let record = |(number, created): (&str, i64)| Record {
        sequence_number: number.to_owned(),
        created: second(created),
        exact_time: None,
        keys: RawValue::NULL.to_owned(),
        json: RawValue::NULL.to_owned(),
    };
    let done = |number: &str| {
        let sequence_number = Some(number.to_owned());
        progress.checkpoint(Checkpoint { sequence_number, ..Checkpoint::default() });
        let report = progress.report().shard;
        (report.lag_millis, report.caught_up_at)
    };
    progress.read(&[("8", 10), ("9", 10), ("10", 15)].map(record));
    progress.reached_tip(second(18));
    assert_eq!(done("8"), (Some(10_000), None));
    assert_eq!(done("9"), (Some(5_000), None));
    assert_eq!(done("10").1, Some(second(18)));
}

#[test]
fn sequence_numbers_compare_as_numbers() {
    assert!(is_at_most("9", "10") && is_at_most("010", "10") && !is_at_most("11", "0010"));
}
