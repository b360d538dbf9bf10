//! Tests what the end-to-end suite needs of a cluster, and that the cluster leaves nothing behind.

use stator_tests::images;
use stator_tests::kind::{Cluster, Engine, Layout, UpOptions, WORKERS};

use super::residue::Residue;
use super::temporary::Temporary;

const PROGRAM: &str = env!("CARGO_BIN_EXE_local-kubernetes");

fn up(cluster: &Cluster, layout: Layout) -> anyhow::Result<()> {
    let options = UpOptions { engine: Engine::Own, layout, provisioner_program: PROGRAM.into() };
    cluster.up(&options, &|line| eprintln!("{line}"))
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_cluster_serves_survives_cuts_and_leaves_nothing_behind() {
    let it = Temporary::new();
    let before = Residue::before(&it.state(), it.cluster.control_group());
    up(&it.cluster, Layout::ThreeZones).unwrap();
    pods_keep_their_names_and_volumes(&it);
    up(&it.cluster, Layout::ThreeZones).unwrap(); // nothing to do
    let first = before.running();

    nothing_leads_out(&it);
    // The end of one cluster must not remove mounts of another, which the rest of the test needs.
    drop(Temporary::engine());
    a_cut_node_is_missed_and_comes_back(&it);
    a_killed_node_comes_back_with_its_volumes(&it);
    a_volume_grows(&it);

    // This run ends as if it had crashed. The next one finds what is left, and starts anew.
    it.cluster.kill_node("node-1").unwrap();
    up(&it.cluster, Layout::ThreeZones).unwrap();
    assert_eq!(it.run("kubectl", &["get", "pods", "--output=name"]), "");
    let second = before.running();

    it.cluster.down().unwrap();
    it.cluster.down().unwrap(); // nothing to do
    assert_eq!(it.cluster.status().unwrap(), []);
    assert!(!it.state().exists());
    before.assert_nothing_of(&first);
    before.assert_nothing_of(&second);
}

/// The Docker of another cluster stands for that of the machine, and its node image for kind's.
#[test]
#[ignore = "cargo xtask test --long"]
fn the_docker_of_the_machine_is_used_and_the_clusters_of_the_user_stay() {
    let users = Temporary::new();
    up(&users.cluster, Layout::OneNode).unwrap();
    let kubeconfig = std::fs::read(users.cluster.kubeconfig()).unwrap();
    let clusters = || users.run("kind", &["get", "clusters"]).lines().count();
    let state = users.folder.path().join("second");
    let second = |arguments: &[&str]| {
        let start = ["-c", ON_THE_MACHINE, users.state().to_str().unwrap()].map(str::to_owned);
        let mut command = users.command("sh", &[]);
        command.args(start).arg(PROGRAM).arg("--state").arg(&state).args(arguments);
        let output = command
            .env("STATOR_KIND_IMAGE", "local/kind-node:1")
            .env("HELM_KUBECONTEXT", "production")
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    second(&["up", "--one-node"]);
    assert_eq!(clusters(), 2);
    assert_eq!(second(&["exec", "--", "helm", "list", "--short"]), "");
    let nodes = second(&["exec", "--", "kubectl", "get", "nodes", "--output=name"]);
    assert_ne!(nodes.trim(), users.run("kubectl", &["get", "nodes", "--output=name"]));
    second(&["down"]);
    assert_eq!(clusters(), 1);
    assert!(!state.exists());
    assert_eq!(std::fs::read(users.cluster.kubeconfig()).unwrap(), kubeconfig);
}

/// Runs a command in the network of the Docker whose state directory is `$0`, where that Docker publishes its ports.
const ON_THE_MACHINE: &str =
    r#"exec nsenter --net --target "$(pgrep --full --exact "sh $0/hold")" "$@""#;

fn pods_keep_their_names_and_volumes(it: &Temporary) {
    let image =
        images::from_machine("local/smoke:1", &["sh", "cat", "hostname", "socat"], &["/bin/sh"])
            .unwrap();
    it.cluster.load_images(&[it.pack(&image)]).unwrap();
    let manifest = concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kind/smoke.yaml");
    it.run("kubectl", &["apply", "-f", manifest]);
    it.run("kubectl", &["rollout", "status", "statefulset/echo", "--timeout=120s"]);

    let nodes = ["get", "pods", "-o", "jsonpath={.items[*].spec.nodeName}"];
    let nodes = it.run("kubectl", &nodes);
    for node in WORKERS {
        assert!(nodes.contains(node), "no pod on {node}: {nodes}");
    }
    // Services are reached by name from the control plane, by name from pod to pod, and by ClusterIP.
    it.wait_for("echo-1", "socat", &["-", "TCP:echo-1.echo.default.svc:8080"]);
    let exec = ["exec", "echo-0", "--", "socat", "-", "TCP:echo-2.echo:8080"];
    it.wait_for("echo-2", "kubectl", &exec);
    // kube-proxy writes the rules of a Service a moment after its pods are ready.
    let any = r#"name=$(socat - TCP:any:8080) && echo "${name%-*}""#;
    it.wait_for("echo", "sh", &["-c", any]);
    it.wait_for("echo", "kubectl", &["exec", "echo-0", "--", "sh", "-c", any]);
}

fn nothing_leads_out(it: &Temporary) {
    let routes = [
        "run",
        "--rm",
        "--network=host",
        "--entrypoint=ip",
        "local/kind-node:1",
        "route",
        "show",
        "default",
    ];
    assert_eq!(it.run("docker", &routes), "", "Docker's own network has a default route");
}

/// The arguments with which kubectl tells whether node-2 is ready.
const READY: [&str; 5] =
    ["get", "node", "node-2", "-o", "jsonpath={.status.conditions[?(@.type==\"Ready\")].status}"];

fn a_cut_node_is_missed_and_comes_back(it: &Temporary) {
    it.cluster.cut("node-2").unwrap();
    it.cluster.cut("node-2").unwrap(); // one healing undoes both
    it.wait_for("Unknown", "kubectl", &READY);
    it.cluster.heal("node-2").unwrap();
    it.wait_for("True", "kubectl", &READY);
    assert!(it.cluster.cut("node-9").is_err());
}

fn a_killed_node_comes_back_with_its_volumes(it: &Temporary) {
    let on_node = [
        "get",
        "pods",
        "--field-selector=spec.nodeName=node-2",
        "-o",
        "jsonpath={.items[0].metadata.name}",
    ];
    let pod = it.run("kubectl", &on_node);
    let address = format!("TCP:{pod}.echo.default.svc:8080");
    it.cluster.kill_node("node-2").unwrap();
    assert!(it.cluster.status().unwrap().contains(&("node-2", false)));
    it.cluster.start_node("node-2").unwrap();
    // The program writes its hostname on the first start only, so the answer comes from the volume.
    it.wait_for(&pod, "socat", &["-", &address]);
    it.wait_for("True", "kubectl", &READY);
}

fn a_volume_grows(it: &Temporary) {
    let patch = r#"{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}"#;
    it.run("kubectl", &["patch", "pvc", "data-echo-0", "-p", patch]);
    let capacity = "jsonpath={.status.capacity.storage}";
    it.wait_for("2Gi", "kubectl", &["get", "pvc", "data-echo-0", "-o", capacity]);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_directory_of_another_is_not_touched() {
    let it = Temporary::new();
    std::fs::create_dir(it.state()).unwrap();
    std::fs::write(it.state().join("mine"), "x").unwrap();
    it.cluster.down().unwrap();
    assert!(up(&it.cluster, Layout::OneNode).is_err());
    assert!(it.state().join("mine").exists());
}
