//! The README's section on Kubernetes works as written, on a default kind cluster of one node.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use stator_tests::images;

use super::cache_cluster::primary;
use super::clients::python;
use super::conditions::{reason, without_alarm};
use super::kubectl::{NAMESPACE, apply, get, is_settled, kubectl, run, wait_condition, wait_for};
use super::machine::Machine;

const README: &str = include_str!("../../../README.md");
const LIMIT: Duration = Duration::from_secs(420);
/// Hits pause whenever the cache's progress mark is a second late, which happens on a saturated machine.
/// Each run writes the item again, so a cache that does not store a write has no hit in any run.
const POD_RUNS_MAX: usize = 4;

/// Returns the code blocks in this language.
fn blocks(language: &str) -> Vec<&'static str> {
    let blocks = README.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(language)).collect()
}

fn objects(manifest: &str) -> Vec<Value> {
    stator_yaml::documents(manifest).into_iter().map(Result::unwrap).collect()
}

fn await_ready(name: &str) {
    without_alarm(name, LIMIT, || is_settled(&[name]));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_readme_works_as_written_on_one_node() {
    assert_eq!(get(&["nodes"])["items"].as_array().unwrap().len(), 1);
    // xtask has done what the lines before this one do.
    let commands = blocks("sh").concat();
    let install = commands.lines().find(|line| line.starts_with("helm install")).unwrap();
    assert!(!install.contains("--set"), "{install}");
    run(Command::new("sh").args(["-c", install]).current_dir(env!("STATOR_WORKSPACE")));
    run(&mut kubectl(&["create", "namespace", NAMESPACE]));

    let mut kinds = Vec::new();
    for manifest in blocks("yaml") {
        let object = objects(manifest).pop().unwrap();
        let kind = object["kind"].as_str().unwrap().to_owned();
        let name = format!("{kind}/{}", object["metadata"]["name"].as_str().unwrap());
        if kind == "Pod" {
            await_ready("daxcluster/default");
            let image = object["spec"]["containers"][0]["image"].as_str().unwrap();
            Machine::required().pack_and_load(&images::aws_cli(&python(), image).unwrap());
        }
        if kind == "Pod" {
            let has_hit = (0..POD_RUNS_MAX).any(|_| reads_from_the_cache(manifest, &name));
            assert!(has_hit, "no cache hit");
            kill_the_primary(&commands);
        } else {
            apply(manifest);
            await_ready(&name);
        }
        eprintln!("{name} is done");
        kinds.push(kind);
    }
    assert_eq!(kinds, ["Table", "Pod", "Backup", "GlobalTable"]);
    let relaxed = reason(&get(&["storagecluster/default"]), "SpreadRelaxed");
    assert!(relaxed.as_ref().is_some_and(|said| said.starts_with("OneKubeNode")), "{relaxed:?}");
    let warnings = "--field-selector=type=Warning,involvedObject.apiVersion=stator.dev/v1alpha1";
    let warnings =
        run(&mut kubectl(&["get", "events", warnings, "--output=jsonpath={.items[*].reason}"]));
    assert_eq!(warnings, "");

    a_cluster_that_waits_for_machines_can_be_corrected();
    uninstall();
}

/// Runs the pod that writes an item and reads it. Returns whether the read was a cache hit.
fn reads_from_the_cache(manifest: &str, name: &str) -> bool {
    run(&mut kubectl(&["delete", name, "--ignore-not-found"]));
    apply(manifest);
    wait_for(name, LIMIT, || (get(&[name])["status"]["phase"] == "Succeeded").then_some(()));
    assert!(!get(&[name]).to_string().contains("AWS_SECRET_ACCESS_KEY"));
    let answer: Value = serde_json::from_str(&run(&mut kubectl(&["logs", name]))).unwrap();
    assert_eq!(answer["Item"]["id"]["S"], "o-1", "{answer}");
    eprintln!("{name} has read {answer}");
    answer["ConsumedCapacity"]["CapacityUnits"] == 0.0
}

fn kill_the_primary(commands: &str) {
    assert_eq!(get(&["daxcluster/default"])["status"]["readyReplicas"], 3);
    let killed = wait_for("a primary", LIMIT, primary);
    let kill = commands.lines().find(|line| line.starts_with("kubectl delete pod")).unwrap();
    let kill = kill.replace("kubectl ", &format!("kubectl --namespace={NAMESPACE} "));
    run(Command::new("sh").args(["-c", &kill]));
    without_alarm("a promotion", Duration::from_secs(60), || {
        primary().is_some_and(|now| now != killed)
    });
    await_ready("daxcluster/default");
}

/// Leaves the cluster to the other tests, which install the chart with their own values.
fn uninstall() {
    run(&mut kubectl(&["delete", "namespace", NAMESPACE, "--timeout=300s"]));
    run(Command::new("helm").args(["uninstall", "stator", "--wait"]));
    run(&mut kubectl(&["delete", "--filename", concat!(env!("STATOR_WORKSPACE"), "/crds")]));
}

fn a_cluster_that_waits_for_machines_can_be_corrected() {
    let cluster = |spread| {
        let spec = json!({"podAntiAffinityType": spread, "resources": {"requests": {"cpu": "1m"}}});
        json!({"apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster", "metadata": {"name": "strict"}, "spec": spec}).to_string()
    };
    apply(&cluster("required"));
    wait_for("one running pod, and the name of the setting", LIMIT, || {
        let said = get(&["storagecluster/strict"])["status"]["conditions"].to_string();
        let running = [
            "pods",
            "--selector=stator.dev/storage-cluster=strict",
            "--field-selector=status.phase=Running",
        ];
        (said.contains("podAntiAffinityType") && get(&running)["items"][0].is_object())
            .then_some(())
    });
    apply(&cluster("preferred"));
    // The scheduler by itself retries a pending pod after five minutes.
    wait_condition("storagecluster/strict", "Ready", Duration::from_secs(240));
}
