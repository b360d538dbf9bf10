use super::*;
use crate::{
    children::tests::check_fields,
    names::STORAGE_CLUSTER_LABEL,
    plan::{
        testing::{migration_with, trigger_with},
        worker::migration::remote,
    },
};

fn cluster() -> StorageCluster {
    let object = json!({"metadata": {"name": "default", "namespace": "shop"}, "spec": {"tls": {}}});
    serde_json::from_value(object).unwrap()
}

/// The pod template.
fn template(names: &WorkerNames, workload: &Workload) -> Value {
    let env = json!([{"name": "AWS_ACCESS_KEY_ID", "value": "of the backup store"}]);
    let defaults = serde_json::from_value(json!({"pods": {"env": env}})).unwrap();
    let all = children(names, None, workload, &cluster(), &defaults);
    all.iter().for_each(check_fields);
    all.last().unwrap().body["spec"]["template"].clone()
}

fn variable(template: &Value, name: &str) -> Option<Value> {
    let all = template["spec"]["containers"][0]["env"].as_array().unwrap();
    let found = all.iter().find(|variable| variable["name"] == name)?;
    Some(found.get("value").unwrap_or_else(|| &found["valueFrom"]["secretKeyRef"]).clone())
}

fn command(template: &Value) -> String {
    let args = template["spec"]["containers"][0]["args"].as_array().unwrap();
    args.iter().map(|word| word.as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_trigger_becomes_an_event_source_mapping_with_mounted_secrets() {
    let object = trigger_with(json!({
        "target": {"http": {"url": "https://app/$(AWS_ROLE_ARN)", "headersSecretName": "token", "timeoutInSeconds": 5}},
        "destinationConfig": {"onFailure": {"kafka": {"brokers": ["k:9092"], "topic": "t", "credentialsSecretName": "sasl"}}},
        "filterCriteria": {"filters": [{"pattern": r#"{"eventName": ["REMOVE"]}"#}]},
        "startingPosition": "AT_TIMESTAMP", "startingPositionTimestamp": "1970-01-01T01:01:00+01:00",
        "batchSize": 7, "paused": true, "replayFrom": "2026-01-01T00:00:00Z", "workers": 2, "resources": {"limits": {"cpu": "1"}},
    }));
    let workload = trigger::workload(&object, "Orders", &cluster());
    let template = template(&WorkerNames::of_trigger(&object), &workload);
    assert_eq!(
        command(&template),
        "trigger run shop.audit --paused=true --replay-from=2026-01-01T00:00:00Z \
         --state-table=stator-consumers --ops-listen=0.0.0.0:9093"
    );
    let mapping = variable(&template, "STATOR_TRIGGER_JSON").unwrap();
    let expected = json!({
        "TableName": "Orders", "BatchSize": 7, "StartingPosition": "AT_TIMESTAMP", "StartingPositionTimestamp": 60,
        "Target": {"Http": {"Url": "https://app/$$(AWS_ROLE_ARN)", "HeadersDir": "/etc/stator/target-headers", "TimeoutInSeconds": 5}},
        "DestinationConfig": {"OnFailure": {"Kafka": {"Brokers": ["k:9092"], "Topic": "t", "CredentialsDir": "/etc/stator/on-failure-credentials"}}},
        "FilterCriteria": {"Filters": [{"Pattern": r#"{"eventName": ["REMOVE"]}"#}]},
    });
    assert_eq!(serde_json::from_str::<Value>(mapping.as_str().unwrap()).unwrap(), expected);

    let volumes = template["spec"]["volumes"].as_array().unwrap().iter();
    let mounted: Vec<_> = volumes.filter_map(|it| it["secret"]["secretName"].as_str()).collect();
    let checked: Vec<_> = trigger::secrets(&object).into_iter().map(|it| it.name).collect();
    assert_eq!(mounted, checked);
    assert!(mounted.contains(&"sasl") && mounted.contains(&"token"), "{mounted:?}");
    assert_eq!(workload.replicas, 2);
    assert_eq!(template["spec"]["serviceAccountName"], "audit-trigger");
    assert_eq!(template["spec"]["containers"][0]["image"], Defaults::default().worker_image);
    assert!(template["metadata"]["labels"].get(STORAGE_CLUSTER_LABEL).is_none());
    let role = "arn:aws:iam::000000000000:role/stator-operator/trigger_shop.audit";
    assert_eq!(variable(&template, "AWS_ROLE_ARN").unwrap(), role);
}

#[test]
fn in_both_directions_the_token_goes_to_the_cluster_and_the_key_to_the_other_endpoint() {
    let (own, other) = ("https://dynamodb.shop.svc:8000", "https://db.example.com");
    let build = |side: &str| {
        let table = json!({"endpoint": other, "region": "eu", "tableName": "Far", "credentialsSecretName": "key"});
        let object = migration_with(json!({"source": null, "finish": true}), side, table);
        let workload = migration::workload(&object, remote(&object).unwrap(), &cluster());
        let template = template(&WorkerNames::of_migration(&object), &workload);
        assert_eq!(variable(&template, "AWS_ENDPOINT_URL_STS").unwrap(), own);
        assert!(command(&template).contains("--finish"));
        template
    };
    let inbound = build("source");
    let start = format!(
        "migrate run shop.move --stay --source-table=Far --table=orders --source-endpoint={other} "
    );
    assert!(command(&inbound).starts_with(&start), "{}", command(&inbound));
    assert_eq!(variable(&inbound, "AWS_ENDPOINT_URL_DYNAMODB").unwrap(), own);
    assert_eq!(variable(&inbound, "STATOR_SOURCE_ACCESS_KEY_ID").unwrap()["name"], "key");
    assert_eq!(variable(&inbound, "AWS_ACCESS_KEY_ID"), None);
    let folder = variable(&inbound, "STATOR_SOURCE_CREDENTIALS_DIR").unwrap();
    assert_eq!(folder, inbound["spec"]["containers"][0]["volumeMounts"][1]["mountPath"]);
    assert_eq!(inbound["spec"]["volumes"][1]["secret"]["secretName"], "key");

    let outbound = build("target");
    let source = format!(
        "--source-table=orders --table=Far --source-endpoint={own} --source-region=us-east-1 --source-web-identity \
         --source-ca-file=/var/run/secrets/stator.dev/ca.crt"
    );
    assert!(command(&outbound).contains(&source), "{}", command(&outbound));
    assert_eq!(variable(&outbound, "AWS_ENDPOINT_URL_DYNAMODB").unwrap(), other);
    assert_eq!(variable(&outbound, "AWS_ACCESS_KEY_ID").unwrap()["name"], "key");
}
