//! A workload runs while nodes are killed, paused and started again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures::future::{join_all, select_ok};
use serde_json::{Value, json};
use stator_tests::history::{self, Action, Failure, Recorded};
use stator_tests::node_processes::NodeProcesses;
use stator_tests::workload::{Options, Report, Workload};
use tokio::time::{Instant, sleep};

use super::{START_LIMIT, alone, create_table, start};

/// How long after a fault every partition must take writes again. Stator promises 2 s after a death, and 5 s after
/// other faults. The test allows more, because the
/// clients run on the same two loaded processors.
const RESUME_LIMIT: Duration = Duration::from_secs(20);
/// Items that are written to check it: enough to have some in every partition.
const PROBES: usize = 24;
const WORKERS: u32 = 8;
/// Writes between two faults, so that each fault hits a busy cluster.
const SOME_WRITES: u64 = 150;

pub(super) fn workload(cluster: &NodeProcesses, table: &str, seed: u64) -> Workload {
    Workload::start(&Options {
        endpoints: (0..cluster.count()).map(|number| cluster.client(number)).collect(),
        table: table.to_owned(),
        workers: WORKERS,
        seed,
        attempts: 1,
    })
}

/// Checks that every partition takes writes soon. Then waits until the workload has gone on for a while, however slow the
/// machine is.
pub(super) async fn resumes(cluster: &NodeProcesses, workload: &Workload, after: &str) {
    takes_writes(cluster, workload, after).await;
    let went_on = workload.wait_for_writes(SOME_WRITES, START_LIMIT).await;
    let failure = workload.last_failure();
    assert!(went_on.is_some(), "the workload does not go on after {after}: {failure}");
}

/// Returns how long it took until every partition had taken a write.
async fn takes_writes(cluster: &NodeProcesses, workload: &Workload, after: &str) -> Duration {
    let began = Instant::now();
    let clients: Vec<_> = (0..cluster.count()).map(|node| cluster.client(node)).collect();
    let clients = &clients;
    let probes = (0..PROBES).map(|number| async move {
        let item = json!({"pk": {"S": format!("probe-{number}")}});
        let put = json!({"TableName": workload.table(), "Item": item});
        // All nodes get the write at once, since some may be dead or paused.
        let written =
            clients.iter().map(|node| Box::pin(node.call_until_ok("PutItem", &put, RESUME_LIMIT)));
        tokio::time::timeout(RESUME_LIMIT, select_ok(written)).await.is_ok_and(|any| any.is_ok())
    });
    let taken = join_all(probes).await.into_iter().filter(|is_taken| *is_taken).count();
    assert!(
        taken == PROBES,
        "{taken} of {PROBES} items can be written after {after}; last failure: {}",
        workload.last_failure()
    );
    began.elapsed()
}

/// The node that leads most groups. Waits for one: on a busy machine, nodes may take too long to say what they lead.
pub(super) async fn busiest_leader(cluster: &NodeProcesses) -> usize {
    let start = Instant::now();
    while start.elapsed() < START_LIMIT {
        for number in 0..cluster.count() {
            let status = cluster.admin(number).admin(http::Method::GET, "/v1/cluster").await;
            if let Some(leader) = status.ok().and_then(|status| leader_of_most(&status)) {
                return leader;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("no node tells who leads");
}

/// The number of the node that leads most groups by this account; `None` if none leads any.
fn leader_of_most(status: &Value) -> Option<usize> {
    let mut led = BTreeMap::<usize, usize>::new();
    for group in status["groups"].as_array()? {
        let leader = group["leader"].as_str().and_then(|name| name.strip_prefix("node-"));
        if let Some(leader) = leader.and_then(|number| number.parse().ok()) {
            *led.entry(leader).or_default() += 1;
        }
    }
    led.into_iter().max_by_key(|(_, groups)| *groups).map(|(leader, _)| leader)
}

/// Reads every key of the history once more with strong reads, and checks the whole history.
async fn judge(cluster: &NodeProcesses, table: &str, report: Report) {
    judge_through(cluster, 0..cluster.count(), table, report).await;
}

/// The same for a cluster of which only these nodes are left.
pub(super) async fn judge_through(
    cluster: &NodeProcesses,
    nodes: Range<usize>,
    table: &str,
    mut report: Report,
) {
    let endpoints: Vec<_> = nodes.map(|number| cluster.client(number)).collect();
    let read = report.read_back(&endpoints, table, START_LIMIT).await;
    read.unwrap();
    println!(
        "{} operations, {} acknowledged writes, {} unknown, longest gap {:?}",
        report.history.len(),
        report.acknowledged_writes,
        report.unknown_writes,
        report.longest_write_gap
    );
    assert!(report.acknowledged_writes >= SOME_WRITES, "the workload hardly wrote");
    history::check(&report.history).unwrap();
}

/// `STATOR_KILLS` sets the number of kills.
#[tokio::test(flavor = "multi_thread")]
async fn leaders_are_killed_under_load_and_nothing_acknowledged_is_lost() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "history").await;
    let workload = workload(&cluster, "history", 1);
    resumes(&cluster, &workload, "the start").await;
    let kills = std::env::var("STATOR_KILLS").map_or(3, |kills| kills.parse().unwrap());
    let mut pauses = Vec::new();
    for round in 0..kills {
        let leader = busiest_leader(&cluster).await;
        cluster.kill(leader).unwrap();
        pauses.push(takes_writes(&cluster, &workload, "a kill").await);
        resumes(&cluster, &workload, &format!("kill {round} of node {leader}")).await;
        cluster.start_node(leader).unwrap();
        cluster.wait_ready(leader, START_LIMIT).await.unwrap();
        resumes(&cluster, &workload, &format!("restart {round} of node {leader}")).await;
    }
    pauses.sort();
    println!("from a kill until all partitions took writes again: {pauses:.2?}");
    judge(&cluster, "history", workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_neither_stops_writes_nor_answers_stale_reads() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 3).await;
    create_table(&cluster, "paused").await;
    let workload = workload(&cluster, "paused", 2);
    resumes(&cluster, &workload, "the start").await;
    for _ in 0..2 {
        let leader = busiest_leader(&cluster).await;
        cluster.signal(leader, "STOP").unwrap();
        resumes(&cluster, &workload, "a pause").await;
        cluster.signal(leader, "CONT").unwrap();
        resumes(&cluster, &workload, "the end of a pause").await;
    }
    judge(&cluster, "paused", workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_are_killed_at_once_and_come_back_with_everything() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "all").await;
    let workload = workload(&cluster, "all", 3);
    resumes(&cluster, &workload, "the start").await;
    for round in 0..2 {
        for number in 0..3 {
            cluster.kill(number).unwrap();
        }
        for number in 0..3 {
            cluster.start_node(number).unwrap();
        }
        resumes(&cluster, &workload, &format!("kill of all {round}")).await;
    }
    judge(&cluster, "all", workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_survives_kills_with_everything() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 1).await;
    create_table(&cluster, "single").await;
    let workload = workload(&cluster, "single", 4);
    resumes(&cluster, &workload, "the start").await;
    for round in 0..3 {
        cluster.kill(0).unwrap();
        cluster.start_node(0).unwrap();
        resumes(&cluster, &workload, &format!("kill {round}")).await;
    }
    judge(&cluster, "single", workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn a_terminated_node_hands_over_and_ends_cleanly() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "drain").await;
    let workload = workload(&cluster, "drain", 5);
    resumes(&cluster, &workload, "the start").await;
    for number in 0..3 {
        cluster.terminate(number, START_LIMIT).await.unwrap();
        resumes(&cluster, &workload, &format!("SIGTERM of node {number}")).await;
        cluster.start_node(number).unwrap();
        cluster.wait_ready(number, START_LIMIT).await.unwrap();
    }
    judge(&cluster, "drain", workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checker_that_is_lied_to_says_so() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1).await;
    create_table(&cluster, "lie").await;
    let workload = workload(&cluster, "lie", 6);
    resumes(&cluster, &workload, "the start").await;
    let mut history = workload.stop().await.history;
    // A write that the history does not have replaces an acknowledged value.
    let key = history.last().unwrap().key.clone();
    let item = json!({"pk": {"S": key}, "v": {"N": "-77"}});
    let put = json!({"TableName": "lie", "Item": item});
    cluster.client(0).call_until_ok("PutItem", &put, START_LIMIT).await.unwrap();
    let read = json!({"TableName": "lie", "Key": {"pk": {"S": key}}, "ConsistentRead": true});
    let answer = cluster.client(0).call_until_ok("GetItem", &read, START_LIMIT).await.unwrap();
    let value = answer["Item"]["v"]["N"].as_str().map(|text| text.parse().unwrap());
    let end = history.iter().filter_map(|recorded| recorded.answer).max().unwrap();
    history.push(Recorded {
        client: 99,
        key,
        call: end + 1,
        answer: Some(end + 2),
        action: Action::Read(value),
    });
    assert!(matches!(history::check(&history), Err(Failure::NotLinearizable { .. })));
}
