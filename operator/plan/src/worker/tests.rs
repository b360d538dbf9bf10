use serde_json::{Value, from_value, json};

use super::*;
use crate::{
    crd::{Migration, Trigger},
    json::extend,
    testing::{migration_with, trigger_with},
};

const NOW: &str = "2026-01-01T00:10:00Z";
const LONG_AGO: &str = "2026-01-01T00:08:00Z";

fn migration_from(endpoint: &str) -> Migration {
    let table = json!({"endpoint": endpoint, "region": "eu", "credentialsSecretName": "key"});
    migration_with(json!({}), "source", table)
}

fn reported(fields: Value) -> Observation {
    let mut entry =
        json!({"updatedAt": NOW, "paused": false, "lagMillis": 0, "counts": {"delivered": 3}});
    extend(&mut entry, fields);
    Observation { health: Health::Synced, entry: Some(entry.to_string()) }
}

fn trigger_plan(object: &Trigger, observed: &Observation) -> trigger::TriggerPlan {
    trigger::plan(object, observed, NOW.parse().unwrap())
}

#[test]
fn a_trigger_is_ready_only_by_a_recent_report() {
    let blocked = json!([{"shardId": "s", "sequenceNumber": "17", "attempts": 2, "since": NOW, "message": "500"}]);
    let outage = json!({"at": NOW, "message": "the key has expired"});
    let unreadable = Observation { health: Health::Synced, entry: Some("{".to_owned()) };
    for (paused, observed, reason, state, lag) in [
        (false, reported(json!({"lagMillis": 12_345})), "Synced", "Running", Some(10)),
        (false, reported(json!({"updatedAt": LONG_AGO})), "StatusUnknown", "Unknown", None),
        (false, unreadable, "StatusUnknown", "Unknown", None),
        (false, Health::Synced.into(), "Starting", "Unknown", None),
        (false, reported(json!({"lagMillis": null})), "Starting", "Running", None),
        (false, reported(json!({"blocked": blocked})), "RecordBlocked", "Running", Some(0)),
        (false, reported(json!({"outage": outage})), "WorkerOutage", "Running", Some(0)),
        (true, reported(json!({})), "Pausing", "Running", Some(0)),
        (true, reported(json!({"paused": true, "lagMillis": 99_000})), "Synced", "Paused", None),
        (false, reported(json!({"paused": true})), "Resuming", "Paused", None),
    ] {
        let plan = trigger_plan(&trigger_with(json!({"paused": paused})), &observed);
        let found = (plan.health.words().0, plan.status.state.as_deref(), plan.status.lag_seconds);
        assert_eq!(found, (reason, Some(state), lag), "{observed:?}");
    }
}

#[test]
fn each_loss_of_records_is_an_event_and_stays_a_condition() {
    let mut object = trigger_with(json!({}));
    let mut step = |observed: Observation| {
        let plan = trigger_plan(&object, &observed);
        let found = (plan.health.words().0, plan.status.conditions.len(), plan.event.is_some());
        object.status = Some(plan.status);
        found
    };
    let lost = |times: i64| reported(json!({"expired": {"times": times, "lastAt": NOW}}));
    assert_eq!(step(lost(1)), ("RecordsExpired", 1, true));
    assert_eq!(step(lost(1)), ("RecordsExpired", 1, false));
    assert_eq!(step(starting("").into()), ("Starting", 1, false));
    assert_eq!(step(lost(2)), ("RecordsExpired", 1, true));
    assert_eq!(step(reported(json!({}))), ("Synced", 0, false));
}

#[test]
fn a_gap_between_streams_is_one_event_and_stays_until_the_workers_clear_it() {
    let mut object = trigger_with(json!({}));
    let mut step = |observed: Observation| {
        let plan = trigger_plan(&object, &observed);
        let found = (plan.health.words().0, plan.status.gap.is_some(), plan.event.is_some());
        object.status = Some(plan.status);
        found
    };
    let gap = || reported(json!({"gap": {"afterStreamArn": "old", "until": NOW}}));
    assert_eq!(step(gap()), ("StreamGap", true, true));
    assert_eq!(step(starting("").into()), ("Starting", true, false));
    assert_eq!(step(gap()), ("StreamGap", true, false));
    assert_eq!(step(reported(json!({}))), ("Synced", false, false));
}

#[test]
fn discarded_records_are_one_event_that_names_the_command_which_clears_them() {
    let mut object = trigger_with(json!({}));
    for (discarded, reason, has_event) in
        [(0, "Synced", false), (2, "RecordsDiscarded", true), (5, "RecordsDiscarded", false)]
    {
        let plan = trigger_plan(&object, &reported(json!({"discarded": discarded})));
        let (found, message) = plan.health.words();
        assert_eq!((found, plan.event.is_some()), (reason, has_event));
        assert_eq!(message.ends_with("-n shop trigger acknowledge shop.audit`"), discarded > 0);
        object.status = Some(plan.status);
    }
}

#[test]
fn a_blocked_batch_is_not_blamed_on_its_first_record_and_shows_no_key() {
    let batch = json!({"lastSequenceNumber": "19", "records": 3, "failingKey": "secret"});
    let blocked = json!([{"shardId": "s", "sequenceNumber": "17", "attempts": 2, "since": NOW, "message": "500", "batch": batch}]);
    let plan = trigger_plan(&trigger_with(json!({})), &reported(json!({"blocked": blocked})));
    assert_eq!(plan.health.words().1, "a batch of 3 records from 17 holds up shard s: 500");
    assert!(!json!(plan.status).to_string().contains("secret"));
}

#[test]
fn a_migration_shows_its_pause_and_its_outage_only_by_a_recent_report() {
    let object = migration_from("https://db.example.com");
    for (fields, reason, pause) in [
        (json!({}), "ReadyToSwitch", Some(20)),
        (json!({"outage": "the key has expired"}), "WorkerOutage", Some(20)),
        (json!({"outage": "the key has expired", "updatedAt": LONG_AGO}), "StatusUnknown", None),
    ] {
        let mut entry = json!({"phase": "ReadyToSwitch", "pauseSeconds": 16, "comparison": "Full"});
        extend(&mut entry, fields);
        let (status, health) = migration::plan(&object, &reported(entry), NOW.parse().unwrap());
        assert_eq!((health.words().0, status.pause_seconds), (reason, pause));
        assert_eq!(status.comparison.as_deref(), Some("Full"));
    }
}

#[test]
fn only_the_end_of_a_migration_needs_no_recent_report() {
    let mut object = migration_from("https://db.example.com");
    for (phase, time, reason, shown) in [
        ("Copying", NOW, "Copying", "Copying"),
        ("ReadyToSwitch", NOW, "ReadyToSwitch", "ReadyToSwitch"),
        ("ReadyToSwitch", LONG_AGO, "StatusUnknown", "Unknown"),
        ("Failed", LONG_AGO, "Failed", "Failed"),
        ("Done", LONG_AGO, "Synced", "Done"),
        ("Copying", LONG_AGO, "Synced", "Done"),
    ] {
        let observed = reported(json!({"phase": phase, "updatedAt": time, "copiedItems": 4}));
        let (status, health) = migration::plan(&object, &observed, NOW.parse().unwrap());
        assert_eq!((health.words().0, status.phase.as_deref()), (reason, Some(shown)), "{phase}");
        assert_eq!(status.copied_items, Some(4));
        object.status = Some(status);
    }
}

#[test]
fn a_finish_that_the_worker_has_withdrawn_names_its_reason() {
    let mut object = migration_from("https://db.example.com");
    object.spec.finish = true;
    let observed = reported(json!({"phase": "ReadyToSwitch", "message": "the source has changed"}));
    let (_, health) = migration::plan(&object, &observed, NOW.parse().unwrap());
    assert!(
        matches!(health.words(), ("NotFinished", text) if text.ends_with("has changed")),
        "{health:?}"
    );
}

#[test]
fn a_migration_reaches_no_cluster_of_another_namespace() {
    for (endpoint, objection) in [
        ("https://dynamodb.eu-west-1.amazonaws.com", None),
        ("http://old-dynamodb.shop.svc:8000", None),
        ("http://moto.tools:5000", None),
        ("http://10.1.2.3:8000", None),
        ("http://dynamodb.bank:8000", Some("belongs to the namespace bank")),
        ("http://DAX.bank.svc.cluster.local.:8111", Some("belongs to the namespace bank")),
        ("http://a-storage-a-0.a-storage.bank.svc:8000", Some("belongs to the namespace bank")),
        ("http://moto:5000", Some("write moto.shop.svc")),
        ("http://localhost:8000", Some("link-local address")),
        ("http://[fe80::1]", Some("link-local address")),
    ] {
        let found = migration::remote(&migration_from(endpoint)).err();
        let message = found.as_ref().map(|health| health.words().1);
        assert_eq!(message.is_some(), objection.is_some(), "{endpoint}: {message:?}");
        assert!(
            message.unwrap_or_default().ends_with(objection.unwrap_or_default()),
            "{message:?}"
        );
    }
    let mut object = migration_from("https://db.example.com");
    object.spec.table_name = "stator-consumers".to_owned();
    assert!(migration::remote(&object).is_err());
}

#[test]
fn a_rollout_names_what_holds_it_up() {
    let deployment = |status: Value| -> Deployment {
        let mut all = json!({"observedGeneration": 2, "replicas": 1, "updatedReplicas": 1});
        extend(&mut all, status);
        let spec = json!({"replicas": 1, "selector": {}, "template": {}});
        from_value(json!({"metadata": {"generation": 2}, "spec": spec, "status": all})).unwrap()
    };
    let quota =
        json!({"conditions": [{"type": "ReplicaFailure", "status": "True", "message": "quota"}]});
    for (status, words) in [
        (json!({"readyReplicas": 1}), Health::Synced.words()),
        (
            json!({"readyReplicas": 1, "observedGeneration": 1}),
            ("Starting", "the workers are starting"),
        ),
        (quota, ("WorkerNotReady", "quota")),
    ] {
        assert_eq!(rollout(&deployment(status), &[]).words(), words);
    }
}
