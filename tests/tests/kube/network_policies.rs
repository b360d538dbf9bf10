//! kube-router enforces the NetworkPolicies. They close the ports that the manual names, and nothing that Stator itself needs.
//!
//! The enforcer stays, and it shuts out the clients of other tests. So this test is the last one on its cluster.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::json;
use stator_tests::images::{self, Image, Program};

use super::installation::{OPERATOR_NAMESPACE, READY_LIMIT, example, healthy, turn};
use super::kubectl::{NAMESPACE, apply, get, is_settled, kubectl, run, wait_for};
use super::machine::Machine;
use super::sidecar::{registered, restricted};

const MANUAL: &str = include_str!("../../../docs/how-to/secure.md");
const ENFORCER: &str = "local/kube-router:1";
const PROBE: &str = "local/probe:1";

/// The namespace that becomes a guest of the storage cluster.
const GUEST: &str = "stator-e2e-guest";
/// The namespace that the manual's example admits to the cache.
const BILLING: &str = "billing";

/// The pods to probe: namespace, label selector and ports.
const SERVERS: [(&str, &str, &[u16]); 3] = [
    (NAMESPACE, "stator.dev/storage-cluster", &[7000, 7001, 7002, 8000, 9090]),
    (NAMESPACE, "stator.dev/dax-cluster", &[8111, 8112, 9091, 9111]),
    (OPERATOR_NAMESPACE, "app.kubernetes.io/component=operator", &[9092]),
];
const FOR_EVERYBODY: [u16; 5] = [7002, 8000, 9090, 9091, 9092];
const FOR_CLIENTS_OF_THE_CACHE: [u16; 2] = [8111, 9111];

/// Prints the port of each `ADDRESS/PORT` that accepts a connection.
const SCRIPT: &str =
    r#"for to; do timeout 5 bash -c ": </dev/tcp/$to" 2>/dev/null && echo "${to#*/}"; done; true"#;

/// Returns an image with kube-router, ipset and iptables. Like kube-proxy, it uses the legacy backend of iptables.
fn enforcer() -> Image {
    let program = |source: PathBuf, name: &str| Program { source, target: format!("/bin/{name}") };
    let router = std::env::var_os("STATOR_KUBE_ROUTER").unwrap();
    let mut programs =
        vec![program(router.into(), "kube-router"), program("/usr/sbin/ipset".into(), "ipset")];
    for name in ["iptables", "iptables-save", "iptables-restore"] {
        programs.push(program("/usr/sbin/xtables-legacy-multi".into(), name));
    }
    let extensions = format!("/usr/lib/{}-linux-gnu/xtables", std::env::consts::ARCH);
    for file in std::fs::read_dir(extensions).unwrap() {
        let source = file.unwrap().path();
        programs.push(Program { target: source.display().to_string(), source });
    }
    let reference = ENFORCER.to_owned();
    Image { reference, programs, runs_as_root: true, writable: &["run"], ..Image::default() }
}

fn enforce() {
    let metadata = json!({"name": "kube-router", "namespace": "kube-system"});
    let labels = json!({"app": "kube-router"});
    let container = json!({
        "name": "kube-router", "image": ENFORCER, "securityContext": {"privileged": true},
        "command": ["kube-router", "--run-firewall=true", "--run-router=false", "--run-service-proxy=false", "--enable-cni=false"],
        "env": [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
    });
    let pod = json!({"hostNetwork": true, "serviceAccountName": "kube-router", "containers": [container]});
    let objects = json!([
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata},
        {
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "kube-router"},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "ServiceAccount", "name": "kube-router", "namespace": "kube-system"}],
        },
        {
            "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata,
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
        },
    ]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    std::fs::write(file.path(), list.to_string()).unwrap();
    run(kubectl(&["apply", "--namespace=kube-system", "--filename"]).arg(file.path()));
    let rollout = ["rollout", "status", "daemonset/kube-router", "--timeout=180s"];
    run(kubectl(&rollout).arg("--namespace=kube-system"));
}

fn start_probe(namespace: &str) {
    let spec = restricted(&json!({"name": "probe", "image": PROBE, "command": ["sleep", "3600"]}));
    let overrides = format!("--overrides={}", json!({"spec": spec}));
    // The namespace may still lack its ServiceAccount.
    wait_for("the ServiceAccount", READY_LIMIT, || {
        let accounts = get(&["serviceaccounts", "--namespace", namespace]);
        accounts["items"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["metadata"]["name"] == "default")
            .then_some(())
    });
    run(&mut kubectl(&["run", "probe", "--namespace", namespace, "--image", PROBE, &overrides]));
    let wait = ["wait", "pod/probe", "--for=condition=Ready", "--timeout=180s"];
    run(kubectl(&wait).args(["--namespace", namespace]));
}

/// Returns the ports to which the probe of `namespace` can connect, on any pod of [`SERVERS`].
fn open_ports(namespace: &str) -> BTreeSet<u16> {
    let mut probe = kubectl(&["exec", "--namespace", namespace, "probe", "--"]);
    probe.args(["bash", "-c", SCRIPT, "probe"]);
    for (home, label, ports) in SERVERS {
        let pods = get(&["pods", "--namespace", home, "--selector", label]);
        let pods = pods["items"].as_array().unwrap();
        for address in pods.iter().filter_map(|pod| pod["status"]["podIP"].as_str()) {
            probe.args(ports.iter().map(|port| format!("{address}/{port}")));
        }
    }
    run(&mut probe).lines().map(|port| port.parse().unwrap()).collect()
}

#[track_caller]
fn expect_open(namespace: &str, ports: &[&[u16]]) {
    let expected = BTreeSet::from_iter(ports.concat());
    wait_for(&format!("exactly {expected:?} to be open to {namespace}"), READY_LIMIT, || {
        let open = open_ports(namespace);
        eprintln!("{namespace} reaches {open:?}");
        (open == expected).then_some(())
    });
}

fn patch(object: &str, spec: &serde_json::Value) {
    let patch = json!({"spec": spec}).to_string();
    run(&mut kubectl(&["patch", object, "--type=merge", "--patch", &patch]));
    wait_for(object, READY_LIMIT * 2, || is_settled(&[object]).then_some(()));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn enforced_policies_admit_only_those_whom_the_manual_names() {
    let _turn = turn();
    let machine = Machine::required();
    machine.pack_and_load(&enforcer());
    machine
        .pack_and_load(&images::from_machine(PROBE, &["bash", "sleep", "timeout"], &[]).unwrap());
    for namespace in [GUEST, BILLING] {
        run(&mut kubectl(&["create", "namespace", namespace]));
    }
    [NAMESPACE, GUEST, BILLING].into_iter().for_each(start_probe);
    // Every port has a listener, so only a policy can close it.
    expect_open(BILLING, &SERVERS.map(|(_, _, ports)| ports));

    enforce();
    expect_open(BILLING, &[&FOR_EVERYBODY]);
    expect_open(GUEST, &[&FOR_EVERYBODY]);
    expect_open(NAMESPACE, &[&FOR_EVERYBODY, &FOR_CLIENTS_OF_THE_CACHE]);

    // A policy does not affect established connections, so restart every pod.
    for (namespace, label, _) in SERVERS {
        run(&mut kubectl(&["delete", "pods", "--namespace", namespace, "--selector", label]));
    }
    patch(
        "storagecluster/default",
        &json!({"guests": [{"namespace": GUEST, "tablePrefix": "guest."}]}),
    );
    patch("daxcluster/default", &json!({"replicas": 2}));
    apply(&example().replace("ame: orders", "ame: enforced"));
    wait_for("a new table", READY_LIMIT, || is_settled(&["table/enforced"]).then_some(()));
    healthy();
    registered();
    expect_open(GUEST, &[&FOR_EVERYBODY, &FOR_CLIENTS_OF_THE_CACHE]);
    expect_open(BILLING, &[&FOR_EVERYBODY]);

    let (_, policy) = MANUAL.split_once("add a policy:\n\n```yaml\n").unwrap();
    apply(policy.split("```").next().unwrap());
    expect_open(BILLING, &[&FOR_EVERYBODY, &FOR_CLIENTS_OF_THE_CACHE]);
}
