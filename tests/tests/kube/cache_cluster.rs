//! A cache cluster is scaled, its primary is killed, and its nodes are restarted one by one. Meanwhile stock clients check
//! that no read is older than what was acknowledged before it (invariant 6).

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use super::clients;
use super::endpoints::{self, Endpoint};
use super::installation::{healthy, turn};
use super::kubectl::{get, kubectl, run, wait_for};
use super::machine::Machine;
use super::undo::Undo;

/// How long pods may take to start or end.
const LIMIT: Duration = Duration::from_secs(180);

/// The process with the clients.
struct Load {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Load {
    fn start(endpoint: &Endpoint) -> Self {
        let script = concat!(env!("STATOR_WORKSPACE"), "/tests/tests/kube/cache_cluster.py");
        let mut command = clients::client(clients::python(), endpoint);
        let mut child =
            command.arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines }
    }

    /// Tells the clients what happens next. They answer with their counts since the last time: `ERRORS READS WRITES`.
    fn phase(&mut self, name: &str) -> (u64, u64, u64) {
        use std::io::Write as _;
        let stdin = self.child.stdin.as_mut().unwrap();
        writeln!(stdin, "{name}").unwrap();
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        eprintln!("before {name}: {line}");
        let numbers: Vec<u64> = line
            .split_whitespace()
            .map(|number| number.parse().unwrap_or_else(|_| panic!("{line}")))
            .collect();
        (numbers[0], numbers[1], numbers[2])
    }

    /// Waits until the clients have read and written something, and checks that they met no error.
    fn undisturbed(&mut self, next: &str) {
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

    fn end(mut self) {
        self.phase("end");
        let ended = self.child.wait().unwrap();
        assert!(ended.success(), "an old value was read: see above");
    }
}

fn scale(replicas: u64) {
    let patch = format!("{{\"spec\": {{\"replicas\": {replicas}}}}}");
    run(&mut kubectl(&["patch", "daxcluster", "default", "--type=merge", "--patch", &patch]));
    settled(replicas);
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

fn primary() -> Option<String> {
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
    load.undisturbed("scaling to three");
    let growth = Undo::new(|| scale(1));
    scale(3);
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
    scale(2);
    load.undisturbed("restarting");
    run(&mut kubectl(&["rollout", "restart", "statefulset", "default-dax"]));
    settled(2);
    load.undisturbed("scaling to one");
    drop(growth);
    load.undisturbed("end of it");
    load.end();
    healthy();
}
