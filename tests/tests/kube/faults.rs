//! Faults under load. Nothing acknowledged is lost, no strong read is stale, and writes go on.
//!
//! Clients of every storage node write, compare-and-set, increment and read strongly. At the end, every key is read once more,
//! and the linearizability checker judges the history.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use stator_tests::client::Client;
use stator_tests::history;
use stator_tests::sdk::{Balancer, Clients};
use stator_tests::workload::{Report, Workload};

use super::endpoints::{self, Endpoint};
use super::installation::{healthy, turn};
use super::kubectl::{self, get, kubectl, run, wait_for};
use super::lifecycle::key;
use super::machine::Machine;

/// The longest time without an acknowledged write. Stator promises 5 s. The test allows more, because three kubelets and the
/// clients run on the same two processors, and prints the measured time.
const GAP_LIMIT: Duration = Duration::from_secs(20);
const LIMIT: Duration = Duration::from_secs(120);
const WORKERS: u32 = 6;
/// How often each client sends a request. Without a pause, the storage nodes take the processors from the operator and the kubelets.
pub(crate) const PACE: Duration = Duration::from_millis(100);
/// Enough to reach all groups and their leaders.
const SOME_WRITES: u64 = 50;

/// Each run has a table of its own, since a history begins without items.
fn manifest(table: &str) -> String {
    format!(
        "
apiVersion: stator.dev/v1alpha1
kind: Table
metadata: {{name: {table}}}
spec:
  tableName: {table}
  attributeDefinitions: [{{attributeName: pk, attributeType: S}}]
  keySchema: [{{attributeName: pk, keyType: HASH}}]
  billingMode: PAY_PER_REQUEST
"
    )
}

pub(crate) struct Load {
    table: String,
    endpoints: Vec<Endpoint>,
    workload: Workload,
}

/// The names of the storage pods.
fn pods() -> Vec<String> {
    let pods = get(&["pods", "--selector=stator.dev/storage-cluster=default"]);
    let pods = pods["items"].as_array().unwrap();
    let name = |pod: &serde_json::Value| pod["metadata"]["name"].as_str().unwrap().to_owned();
    let pods: Vec<_> = pods.iter().map(name).collect();
    assert_eq!(pods.len(), 3, "{pods:?}");
    pods
}

fn client(endpoint: &Endpoint) -> Client {
    Client::new(&endpoint.url, Some(key()))
}

impl Load {
    pub(crate) async fn start(seed: u64) -> Self {
        Self::with_pace(seed, PACE).await
    }

    /// Starts clients that never pause, so that a kill or a cut meets writes in flight.
    async fn unpaced(seed: u64) -> Self {
        Self::with_pace(seed, Duration::ZERO).await
    }

    async fn with_pace(seed: u64, pace: Duration) -> Self {
        let table = format!("history-{seed}-{:08x}", rand::random::<u32>());
        kubectl::apply(&manifest(&table));
        kubectl::wait_condition(&format!("table/{table}"), "Ready", LIMIT);
        let endpoints: Vec<_> =
            pods().iter().map(|pod| endpoints::storage_pod(pod, 8000)).collect();
        let workload = Workload::start_clients(&Clients {
            balancer: Balancer::new(endpoints.iter().map(client).collect(), 1),
            table: table.clone(),
            count: WORKERS,
            seed,
            pace,
        });
        let load = Self { table, endpoints, workload };
        load.resumes("the start").await;
        load
    }

    pub(crate) async fn resumes(&self, after: &str) {
        let took = self.workload.wait_for_writes(SOME_WRITES, LIMIT).await;
        match took {
            Some(took) => {
                eprintln!("{SOME_WRITES} writes {:.1} s after {after}", took.as_secs_f64())
            }
            None => panic!("writes do not go on after {after}\n{}", kubectl::situation()),
        }
    }

    /// As [`Load::judge`], after faults that always left a majority: writes may pause only for an election.
    pub(crate) async fn judge_without_outage(self) {
        let gap = self.judge().await;
        assert!(gap < GAP_LIMIT, "no write was acknowledged for {gap:?}");
    }

    /// Waits until the cluster is healthy, reads every key once more, and checks the history. Gives the longest time without an
    /// acknowledged write.
    async fn judge(self) -> Duration {
        healthy();
        let mut report = self.workload.stop().await;
        let clients: Vec<_> = self.endpoints.iter().map(client).collect();
        report.read_back(&clients, &self.table, LIMIT).await.unwrap();
        let Report { history, acknowledged_writes, unknown_writes, longest_write_gap, .. } = report;
        eprintln!(
            "{} operations, {acknowledged_writes} acknowledged writes, {unknown_writes} unknown, \
             longest gap {longest_write_gap:?}",
            history.len(),
        );
        if let Err(failure) = history::check(&history) {
            panic!("{failure}");
        }
        // Without the annotation, the table would stay when its object is deleted.
        let annotation = "services.k8s.aws/deletion-policy=delete";
        run(&mut kubectl(&["annotate", "table", &self.table, annotation]));
        run(&mut kubectl(&["delete", "table", &self.table, "--timeout=60s"]));
        longest_write_gap
    }
}

/// The pod that leads most groups.
async fn busiest_leader() -> String {
    for pod in pods() {
        let endpoint = endpoints::storage_pod(&pod, 7001);
        let admin = Client::new(&endpoint.url, Some(key()));
        let Ok(status) = admin.admin(http::Method::GET, "/v1/cluster").await else {
            continue;
        };
        let mut led = std::collections::BTreeMap::<String, u32>::new();
        for group in status["groups"].as_array().unwrap() {
            if let Some(leader) = group["leader"].as_str() {
                *led.entry(leader.to_owned()).or_default() += 1;
            }
        }
        let busiest = led.into_iter().max_by_key(|(_, groups)| *groups);
        return busiest.expect("nobody leads").0;
    }
    panic!("no storage node answers its admin API\n{}", kubectl::situation());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn the_pod_that_leads_is_killed_under_load() {
    let _turn = turn();
    let (machine, load) = (Machine::required(), Load::unpaced(1).await);
    for round in 1..=2 {
        let leader = busiest_leader().await;
        machine.kill_pods(std::slice::from_ref(&leader));
        load.resumes(&format!("SIGKILL {round} of {leader}")).await;
        healthy();
    }
    load.judge_without_outage().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_kube_node_is_cut_off_under_load_and_healed() {
    let _turn = turn();
    let (machine, load) = (Machine::required(), Load::unpaced(2).await);
    let leader = busiest_leader().await;
    let node = get(&["pod", &leader])["spec"]["nodeName"].as_str().unwrap().to_owned();
    let cut = machine.cut(&node);
    load.resumes(&format!("the cut of {node}")).await;
    wait_for("Kubernetes to miss the node", LIMIT, || {
        let conditions = get(&["node", &node])["status"]["conditions"].clone();
        let ready = conditions.as_array()?.iter().find(|condition| condition["type"] == "Ready")?;
        (ready["status"] == "Unknown").then_some(())
    });
    load.resumes("the node was missed").await;
    drop(cut);
    load.resumes("the healing").await;
    load.judge_without_outage().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn all_three_pods_are_killed_at_once_under_load() {
    let _turn = turn();
    let (machine, load) = (Machine::required(), Load::unpaced(3).await);
    machine.kill_pods(&pods());
    // There is no majority until the pods run again, and kubelet may wait before it restarts them.
    let took = load.workload.wait_for_writes(SOME_WRITES, LIMIT).await;
    eprintln!("{SOME_WRITES} writes {took:?} after all three were killed");
    assert!(took.is_some(), "{}", kubectl::situation());
    load.judge().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn a_changed_image_rolls_one_node_at_a_time_and_fails_no_acknowledged_write() {
    let _turn = turn();
    let load = Load::start(4).await;
    let before = started();
    run(&mut kubectl(&[
        "patch",
        "storagecluster",
        "default",
        "--type=merge",
        "--patch",
        &change().to_string(),
    ]));
    wait_for("all pods to be new", LIMIT * 2, || {
        let (now, away) = (started(), away());
        assert!(away.len() < 2, "more than one at once: {away:?}");
        (now.len() == 3 && now.iter().all(|pod| !before.contains(pod))).then_some(())
    });
    load.resumes("the roll").await;
    load.judge_without_outage().await;
}

/// How many volumes `node` has had, as the node `other` knows it.
async fn volumes_of(node: &str, other: &str) -> Option<u64> {
    let endpoint = endpoints::storage_pod(other, 7001);
    let admin = Client::new(&endpoint.url, Some(key()));
    let status = admin.admin(http::Method::GET, "/v1/cluster").await.ok()?;
    let found = status["nodes"].as_array()?.iter().find(|found| found["name"] == node)?.clone();
    found["incarnation"].as_u64()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_node_that_loses_its_volume_under_load_is_replaced_without_help() {
    let _turn = turn();
    let load = Load::start(5).await;
    let leader = busiest_leader().await;
    let other = pods().into_iter().find(|pod| *pod != leader).unwrap();
    // After the restarts of an earlier test, DNS may still serve the old address of `other`.
    let until = tokio::time::Instant::now() + LIMIT;
    let before = loop {
        if let Some(volumes) = volumes_of(&leader, &other).await {
            break volumes;
        }
        assert!(tokio::time::Instant::now() < until, "{other} does not answer");
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    let (claim, pod) = (format!("pvc/data-{leader}"), format!("pod/{leader}"));
    run(&mut kubectl(&["delete", &claim, &pod, "--timeout=120s"]));
    load.resumes(&format!("the loss of the volume of {leader}")).await;
    let until = tokio::time::Instant::now() + LIMIT;
    while volumes_of(&leader, &other).await.is_none_or(|volumes| volumes == before) {
        assert!(tokio::time::Instant::now() < until, "not replaced\n{}", kubectl::situation());
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    load.resumes("the replacement").await;
    // This waits until every replica group has all its copies again.
    load.judge_without_outage().await;
    let status = &get(&["storagecluster", "default"])["status"];
    assert!(status["replacement"].is_null(), "{status}");
}

/// A change of the spec that restarts all storage nodes: another image, or other resources if there is no second image.
fn change() -> serde_json::Value {
    match std::env::var("STATOR_NEXT_STORAGE_NODE_IMAGE") {
        Ok(image) => json!({"spec": {"image": image}}),
        Err(_) => {
            json!({"spec": {"resources": {"requests": {"cpu": "110m", "memory": "256Mi"}}}})
        }
    }
}

/// The storage pods that are ending, missing, or not ready.
fn away() -> Vec<String> {
    let sets = get(&["statefulsets", "--selector=stator.dev/storage-cluster=default"]);
    let pods = get(&["pods", "--selector=stator.dev/storage-cluster=default"]);
    let serves = |pod: &serde_json::Value| {
        let conditions = pod["status"]["conditions"].as_array();
        pod["metadata"]["deletionTimestamp"].is_null()
            && conditions.is_some_and(|conditions| {
                conditions
                    .iter()
                    .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
            })
    };
    let pods = pods["items"].as_array().unwrap();
    let serving: Vec<_> = pods.iter().filter(|pod| serves(pod)).collect();
    let sets = sets["items"].as_array().unwrap();
    assert_eq!(sets.len(), 3, "{sets:?}");
    let names = sets.iter().map(|set| format!("{}-0", set["metadata"]["name"].as_str().unwrap()));
    names.filter(|name| serving.iter().all(|pod| pod["metadata"]["name"] != **name)).collect()
}

pub(crate) fn started() -> BTreeSet<String> {
    let pods = get(&["pods", "--selector=stator.dev/storage-cluster=default"]);
    let pods = pods["items"].as_array().unwrap();
    pods.iter().map(|pod| pod["metadata"]["uid"].to_string()).collect()
}
