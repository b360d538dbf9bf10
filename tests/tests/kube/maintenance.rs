//! What people do to a running cluster: they drain kube nodes, fence a storage node, and let the cluster hibernate.

use serde_json::{Value, json};

use super::endpoints;
use super::installation::{healthy, turn};
use super::kubectl::{self, NAMESPACE, get, kubectl, run, try_run, wait_for};
use super::lifecycle::{LIMIT, assert_there, put};
use super::undo::Undo;

const CLUSTER: &str = "storagecluster/default";
const B: &str = "default-storage-b-0";
const C: &str = "default-storage-c-0";
const FENCE: &str = "stator.dev/fenced-nodes";
const HIBERNATION: &str = "stator.dev/hibernation";

/// Asks for the eviction of a pod, as `kubectl drain` does.
fn evict(pod: &str) -> Result<String, String> {
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), eviction.to_string()).unwrap();
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}/eviction");
    try_run(kubectl(&["create", "--raw", &path, "--filename"]).arg(file.path()))
}

/// The budget, once Kubernetes has counted the pods for it.
fn budget() -> Value {
    wait_for("the budget to be counted", LIMIT, || {
        let budget = get(&["poddisruptionbudget", "default-storage"]);
        (budget["status"]["observedGeneration"] == budget["metadata"]["generation"])
            .then_some(budget)
    })
}

fn annotate(annotation: &str) {
    run(&mut kubectl(&["annotate", CLUSTER, "--overwrite", annotation]));
}

fn wait_reason(reason: &str) {
    wait_for(reason, LIMIT, || {
        let cluster = get(&[CLUSTER]);
        let mut conditions = cluster["status"]["conditions"].as_array()?.iter();
        conditions.any(|found| found["type"] == "Ready" && found["reason"] == reason).then_some(())
    });
}

fn pod(name: &str) -> Value {
    let text = try_run(&mut kubectl(&["get", "pod", name, "--output=json"]));
    text.map(|text| serde_json::from_str(&text).unwrap()).unwrap_or_default()
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn data_outlasts_an_eviction_a_fence_and_a_hibernation() {
    let _turn = turn();
    let release = Undo::new(|| {
        run(&mut kubectl(&["annotate", CLUSTER, &format!("{FENCE}-"), &format!("{HIBERNATION}-")]));
    });
    let began = std::time::Instant::now();
    let done = |step: &str| eprintln!("{step} after {} s", began.elapsed().as_secs());
    let id = get(&[CLUSTER])["status"]["clusterId"].clone();
    put(&endpoints::service("dynamodb", 8000).url, "before").await;

    // A drain takes one pod. Its node is fenced, so it does not come back, and no drain gets a second one.
    wait_for("an eviction", LIMIT, || evict(B).ok());
    annotate(&format!("{FENCE}={B}"));
    let fenced = wait_for("a pod at the gate", LIMIT, || {
        Some(pod(B)).filter(|pod| pod["spec"]["schedulingGates"].is_array())
    });
    assert_eq!(budget()["spec"]["minAvailable"], 3);
    let refusal = evict(C).unwrap_err();
    assert!(refusal.contains("disruption budget"), "{refusal}");
    annotate(&format!("{FENCE}={B},{C}"));
    wait_reason("FenceRefused");
    annotate(&format!("{FENCE}={B}"));
    wait_reason("NodeFenced");
    put(&endpoints::service("dynamodb", 8000).url, "fenced").await;
    assert_eq!(pod(B)["metadata"]["uid"], fenced["metadata"]["uid"]);
    done("fenced");

    annotate(&format!("{FENCE}-"));
    healthy();
    done("whole");

    annotate(&format!("{HIBERNATION}=on"));
    for object in [CLUSTER, "daxcluster/default", "table/orders"] {
        kubectl::wait_condition(object, "Hibernated", LIMIT);
    }
    assert!(pod(B).is_null());
    done("hibernated");
    drop(release);
    healthy();
    done("awake");
    for (service, port) in [("dynamodb", 8000), ("dax", 8111)] {
        let endpoint = endpoints::service(service, port);
        assert_there(&endpoint.url, "before").await;
        assert_there(&endpoint.url, "fenced").await;
    }
    assert_eq!(get(&[CLUSTER])["status"]["clusterId"], id);
    wait_for("an open budget", LIMIT, || {
        (budget()["status"]["disruptionsAllowed"] == 1).then_some(())
    });
}
