//! Transactions beside single writes while nodes are killed.

use std::time::Duration;

use serde_json::{Value, json};
use stator_kit::task::TaskOwner;
use stator_tests::client::{Answer, Client};
use stator_tests::list_append;
use stator_tests::list_workload::{ListWorkload, Options};

use super::faults::busiest_leader;
use super::{START_LIMIT, alone, create_table, start};

/// Stator promises 5 s after a kill. The test allows more, because the clients run on the same two loaded processors.
const RESUME_LIMIT: Duration = Duration::from_secs(25);
const SOME_TRANSACTIONS: u64 = 40;

/// Leaders are killed, and coordinators with them. Transactions stay serializable and complete, and each key linearizable.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn histories_of_transactions_are_serializable_while_leaders_are_killed() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "lists").await;
    let workload = ListWorkload::start(&Options {
        endpoints: (0..cluster.count()).map(|number| cluster.client(number)).collect(),
        table: "lists".to_owned(),
        workers: 6,
        seed: 7,
    });
    let resumes = async |after: &str| {
        let resumed = workload.wait_for_transactions(SOME_TRANSACTIONS, START_LIMIT).await;
        assert!(resumed, "transactions do not go on after {after}");
    };
    resumes("the start").await;
    for round in 0..3 {
        let leader = busiest_leader(&cluster).await;
        cluster.kill(leader).unwrap();
        resumes(&format!("kill {round} of node {leader}")).await;
        cluster.start_node(leader).unwrap();
        cluster.wait_ready(leader, START_LIMIT).await.unwrap();
    }
    resumes("the last restart").await;
    let transactions = workload.transactions();
    let history = workload.stop(START_LIMIT).await.unwrap();
    println!("{} operations, {transactions} write transactions", history.len());
    list_append::check(&history).unwrap();
}

/// How many keys each transaction has. They are spread over all partitions and groups.
const KEYS: usize = 12;
/// How long the items of a transaction stay locked after its coordinator has died, at the most (ADR 0016).
const UNLOCKED_LIMIT: Duration = Duration::from_secs(5);

fn key(number: usize) -> Value {
    json!({"pk": {"S": format!("k{number}")}})
}

fn add(number: usize, attribute: &str) -> Value {
    json!({
        "TableName": "counts",
        "Key": key(number),
        "UpdateExpression": format!("ADD {attribute} :one"),
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    })
}

async fn count(client: &Client, number: usize) -> u64 {
    let get = json!({"TableName": "counts", "Key": key(number), "ConsistentRead": true});
    let answer = client.call_until_ok("GetItem", &get, START_LIMIT).await;
    let answer = answer.unwrap();
    let text = answer["Item"]["n"]["N"].as_str().unwrap_or("0");
    text.parse().unwrap()
}

/// Coordinators are killed while their transactions are between prepare and commit. No transaction is done by half, and each
/// key can be written again soon.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_killed_coordinator_leaves_nothing_half_done_and_nothing_locked() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "counts").await;
    let actions: Vec<Value> = (0..KEYS).map(|number| json!({"Update": add(number, "n")})).collect();
    let transaction = json!({"TransactItems": actions});
    let owner = TaskOwner::new("transactions");
    let (mut acknowledged, mut unknown) = (0, 0);
    for round in 0..4 {
        let leader = busiest_leader(&cluster).await;
        let client = cluster.client(leader);
        // They run one after another, since all have the same keys.
        let running = owner.spawn_with_result("transactions", {
            let (client, transaction) = (client.clone(), transaction.clone());
            async move {
                let mut done = 0;
                loop {
                    match client.call("TransactWriteItems", &transaction).await {
                        Answer::Ok(_) => done += 1,
                        Answer::Refused { .. } => {}
                        _ => return done,
                    }
                }
            }
        });
        tokio::time::sleep(Duration::from_millis(150 + 37 * round)).await;
        cluster.kill(leader).unwrap();
        let killed = tokio::time::Instant::now();
        acknowledged += running.await.unwrap();
        unknown += 1;
        let other = cluster.client((leader + 1) % cluster.count());
        let other = &other;
        let writes = (0..KEYS).map(|number| async move {
            let write = add(number, "m");
            let written = other.call_until_ok("UpdateItem", &write, START_LIMIT);
            written.await.unwrap();
            killed.elapsed()
        });
        let writes = futures::future::join_all(writes).await;
        let longest = writes.into_iter().max().unwrap();
        println!("all keys were written {longest:?} after kill {round}");
        assert!(longest < UNLOCKED_LIMIT, "a key stayed locked for {longest:?}");
        let counts: Vec<u64> = {
            let mut counts = Vec::new();
            for number in 0..KEYS {
                counts.push(count(other, number).await);
            }
            counts
        };
        assert!(counts.iter().all(|count| *count == counts[0]), "half-done: {counts:?}");
        assert!(
            (acknowledged..=acknowledged + unknown).contains(&counts[0]),
            "{acknowledged} acknowledged, {unknown} unknown: {counts:?}"
        );
        cluster.start_node(leader).unwrap();
        cluster.wait_ready(leader, START_LIMIT).await.unwrap();
    }
}

/// A token holds for ten minutes, also after another node has become the leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_remembered_over_a_change_of_leaders() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "counts").await;
    let transaction = |attribute: &str| {
        let actions: Vec<Value> =
            (0..KEYS).map(|number| json!({"Update": add(number, attribute)})).collect();
        json!({"TransactItems": actions, "ClientRequestToken": "once"})
    };
    let leader = busiest_leader(&cluster).await;
    cluster
        .client(leader)
        .call_until_ok("TransactWriteItems", &transaction("n"), START_LIMIT)
        .await
        .unwrap();
    cluster.kill(leader).unwrap();
    let other = cluster.client((leader + 1) % cluster.count());
    other.call_until_ok("TransactWriteItems", &transaction("n"), RESUME_LIMIT).await.unwrap();
    for number in 0..KEYS {
        assert_eq!(count(&other, number).await, 1);
    }
    let (status, body) =
        other.send_bytes("TransactWriteItems", transaction("m").to_string().into()).await.unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    let name = body["__type"].as_str().unwrap();
    assert!(status == 400 && name.ends_with("#IdempotentParameterMismatchException"), "{body}");
}
