//! Manifests that break a rule are refused by Kubernetes, and the refusal names the field.

use std::time::Duration;

use serde_json::{Value, json};

use super::installation::{example, healthy, turn};
use super::kubectl::{get, kubectl, run, try_apply, try_run, wait_condition, wait_for};
use super::sidecar::{pod, registered};

const LIMIT: Duration = Duration::from_secs(60);
/// An annotation of each manifest tells what the refusal must name.
const CORPUS: &str = include_str!("../../../operator/tests/manifests/refused.yaml");
const EXPECTED: &str = "/metadata/annotations/stator.dev~1expected";

#[track_caller]
fn check(manifest: &str, named: &str) {
    match try_apply(manifest) {
        Ok(said) => panic!("accepted: {said}\n{manifest}"),
        Err(error) => assert!(error.contains(named), "{error}"),
    }
}

#[test]
#[ignore = "cargo xtask test --long"]
fn every_manifest_of_the_corpus_is_refused_and_leaves_nothing() {
    let _turn = turn();
    let before = objects();
    let mut checked = 0;
    for document in stator_yaml::documents(CORPUS) {
        let manifest = document.unwrap();
        let expected = manifest.pointer(EXPECTED).unwrap().as_str().unwrap();
        check(&manifest.to_string(), expected);
        checked += 1;
    }
    assert!(checked > 30, "{checked} manifests");
    assert_eq!(objects(), before);
}

/// All objects of Stator's kinds, by kind and name.
fn objects() -> Vec<String> {
    let kinds = "tables,storageclusters,daxclusters,globaltables,backups,scheduledbackups,triggers.stator.dev,migrations,restgateways";
    let list = get(&[kinds]);
    let name = |object: &Value| format!("{} {}", object["kind"], object["metadata"]["name"]);
    list["items"].as_array().unwrap().iter().map(name).collect()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn what_cannot_be_done_is_terminal_and_done_in_no_part() {
    let _turn = turn();
    let encrypted = example()
        .replace("name: orders", "name: encrypted")
        .replace("tableName: orders", "tableName: encrypted")
        + "  sseSpecification: {enabled: true, kmsMasterKeyRef: {from: {name: key}}}\n";
    try_apply(&encrypted).unwrap();
    wait_condition("table/encrypted", "ACK.Terminal", LIMIT);
    let table = get(&["table", "encrypted"]);
    let terminal = condition(&table, "ACK.Terminal");
    let message = terminal["message"].as_str().unwrap();
    assert!(message.contains("sseSpecification"), "{message}");
    assert!(table["status"]["tableStatus"].is_null(), "{table}");
    delete("table", "encrypted");

    let global = "{apiVersion: stator.dev/v1alpha1, kind: GlobalTable, metadata: {name: everywhere}, \
                  spec: {globalTableName: orders, replicationGroup: [{regionName: us-east-1}]}}";
    try_apply(global).unwrap();
    wait_condition("GlobalTable/everywhere", "ACK.Terminal", LIMIT);
    let object = get(&["GlobalTable", "everywhere"]);
    let reason = &condition(&object, "ACK.Terminal")["reason"];
    assert_eq!(reason, "SameRegion", "{object}");
    delete("GlobalTable", "everywhere");

    check_blank_attributes();
}

/// A list of visible attributes whose last entry is commented out must not show all, whether it is new or changed.
fn check_blank_attributes() {
    let gateway = |attributes: &str| {
        format!(
            "{{apiVersion: stator.dev/v1alpha1, kind: RestGateway, metadata: {{name: blank}}, \
             spec: {{roleArn: 'arn:aws:iam::000000000000:role/user', \
             routes: [{{path: /a, table: absent, methods: [GET], attributes: {attributes}}}]}}}}"
        )
    };
    for (attributes, is_refused) in [("null", true), ("[a]", false), ("null", true)] {
        try_apply(&gateway(attributes)).unwrap();
        wait_for("the gateway's verdict", LIMIT, || {
            let object = get(&["restgateway", "blank"]);
            let status = &object["status"];
            let is_current = status["observedGeneration"] == object["metadata"]["generation"];
            let says_so = status.to_string().contains("attributes has no value");
            (is_current && says_so == is_refused).then_some(())
        });
    }
    delete("restgateway", "blank");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn what_cannot_be_changed_is_refused_and_the_message_says_why() {
    let _turn = turn();
    let fixed = |object: &str, spec: &str, named: &str| {
        let patch = format!("{{\"spec\": {spec}}}");
        let patched = try_run(&mut kubectl(&["patch", object, "--type=merge", "--patch", &patch]));
        match patched {
            Ok(said) => panic!("{object} {spec}: {said}"),
            Err(error) => assert!(error.contains(named), "{error}"),
        }
    };
    let zone = r#"{"racks": [{"name": "a", "zone": "elsewhere"}, {"name": "b"}, {"name": "c"}]}"#;
    let storage = "storagecluster/default";
    fixed(storage, zone, "the zone of a rack is fixed");
    fixed(storage, r#"{"racks": [{"name": "a"}], "nodesPerRack": 2}"#, "two nodes are worse");
    fixed(storage, r#"{"region": "eu-west-1"}"#, "region is fixed");
    fixed(storage, r#"{"accountId": "111111111111"}"#, "accountId is fixed");
    fixed(storage, r#"{"volume": {"size": "1Gi"}}"#, "a volume cannot shrink");
    fixed(storage, r#"{"volume": {"storageClassName": "x"}}"#, "storageClassName: is fixed");
    let dax = "daxcluster/default";
    fixed(dax, r#"{"replicas": 12}"#, "replicas must be between 1 and 11");
    fixed(dax, r#"{"volume": {"size": "2Gi"}}"#, "claim templates are immutable");
    let orders = "table/orders";
    fixed(orders, r#"{"tableName": "others"}"#, "tableName");
    fixed(orders, r#"{"stator": {"storageCluster": "other"}}"#, "storageCluster");
    let mut keys = get(&[orders])["spec"]["attributeDefinitions"].take();
    keys[0]["attributeType"] = json!("N");
    fixed(orders, &json!({"attributeDefinitions": keys}).to_string(), "type of a key attribute");
}

/// Returns the warnings of a server-side dry run.
fn warnings(arguments: &[&str]) -> String {
    let output = kubectl(arguments).arg("--dry-run=server").output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    said
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_annotation_without_effect_and_a_sidecar_with_the_root_key_get_a_warning() {
    let _turn = turn();
    registered();
    let on_table = |annotation| warnings(&["annotate", "ddb/orders", annotation]);
    assert_eq!(on_table("services.k8s.aws/read-only=true"), "");
    assert!(on_table("services.k8s.aws/region=x").contains("region has no effect on a Table"));
    assert!(on_table("stator.dev/paused=true").contains("paused has no effect on a Table"));
    let on_pod = |annotations: Value| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), pod("typo", &annotations).to_string()).unwrap();
        warnings(&["create", "--filename", file.path().to_str().unwrap()])
    };
    assert!(
        on_pod(json!({"stator.dev/identiy": "default"})).contains("identiy has no effect on a Pod")
    );
    assert!(on_pod(json!({"stator.dev/dax-sidecar": "default"})).contains("gets the root key"));
    let typo =
        r#"{"spec": {"template": {"metadata": {"annotations": {"stator.dev/identiy": "x"}}}}}"#;
    let on_template = warnings(&["patch", "statefulset/default-dax", "--patch", typo]);
    assert!(on_template.contains("identiy has no effect on a Pod"), "{on_template}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_protected_cluster_cannot_be_deleted() {
    let _turn = turn();
    let protect = |value: &str| {
        let patch = format!(r#"{{"spec": {{"deletionProtectionEnabled": {value}}}}}"#);
        run(&mut kubectl(&["patch", "ddbcluster/default", "--type=merge", "--patch", &patch]));
    };
    let delete = || try_run(&mut kubectl(&["delete", "ddbcluster/default", "--dry-run=server"]));
    protect("true");
    let refusal = delete();
    protect("null");
    assert!(refusal.unwrap_err().contains("deletionProtectionEnabled"));
    delete().unwrap();
    healthy();
}

/// The cluster hibernates, so its volumes do not grow, as with a driver that cannot do it.
#[test]
#[ignore = "cargo xtask test --long"]
fn a_volume_size_that_was_not_reached_can_go_back() {
    let _turn = turn();
    let sized = |size: &str| {
        try_apply(&format!(
            "apiVersion: stator.dev/v1alpha1\nkind: StorageCluster\n\
             metadata: {{name: sleepy, annotations: {{stator.dev/hibernation: 'on'}}}}\n\
             spec: {{volume: {{size: {size}}}, autoscaling: {{maxNodesPerRack: 2}}}}"
        ))
    };
    sized("2Gi").unwrap();
    wait_condition("storagecluster/sleepy", "Hibernated", LIMIT);
    sized("9Gi").unwrap();
    let error = sized("1Gi").unwrap_err();
    assert!(error.contains("a volume cannot shrink"), "{error}");
    sized("2Gi").unwrap();
    run(&mut kubectl(&[
        "delete",
        "storagecluster",
        "sleepy",
        "--cascade=foreground",
        "--timeout=60s",
    ]));
    run(&mut kubectl(&[
        "delete",
        "secrets,configmaps",
        "--selector=stator.dev/storage-cluster=sleepy",
    ]));
}

fn condition(object: &Value, kind: &str) -> Value {
    let conditions = object["status"]["conditions"].as_array().unwrap();
    let found = conditions.iter().find(|condition| condition["type"] == kind);
    found.unwrap_or_else(|| panic!("no {kind}: {object}")).clone()
}

fn delete(kind: &str, name: &str) {
    run(&mut kubectl(&["delete", kind, name, "--timeout=60s"]));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_manifest_that_breaks_a_rule_is_refused_and_the_field_is_named() {
    let _turn = turn();
    let example = example();
    check(&example.replace("tableName: orders", "tableName: other"), "tableName");
    check(&example.replace("keyType: RANGE", "keyType: HASH"), "keySchema");
    check(&example.replace("attributeType: S", "attributeType: X"), "attributeType");
    check(
        &example.replace("billingMode: PAY_PER_REQUEST", "billingMode: SOMETIMES"),
        "billingMode",
    );
    // An enum in the CRDs that YAML 1.1 reads as a boolean once refused every numeric key.
    let numeric = example.replace("attributeType: S", "attributeType: \"N\"");
    let numeric = numeric
        .replace("name: orders", "name: numeric")
        .replace("tableName: orders", "tableName: numeric");
    try_apply(&numeric).unwrap();
    delete("table", "numeric");
    check(
        "{apiVersion: stator.dev/v1alpha1, kind: DaxCluster, metadata: {name: two}, spec: {replicas: 12}}",
        "replicas",
    );
}
