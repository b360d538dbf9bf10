//! The chart of the last release is upgraded to this one, rolled back, and upgraded again, while clients write.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use super::cache_cluster::{self, has_claims};
use super::conditions::reason;
use super::endpoints;
use super::faults::{Load, started};
use super::installation::{self, OPERATOR_NAMESPACE, READY_LIMIT};
use super::kubectl::{apply, get, is_settled, kubectl, run, wait_condition, wait_for};
use super::machine::Machine;

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn variable(name: &str) -> PathBuf {
    std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set")).into()
}

/// Returns the tags of the images that the storage and cache pods of the clusters `name` run.
fn tags(name: &str) -> Vec<String> {
    let pods = get(&["pods"]);
    let tag = |pod: &serde_json::Value| {
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap();
        image.rsplit_once(':').unwrap().1.to_owned()
    };
    let is_its = |pod: &&serde_json::Value| {
        pod["metadata"]["name"].as_str().unwrap().starts_with(&format!("{name}-"))
    };
    pods["items"].as_array().unwrap().iter().filter(is_its).map(tag).collect()
}

/// Waits until the three storage nodes and the one cache node of the default clusters run this tag.
fn await_roll(tag: &str) {
    wait_for(&format!("all pods to run {tag}"), READY_LIMIT * 3, || {
        let are_settled =
            ["storagecluster/default", "daxcluster/default"].map(|it| is_settled(&[it]));
        (tags("default") == [tag; 4] && are_settled == [true; 2]).then_some(())
    });
}

fn await_cache(name: &str) {
    wait_for(name, READY_LIMIT, || is_settled(&[&format!("daxcluster/{name}")]).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn the_chart_of_the_last_release_is_upgraded_and_rolled_back_under_writes() {
    let archive =
        |name| variable("STATOR_RELEASED_IMAGES").join(Path::new(name).with_extension("tar"));
    Machine::required().load(&["storage-node", "dax-proxy", "operator"].map(archive));
    installation::install(&variable("STATOR_RELEASED_CHART"), Some("released"));
    installation::healthy();
    assert_eq!(tags("default"), ["released"; 4]);
    let id = get(&["storagecluster/default"])["status"]["clusterId"].clone();
    let load = Load::start(6).await;

    installation::install_chart();
    await_roll(VERSION);
    let rolled = started();
    load.resumes("the upgrade").await;
    load.judge_without_outage().await;
    assert_eq!(started(), rolled, "the pods were replaced again");
    let cluster = get(&["storagecluster/default"]);
    assert_eq!(cluster["status"]["clusterId"], id);
    assert_eq!(reason(&cluster, "SpreadRelaxed"), None);
    assert_eq!(cluster["spec"]["podAntiAffinityType"], "auto");
    assert!(has_claims("default"));

    protect(Some(true));
    caches_without_claims_serve_through_a_rollback();
    wait_condition("storagecluster/default", "FieldsPruned", READY_LIMIT);
    protect(Some(true));
    assert_eq!(reason(&get(&["storagecluster/default"]), "FieldsPruned"), None);
    protect(None);
}

/// Sets a field that the schema of the last release lacks, and waits until the operator has recorded that.
fn protect(is_protected: Option<bool>) {
    let patch = json!({"spec": {"deletionProtectionEnabled": is_protected}}).to_string();
    run(&mut kubectl(&["patch", "storagecluster/default", "--type=merge", "--patch", &patch]));
    wait_for("the record of newer fields", READY_LIMIT, || {
        let cluster = get(&["storagecluster/default"]);
        let is_recorded = cluster["metadata"]["annotations"]["stator.dev/newer-fields"].is_string();
        (is_recorded == is_protected.is_some() && is_settled(&["storagecluster/default"]))
            .then_some(())
    });
}

/// The API server refuses the claim template that the operator of 0.5 wants to add, so the StatefulSet stays as it is.
fn caches_without_claims_serve_through_a_rollback() {
    for (name, replicas) in [("kept", 3), ("converted", 1)] {
        let spec = json!({"replicas": replicas, "memory": "16Mi", "upstream": {"storageCluster": "default"}});
        apply(&json!({"apiVersion": "stator.dev/v1alpha1", "kind": "DaxCluster", "metadata": {"name": name}, "spec": spec}).to_string());
        await_cache(name);
        assert!(!has_claims(name));
    }
    let endpoint = endpoints::service("kept-dax", 8111);
    let mut load = cache_cluster::Load::start(&endpoint);
    load.undisturbed("the rollback");

    let rollback = ["rollback", "stator", "1", "--wait", "--namespace", OPERATOR_NAMESPACE];
    run(Command::new("helm").args(rollback));
    await_roll("released");
    wait_condition("daxcluster/kept", "Degraded", READY_LIMIT);
    load.undisturbed("the deletion of a pod");
    run(&mut kubectl(&["delete", "pod", "kept-dax-0"]));
    wait_for("the pod's return", READY_LIMIT, || {
        let pods = get(&["pods", "--field-selector=metadata.name=kept-dax-0"]);
        reason(&pods["items"][0], "Ready")
    });
    assert_eq!(tags("kept"), [VERSION; 3]);

    // The step of docs/how-to/upgrade.md for a cache that is to run 0.5.
    run(&mut kubectl(&["delete", "statefulset", "converted-dax"]));
    wait_for("a pod of the release", READY_LIMIT, || {
        (tags("converted") == ["released"]).then_some(())
    });
    await_cache("converted");
    load.undisturbed("the second upgrade");

    installation::install_chart();
    await_roll(VERSION);
    ["kept", "converted"].into_iter().for_each(await_cache);
    assert_eq!(["default", "kept", "converted"].map(has_claims), [true, false, true]);
    load.undisturbed("the end of it");
    load.end();
    run(&mut kubectl(&["delete", "daxcluster", "kept", "converted", "--cascade=foreground"]));
}
