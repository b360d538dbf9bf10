//! Nodes join a cluster and leave it, while clients read and write.

use std::ops::Range;
use std::time::Duration;

use stator_tests::node_processes::NodeProcesses;
use tokio::time::Instant;

use super::faults::{busiest_leader, judge_through, resumes, workload};
use super::{START_LIMIT, alone, create_table, start};

/// Every group moves at most three times, and each move takes seconds. The test allows more for a loaded machine.
const SPREAD_LIMIT: Duration = Duration::from_secs(240);
const TABLE: &str = "members";

/// Waits until the nodes have spread the groups evenly.
async fn spread(cluster: &NodeProcesses, nodes: Range<usize>) {
    let start = Instant::now();
    cluster.wait_spread(&Vec::from_iter(nodes.clone()), SPREAD_LIMIT).await.unwrap();
    println!("the groups are spread over nodes {nodes:?} after {:?}", start.elapsed());
}

async fn join(cluster: &mut NodeProcesses, nodes: Range<usize>) {
    for number in nodes.clone() {
        cluster.start_node(number).unwrap();
    }
    for number in nodes {
        cluster.wait_ready(number, START_LIMIT).await.unwrap();
    }
}

/// Asks node `through` to remove a node.
async fn remove(cluster: &NodeProcesses, number: usize, through: usize) {
    let path = format!("/v1/nodes/node-{number}/remove");
    cluster.admin(through).admin(http::Method::POST, &path).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn a_cluster_grows_from_one_node_to_five_and_shrinks_to_three_under_load() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 1).await;
    cluster.add_nodes(4);
    create_table(&cluster, TABLE).await;
    let workload = workload(&cluster, TABLE, 7);
    resumes(&cluster, &workload, "the start").await;

    join(&mut cluster, 1..3).await;
    spread(&cluster, 0..3).await;
    resumes(&cluster, &workload, "the growth to three nodes").await;

    // A node dies while groups move, and comes back.
    join(&mut cluster, 3..5).await;
    let leader = busiest_leader(&cluster).await;
    cluster.kill(leader).unwrap();
    resumes(&cluster, &workload, &format!("the kill of node {leader}")).await;
    cluster.start_node(leader).unwrap();
    spread(&cluster, 0..5).await;
    resumes(&cluster, &workload, "the growth to five nodes").await;

    // The founder leaves, too.
    for number in 0..2 {
        remove(&cluster, number, 4).await;
    }
    spread(&cluster, 2..5).await;
    for number in 0..2 {
        cluster.kill(number).unwrap();
    }
    resumes(&cluster, &workload, "the removal of two nodes").await;

    // Any of the others can fail, so each group has whole copies.
    cluster.kill(2).unwrap();
    resumes(&cluster, &workload, "the kill of one of the last three").await;
    judge_through(&cluster, 3..5, TABLE, workload.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_single_node_hands_all_it_has_to_another_one_under_load() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 1).await;
    cluster.add_nodes(1);
    create_table(&cluster, TABLE).await;
    let workload = workload(&cluster, TABLE, 8);
    resumes(&cluster, &workload, "the start").await;
    join(&mut cluster, 1..2).await;
    remove(&cluster, 0, 1).await;
    spread(&cluster, 1..2).await;
    cluster.kill(0).unwrap();
    resumes(&cluster, &workload, "the removal of the first node").await;
    judge_through(&cluster, 1..2, TABLE, workload.stop().await).await;
}
