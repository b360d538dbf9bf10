//! A node and a cache with 512 MiB live and serve small requests, while some clients ask for 16 MB and never read, and others send
//! 10 MB each.
//!
//! `STATOR_MEMORY_CLIENTS=200` runs 200 and 64 of them.

mod limit;
mod requests;

use std::cell::Cell;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use stator_tests::client::{Answer, Client, get};
use stator_tests::node_processes::{NodeProcesses, root_key};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::{Instant, sleep, timeout};

use self::limit::{LIMIT_BYTES, Limit, peak_bytes};
use self::requests::{Protocol, READ_ITEMS, READ_PREFIXES, TABLE, VALUE_BYTES, WRITTEN_ITEMS};
use super::{START_LIMIT, alone, create_table, start};

const NODE_BUDGET_BYTES: u64 = 128 << 20;
const CACHE_BUDGET_BYTES: u64 = 80 << 20;

/// The unread answers of this many clients exceed the memory limit.
const CLIENTS: usize = 36;
/// Clients of the ops port that never read.
const SCRAPERS: usize = 8;

/// For all large writes, with their retries, on a loaded machine.
const WRITE_LIMIT: Duration = Duration::from_secs(400);

fn clients() -> Option<usize> {
    std::env::var("STATOR_MEMORY_CLIENTS").ok().map(|text| text.parse().unwrap())
}

/// The process that the clients call.
struct Target {
    client: Client,
    /// The admin port of a node, which gets every second large request.
    admin: Option<Client>,
    pid: u32,
    ops: String,
    metric_prefix: &'static str,
    protocols: &'static [Protocol],
}

#[derive(Default)]
struct Small {
    served: usize,
    retries: usize,
    longest: Duration,
}

impl Target {
    async fn metric(&self, name: &str) -> u64 {
        let (_, text) = get(&format!("http://{}/metrics", self.ops)).await.unwrap();
        let name = format!("{}_{name} ", self.metric_prefix);
        text.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
    }

    fn protocol(&self, client: usize) -> Protocol {
        self.protocols[client % self.protocols.len()]
    }

    fn port(&self, client: usize) -> &Client {
        self.admin.as_ref().filter(|_| client % 2 == 1).unwrap_or(&self.client)
    }

    async fn write_with_retries(&self, client: usize, prefix: &str, count: usize) {
        while !requests::write(self.port(client), self.protocol(client), prefix, count).await {
            sleep(Duration::from_secs(2)).await;
        }
    }

    /// Writes and reads a small item until `done`. None of these requests may be refused. On a loaded machine one may time out
    /// behind large writes in the log, and gets three attempts, as from an SDK.
    async fn ask_small(&self, done: &Cell<bool>) -> Small {
        let key = json!({"pk": {"S": "small"}});
        let mut small = Small::default();
        while !done.get() {
            for (operation, member) in [("PutItem", "Item"), ("GetItem", "Key")] {
                let (request, started) = (json!({"TableName": TABLE, member: key}), Instant::now());
                for attempt in 1.. {
                    match self.client.call(operation, &request).await {
                        Answer::Ok(_) => break,
                        Answer::Unknown { .. } if attempt < 3 => small.retries += 1,
                        answer => panic!("{operation}: {answer:?}, {:?}", peak_bytes(self.pid)),
                    }
                }
                small.served += 1;
                small.longest = small.longest.max(started.elapsed());
            }
            sleep(Duration::from_millis(100)).await;
        }
        small
    }

    async fn overload(&self, budget_bytes: u64) {
        let readers = clients().unwrap_or(CLIENTS);
        let writers = clients().map_or(4, |readers| readers * 64 / 200);
        for (prefix, count) in READ_PREFIXES {
            let written = self.write_with_retries(0, prefix, count);
            timeout(START_LIMIT, written).await.unwrap();
        }
        let ask = |number| requests::ask_and_never_read(self.port(number), self.protocol(number));
        let stalled = join_all((0..readers).map(ask)).await;
        let scrapers =
            join_all((0..SCRAPERS).map(|_| requests::scrape_and_never_read(&self.ops))).await;
        let done = Cell::new(false);
        let large = async {
            let write = |number| async move {
                let prefix = format!("writer {number}");
                self.write_with_retries(number, &prefix, WRITTEN_ITEMS).await;
            };
            timeout(WRITE_LIMIT, join_all((0..writers).map(write))).await.unwrap();
            // The clients that never read are still connected, and must lose their memory all the same.
            let deadline = Instant::now() + START_LIMIT;
            while self.metric("memory_used_bytes").await > 1 << 20 {
                assert!(Instant::now() < deadline, "memory stays reserved");
                sleep(Duration::from_millis(500)).await;
            }
            done.set(true);
        };
        let ((), Small { served, retries, longest }) = tokio::join!(large, self.ask_small(&done));
        drop((stalled, scrapers));

        let read = self.client.send_bytes("BatchGetItem", requests::batch_get()).await.unwrap();
        assert!(read.0 == 200 && read.1.len() > READ_ITEMS * VALUE_BYTES, "{}", read.0);
        let peak = peak_bytes(self.pid).unwrap();
        println!("peak {} MiB", peak >> 20);
        println!("{served} small requests with {retries} retries, the longest in {longest:?}");
        assert!(peak < LIMIT_BYTES);
        assert_eq!(self.metric("memory_limit_bytes").await, budget_bytes);
        for counter in ["memory_waits_total", "memory_refusals_total", "slow_connections_total"] {
            assert_ne!(self.metric(counter).await, 0, "{counter}");
        }
    }
}

async fn overload_nodes(count: usize) {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let limits: Vec<_> = (0..count).map(|number| Limit::new(&format!("node-{number}"))).collect();
    let mut cluster = NodeProcesses::start(folder.path(), count).unwrap();
    for (number, limit) in limits.iter().enumerate() {
        cluster.wait_ready(number, START_LIMIT).await.unwrap();
        cluster.terminate(number, START_LIMIT).await.unwrap();
        cluster.use_program(&limit.script(folder.path(), "storage-node", NODE_BUDGET_BYTES));
        cluster.start_node(number).unwrap();
        cluster.wait_ready(number, START_LIMIT).await.unwrap();
    }
    create_table(&cluster, TABLE).await;
    let target = Target {
        client: cluster.client(0),
        admin: Some(Client::new(cluster.admin(0).endpoint(), Some(root_key()))),
        pid: cluster.pid(0).unwrap(),
        ops: cluster.ops_address(0),
        metric_prefix: "stator_api",
        protocols: &[Protocol::Http],
    };
    target.overload(NODE_BUDGET_BYTES).await;
    for number in 1..count {
        let peak = peak_bytes(cluster.pid(number).unwrap()).unwrap();
        println!("node {number}: peak {} MiB", peak >> 20);
        assert!(peak < LIMIT_BYTES);
    }
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn a_node_lives_and_serves_the_others() {
    overload_nodes(1).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn three_nodes_live_and_serve_the_others() {
    overload_nodes(3).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn a_cache_lives_and_serves_the_others() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let limit = Limit::new("cache");
    let store = start(folder.path(), 1).await;
    create_table(&store, TABLE).await;
    let script = limit.script(folder.path(), "dax-proxy", CACHE_BUDGET_BYTES);
    let mut cache = tokio::process::Command::new(script)
        .args(["dev", "--listen", "127.0.0.1:0", "--ops-listen", "127.0.0.1:0"])
        .args(["--upstream", store.client(0).endpoint(), "--log-format", "json"])
        .env("AWS_ACCESS_KEY_ID", root_key().id)
        .env("AWS_SECRET_ACCESS_KEY", root_key().secret)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(cache.stderr.take().unwrap()).lines();
    let serving = loop {
        let line = timeout(START_LIMIT, log.next_line()).await.unwrap().unwrap().unwrap();
        if line.contains(r#""serving""#) {
            break line;
        }
    };
    drop(log);
    let address = |name: &str| {
        let (_, rest) = serving.split_once(&format!(r#""{name}":""#)).unwrap();
        rest.split('"').next().unwrap().to_owned()
    };
    let target = Target {
        client: Client::new(&format!("http://{}", address("clients")), Some(root_key())),
        admin: None,
        pid: cache.id().unwrap(),
        ops: address("ops"),
        metric_prefix: "stator_dax_client",
        protocols: &[Protocol::Http, Protocol::Native],
    };
    target.overload(CACHE_BUDGET_BYTES).await;
    cache.kill().await.unwrap();
}
