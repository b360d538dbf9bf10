use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::crd::{
    backup::{BackupStatorStatus, BackupStatus},
    scheduled_backup::{Keep, ScheduledBackupSpec},
    table::TableStatus,
};

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

fn table(name: &str, labels: &[(&str, &str)]) -> Table {
    let mut table = Table::new(&name.to_lowercase(), crate::testing::orders());
    table.spec.table_name = name.to_owned();
    let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    table.metadata.labels = Some(labels.collect());
    table.status = Some(TableStatus { table_id: Some("id".to_owned()), ..TableStatus::default() });
    table
}

/// A schedule for every night at two, applied on New Year's Day at noon.
fn nightly() -> ScheduleObservation {
    let spec =
        ScheduledBackupSpec { schedule: "0 2 * * *".to_owned(), ..ScheduledBackupSpec::default() };
    let mut object = ScheduledBackup::new("nightly", spec);
    object.metadata.namespace = Some("shop".to_owned());
    object.metadata.creation_timestamp = Some(Time(at("2026-01-01T12:00:00Z")));
    ScheduleObservation {
        object,
        tables: vec![table("orders", &[("tier", "gold")])],
        backups: Vec::new(),
        has_cluster: true,
        hibernation: None,
        keys_in_doubt_until: None,
        now: at("2026-01-01T12:00:01Z"),
    }
}

/// Carries the plan out, and lets the database finish each backup a minute later.
fn follow_plan(observed: &mut ScheduleObservation) -> Vec<String> {
    let plan = plan(observed);
    observed.object.status = Some(plan.status);
    let name = |backup: &Backup| backup.metadata.name.clone().unwrap();
    let gone: Vec<String> = plan.discard.iter().map(name).collect();
    observed.backups.retain(|backup| !gone.contains(&name(backup)));
    let names = plan.create.iter().map(name).collect();
    observed.backups.extend(plan.create.into_iter().map(|mut backup| {
        let made = observed.now + SignedDuration::from_secs(60);
        backup.metadata.creation_timestamp = Some(Time(observed.now));
        let is_checked = backup.spec.stator.as_ref().unwrap().verify == Some(true);
        backup.status = Some(BackupStatus {
            backup_status: Some("AVAILABLE".to_owned()),
            backup_creation_date_time: Some(made.to_string()),
            stator: Some(BackupStatorStatus {
                verified_at: is_checked.then(|| made.to_string()),
                ..BackupStatorStatus::default()
            }),
            ..BackupStatus::default()
        });
        backup
    }));
    names
}

#[test]
fn a_run_makes_one_backup_of_each_table_and_no_second_one() {
    let mut observed = nightly();
    observed.tables.push(table("Carts", &[]));
    assert_eq!(follow_plan(&mut observed), Vec::<String>::new());
    let status = observed.object.status.clone().unwrap();
    assert_eq!(status.next_schedule_time.as_deref(), Some("2026-01-02T02:00:00Z"));
    observed.now = at("2026-01-02T02:00:00Z");
    let first = follow_plan(&mut observed);
    assert!(first[0].starts_with("nightly-carts-") && first[0].ends_with("-202601020200"));
    assert_eq!(first[1], "nightly-orders-202601020200");
    assert_eq!(follow_plan(&mut observed), Vec::<String>::new());
    let backup = &observed.backups[1];
    assert_eq!(backup.spec.backup_name, "nightly-202601020200");
    assert_eq!(backup.metadata.labels.as_ref().unwrap()[SCHEDULE_LABEL], "nightly");
}

/// The operator ended after it had made some of the objects, and before it wrote the status.
#[test]
fn a_repeated_run_makes_the_same_objects() {
    let mut observed = nightly();
    follow_plan(&mut observed);
    observed.now = at("2026-01-02T02:00:00Z");
    let first = plan(&observed);
    observed.now = at("2026-01-02T02:30:00Z");
    assert_eq!(plan(&observed).create, first.create);
}

#[test]
fn a_long_absence_and_a_suspension_are_made_up_for_once() {
    let mut observed = nightly();
    observed.now = at("2026-03-01T12:00:00Z");
    assert_eq!(follow_plan(&mut observed), ["nightly-orders-202603010200"]);
    assert_eq!(follow_plan(&mut observed), Vec::<String>::new());

    observed.object.spec.suspend = Some(true);
    observed.object.spec.keep = Some(Keep { newest: None, days: Some(1) });
    observed.now = at("2026-03-05T12:00:00Z");
    let suspended = plan(&observed);
    assert_eq!((suspended.create, suspended.discard), (Vec::new(), Vec::new()));
    assert_eq!(suspended.status.next_schedule_time, None);
    observed.object.spec.suspend = None;
    assert_eq!(follow_plan(&mut observed), ["nightly-orders-202603050200"]);
}

#[test]
fn a_new_time_does_not_count_for_the_past() {
    let mut observed = nightly();
    observed.now = at("2026-01-02T02:00:00Z");
    follow_plan(&mut observed);
    observed.now = at("2026-01-02T12:00:00Z");
    observed.object.spec.schedule = "0 10 * * *".to_owned();
    assert_eq!(follow_plan(&mut observed), Vec::<String>::new());
    observed.now = at("2026-01-03T10:00:00Z");
    assert_eq!(follow_plan(&mut observed), ["nightly-orders-202601031000"]);
}

#[test]
fn the_first_backup_comes_at_once_if_that_is_asked_for() {
    let mut observed = nightly();
    observed.object.spec.immediate = Some(true);
    assert_eq!(follow_plan(&mut observed), ["nightly-orders-202601011200"]);
    assert_eq!(follow_plan(&mut observed), Vec::<String>::new());
}

#[test]
fn tables_are_selected_by_name_and_by_label() {
    let mut observed = nightly();
    observed.tables.push(table("carts", &[("tier", "silver")]));
    let mut unborn = table("unborn", &[]);
    unborn.status = None;
    observed.tables.push(unborn);
    let selected = |observed: &ScheduleObservation| {
        let names = selected_tables(observed, exists).unwrap();
        names.into_iter().collect::<Vec<_>>()
    };
    assert_eq!(selected(&observed), ["carts", "orders"]);
    let gold = BTreeMap::from([("tier".to_owned(), "gold".to_owned())]);
    observed.object.spec.table_selector =
        Some(TableSelector { match_labels: Some(gold), match_expressions: None });
    assert_eq!(selected(&observed), ["orders"]);
    observed.object.spec.table_names = Some(vec!["made-by-sdk".to_owned()]);
    assert_eq!(selected(&observed), ["made-by-sdk", "orders"]);
    observed.object.spec.table_selector = None;
    assert_eq!(selected(&observed), ["made-by-sdk"]);
    observed.object.spec.storage_cluster = Some("blue".to_owned());
    observed.object.spec.table_names = None;
    assert_eq!(plan(&observed).health.words().0, "NoTables");
}

#[test]
fn a_week_of_nights_keeps_three_and_checks_one() {
    let mut observed = nightly();
    observed.object.spec.keep = Some(Keep { newest: Some(3), days: None });
    observed.object.spec.verify_every_days = Some(7);
    for day in 2..=9 {
        observed.now = at(&format!("2026-01-0{day}T02:00:00Z"));
        follow_plan(&mut observed);
        observed.now = at(&format!("2026-01-0{day}T03:00:00Z"));
        follow_plan(&mut observed);
    }
    let checked = |backup: &&Backup| backup.spec.stator.as_ref().unwrap().verify == Some(true);
    let checked: Vec<&str> = observed
        .backups
        .iter()
        .filter(checked)
        .map(|backup| backup.spec.backup_name.as_str())
        .collect();
    assert_eq!(checked, ["nightly-202601090200"]);
    assert_eq!(observed.backups.len(), 3);
    let status = plan(&observed).status;
    assert_eq!(status.verified_at.as_deref(), Some("2026-01-09T02:01:00Z"));
    assert_eq!(status.last_good_backup_time, status.verified_at);
}

#[test]
fn a_backup_that_may_lack_its_key_displaces_no_older_one() {
    let mut observed = nightly();
    for day in 2..=4 {
        observed.now = at(&format!("2026-01-0{day}T02:00:00Z"));
        follow_plan(&mut observed);
    }
    observed.now = at("2026-01-04T03:00:00Z");
    observed.object.spec.keep = Some(Keep { newest: Some(2), days: None });
    let discarded =
        [None, Some(at("2026-01-02T03:00:00Z")), Some(at("2026-01-03T03:00:00Z"))].map(|until| {
            observed.keys_in_doubt_until = until;
            plan(&observed).discard.len()
        });
    assert_eq!(discarded, [1, 1, 0]);
}

#[test]
fn the_schedule_tells_of_the_last_failure() {
    let mut observed = nightly();
    observed.now = at("2026-01-02T02:00:00Z");
    follow_plan(&mut observed);
    let good = plan(&observed);
    assert_eq!(good.health, Health::Synced);
    observed.now = at("2026-01-03T02:00:00Z");
    follow_plan(&mut observed);
    let message = "the bucket is full".to_owned();
    let failed = Health::Terminal { available: false, reason: Reason::BackupFailed, message };
    let status = observed.backups[1].status.as_mut().unwrap();
    status.conditions = failed.conditions();
    let plan = plan(&observed);
    let (reason, message) = plan.health.words();
    assert_eq!(reason, "BackupFailed");
    assert_eq!(message, "Backup nightly-orders-202601030200: the bucket is full");
    // The alert counts from the last good one.
    assert_eq!(plan.last_good, good.last_good);
    assert_eq!(plan.status.last_good_backup_time, good.status.last_good_backup_time);
}

#[test]
fn names_of_tables_stay_apart_in_names_of_objects() {
    assert_eq!(part_of_name("orders-2"), "orders-2");
    assert!(part_of_name("Orders_2").starts_with("orders-2-"));
    assert_ne!(part_of_name("Orders.2"), part_of_name("Orders_2"));
    assert_eq!(part_of_name(&"a".repeat(255)).len(), 109);
}

#[test]
fn a_day_that_never_comes_is_refused() {
    let mut observed = nightly();
    observed.object.spec.schedule = "0 0 31 2 *".to_owned();
    assert_eq!(
        plan(&observed).health.words(),
        ("InvalidSpec", "spec.schedule: matches no future date")
    );
}

#[test]
fn a_schedule_without_its_cluster_is_not_ready() {
    let observed = ScheduleObservation { has_cluster: false, ..nightly() };
    assert_eq!(plan(&observed).health.reason(), Reason::StorageClusterNotFound);
}
