//! Measures what a platform team notices: failed calls in a roll, the load on the API server, and the wait beside failing Tables.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};

use super::endpoints;
use super::installation::{OPERATOR_NAMESPACE, chart, example, healthy, install_chart, turn};
use super::kubectl::{NAMESPACE, apply, get, kubectl, run, wait_for};
use super::lifecycle::{LIMIT, key};
use super::namespace::Namespace;
use super::undo::Undo;

const NODES: &str = "--selector=stator.dev/storage-cluster=default";
/// Each watch restarts once in this time, and each cluster has one whole reconcile.
const WINDOW: Duration = Duration::from_secs(300);

fn storage_pods() -> BTreeSet<String> {
    let pods = get(&["pods", NODES])["items"].take();
    pods.as_array().unwrap().iter().map(|pod| pod["metadata"]["uid"].to_string()).collect()
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_planned_roll_fails_no_call_of_a_client_without_retries() {
    let _turn = turn();
    let (service, key, is_over) =
        (endpoints::service("dynamodb", 8000), key(), AtomicBool::new(false));
    assert!(service.url.contains(".svc."), "a port-forward ends with its pod");
    let load = async {
        let connect = || Client::new(&service.url, Some(key.clone()));
        let (kept, mut calls, mut failures) = (connect(), 0_u32, Vec::new());
        while !is_over.load(Ordering::Relaxed) {
            // New connections go through the Service, and a kept one stays with its node.
            for client in [connect(), kept.clone()] {
                let item = json!({"customerId": {"S": "roll"}, "orderId": {"S": "1"}});
                match client.call("PutItem", &json!({"TableName": "orders", "Item": item})).await {
                    Answer::Ok(_) => (),
                    failure => failures.push(failure),
                }
                calls += 1;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        (calls, failures)
    };
    let (calls, failures) = std::thread::scope(|scope| {
        scope.spawn(|| {
            let _end = Undo::new(|| is_over.store(true, Ordering::Relaxed));
            let before = storage_pods();
            run(&mut kubectl(&["rollout", "restart", "statefulsets", NODES]));
            wait_for("new pods", LIMIT * 3, || storage_pods().is_disjoint(&before).then_some(()));
            healthy();
        });
        tokio::runtime::Runtime::new().unwrap().block_on(load)
    });
    eprintln!("{} of {calls} calls have failed", failures.len());
    assert!(calls > 100 && failures.is_empty(), "{failures:?}");
}

/// Gives the operator the chart's default resync period, until the result is dropped. The suite's period is six times shorter.
fn default_resync() -> Undo<'static> {
    let undo = Undo::new(install_chart);
    let mut helm = Command::new("helm");
    helm.args(["upgrade", "stator"]).arg(chart()).args(["--namespace", OPERATOR_NAMESPACE]);
    run(helm.args(["--reuse-values", "--set=operator.resyncSeconds=30", "--wait"]));
    undo
}

/// A list of so many Tables like the example, with these further fields.
fn tables(number: usize, fields: &Value) -> String {
    let example: Value = stator_yaml::from_str(&example()).unwrap();
    let items = (0..number).map(|at| {
        let mut table = example.clone();
        table["metadata"]["name"] = json!(format!("many-{at}"));
        table["spec"]["tableName"] = json!(format!("many-{at}"));
        table["spec"].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        table
    });
    json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter(items)}).to_string()
}

/// Waits until so many Tables of the namespace have this condition. Fails when their number stops growing.
fn await_tables(namespace: &str, condition: &str, number: usize) {
    let path = format!(r#"{{.items[*].status.conditions[?(@.type=="{condition}")].status}}"#);
    let mut reached = 0;
    while reached < number {
        reached = wait_for(&format!("more than {reached} {condition} Tables"), LIMIT * 5, || {
            // A list of a thousand Tables takes seconds of processor time from the cluster.
            std::thread::sleep(Duration::from_secs(15));
            let all = run(kubectl(&["get", "tables", "--namespace", namespace])
                .arg(format!("--output=jsonpath={path}")));
            Some(all.matches("True").count()).filter(|count| *count > reached)
        });
    }
}

/// Deletes the tables of [`tables`] through the DynamoDB API. The operator retains them when their objects are deleted.
fn delete_retained_tables(number: usize) {
    let service = endpoints::service("dynamodb", 8000);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = Client::new(&service.url, Some(key()));
    let is_gone = |at: usize| {
        let table = json!({"TableName": format!("many-{at}")});
        let answer = runtime.block_on(client.call("DeleteTable", &table));
        matches!(answer, Answer::Refused { code, .. } if code == "ResourceNotFoundException")
    };
    // The first round starts all deletions, so that they run side by side.
    for at in Vec::from_iter((0..number).filter(|at| !is_gone(*at))) {
        wait_for(&format!("the deletion of many-{at}"), LIMIT, || is_gone(at).then_some(()));
    }
}

/// Gives the operator's calls two flow schemas, so that the API server counts those for Leases and the others.
fn flow_schemas() -> String {
    let account = json!({"namespace": OPERATOR_NAMESPACE, "name": "stator-operator"});
    let schema = |name: &str, precedence: u32, resource: &str| {
        let resources = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": [resource], "namespaces": ["*"], "clusterScope": true});
        let mut rule = json!({"subjects": [{"kind": "ServiceAccount", "serviceAccount": account}], "resourceRules": [resources]});
        if resource == "*" {
            rule["nonResourceRules"] = json!([{"verbs": ["*"], "nonResourceURLs": ["*"]}]);
        }
        let spec = json!({"priorityLevelConfiguration": {"name": "workload-low"}, "matchingPrecedence": precedence, "rules": [rule]});
        json!({"apiVersion": "flowcontrol.apiserver.k8s.io/v1", "kind": "FlowSchema", "metadata": {"name": name}, "spec": spec})
    };
    let items = [schema("stator-leases", 50, "leases"), schema("stator-calls", 51, "*")];
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

fn operator_calls() -> f64 {
    let metrics = run(Command::new("kubectl").args(["get", "--raw", "/metrics"]));
    let start = r#"apiserver_flowcontrol_dispatched_requests_total{flow_schema="stator-calls""#;
    let line = metrics.lines().find(|line| line.starts_with(start)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_thousand_tables_at_rest_cause_less_than_one_call_a_second() {
    let _turn = turn();
    let _schemas = Undo::new(|| {
        run(&mut kubectl(&["delete", "flowschemas", "stator-leases", "stator-calls"]));
    });
    apply(&flow_schemas());
    let _resync = default_resync();
    // In the installation's own cluster, because each further cluster adds its own calls.
    let mut list: Value = serde_json::from_str(&tables(1_000, &json!({}))).unwrap();
    for (at, table) in list["items"].as_array_mut().unwrap().iter_mut().enumerate() {
        table["metadata"]["labels"] = json!({"many": (at / 100).to_string()});
    }
    let _delete = Undo::new(|| {
        // `kubectl delete` would make three calls for each Table, at five a second. One call for all would time out.
        let many = format!("/apis/stator.dev/v1alpha1/namespaces/{NAMESPACE}/tables?labelSelector");
        for hundred in 0..10 {
            let path = format!("{many}=many%3D{hundred}");
            run(Command::new("kubectl").args(["delete", "--raw", &path]));
        }
        delete_retained_tables(1_000);
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), list.to_string()).unwrap();
    run(kubectl(&["create", "--filename"]).arg(file.path()));
    await_tables(NAMESPACE, "Ready", 1_001);
    // The time itself is what is measured. The first minute lets the last changes settle.
    std::thread::sleep(Duration::from_secs(60));
    let (before, began) = (operator_calls(), Instant::now());
    std::thread::sleep(WINDOW);
    let rate = (operator_calls() - before) / began.elapsed().as_secs_f64();
    eprintln!("{rate:.2} calls a second at rest, besides those for Leases");
    assert!(rate > 0.0 && rate < 1.0, "{rate}");
}

/// The median of three times until a new Table of the namespace is ready.
fn time_until_ready(namespace: &str, name: &str) -> Duration {
    let mut times = [0, 1, 2].map(|at| {
        let name = format!("{name}-{at}");
        let mut table: Value = stator_yaml::from_str(&example().replace("orders", &name)).unwrap();
        table["metadata"]["annotations"] = json!({"services.k8s.aws/deletion-policy": "delete"});
        let (file, object) = (tempfile::NamedTempFile::new().unwrap(), format!("table/{name}"));
        std::fs::write(file.path(), table.to_string()).unwrap();
        let inside = |arguments: &[&str]| run(kubectl(arguments).args(["--namespace", namespace]));
        let began = Instant::now();
        inside(&["create", "--filename", file.path().to_str().unwrap()]);
        inside(&["wait", &object, "--for=condition=Ready", "--timeout=120s"]);
        let time = began.elapsed();
        inside(&["delete", &object]);
        time
    });
    times.sort();
    times[1]
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_new_table_becomes_ready_beside_two_hundred_failing_ones() {
    let _turn = turn();
    let _resync = default_resync();
    let namespace = Namespace::create("stator-e2e-failing", json!({}), &[]);
    let clusters = [("another cluster", NAMESPACE), ("its own cluster", namespace.0)];
    let alone = clusters.map(|(_, namespace)| time_until_ready(namespace, "alone"));
    // Their cluster has no backup store.
    let recovery = json!({"continuousBackups": {"pointInTimeRecoveryEnabled": true}});
    namespace.apply(&tables(200, &recovery));
    await_tables(namespace.0, "Degraded", 200);
    for ((cluster, namespace), alone) in clusters.into_iter().zip(alone) {
        let beside = time_until_ready(namespace, "beside");
        let ratio = beside.as_secs_f64() / alone.as_secs_f64();
        eprintln!(
            "a new Table is ready after {alone:.1?} alone, and {beside:.1?} beside failing ones of {cluster}: {ratio:.1} times"
        );
        assert!(ratio <= 2.0);
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_thousand_tables_are_deleted_through_their_finalizers() {
    let _turn = turn();
    let _resync = default_resync();
    let namespace = Namespace::create("stator-e2e-deleted", json!({}), &[]);
    let mut list: Value = serde_json::from_str(&tables(1_000, &json!({}))).unwrap();
    for (at, table) in list["items"].as_array_mut().unwrap().iter_mut().enumerate() {
        table["metadata"]["labels"] = json!({"many": (at / 100).to_string()});
        table["metadata"]["annotations"] = json!({"services.k8s.aws/deletion-policy": "delete"});
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), list.to_string()).unwrap();
    namespace.run(&["create", "--filename", file.path().to_str().unwrap()]);
    await_tables(namespace.0, "Ready", 1_001);

    let many =
        format!("/apis/stator.dev/v1alpha1/namespaces/{}/tables?labelSelector=many", namespace.0);
    let began = Instant::now();
    for hundred in 0..10 {
        run(Command::new("kubectl").args(["delete", "--raw", &format!("{many}%3D{hundred}")]));
    }
    wait_for("the last finalizer", LIMIT * 5, || {
        let page = run(Command::new("kubectl").args(["get", "--raw", &format!("{many}&limit=1")]));
        (!page.contains("many-")).then_some(())
    });
    eprintln!("{:.1} Tables are deleted a second", 1_000.0 / began.elapsed().as_secs_f64());
    let left =
        namespace.root("dynamodb", 8000).call_until_ok("ListTables", &json!({}), LIMIT).await;
    assert!(!left.unwrap().to_string().contains("many-"));
}
