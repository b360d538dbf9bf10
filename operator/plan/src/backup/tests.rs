use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::{
    crd::backup::{BackupSpec, BackupStator},
    restore::{Contents, RestoreState},
    table_changes::ServiceRecovery,
};

const ARN: &str =
    "arn:aws:dynamodb:us-east-1:000000000000:table/orders/backup/01700000000000-0a1b2c3d";
const SCRATCH: &str = "stator-verification.01700000000000-0a1b2c3d";

fn now() -> Timestamp {
    Timestamp::from_second(1_700_000_000).unwrap()
}

/// A backup in the database.
fn found(status: &str) -> BackupState {
    BackupState::Found(ServiceBackup {
        arn: ARN.to_owned(),
        status: status.to_owned(),
        size_bytes: Some(7),
        ..ServiceBackup::default()
    })
}

/// A new object, in a cluster that serves.
fn new() -> BackupObservation {
    let spec = BackupSpec {
        backup_name: "nightly".to_owned(),
        table_name: "orders".to_owned(),
        stator: None,
    };
    let mut backup = Backup::new("nightly", spec);
    backup.metadata.uid = Some("uid-1".to_owned());
    backup.metadata.creation_timestamp = Some(Time(now()));
    BackupObservation {
        backup,
        storage_cluster: "default".to_owned(),
        home: Home::Ready { folder: "s3://b/one".to_owned() },
        service: BackupState::Missing,
        older_sibling: None,
        scratch: None,
        report: None,
        copy: CopyState::NotWanted,
        now: now(),
    }
}

/// An object whose backup is whole.
fn available() -> BackupObservation {
    let mut observed = BackupObservation { service: found("AVAILABLE"), ..new() };
    observed.backup.status = Some(plan(&observed).status);
    observed
}

fn annotate(observed: &mut BackupObservation, name: &str, value: &str) {
    let annotations = observed.backup.metadata.annotations.get_or_insert_default();
    annotations.insert(name.to_owned(), value.to_owned());
}

fn with_finalizer(observed: &mut BackupObservation) {
    observed.backup.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
}

#[track_caller]
fn check(observed: &BackupObservation, step: BackupStep, reason: &str) -> BackupPlan {
    let plan = plan(observed);
    assert_eq!(plan.step, step, "{:?}", plan.health);
    assert_eq!(plan.health.words().0, reason, "{:?}", plan.health);
    plan
}

#[test]
fn a_new_backup_is_asked_for_once_the_request_is_noted() {
    let plan = check(&new(), BackupStep::Create, "Creating");
    let stator = plan.status.stator.unwrap();
    assert_eq!(stator.requested_at.as_deref(), Some("2023-11-14T22:13:20Z"));
    assert_eq!(stator.storage_cluster.as_deref(), Some("default"));
}

/// Invariant of this file: a lost answer never makes two.
#[test]
fn a_request_without_an_answer_is_not_repeated_before_it_has_surely_ended() {
    let mut observed = new();
    observed.backup.status = Some(plan(&observed).status);
    assert_eq!(answered_since(&observed.backup), Some(now() - SignedDuration::from_secs(60)));
    check(&observed, BackupStep::Report, "Creating");
    observed.now = now() + SignedDuration::from_secs(59);
    check(&observed, BackupStep::Report, "Creating");
    let answered = BackupObservation { service: found("CREATING"), ..observed.clone() };
    let plan = check(&answered, BackupStep::Report, "Creating");
    assert_eq!(plan.status.ack_resource_metadata.unwrap().arn.as_deref(), Some(ARN));
    observed.now = now() + SignedDuration::from_secs(60);
    check(&observed, BackupStep::Create, "Creating");
}

#[test]
fn of_two_objects_without_an_answer_the_older_one_takes_the_backup() {
    let requested = |uid: &str, created: i64| {
        let mut observed = new();
        observed.backup.status = Some(plan(&observed).status);
        observed.backup.metadata.uid = Some(uid.to_owned());
        observed.backup.metadata.name = Some(uid.to_owned());
        let created = now() + SignedDuration::from_secs(created);
        observed.backup.metadata.creation_timestamp = Some(Time(created));
        observed
    };
    let (older, mut younger) = (requested("a", 0), requested("b", 1));
    let both = [&older.backup, &younger.backup];
    assert_eq!(older_sibling(&older.backup, &both), None);
    let sibling = older_sibling(&younger.backup, &both);
    assert_eq!(sibling.as_deref(), Some("a"));
    younger.older_sibling = sibling;
    younger.service = found("AVAILABLE");
    let plan = check(&younger, BackupStep::Report, "Creating");
    assert_eq!(plan.status.ack_resource_metadata, None);
    // It has its backup, so the other one is free for the younger object.
    let done = available();
    assert_eq!(older_sibling(&younger.backup, &[&done.backup]), None);
}

#[test]
fn only_the_database_says_that_a_backup_is_ready() {
    let creating = BackupObservation { service: found("CREATING"), ..available() };
    check(&creating, BackupStep::Report, "Creating");
    let plan = check(&available(), BackupStep::Report, "Synced");
    let stator = plan.status.stator.unwrap();
    assert_eq!(stator.location.as_deref(), Some("s3://b/one/backups/01700000000000-0a1b2c3d"));
    assert_eq!(plan.status.backup_size_bytes, Some(7));
}

#[test]
fn a_backup_outlives_the_storage_nodes() {
    let away = BackupState::Unreachable("no route".to_owned());
    let gone = BackupObservation { service: away.clone(), ..available() };
    check(&gone, BackupStep::Report, "Synced");
    check(&BackupObservation { home: Home::Missing, ..gone }, BackupStep::Report, "Synced");
    let mut unfinished = available();
    unfinished.backup.status.as_mut().unwrap().backup_status = Some("CREATING".to_owned());
    unfinished.service = away;
    check(&unfinished, BackupStep::Report, "StorageUnreachable");
}

/// A new cluster in the place of a lost one once made the operator say that somebody had deleted the backup.
#[test]
fn a_backup_outlives_its_cluster() {
    let mut observed = available();
    observed.home = Home::Ready { folder: "s3://b/two".to_owned() };
    observed.service = BackupState::Missing;
    let after = check(&observed, BackupStep::Report, "Synced").status;
    assert_eq!(after.backup_status.as_deref(), Some("AVAILABLE"));
    annotate(&mut observed, POLICY_ANNOTATION, "delete");
    with_finalizer(&mut observed);
    observed.backup.metadata.deletion_timestamp = Some(Time(now()));
    let plan = plan(&observed);
    assert_eq!(plan.step, BackupStep::RemoveFinalizer);
    assert_eq!(plan.events[0].reason, "FilesRetained", "{:?}", plan.events);
}

#[test]
fn a_backup_without_its_files_is_not_terminal_and_stays_in_its_history() {
    let mut observed = available();
    let BackupState::Found(found) = &mut observed.service else { panic!("no backup") };
    found.status = "DELETED".to_owned();
    let before = plan(&observed).status;
    observed.backup.status = Some(before.clone());
    let Home::Ready { folder } = &mut observed.home else { panic!("no folder") };
    folder.push_str(".01700000000000-0000002a");
    let plan = plan(&observed);
    assert!(
        matches!(plan.health, Health::Recoverable { reason: Reason::BackupFilesMissing, .. }),
        "{plan:?}"
    );
    assert_eq!(plan.status.stator, before.stator);
    observed.home = Home::Ready { folder: "s3://another/id".to_owned() };
    assert_eq!(super::plan(&observed).status.stator, before.stator);
}

#[test]
fn a_failed_backup_is_told_from_a_deleted_one_and_keeps_its_reason() {
    let deleted = BackupObservation { service: BackupState::Missing, ..available() };
    check(&deleted, BackupStep::Report, "BackupDeleted");
    let mut failed = available();
    failed.backup.status.as_mut().unwrap().backup_status = Some("CREATING".to_owned());
    failed.service = BackupState::Missing;
    check(&failed, BackupStep::Report, "BackupFailed");
    let BackupState::Found(mut told) = found("FAILED") else { panic!() };
    told.failure = Some("the bucket is full".to_owned());
    failed.service = BackupState::Found(told);
    let plan = check(&failed, BackupStep::Report, "BackupFailed");
    let conditions = plan.health.conditions();
    failed.backup.status = Some(BackupStatus { conditions, ..plan.status });
    failed.service = BackupState::Missing;
    let plan = check(&failed, BackupStep::Report, "BackupFailed");
    assert!(plan.health.words().1.contains("the bucket is full"), "{:?}", plan.health);
}

#[test]
fn nothing_is_asked_for_without_a_store() {
    let mut cluster = StorageCluster::new("default", crate::crd::StorageClusterSpec::default());
    let reason = |cluster: Option<&StorageCluster>| {
        let home = home("default", cluster);
        let observed = BackupObservation { home, service: BackupState::Unknown, ..new() };
        plan(&observed).health.words().0
    };
    assert_eq!(reason(None), "StorageClusterNotFound");
    assert_eq!(reason(Some(&cluster)), "NoBackupStore");
    cluster.spec.backup = Some(crate::crd::backup_store::BackupStore::default());
    assert_eq!(reason(Some(&cluster)), "WaitingForStorageCluster");
}

#[test]
fn the_storage_cluster_is_that_of_the_table() {
    let mut backup = new().backup;
    let mut table = Table::new("orders", crate::testing::orders());
    assert_eq!(storage_cluster(&backup, &[]), "default");
    let stator = table.spec.stator.get_or_insert_default();
    stator.storage_cluster = Some("blue".to_owned());
    assert_eq!(storage_cluster(&backup, &[&table]), "blue");
    backup.spec.table_name = "arn:aws:dynamodb:us-east-1:000000000000:table/orders".to_owned();
    assert_eq!(storage_cluster(&backup, &[&table]), "blue");
    let green = Some("green".to_owned());
    backup.spec.stator = Some(BackupStator { storage_cluster: green, verify: None });
    assert_eq!(storage_cluster(&backup, &[&table]), "green");
}

#[test]
fn a_finalizer_is_only_for_what_has_to_be_deleted() {
    let mut observed = new();
    annotate(&mut observed, POLICY_ANNOTATION, "delete");
    let plan = check(&observed, BackupStep::AddFinalizer, "Creating");
    assert_eq!(plan.status.stator, None, "nothing is asked for yet");
    with_finalizer(&mut observed);
    check(&observed, BackupStep::Create, "Creating");
    let mut observed = available();
    with_finalizer(&mut observed);
    check(&observed, BackupStep::DropFinalizer, "Synced");
}

#[test]
fn files_are_deleted_only_if_the_object_says_so() {
    let mut observed = available();
    observed.backup.metadata.deletion_timestamp = Some(Time(now()));
    check(&observed, BackupStep::Report, "Synced");
    with_finalizer(&mut observed);
    let plan = check(&observed, BackupStep::RemoveFinalizer, "Synced");
    assert_eq!(plan.events[0].reason, "FilesRetained");
    annotate(&mut observed, POLICY_ANNOTATION, "delete");
    check(&observed, BackupStep::Delete { arn: ARN.to_owned() }, "Deleting");
    observed.service = BackupState::Unreachable("no route".to_owned());
    check(&observed, BackupStep::Report, "StorageUnreachable");
    observed.service = BackupState::Missing;
    let plan = check(&observed, BackupStep::RemoveFinalizer, "Synced");
    assert_eq!(plan.events[0].reason, "FilesDeleted");
    observed.home = Home::Missing;
    let plan = check(&observed, BackupStep::RemoveFinalizer, "Synced");
    assert!(plan.events[0].warning);
}

/// An available backup whose check is asked for.
fn checked() -> BackupObservation {
    let mut observed = available();
    let verify = Some(true);
    observed.backup.spec.stator = Some(BackupStator { storage_cluster: None, verify });
    with_finalizer(&mut observed);
    observed
}

fn scratch(status: &str) -> Option<ServiceTable> {
    Some(ServiceTable { status: status.to_owned(), ..ServiceTable::default() })
}

fn report(found: i64) -> Option<RestoreReport> {
    let contents = |items| Contents { items, ..Contents::default() };
    let table = Some(contents(found));
    Some(RestoreReport { state: RestoreState::Done, files: contents(3), table })
}

/// Follows the plan, as if the operator had ended after each step and another one went on.
#[track_caller]
fn next(observed: &mut BackupObservation, step: BackupStep, reason: &str) -> BackupPlan {
    let plan = check(observed, step, reason);
    observed.backup.status = Some(plan.status.clone());
    plan
}

#[test]
fn a_check_restores_compares_and_cleans_up() {
    let mut observed = checked();
    observed.backup.metadata.finalizers = None;
    check(&observed, BackupStep::AddFinalizer, "Synced");
    with_finalizer(&mut observed);
    let restore = BackupStep::Restore { arn: ARN.to_owned(), table: SCRATCH.to_owned() };
    next(&mut observed, restore.clone(), "Synced");
    // The answer got lost, and there is no table.
    next(&mut observed, restore, "Synced");
    observed.scratch = scratch("CREATING");
    next(&mut observed, BackupStep::Report, "Synced");
    observed.scratch = scratch("ACTIVE");
    observed.scratch.as_mut().unwrap().recovery =
        Some(ServiceRecovery { enabled: true, ..ServiceRecovery::default() });
    let end = BackupStep::EndRecovery { table: SCRATCH.to_owned() };
    next(&mut observed, end, "Synced");
    observed.scratch = scratch("ACTIVE");
    observed.report = report(3);
    next(&mut observed, BackupStep::Report, "Synced");
    let delete = BackupStep::DeleteTable { table: SCRATCH.to_owned() };
    next(&mut observed, delete, "Synced");
    observed.scratch = None;
    let plan = next(&mut observed, BackupStep::DropFinalizer, "Synced");
    assert_eq!(plan.events[0].reason, "Verified");
    let verified_at = plan.status.stator.unwrap().verified_at;
    assert_eq!(verified_at.as_deref(), Some("2023-11-14T22:13:20Z"));
}

#[test]
fn a_backup_that_lacks_an_item_is_not_ready() {
    let mut observed = checked();
    observed.backup.status = Some(accepted(plan(&observed).status));
    observed.scratch = scratch("ACTIVE");
    observed.report = report(2);
    next(&mut observed, BackupStep::Report, "VerificationFailed");
    let delete = BackupStep::DeleteTable { table: SCRATCH.to_owned() };
    next(&mut observed, delete, "VerificationFailed");
    observed.scratch = None;
    next(&mut observed, BackupStep::DropFinalizer, "VerificationFailed");
    // Whoever withdraws the request and asks again gets another check.
    observed.backup.spec.stator = None;
    next(&mut observed, BackupStep::DropFinalizer, "Synced");
}

#[test]
fn a_backup_that_cannot_be_restored_says_why() {
    let mut observed = checked();
    observed.backup.status = Some(accepted(plan(&observed).status));
    let state = RestoreState::Failed("items/3 is damaged".to_owned());
    observed.report = report(0).map(|report| RestoreReport { state, ..report });
    let plan = next(&mut observed, BackupStep::Report, "VerificationFailed");
    assert!(plan.health.words().1.contains("items/3 is damaged"));
}

#[test]
fn an_object_that_goes_takes_the_table_of_its_check_along() {
    let mut observed = checked();
    observed.backup.status = Some(accepted(plan(&observed).status));
    observed.backup.metadata.deletion_timestamp = Some(Time(now()));
    observed.scratch = scratch("CREATING");
    let delete = BackupStep::DeleteTable { table: SCRATCH.to_owned() };
    check(&observed, delete, "Deleting");
    observed.scratch = None;
    check(&observed, BackupStep::RemoveFinalizer, "Synced");
}

#[test]
fn a_copy_is_told_and_a_missing_one_is_a_trouble_after_an_hour() {
    let problem = Some("the key has no right to do this".to_owned());
    let missing = CopyState::Found(BackupCopy { problem, ..BackupCopy::default() });
    let mut observed = BackupObservation { copy: missing, ..available() };
    let BackupState::Found(found) = &mut observed.service else { panic!() };
    found.creation_date_time = Some(now().to_string());
    let plan = check(&observed, BackupStep::Report, "Synced");
    assert_eq!(plan.again, Some(LATER));
    observed.now = now() + SignedDuration::from_hours(1);
    let plan = check(&observed, BackupStep::Report, "NotCopied");
    assert!(plan.health.words().1.contains("no right"), "{:?}", plan.health);
    let copy = BackupCopy { copied_at: Some(now()), ..BackupCopy::default() };
    observed.copy = CopyState::Found(copy);
    let plan = check(&observed, BackupStep::Report, "Synced");
    let told = |plan: BackupPlan| plan.status.stator.unwrap().copied_at;
    observed.backup.status = Some(plan.status.clone());
    assert_eq!(told(plan).as_deref(), Some("2023-11-14T22:13:20Z"));
    observed.copy = CopyState::Unknown;
    assert!(told(check(&observed, BackupStep::Report, "Synced")).is_some(), "it is still there");
    observed.copy = CopyState::NotWanted;
    assert_eq!(told(check(&observed, BackupStep::Report, "Synced")), None);
}
