//! A storage cluster grows from three nodes to five, shrinks to three again, and gets larger volumes, while clients write.
//!
//! It is a cluster of its own, beside the one that all tests share. Its racks share kube nodes, because there are only three.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use stator_tests::client::{Client, Key};
use stator_tests::history;
use stator_tests::sdk::{Balancer, Clients};
use stator_tests::workload::Workload;

use super::endpoints::{self, Endpoint};
use super::installation::turn;
use super::kubectl::{self, get, kubectl, run, wait_for};

const CLUSTER: &str = "growing";
const TABLE: &str = "history";
/// Each step moves data between nodes, beside the cluster that all tests share.
const LIMIT: Duration = Duration::from_secs(300);
/// As for the faults: three kubelets and the clients run on the same two processors.
const GAP_LIMIT: Duration = Duration::from_secs(20);
const SOME_WRITES: u64 = 50;
const STAYING: [&str; 3] = ["a", "b", "c"];

fn have(racks: &[&str], volume_size: &str) {
    let racks: Vec<Value> = racks.iter().map(|name| json!({"name": name})).collect();
    let manifest = json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster", "metadata": {"name": CLUSTER},
        "spec": {
            "racks": racks, "podAntiAffinityType": "preferred", "volume": {"size": volume_size},
            "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}},
        },
    });
    kubectl::apply(&manifest.to_string());
}

/// The objects of the cluster, by name.
fn objects(kind: &str) -> Vec<Value> {
    let list = get(&[kind, &format!("--selector=stator.dev/storage-cluster={CLUSTER}")]);
    list["items"].as_array().unwrap().clone()
}

/// Waits until the cluster is as its manifest says, with so many nodes.
fn settled(nodes: usize) {
    wait_for(&format!("{nodes} storage nodes"), LIMIT, || {
        let is_settled = kubectl::is_settled(&["storagecluster", CLUSTER]);
        (is_settled && objects("pods").len() == nodes).then_some(())
    });
}

fn key() -> Key {
    let (id, secret) = super::clients::root_key_of(CLUSTER);
    Key { id, secret }
}

fn node(rack: &str) -> String {
    format!("{CLUSTER}-storage-{rack}-0")
}

/// Waits until each of these nodes has a copy of some data.
async fn have_data(racks: &[&str], key: &Key) {
    let endpoint = endpoints::storage_pod(&node(STAYING[0]), 7001);
    let admin = Client::new(&endpoint.url, Some(key.clone()));
    let until = tokio::time::Instant::now() + LIMIT;
    loop {
        let status = admin.admin(http::Method::GET, "/v1/cluster").await.unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let has_data = |rack: &&str| {
            let found = nodes.iter().find(|found| found["name"] == node(rack));
            found.is_some_and(|found| found["replicas"].as_u64().is_some_and(|copies| copies > 0))
        };
        if racks.iter().all(has_data) {
            return;
        }
        assert!(
            tokio::time::Instant::now() < until,
            "no copies: {status}\n{}",
            kubectl::situation()
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The uids of the pods that stay for the whole test.
fn staying_pods() -> BTreeSet<String> {
    let names = STAYING.map(node);
    let pods = objects("pods").into_iter();
    let staying = pods.filter(|pod| names.iter().any(|name| pod["metadata"]["name"] == **name));
    staying.map(|pod| pod["metadata"]["uid"].to_string()).collect()
}

/// Whether the default StorageClass lets volumes grow. That of kind does not.
fn volumes_can_grow() -> bool {
    let classes = get(&["storageclasses"]);
    let mark = "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";
    let mut classes = classes["items"].as_array().unwrap().iter();
    let default = classes.find(|class| class.pointer(mark).is_some_and(|value| value == "true"));
    default.is_some_and(|class| class["allowVolumeExpansion"] == true)
}

async fn make_table(client: &Client) {
    let attribute = json!([{"AttributeName": "pk", "AttributeType": "S"}]);
    let create = json!({
        "TableName": TABLE, "BillingMode": "PAY_PER_REQUEST", "AttributeDefinitions": attribute,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    });
    client.call_until_ok("CreateTable", &create, LIMIT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_cluster_grows_and_shrinks_while_clients_write() {
    let _turn = turn();
    let _end = EndAfterFailure;
    have(&STAYING, "1Gi");
    settled(3);
    let (key, before) = (key(), staying_pods());
    let endpoints: Vec<Endpoint> =
        STAYING.iter().map(|rack| endpoints::storage_pod(&node(rack), 8000)).collect();
    let clients: Vec<Client> =
        endpoints.iter().map(|endpoint| Client::new(&endpoint.url, Some(key.clone()))).collect();
    make_table(&clients[0]).await;
    let workload = Workload::start_clients(&Clients {
        balancer: Balancer::new(clients.clone(), 1),
        table: TABLE.to_owned(),
        count: 4,
        seed: 7,
        pace: super::faults::PACE,
    });
    let resumes = async |after: &str| {
        let took = workload.wait_for_writes(SOME_WRITES, LIMIT).await;
        assert!(took.is_some(), "no writes after {after}\n{}", kubectl::situation());
    };
    resumes("the start").await;

    have(&["a", "b", "c", "d", "e"], "1Gi");
    settled(5);
    have_data(&["d", "e"], &key).await;
    resumes("the growth").await;

    have(&STAYING, "1Gi");
    settled(3);
    resumes("the way back").await;
    wait_for("the volumes to go", LIMIT, || (objects("pvc").len() == 3).then_some(()));
    assert_eq!(objects("statefulsets").len(), 3);

    if volumes_can_grow() {
        have(&STAYING, "2Gi");
        settled(3);
        for claim in objects("pvc") {
            assert_eq!(claim["status"]["capacity"]["storage"], "2Gi", "{claim}");
        }
    }
    assert_eq!(staying_pods(), before, "a node that stays was restarted");

    let mut report = workload.stop().await;
    report.read_back(&clients, TABLE, LIMIT).await.unwrap();
    if let Err(failure) = history::check(&report.history) {
        panic!("{failure}");
    }
    let gap = report.longest_write_gap;
    eprintln!("{} acknowledged writes, longest gap {gap:?}", report.acknowledged_writes);
    assert!(gap < GAP_LIMIT, "no write was acknowledged for {gap:?}");
    remove();
}

/// Ends the cluster if the test fails, since the next tests need the processors.
struct EndAfterFailure;

impl Drop for EndAfterFailure {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let mut delete = kubectl(&["delete", "storagecluster", CLUSTER, "--wait=false"]);
        if let Err(error) = kubectl::try_run(&mut delete) {
            eprintln!("the storage cluster {CLUSTER} goes on: {error}");
        }
    }
}

/// Deletes the cluster with everything that outlives it.
fn remove() {
    let delete = |arguments: &[&str]| -> Command { kubectl(&[&["delete"], arguments].concat()) };
    run(&mut delete(&["storagecluster", CLUSTER, "--timeout=60s"]));
    let selector = format!("--selector=stator.dev/storage-cluster={CLUSTER}");
    wait_for("the pods to end", LIMIT, || objects("pods").is_empty().then_some(()));
    run(&mut delete(&["pvc,secrets,configmaps", &selector, "--timeout=60s"]));
}
