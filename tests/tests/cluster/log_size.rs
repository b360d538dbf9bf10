//! The Raft log stays within its bound however much is written, and a node that was away catches up.
//!
//! The tests overwrite a few items again and again. With `STATOR_LOG_WRITES`, they make that many writes of 1 KB. Without it,
//! they write large values, so that they reach the bound within seconds.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use stator_tests::load::{Load, http as requests};
use stator_tests::node_processes::{NodeProcesses, root_key};
use tokio::time::Instant;

use super::{START_LIMIT, alone, create_table, start};

const TABLE: &str = "overwritten";
const ITEMS: u64 = 1000;
const CONNECTIONS: usize = 32;
const ROUND: Duration = Duration::from_secs(5);

/// The bound in `docs/reference/limits.md`, which includes the segment that is made ahead.
const LOG_SIZE_MAX: u64 = 1 << 30;
/// The log when no node is away: 256 MiB are kept, 64 MiB may wait for the engine, and two segments are unfinished.
const LOG_SIZE_QUIET: u64 = 352 << 20;

#[derive(Clone, Copy)]
struct Amount {
    writes: u64,
    value_size: usize,
}

impl Amount {
    /// As `STATOR_LOG_WRITES` says, or 320 MB.
    fn from_environment() -> Self {
        let writes = std::env::var("STATOR_LOG_WRITES").ok();
        match writes.and_then(|writes| writes.parse().ok()) {
            Some(writes) => Self { writes, value_size: 1000 },
            None => Self { writes: 1600, value_size: 200_000 },
        }
    }
}

/// Overwrites the items through one node at least as often as `amount` says, and gives the number of writes.
fn overwrite(cluster: &NodeProcesses, through: usize, amount: Amount) -> u64 {
    let client = cluster.client(through);
    let endpoint = client.endpoint();
    // Each item gets both in turn, because a write that changes nothing is not logged.
    let values = ["x", "y"].map(|letter| letter.repeat(amount.value_size));
    let items = if amount.value_size > 10_000 { 64 } else { ITEMS };
    let mut written = 0;
    while written < amount.writes {
        // The requests are signed for each round, since a signature lasts 15 minutes.
        let writes = (0..items).flat_map(|item| values.iter().map(move |value| (item, value)));
        let requests = writes.map(|(item, value)| {
            let item = json!({"pk": {"S": format!("item-{item}")}, "value": {"S": value}});
            let body = json!({"TableName": TABLE, "Item": item});
            requests::request(endpoint, Some(&root_key()), "PutItem", &body).unwrap()
        });
        let load = Load {
            address: endpoint.strip_prefix("http://").unwrap().parse().unwrap(),
            opening: bytes::Bytes::new(),
            requests: requests.collect(),
            parser: requests::parse,
            connections: CONNECTIONS,
            duration: ROUND,
        };
        let measured = load.run().unwrap();
        assert!(measured.successes > 0, "{:?}", measured.first_failure);
        written += measured.successes;
    }
    written
}

fn log_size(volume: &Path) -> u64 {
    let files = std::fs::read_dir(volume.join("log")).unwrap();
    // The node may remove a segment meanwhile.
    let sizes = files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len()));
    sizes.sum()
}

/// Waits until a node has cut its log, which takes several steps.
async fn settled_log_size(cluster: &NodeProcesses, number: usize) -> u64 {
    let began = Instant::now();
    loop {
        let size = log_size(&cluster.volume(number));
        if size <= LOG_SIZE_QUIET || began.elapsed() > START_LIMIT {
            return size;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Ends a node with SIGKILL and gives the time from its start until it is ready.
async fn restart(cluster: &mut NodeProcesses, number: usize) -> Duration {
    cluster.kill(number).unwrap();
    let began = Instant::now();
    cluster.start_node(number).unwrap();
    cluster.wait_ready(number, START_LIMIT).await.unwrap();
    began.elapsed()
}

async fn print(cluster: &mut NodeProcesses, number: usize, written: u64) {
    let size = settled_log_size(cluster, number).await;
    let files = cluster.open_files(number).unwrap();
    let took = restart(cluster, number).await;
    println!(
        "after {written} writes node {number} has {} MiB of log and {files} open files, and starts in {} ms",
        size >> 20,
        took.as_millis()
    );
    assert!(size <= LOG_SIZE_QUIET, "{size} bytes of log");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn overwrites_of_a_few_items_leave_a_short_log_on_one_node() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 1).await;
    create_table(&cluster, TABLE).await;
    let amount = Amount::from_environment();
    let mut written = 0;
    for _ in 0..2 {
        written += overwrite(&cluster, 0, amount);
        print(&mut cluster, 0, written).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_paused_node_catches_up_under_load_and_logs_stay_within_their_bound() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, TABLE).await;
    let amount = Amount::from_environment();
    let mut written = overwrite(&cluster, 0, amount);
    cluster.signal(2, "STOP").unwrap();
    written += overwrite(&cluster, 0, amount);
    let most = (0..3).map(|number| log_size(&cluster.volume(number))).max();
    assert!(most <= Some(LOG_SIZE_MAX), "{most:?} bytes of log");
    cluster.signal(2, "CONT").unwrap();
    let returned = Instant::now();
    let some = Amount { writes: 1, ..amount };
    while !has_caught_up(&cluster).await {
        written += overwrite(&cluster, 0, some);
        assert!(returned.elapsed() < 5 * START_LIMIT, "it does not catch up");
    }
    println!(
        "a node that was paused for {} writes has them after {:?}; logs had up to {} MiB meanwhile",
        amount.writes,
        returned.elapsed(),
        most.unwrap_or(0) >> 20
    );
    for number in 0..3 {
        print(&mut cluster, number, written).await;
    }
}

/// Whether every group has all its members caught up.
async fn has_caught_up(cluster: &NodeProcesses) -> bool {
    let admin = cluster.admin(0);
    let status = admin.admin(http::Method::GET, "/v1/cluster").await;
    status.is_ok_and(|status| status["underReplicatedGroups"] == json!(0))
}
