//! Invariant 15 on a real node. It fails on a node without admission control, which refuses nothing.
//!
//! The result must not depend on what else the machine does. So a twin of the node, which is busy but not overloaded, gives the
//! capacity during the same seconds on the same processor. And rates, as well as the pauses of refused clients, count in a node's processor time.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};
use stator_tests::node_processes::{NodeProcesses, program};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{START_LIMIT, alone, create_table};

/// Each reads all items, so together they ask for many seconds of work.
const CLIENTS: usize = 500;
const ITEMS: usize = 3_000;
/// The answers from which a rate is computed.
const ANSWERS: u64 = 200;
const TIMEOUT: Duration = Duration::from_secs(2);
/// A refused client returns when the node has worked for two seconds. The load is then three to four times the capacity.
const BACKOFF_TICKS: u64 = 200;

#[derive(Debug, Default)]
struct Counts {
    answered: AtomicU64,
    refused: AtomicU64,
    lost: AtomicU64,
}

/// A node with one worker, the table `loud` with its items, and the table `quiet`.
struct Node {
    cluster: NodeProcesses,
    counts: Counts,
    /// The node's processor time, as last read.
    clock: watch::Sender<u64>,
    _folder: TempDir,
}

fn scan() -> Value {
    json!({
        "TableName": "loud",
        "FilterExpression": "contains(pk, :text)",
        "ExpressionAttributeValues": {":text": {"S": "none"}},
    })
}

/// Moves all threads of a process to the first processor that this test may use. Virtual processors differ in speed by a quarter.
fn pin(pid: u32) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let allowed = status.split_once("Cpus_allowed_list:").unwrap().1.trim_start();
    let first = allowed.split(|it: char| !it.is_ascii_digit()).next().unwrap();
    let arguments = ["--all-tasks", "--cpu-list", "--pid", first, &pid.to_string()];
    let pinned = Command::new("taskset").args(arguments).output().unwrap();
    assert!(pinned.status.success(), "{pinned:?}");
}

impl Node {
    async fn start() -> Self {
        let (folder, node) = (tempfile::tempdir().unwrap(), program("storage-node").unwrap());
        let variables = vec![("TOKIO_WORKER_THREADS", "1".to_owned())];
        let cluster = NodeProcesses::start_with(folder.path(), 1, node, variables).unwrap();
        cluster.wait_ready(0, START_LIMIT).await.unwrap();
        pin(cluster.pid(0).unwrap());
        create_table(&cluster, "loud").await;
        create_table(&cluster, "quiet").await;
        let client = cluster.client(0);
        let put = |pk: usize| json!({"PutRequest": {"Item": {"pk": {"S": pk.to_string()}}}});
        for first in (0..ITEMS).step_by(25) {
            let puts = Vec::from_iter((first..first + 25).map(put));
            let batch = json!({"RequestItems": {"loud": puts}});
            client.call_until_ok("BatchWriteItem", &batch, START_LIMIT).await.unwrap();
        }
        Self { cluster, counts: Counts::default(), clock: watch::Sender::new(0), _folder: folder }
    }

    /// Returns the processor time that the node has used, in clock ticks.
    fn ticks(&self) -> u64 {
        let path = format!("/proc/{}/stat", self.cluster.pid(0).unwrap());
        let stat = std::fs::read_to_string(path).unwrap();
        let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
        fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
    }

    /// Runs so many scanning clients. It never returns.
    async fn load(&self, clients: usize) {
        let client = self.cluster.client(0);
        let scanners = (0..clients).map(|_| self.scan_for_ever(&client));
        let clock = async {
            loop {
                self.clock.send_replace(self.ticks());
                sleep(TIMEOUT / 40).await;
            }
        };
        tokio::join!(join_all(scanners), clock);
    }

    async fn scan_for_ever(&self, client: &Client) {
        loop {
            let count = match timeout(TIMEOUT, client.call("Scan", &scan())).await {
                Ok(Answer::Ok(_)) => &self.counts.answered,
                Ok(Answer::Refused { code, .. }) => {
                    assert_eq!(code, "ThrottlingException");
                    let back = *self.clock.borrow() + BACKOFF_TICKS;
                    self.clock.subscribe().wait_for(|now| *now >= back).await.unwrap();
                    &self.counts.refused
                }
                Ok(Answer::NotSent | Answer::Unknown { .. }) | Err(_) => &self.counts.lost,
            };
            count.fetch_add(1, Relaxed);
        }
    }

    /// Waits for [`ANSWERS`] more answers, and returns how many that are for each tick. The worker is always busy meanwhile.
    async fn rate(&self) -> f64 {
        let answered = || self.counts.answered.load(Relaxed);
        let (first, began) = (answered(), self.ticks());
        while answered() < first + ANSWERS {
            let item = json!({"pk": {"S": format!("{:?}", self.counts)}});
            let put = json!({"TableName": "quiet", "Item": item});
            let answer = self.cluster.client(0).call("PutItem", &put).await;
            assert!(matches!(answer, Answer::Ok(_)), "{answer:?}");
            sleep(TIMEOUT / 20).await;
        }
        (answered() - first) as f64 / (self.ticks() - began) as f64
    }

    /// Waits until the status reports the overload, and the requests from before the limit have ended.
    async fn await_overload(&self) {
        let admin = self.cluster.admin(0);
        loop {
            let status = admin.admin(Method::GET, "/v1/cluster").await.unwrap_or_default();
            let findings = status["findings"].to_string();
            if findings.contains("table loud") && findings.contains("throttled for overload") {
                break;
            }
            sleep(TIMEOUT / 4).await;
        }
        // Requests that arrived before the limit worked may be lost (ADR 0066), and the status can report before their timeout.
        sleep(TIMEOUT).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn goodput_survives_an_overload_and_returns() {
    let _alone = alone().await;
    stator_kit::descriptors::raise_limit();
    let (node, twin) = tokio::join!(Node::start(), Node::start());
    let measure = async {
        node.await_overload().await;
        tokio::select! {
            () = twin.load(4) => unreachable!(),
            rates = async { tokio::join!(node.rate(), twin.rate()) } => rates,
        }
    };
    let rates = tokio::select! {
        () = node.load(CLIENTS) => unreachable!(),
        rates = timeout(2 * START_LIMIT, measure) => rates,
    };
    let is_near_capacity =
        rates.as_ref().is_ok_and(|(goodput, capacity)| *goodput >= 0.7 * capacity);
    assert!(is_near_capacity, "goodput and capacity are {rates:?}: {:?}", node.counts);

    let client = node.cluster.client(0);
    client.call_until_ok("Scan", &scan(), START_LIMIT).await.unwrap();
    for _ in 0..10 {
        let answer = client.call("Scan", &scan()).await;
        assert!(matches!(answer, Answer::Ok(_)), "after the overload: {answer:?}");
    }
}
