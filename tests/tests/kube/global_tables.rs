//! Global tables in one namespace, and across two that share no Secret and reach each other through node ports.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::installation::{backup_manifests, turn};
use super::kubectl::{get, run, try_run, wait_for};
use super::lifecycle::LIMIT;
use super::plugin::program;

const MANIFEST: &str = include_str!("../../../examples/global-table.yaml");

/// A storage cluster with the name of its Region. Dropping it deletes the namespace.
struct Region<'a> {
    name: &'static str,
    namespace: String,
    /// Below 30086, where Kubernetes assigns no port while it has others.
    node_port: u16,
    /// Holds the plugin, manifests and peer files.
    folder: &'a Path,
}

impl Region<'_> {
    fn kubectl(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.args(["--namespace", &self.namespace]).args(arguments);
        command
    }

    fn stator(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command
            .env("PATH", format!("{}:{}", self.folder.display(), std::env::var("PATH").unwrap()));
        command
            .args(["stator", "--namespace", &self.namespace, "--cluster", self.name])
            .args(arguments);
        command
    }

    fn input(&self, text: &str) -> File {
        let path = self.folder.join("input");
        std::fs::write(&path, text).unwrap();
        File::open(path).unwrap()
    }

    fn apply(&self, manifest: &str) {
        run(self.kubectl(&["apply", "--filename=-"]).stdin(self.input(manifest)));
    }

    fn apply_cluster(&self, is_exposed: bool) {
        let service = if is_exposed {
            json!({"serviceType": "NodePort", "nodePort": self.node_port})
        } else {
            json!({"serviceType": "ClusterIP"})
        };
        let cluster = json!({
            "apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster", "metadata": {"name": self.name},
            "spec": {
                "region": self.name, "racks": [{"name": "a"}], "replication": service,
                "resources": {"requests": {"cpu": "10m", "memory": "128Mi"}},
            },
        });
        self.apply(&cluster.to_string());
        wait_for("the type of the replication Service", LIMIT, || {
            let found = try_run(&mut self.kubectl(&[
                "get",
                &format!("service/{}-replication", self.name),
                "--output=jsonpath={.spec.type}",
            ]));
            found.ok().filter(|found| service["serviceType"] == *found)
        });
    }

    fn trust(&self, other: &Self) {
        let nodes = get(&["nodes"]);
        let mut addresses = nodes["items"][0]["status"]["addresses"].as_array().unwrap().iter();
        let host = addresses.find(|address| address["type"] == "InternalIP").unwrap();
        let address = format!("{}:{}", host["address"].as_str().unwrap(), other.node_port);
        let peer = run(&mut other.stator(&["peer", "show", "--address", &address]));
        run(self.stator(&["peer", "add", "-"]).stdin(self.input(&peer)));
    }

    /// Waits until the `GlobalTable` is available with this reason, and returns its status.
    #[track_caller]
    fn reaches(&self, reason: &str) -> Value {
        wait_for(&format!("{reason} in {}", self.name), LIMIT, || {
            let text = run(&mut self.kubectl(&[
                "get",
                "globaltable/orders",
                "--output=jsonpath={.status}",
            ]));
            let status: Value = serde_json::from_str(&text).ok()?;
            let is_reached = status["conditions"].as_array()?.iter().any(|found| {
                found["type"] == "Available"
                    && found["status"] == "True"
                    && found["reason"] == reason
            });
            is_reached.then_some(status)
        })
    }

    fn put(&self, order: &str) {
        let (order, writer) = (format!("orderId={order}"), format!("writer={}", self.name));
        run(&mut self.stator(&["put", "orders", "customerId=c", &order, &writer]));
    }

    fn writer(&self, order: &str) -> Option<String> {
        match try_run(&mut self.stator(&[
            "get",
            "orders",
            "c",
            order,
            "--consistent",
            "-o",
            "json",
        ])) {
            Ok(item) => {
                serde_json::from_str::<Value>(&item).unwrap()["writer"].as_str().map(str::to_owned)
            }
            Err(error) if error.contains("has no item") => None,
            // An empty table that joins serves nothing until it has copied the items.
            Err(error) if error.contains("is CREATING") || error.contains("still copying") => None,
            Err(error) => panic!("{error}"),
        }
    }

    #[track_caller]
    fn shows(&self, order: &str, writer: &Self) {
        let what = format!("order {order} of {} in {}", writer.name, self.name);
        wait_for(&what, LIMIT, || self.writer(order).filter(|found| found == writer.name));
    }
}

impl Drop for Region<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let pod = format!("{}-storage-a-0", self.name);
            for look in [["describe", "globaltables,tables,storageclusters"], ["logs", &pod]] {
                eprintln!("{}", try_run(&mut self.kubectl(&look)).unwrap_or_else(|error| error));
            }
        }
        // It waits, because another test counts the writes in all namespaces.
        if let Err(error) = try_run(&mut self.kubectl(&[
            "delete",
            "namespace",
            &self.namespace,
            "--ignore-not-found",
            "--timeout=120s",
        ])) {
            eprintln!("cannot delete {}: {error}", self.namespace);
        }
    }
}

#[test]
#[ignore = "cargo xtask test --long"]
fn two_regions_converge_after_a_cut_and_keep_their_items_after_the_deletion() {
    let _turn = turn();
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(program(), folder.path().join("kubectl-stator")).unwrap();
    let regions = [("berlin-1", 30_071), ("paris-1", 30_072)].map(|(name, node_port)| Region {
        name,
        namespace: format!("stator-e2e-{name}"),
        node_port,
        folder: folder.path(),
    });
    let [berlin, paris] = &regions;
    for region in &regions {
        run(&mut region.kubectl(&["create", "namespace", &region.namespace]));
        region.apply_cluster(true);
        region.apply(MANIFEST);
    }
    berlin.reaches("WaitingForPeer");
    paris.reaches("WaitingForPeer");
    berlin.put("alone");

    berlin.trust(paris);
    paris.trust(berlin);
    paris.shows("alone", berlin);
    paris.put("paired");
    berlin.shows("paired", paris);
    let peer = berlin.reaches("Synced")["stator"]["replicas"][0]["peers"][0].clone();
    assert!(peer["regionName"] == paris.name && peer["lagSeconds"].is_number(), "{peer}");

    berlin.apply_cluster(false);
    paris.apply_cluster(false);
    // Open connections outlive their node port. The restart ends those of both directions.
    run(&mut paris.kubectl(&["delete", "pod", "paris-1-storage-a-0"]));
    wait_for("the restarted node", LIMIT, || {
        try_run(&mut paris.kubectl(&["wait", "--for=condition=Ready", "pod/paris-1-storage-a-0"]))
            .ok()
    });
    berlin.reaches("PeerUnreachable");
    paris.reaches("PeerUnreachable");
    berlin.put("cut");
    berlin.put("conflict");
    paris.put("conflict");
    assert_eq!(paris.writer("cut"), None);
    berlin.shows("conflict", berlin);

    berlin.apply_cluster(true);
    paris.apply_cluster(true);
    paris.shows("cut", berlin);
    berlin.shows("conflict", paris);

    let delete = ["delete", "globaltable/orders", "--timeout=60s"];
    run(&mut berlin.kubectl(&delete));
    berlin.put("detached");
    paris.reaches("WaitingForPeer");
    run(&mut paris.kubectl(&delete));
    assert_eq!(paris.writer("detached"), None);
    for region in &regions {
        region.shows("alone", berlin);
        region.shows("conflict", paris);
    }
    // Both namespaces terminate at the same time.
    run(&mut paris.kubectl(&["delete", "namespace", &paris.namespace, "--wait=false"]));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn one_manifest_creates_and_pairs_two_regions() {
    let _turn = turn();
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(program(), folder.path().join("kubectl-stator")).unwrap();
    let namespace = "stator-e2e-regions";
    let [berlin, paris] = &["berlin-1", "paris-1"].map(|name| Region {
        name,
        namespace: namespace.to_owned(),
        node_port: 0,
        folder: folder.path(),
    });
    run(&mut berlin.kubectl(&["create", "namespace", namespace]));
    backup_manifests(namespace).for_each(|manifest| berlin.apply(&manifest));
    berlin.apply(&MANIFEST.replace("# localRegions", "localRegions"));
    run(&mut berlin.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "globaltable/orders",
        "--timeout=300s",
    ]));
    for (one, other) in [(berlin, paris), (paris, berlin)] {
        one.put(one.name);
        other.shows(one.name, one);
    }
}
