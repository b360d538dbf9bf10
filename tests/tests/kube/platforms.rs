//! What the real scheduler and API server do with the pods of a new cluster.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::installation::turn;
use super::kubectl::{apply, get, kubectl, run, try_apply, try_run, wait_for};
use super::lifecycle::LIMIT;

/// A storage cluster whose containers never start. Dropping it deletes all its objects.
struct Cluster(&'static str);

impl Cluster {
    fn manifest(&self, mut spec: Value) -> String {
        spec["image"] = json!("local/missing");
        spec["resources"] = json!({"requests": {"cpu": "1m", "memory": "1Mi"}});
        json!({"apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster", "metadata": {"name": self.0}, "spec": spec}).to_string()
    }

    fn selector(&self) -> String {
        format!("--selector=stator.dev/storage-cluster={}", self.0)
    }

    fn wait_for_message(&self, words: &str) {
        wait_for(words, LIMIT, || {
            let conditions = get(&["storagecluster", self.0])["status"]["conditions"].to_string();
            conditions.contains(words).then_some(())
        });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let kinds = "statefulsets,pods,pvc,secrets,configmaps";
        for [kind, which] in [["storagecluster", self.0], [kinds, &self.selector()]] {
            if let Err(error) =
                try_run(&mut kubectl(&["delete", kind, which, "--now", "--timeout=60s"]))
            {
                eprintln!("cannot delete {kind}: {error}");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask test --long"]
fn every_rack_gets_a_zone_while_kube_nodes_are_scarce() {
    let _turn = turn();
    let cluster = Cluster("scarce");
    apply(&cluster.manifest(json!({"nodesPerRack": 2})));
    let racks = wait_for("three scheduled pods", LIMIT, || {
        let output = r"--output=jsonpath={.items[*].metadata.labels.stator\.dev/rack}";
        let scheduled = "--field-selector=spec.nodeName!=";
        let racks = run(&mut kubectl(&["get", "pods", &cluster.selector(), scheduled, output]));
        (racks.split(' ').count() >= 3).then_some(racks)
    });
    assert_eq!(racks.split(' ').collect::<BTreeSet<_>>().len(), 3, "{racks}");
    cluster.wait_for_message("nodes are available");
}

#[test]
#[ignore = "cargo xtask test --long"]
fn the_api_servers_refusals_reach_the_user() {
    let _turn = turn();
    let cluster = Cluster("unadmitted");
    let reserved = cluster.manifest(json!({"podLabels": {"stator.dev/rack": "a"}}));
    let error = try_apply(&reserved).unwrap_err();
    assert!(error.contains("the operator sets the labels"), "{error}");
    apply(&cluster.manifest(json!({"priorityClassName": "missing"})));
    cluster.wait_for_message("no PriorityClass with name missing");
}
