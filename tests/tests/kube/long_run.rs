//! The run of `docs/internals/reliability.md` on Kubernetes. The test only edits a manifest, kills containers and deletes volumes; the operator
//! does the rest. boto3 uses the cluster's Service.
//!
//! `cargo xtask reliability --kubernetes` runs it, and the suite skips it. It needs the network of the cluster, where names of pods resolve.

mod security;

use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs as _;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use http::Method;
use serde_json::{Value, json};
use stator_tests::client::{Client, Key};
use stator_tests::reliability::{
    self, FOUNDERS, Nodes, PARTITION_SIZE_BYTES, PARTITION_WINDOW_SECONDS, Plan,
};
use stator_tests::sdk::{Balancer, Boto3};

use super::clients::{python, root_key_of};
use super::endpoints;
use super::installation::turn;
use super::kubectl::{self, NAMESPACE, get, kubectl, run, try_run, wait_for};
use super::machine::Machine;

const CLUSTER: &str = "proving";
const SELECTOR: &str = "--selector=stator.dev/storage-cluster=proving";
/// A kubelet waits up to five minutes before it restarts a container that was killed several times.
const LIMIT: Duration = Duration::from_secs(420);
/// What `docs/how-to/connect.md` recommends. A Service passes connections to a killed pod until the kubelet notices the kill, and
/// boto3's four default attempts are over within 0.2 s.
const ATTEMPTS_MAX: u32 = 10;
/// A round of all steps takes longer than with processes.
const ROUND: Duration = Duration::from_secs(900);

/// Each node has a rack of its own, named after its number.
struct Pods {
    machine: Machine,
    key: Key,
    racks: BTreeSet<usize>,
    next_rack: usize,
    /// `None` for the operator's own.
    image: Option<String>,
    /// How often the container of each pod was killed, by the pod's uid.
    kills: BTreeMap<String, u64>,
}

fn have(racks: &BTreeSet<usize>, image: Option<&str>) {
    let racks: Vec<Value> = racks.iter().map(|rack| json!({"name": format!("r{rack}")})).collect();
    let mut manifest = json!({
        "apiVersion": "stator.dev/v1alpha1", "kind": "StorageCluster", "metadata": {"name": CLUSTER},
        "spec": {
            "racks": racks, "podAntiAffinityType": "preferred", "volume": {"size": "1Gi"},
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
            "partitions": {"sizeBytes": PARTITION_SIZE_BYTES, "windowSeconds": PARTITION_WINDOW_SECONDS},
        },
    });
    if let Some(image) = image {
        manifest["spec"]["image"] = json!(image);
    }
    kubectl::apply(&manifest.to_string());
}

fn pods() -> Vec<Value> {
    get(&["pods", SELECTOR])["items"].as_array().unwrap().clone()
}

fn uid(pod: &Value) -> String {
    pod["metadata"]["uid"].to_string()
}

fn container(pod: &Value) -> &Value {
    &pod["status"]["containerStatuses"][0]
}

/// Looks seldom, because each look starts kubectl.
fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, LIMIT, || {
        std::thread::sleep(Duration::from_millis(800));
        condition().then_some(())
    });
}

/// Waits until the operator says that the cluster is as its manifest says.
fn settled() {
    wait("a ready cluster", || kubectl::is_settled(&["storagecluster", CLUSTER]));
}

impl Pods {
    fn pod(&self, node: usize) -> Option<Value> {
        let name = self.name(node);
        pods().into_iter().find(|pod| pod["metadata"]["name"] == name)
    }

    fn client_of(&self, node: usize, port: u16) -> Client {
        Client::new(&endpoints::storage_pod(&self.name(node), port).url, Some(self.key.clone()))
    }

    fn apply(&self) {
        have(&self.racks, self.image.as_deref());
    }

    fn await_ready(&self, node: usize, is_new: impl Fn(&Value) -> bool) {
        wait(&self.name(node), || {
            self.pod(node).is_some_and(|pod| is_new(&pod) && container(&pod)["ready"] == true)
        });
        self.await_name(node);
    }

    /// Waits until DNS caches have forgotten the pod's absence and its old address.
    fn await_name(&self, node: usize) {
        let address = self.pod(node).unwrap()["status"]["podIP"].as_str().unwrap().to_owned();
        let host = format!("{}.{CLUSTER}-storage.{NAMESPACE}.svc.cluster.local.", self.name(node));
        let is_current = |_| {
            let found = (host.as_str(), 0).to_socket_addrs().ok().and_then(|mut all| all.next());
            found.is_some_and(|found| found.ip().to_string() == address)
        };
        // Each lookup reaches one of two DNS servers.
        wait(&host, || (0..20).all(is_current));
    }
}

impl Nodes for Pods {
    fn name(&self, node: usize) -> String {
        format!("{CLUSTER}-storage-r{node}-0")
    }

    fn client(&self, node: usize) -> Client {
        self.client_of(node, 8000)
    }

    fn admin(&self, node: usize) -> Client {
        self.client_of(node, 7001)
    }

    /// The kubelet decides how long it is away.
    async fn kill(&mut self, node: usize, _: Duration) -> Result<()> {
        let before = self.pod(node).unwrap();
        self.machine.kill_pods(&[self.name(node)]);
        *self.kills.entry(uid(&before)).or_default() += 1;
        self.await_ready(node, |pod| {
            container(pod)["containerID"] != container(&before)["containerID"]
        });
        Ok(())
    }

    async fn lose(&mut self, node: usize, _: usize) -> Result<()> {
        self.check_logs()?;
        let (name, before) = (self.name(node), uid(&self.pod(node).unwrap()));
        let (claim, pod) = (format!("pvc/data-{name}"), format!("pod/{name}"));
        run(&mut kubectl(&["delete", &claim, &pod, "--timeout=120s"]));
        self.await_ready(node, |pod| uid(pod) != before);
        settled();
        Ok(())
    }

    async fn add(&mut self) -> Result<usize> {
        let new = self.next_rack;
        self.next_rack += 1;
        self.racks.insert(new);
        self.apply();
        self.await_ready(new, |_| true);
        Ok(new)
    }

    async fn begin_removal(&mut self, node: usize, witness: usize) -> Result<()> {
        self.check_logs()?;
        self.racks.remove(&node);
        self.apply();
        let (name, until) = (self.name(node), tokio::time::Instant::now() + LIMIT);
        loop {
            let status = self.admin(witness).admin(Method::GET, "/v1/cluster").await?;
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            if nodes.find(|node| node["name"] == name).is_none_or(|node| node["isLeaving"] == true)
            {
                return Ok(());
            }
            ensure!(tokio::time::Instant::now() < until, "the operator does not drain {name}");
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    async fn await_removal(&mut self, node: usize) -> Result<()> {
        wait("a pod to go", || self.pod(node).is_none());
        settled();
        Ok(())
    }

    /// The operator chooses the order.
    async fn roll(&mut self, nodes: &[usize]) -> Result<()> {
        self.check_logs()?;
        let before: BTreeSet<String> = pods().iter().map(uid).collect();
        let next = std::env::var("STATOR_NEXT_STORAGE_NODE_IMAGE")?;
        self.image = self.image.is_none().then_some(next);
        self.apply();
        wait("all pods to be new", || {
            let now = pods();
            let is_ready = |pod: &&Value| container(pod)["ready"] == true;
            let ready = now.iter().filter(is_ready).count();
            assert!(ready + 1 >= nodes.len(), "more than one at once\n{}", kubectl::situation());
            ready == nodes.len() && now.iter().all(|pod| !before.contains(&uid(pod)))
        });
        nodes.iter().for_each(|node| self.await_name(*node));
        settled();
        Ok(())
    }

    async fn raise_formats(&mut self, _: usize) -> Result<()> {
        bail!("a new cluster has the newest formats")
    }

    /// The log of a pod goes with it, so this also runs before pods end. A process that panics ends, and so restarts unasked.
    fn check_logs(&self) -> Result<()> {
        for pod in pods() {
            let killed = self.kills.get(&uid(&pod)).copied().unwrap_or(0);
            let name = pod["metadata"]["name"].as_str().unwrap();
            let said = || try_run(&mut kubectl(&["logs", name, "--previous", "--tail=20"]));
            let restarts = container(&pod)["restartCount"].as_u64().unwrap_or(0);
            ensure!(restarts <= killed, "{name} has ended by itself: {:?}", said());
        }
        Ok(())
    }

    fn situation(&self) -> String {
        kubectl::situation()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn nothing_is_lost_while_the_operator_replaces_adds_drains_and_updates_nodes() {
    let _turn = turn();
    let number = |name: &str| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let duration = Duration::from_secs(60 * number("STATOR_RELIABILITY_MINUTES"));
    let plan = Plan::of_rounds(duration, ROUND, number("STATOR_RELIABILITY_SEED"));
    let racks = (0..FOUNDERS).collect();
    have(&racks, None);
    settled();
    let (id, secret) = root_key_of(CLUSTER);
    let (key, machine) = (Key { id, secret }, Machine::required());
    let service = endpoints::service(&format!("{CLUSTER}-dynamodb"), 8000);
    let boto3 = Boto3::start(&python(), &service.url, &key, Some(ATTEMPTS_MAX)).await.unwrap();
    let balancer = Balancer::new(Vec::new(), 1).with_boto3(boto3);
    let pods =
        Pods { machine, key, racks, next_rack: FOUNDERS, image: None, kills: BTreeMap::new() };
    (0..FOUNDERS).for_each(|node| pods.await_name(node));
    match Box::pin(reliability::run(pods, balancer, &plan)).await {
        Ok(figures) => eprintln!("{figures}\nall checks have passed"),
        Err(error) => panic!("with --seed {}: {error:#}", plan.seed),
    }
}
