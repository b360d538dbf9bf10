//! `Degraded` is false in ordinary events, and true when clients cannot get through. Conditions and Events name the cause.

use std::time::Duration;

use serde_json::{Value, json};

use super::access::grant;
use super::installation::{healthy, turn};
use super::kubectl::{NAMESPACE, apply, get, is_settled, kubectl, run, wait_condition, wait_for};
use super::lifecycle::LIMIT;
use super::machine::Machine;
use super::sidecar::{pod, registered};
use super::undo::Undo;

const CACHE_POD: &str = "default-dax-0";
const STORAGE_POD: &str = "default-storage-b-0";

/// Returns the reason and the message of a condition, if that is true.
pub(crate) fn reason(object: &Value, condition: &str) -> Option<String> {
    let mut conditions = object["status"]["conditions"].as_array()?.iter();
    let found = conditions.find(|found| found["type"] == condition && found["status"] == "True")?;
    Some(format!("{}: {}", found["reason"].as_str().unwrap_or_default(), found["message"]))
}

/// Waits until `is_done`. Meanwhile no object of the namespace may be degraded or terminal.
#[track_caller]
pub(crate) fn without_alarm(what: &str, limit: Duration, is_done: impl Fn() -> bool) {
    wait_for(what, limit, || {
        for object in get(&["stator"])["items"].as_array().unwrap() {
            for alarm in ["Degraded", "ACK.Terminal"] {
                assert_eq!(
                    reason(object, alarm),
                    None,
                    "{alarm} of {} before {what}",
                    object["kind"]
                );
            }
        }
        std::thread::sleep(Duration::from_millis(500));
        is_done().then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_deleted_pod_degrades_nothing() {
    let _turn = turn();
    for (name, owner) in
        [(CACHE_POD, "daxcluster/default"), (STORAGE_POD, "storagecluster/default")]
    {
        let before = get(&["pod", name])["metadata"]["uid"].clone();
        run(&mut kubectl(&["delete", "pod", name, "--wait=false"]));
        without_alarm(&format!("the return of {name}"), LIMIT, || {
            let pods = get(&["pods", &format!("--field-selector=metadata.name={name}")]);
            let pod = &pods["items"][0];
            pod["metadata"]["uid"] != before
                && reason(pod, "Ready").is_some()
                && is_settled(&[owner])
        });
    }
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_cache_that_only_its_kubelet_reaches_is_degraded() {
    let _turn = turn();
    let machine = Machine::required();
    let cut = machine.cut_pod(CACHE_POD);
    wait_condition("daxcluster/default", "Degraded", LIMIT * 2);
    let said = reason(&get(&["daxcluster/default"]), "Degraded").unwrap();
    assert!(said.starts_with("Unreachable") && said.contains(CACHE_POD), "{said}");
    drop(cut);
    healthy();
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_killed_pod_is_explained_by_its_signal() {
    let _turn = turn();
    let restarts =
        || get(&["pod", STORAGE_POD])["status"]["containerStatuses"][0]["restartCount"].clone();
    // A restart can be over before the operator looks. Kubernetes delays the next ones by 10, 20 and 40 seconds.
    for _ in 0..4 {
        wait_condition(&format!("pod/{STORAGE_POD}"), "Ready", LIMIT);
        let before = restarts();
        Machine::required().kill_pods(&[STORAGE_POD.to_owned()]);
        let said = wait_for("the kill to be noticed", LIMIT, || {
            let said = get(&["storagecluster/default"])["status"]["conditions"].to_string();
            (said.contains("killed by SIGKILL") || restarts() != before).then_some(said)
        });
        assert!(!said.contains("INFO"), "{said}");
        if said.contains("killed by SIGKILL") {
            return healthy();
        }
    }
    panic!("no condition has named the signal");
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_pod_of_a_deployment_is_told_which_grant_it_lacks() {
    let _turn = turn();
    registered();
    let mut template = pod("", &json!({"stator.dev/identity": "default"}));
    let labels = json!({"app": "ungranted"});
    template["metadata"]["labels"] = labels.clone();
    let template = json!({"metadata": template["metadata"], "spec": template["spec"]});
    let spec = json!({"selector": {"matchLabels": labels}, "template": template});
    apply(&json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "ungranted"}, "spec": spec}).to_string());
    let _undo = Undo::new(|| {
        run(&mut kubectl(&[
            "delete",
            "deployment/ungranted",
            "--cascade=foreground",
            "--timeout=60s",
        ]));
        grant(NAMESPACE, None);
    });
    let told = wait_for("an Event", LIMIT, || {
        let events =
            get(&["events", "--field-selector=reason=GrantMissing,involvedObject.kind=Pod"]);
        let is_ours =
            |event: &&Value| event["involvedObject"]["name"].to_string().contains("ungranted");
        Some(events["items"].as_array()?.iter().find(is_ours)?["message"].to_string())
    });
    assert!(
        told.contains("serviceAccount: default") && told.contains("spec.stator.access"),
        "{told}"
    );
    grant(NAMESPACE, Some("read"));
    wait_condition("deployment/ungranted", "Available", LIMIT);
    wait_for("the label to go", LIMIT, || {
        (get(&["pods", "--selector=stator.dev/lacks-grant"])["items"] == json!([])).then_some(())
    });
}
