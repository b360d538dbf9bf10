//! Clusters with more nodes than a group has voters. They form, and dead nodes stop no more groups than they must.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};
use stator_tests::node_processes::NodeProcesses;
use tokio::time::{Instant, sleep};

use super::{START_LIMIT, alone, create_table, start};

/// New nodes form a cluster within seconds. The test allows more for a loaded machine.
const FORMED_LIMIT: Duration = Duration::from_secs(30);
/// Each table has four partitions, so that together they have some in every group.
const TABLES: [&str; 3] = ["one", "two", "three"];
const KEYS: usize = 16;

async fn status(cluster: &NodeProcesses, number: usize) -> Value {
    let admin = cluster.admin(number);
    admin.admin(http::Method::GET, "/v1/cluster").await.unwrap()
}

/// The groups that have a leader among the nodes `alive`, and those that can have one there.
fn leaders(status: &Value, alive: &[usize]) -> (BTreeSet<u64>, BTreeSet<u64>) {
    let names: Vec<String> = alive.iter().map(|node| format!("node-{node}")).collect();
    let is_alive = |name: &Value| names.iter().any(|alive| name == alive);
    let (mut led, mut can_be_led) = (BTreeSet::new(), BTreeSet::new());
    for group in status["groups"].as_array().unwrap() {
        let id = group["groupId"].as_u64().unwrap();
        if is_alive(&group["leader"]) {
            led.insert(id);
        }
        let voters = group["voters"].as_array().unwrap();
        assert_eq!(voters.len(), 3, "{group}");
        if voters.iter().filter(|voter| is_alive(&voter["name"])).count() >= 2 {
            can_be_led.insert(id);
        }
    }
    (led, can_be_led)
}

/// Waits until each node of `alive` says that every group with a majority of its voters there has a leader. Gives the groups
/// without a leader.
async fn every_possible_leader(cluster: &NodeProcesses, alive: &[usize]) -> BTreeSet<u64> {
    let start = Instant::now();
    loop {
        let mut seen = Vec::new();
        for number in alive {
            seen.push(leaders(&status(cluster, *number).await, alive));
        }
        if seen.iter().all(|(led, can_be_led)| led == can_be_led) {
            let all: BTreeSet<u64> = (0..=cluster.count() as u64 * 2).collect();
            return all.difference(&seen[0].0).copied().collect();
        }
        assert!(start.elapsed() < START_LIMIT, "groups without leaders: {seen:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

async fn formed(folder: &std::path::Path, count: usize) -> NodeProcesses {
    let began = Instant::now();
    let cluster = start(folder, count).await;
    let took = began.elapsed();
    println!("{count} nodes were ready after {took:?}");
    assert!(took < FORMED_LIMIT, "{count} nodes took {took:?}");
    let all: Vec<usize> = (0..count).collect();
    assert_eq!(every_possible_leader(&cluster, &all).await, BTreeSet::new());
    cluster
}

fn add(table: &str, key: usize) -> Value {
    json!({
        "TableName": table,
        "Key": {"pk": {"S": format!("k{key}")}},
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    })
}

/// Adds 1 to every key of every table, and gives the keys for which that worked.
async fn count_up(client: &Client) -> BTreeSet<(&'static str, usize)> {
    let keys = TABLES.iter().flat_map(|table| (0..KEYS).map(move |key| (*table, key)));
    let counted = keys.map(|(table, key)| async move {
        let answer = client.call("UpdateItem", &add(table, key)).await;
        matches!(answer, Answer::Ok(_)).then_some((table, key))
    });
    join_all(counted).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn seven_nodes_form_a_cluster_and_each_takes_every_request() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let cluster = formed(folder.path(), 7).await;
    // The node that makes the table has no vote in the group of the catalog. All others know the table at once.
    let last = cluster.client(6);
    let definition = json!({
        "TableName": TABLES[0],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    assert!(matches!(last.call("CreateTable", &definition).await, Answer::Ok(_)));
    for writer in 0..cluster.count() {
        let reader = (writer + 1) % cluster.count();
        for key in 0..KEYS {
            let item = json!({"pk": {"S": format!("k{key}")}, "by": {"N": writer.to_string()}});
            let put = json!({"TableName": TABLES[0], "Item": item});
            let put = cluster.client(writer).call("PutItem", &put).await;
            assert!(matches!(put, Answer::Ok(_)), "key {key} on node {writer}: {put:?}");
            let get = json!({
                "TableName": TABLES[0], "Key": {"pk": item["pk"]}, "ConsistentRead": true,
            });
            let got = cluster.client(reader).call("GetItem", &get).await;
            let Answer::Ok(got) = got else {
                panic!("key {key} on node {reader}: {got:?}");
            };
            assert_eq!(got["Item"], item, "key {key} on node {reader}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn five_nodes_lose_one_without_harm_and_two_without_losing_more_than_they_must() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = formed(folder.path(), 5).await;
    for table in TABLES {
        create_table(&cluster, table).await;
    }
    let everything = count_up(&cluster.client(4)).await;
    assert_eq!(everything.len(), TABLES.len() * KEYS);

    // Nodes 0, 1 and 2 are the voters in the group of the catalog.
    cluster.kill(1).unwrap();
    let left = [0, 2, 3, 4];
    assert_eq!(every_possible_leader(&cluster, &left).await, BTreeSet::new());
    for number in left {
        let served = count_up(&cluster.client(number)).await;
        assert_eq!(served, everything, "through node {number} after one death");
    }

    cluster.kill(2).unwrap();
    let left = [0, 3, 4];
    let lost = every_possible_leader(&cluster, &left).await;
    println!("without leaders after two deaths: {lost:?}");
    assert!(lost.contains(&0) && lost.len() < 6, "{lost:?}");
    let served = count_up(&cluster.client(0)).await;
    assert!(!served.is_empty() && served.len() < everything.len());
    for number in [3, 4] {
        assert_eq!(count_up(&cluster.client(number)).await, served, "through node {number}");
    }
    // A node starts although the group of the catalog has no leader.
    cluster.kill(4).unwrap();
    cluster.start_node(4).unwrap();
    cluster.wait_ready(4, START_LIMIT).await.unwrap();
    assert_eq!(every_possible_leader(&cluster, &left).await, lost);
    assert_eq!(count_up(&cluster.client(4)).await, served, "after a restart");

    cluster.start_node(2).unwrap();
    cluster.wait_ready(2, START_LIMIT).await.unwrap();
    let left = [0, 2, 3, 4];
    assert_eq!(every_possible_leader(&cluster, &left).await, BTreeSet::new());
    create_table(&cluster, "after").await;
    for number in left {
        assert_eq!(count_up(&cluster.client(number)).await, everything, "through node {number}");
    }
    cluster.start_node(1).unwrap();
    cluster.wait_ready(1, START_LIMIT).await.unwrap();
    assert_eq!(count_up(&cluster.client(1)).await, everything);
}
