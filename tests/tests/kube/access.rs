//! A pod uses a table without a static key.

use std::process::Command;

use serde_json::json;

use super::installation::{healthy, turn};
use super::kubectl::{NAMESPACE, apply, is_settled, kubectl, run, wait_condition, wait_for};
use super::lifecycle::LIMIT;
use super::sidecar::{pod, registered};
use super::{clients, endpoints};

/// Waits until the results of two reads and a write, with the identity of the pod `web`, end as expected.
#[track_caller]
pub(crate) fn await_answers(namespace: &str, url: &str, expected: &str) {
    let script = concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kube/access.py");
    wait_for(expected, LIMIT, || {
        let said = run(Command::new(clients::python()).args([script, namespace, "web", url]));
        eprintln!("{said}");
        said.ends_with(expected).then_some(())
    });
}

/// Sets what the service account `default` may do with the orders.
pub(crate) fn grant(namespace: &str, level: Option<&str>) {
    let stator =
        level.map(|level| json!({"access": [{"serviceAccount": "default", "level": level}]}));
    let patch = json!({"spec": {"stator": stator}}).to_string();
    run(&mut kubectl(&[
        "patch",
        "table/orders",
        "--namespace",
        namespace,
        "--type=merge",
        "--patch",
        &patch,
    ]));
    wait_for("the grant", LIMIT, || {
        is_settled(&["table/orders", "--namespace", namespace]).then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_pod_without_a_key_reads_and_cannot_write_until_its_grant_is_removed() {
    let _turn = turn();
    registered();
    grant(NAMESPACE, Some("read"));
    apply(&pod("web", &json!({"stator.dev/identity": "default"})).to_string());
    wait_condition("pod/web", "Ready", LIMIT);
    let store = endpoints::service("dynamodb", 8000);
    await_answers(NAMESPACE, &store.url, "ok ok denied");
    grant(NAMESPACE, None);
    await_answers(NAMESPACE, &store.url, "denied denied denied");
    run(&mut kubectl(&["delete", "pod/web"]));
    healthy();
}
