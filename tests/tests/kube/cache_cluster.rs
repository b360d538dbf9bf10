//! A cache cluster is scaled, its primary is killed, its nodes are restarted, and their machines are drained. Meanwhile stock
//! clients check that no read is older than what was acknowledged before it (invariant 6).

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use stator_tests::kind::WORKERS;

use super::clients;
use super::endpoints::{self, Endpoint};
use super::installation::{healthy, turn};
use super::kubectl::{get, kubectl, run, wait_for};
use super::machine::Machine;
use super::undo::Undo;

/// How long pods may take to start or end.
const LIMIT: Duration = Duration::from_secs(180);

const CACHE_PODS: &str = "--selector=stator.dev/dax-cluster=default";

/// A Python program with clients, which follows the test line by line.
struct Script {
    child: Child,
    lines: BufReader<ChildStdout>,
}

/// The process with the clients of `cache_cluster.py`.
pub(crate) struct Load(Script);

impl Script {
    fn start(name: &str, arguments: &[&str], endpoint: &Endpoint) -> Self {
        let mut command = clients::client(clients::python(), endpoint);
        command
            .arg(format!("{}/tests/tests/kube/{name}", env!("STATOR_WORKSPACE")))
            .args(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines }
    }

    fn write_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        line
    }

    fn succeeds(mut self) -> bool {
        self.child.wait().unwrap().success()
    }
}

impl Load {
    pub(crate) fn start(endpoint: &Endpoint) -> Self {
        Self(Script::start("cache_cluster.py", &["8"], endpoint))
    }

    /// boto3 makes one attempt for each call, unless it goes through a port-forward.
    fn without_retries(endpoint: &Endpoint) -> Self {
        Self(Script::start("cache_cluster.py", &["1"], endpoint))
    }

    /// Tells the clients what happens next. They answer with their counts since the last time: `ERRORS READS WRITES`.
    fn phase(&mut self, name: &str) -> (u64, u64, u64) {
        self.0.write_line(name);
        let line = self.0.read_line();
        eprintln!("before {name}: {line}");
        let numbers: Vec<u64> = line
            .split_whitespace()
            .map(|number| number.parse().unwrap_or_else(|_| panic!("{line}")))
            .collect();
        (numbers[0], numbers[1], numbers[2])
    }

    /// Waits until the clients have read and written something, and checks that they met no error.
    pub(crate) fn undisturbed(&mut self, next: &str) {
        let (mut reads, mut writes) = (0, 0);
        wait_for("reads and writes", LIMIT, || {
            let (errors, read, written) = self.phase(next);
            assert_eq!(errors, 0, "before {next}");
            reads += read;
            writes += written;
            (reads > 10 && writes > 1).then_some(())
        });
    }

    /// Waits until the clients have worked for some seconds without an error.
    fn recovered(&mut self, next: &str) {
        wait_for("the clients to recover", LIMIT, || {
            std::thread::sleep(Duration::from_secs(3));
            let (errors, _, writes) = self.phase(next);
            (errors == 0 && writes > 10).then_some(())
        });
    }

    pub(crate) fn end(mut self) {
        self.phase("end");
        assert!(self.0.succeeds(), "an old value was read: see above");
    }
}

fn scale(replicas: u64) {
    let patch = format!("{{\"spec\": {{\"replicas\": {replicas}}}}}");
    run(&mut kubectl(&["patch", "daxcluster", "default", "--type=merge", "--patch", &patch]));
    settled(replicas);
}

/// Whether the StatefulSet of this cache has a claim template.
pub(crate) fn has_claims(cache: &str) -> bool {
    get(&["statefulset", &format!("{cache}-dax")])["spec"]["volumeClaimTemplates"][0].is_object()
}

fn settled(replicas: u64) {
    wait_for(&format!("{replicas} cache nodes"), LIMIT, || {
        let set = get(&["statefulset", "default-dax"]);
        let status = &set["status"];
        let generation = status["observedGeneration"] == set["metadata"]["generation"];
        let all = ["replicas", "readyReplicas", "updatedReplicas"];
        let all = all.iter().all(|count| status[*count] == replicas);
        (generation && all && status["currentRevision"] == status["updateRevision"]).then_some(())
    });
}

/// The id of the pod's container, while that is ready.
fn ready_container(pod: &str) -> Option<String> {
    let pods = get(&["pods", &format!("--field-selector=metadata.name={pod}")]);
    let status = &pods["items"][0]["status"]["containerStatuses"][0];
    status["containerID"].as_str().filter(|_| status["ready"] == true).map(ToOwned::to_owned)
}

pub(crate) fn primary() -> Option<String> {
    let cluster = get(&["daxcluster", "default"]);
    cluster["status"]["primary"].as_str().map(ToOwned::to_owned)
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_cache_cluster_scales_promotes_and_restarts_under_load() {
    let _turn = turn();
    let machine = Machine::find();
    let endpoint = endpoints::service("dax", 8111);
    wait_for("a primary", LIMIT, primary);
    let mut load = Load::start(&endpoint);
    load.undisturbed("killing the primary");

    let killed = primary().unwrap();
    let container = wait_for("a ready primary", LIMIT, || ready_container(&killed));
    match &machine {
        Some(machine) => machine.kill_pods(std::slice::from_ref(&killed)),
        None => {
            run(&mut kubectl(&["delete", "pod", &killed, "--force"]));
        }
    }
    wait_for("a promotion", LIMIT, || primary().filter(|now| *now != killed));
    let event = wait_for("an Event", LIMIT, || {
        let events = get(&["events", "--field-selector=reason=PrimaryChanged"]);
        let mut notes = events["items"].as_array().unwrap().iter();
        let note = format!("it was {killed}");
        let said = |event: &&serde_json::Value| {
            event["message"].as_str().is_some_and(|message| message.contains(&note))
        };
        notes.find(said).cloned()
    });
    assert_eq!(event["type"], "Normal");
    // Until the kubelet notices the kill, the StatefulSet counts the pod as ready.
    wait_for("a restart", LIMIT, || ready_container(&killed).filter(|now| *now != container));
    settled(3);
    // Requests to the killed node are lost. Then the clients go on.
    load.recovered("scaling to two");
    let shrinkage = Undo::new(|| scale(3));
    scale(2);
    load.undisturbed("restarting");
    run(&mut kubectl(&["rollout", "restart", "statefulset", "default-dax"]));
    settled(2);
    load.undisturbed("scaling to one");
    scale(1);
    load.undisturbed("scaling to three");
    drop(shrinkage);
    load.undisturbed("end of it");
    load.end();
    healthy();
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_dax_client_keeps_its_attribute_lists_when_all_cache_pods_are_deleted() {
    let _turn = turn();
    assert!(!has_claims("default"));
    let endpoint = endpoints::service("dax", 8111);
    let mut client = Script::start("cache_lists.py", &[], &endpoint);
    assert_eq!(client.read_line(), "written\n");
    let before = cache_pods("metadata.uid");
    run(&mut kubectl(&["delete", "pods", CACHE_PODS, "--now", "--wait=false"]));
    wait_for("three new cache nodes", LIMIT, || {
        let pods = cache_pods("metadata.uid");
        let is_ready = |ordinal| ready_container(&format!("default-dax-{ordinal}")).is_some();
        (pods.len() == 3 && pods.is_disjoint(&before) && (0..3).all(is_ready)).then_some(())
    });
    client.write_line("deleted");
    assert!(client.succeeds(), "the client cannot write: see above");
    healthy();
}

/// The values of one field of the cache's pods.
fn cache_pods(field: &str) -> BTreeSet<String> {
    let output = format!("--output=jsonpath={{.items[*].{field}}}");
    let values = run(&mut kubectl(&["get", "pods", CACHE_PODS, &output]));
    values.split_whitespace().map(str::to_owned).collect()
}

/// With one cache node on a local volume, every call failed until its machine was uncordoned.
#[test]
#[ignore = "cargo xtask test --long"]
fn a_drain_of_each_machine_fails_no_call_through_the_default_cache() {
    let _turn = turn();
    // The tests' object store would lose its files.
    let ours = "--pod-selector=app.kubernetes.io/component in (dax-proxy,storage-node,operator)";
    let endpoint = endpoints::service("dax", 8111);
    let mut load = Load::without_retries(&endpoint);
    load.undisturbed("the first drain");
    for machine in WORKERS {
        let cordon = Undo::new(|| drop(run(&mut kubectl(&["uncordon", machine]))));
        run(&mut kubectl(&["drain", machine, ours, "--delete-emptydir-data", "--timeout=180s"]));
        settled(3);
        let machines = cache_pods("spec.nodeName");
        assert!(machines.len() == 2 && !machines.contains(machine), "{machines:?}");
        load.undisturbed(&format!("the return of {machine}"));
        drop(cordon);
        healthy();
        load.undisturbed(&format!("what follows {machine}"));
    }
    load.end();
}
