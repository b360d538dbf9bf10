//! Invariant 15 on a real node. It fails on a node without admission control, which refuses nothing.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use stator_tests::client::{Answer, Client};
use stator_tests::node_processes::{NodeProcesses, program};
use tokio::time::{sleep, timeout};

use super::{START_LIMIT, alone, create_table};

/// Each reads all items, so together they ask for many seconds of work.
const CLIENTS: usize = 500;
const ITEMS: usize = 3_000;
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Counts {
    answered: AtomicU64,
    refused: AtomicU64,
    lost: AtomicU64,
}

fn scan() -> Value {
    json!({
        "TableName": "loud",
        "FilterExpression": "contains(pk, :text)",
        "ExpressionAttributeValues": {":text": {"S": "none"}},
    })
}

async fn scan_for_ever(client: &Client, counts: &Counts) {
    loop {
        let count = match timeout(TIMEOUT, client.call("Scan", &scan())).await {
            Ok(Answer::Ok(_)) => &counts.answered,
            Ok(Answer::Refused { code, .. }) => {
                assert_eq!(code, "ThrottlingException");
                sleep(TIMEOUT / 2).await;
                &counts.refused
            }
            Ok(Answer::NotSent | Answer::Unknown { .. }) | Err(_) => &counts.lost,
        };
        count.fetch_add(1, Relaxed);
    }
}

/// Waits until the status reports the overload. Then checks that most admitted requests are answered, and all of another table.
async fn observe(cluster: &NodeProcesses, counts: &Counts) {
    let (client, admin) = (cluster.client(0), cluster.admin(0));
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
    let (answered, lost) = (counts.answered.load(Relaxed), counts.lost.load(Relaxed));
    while counts.answered.load(Relaxed) < answered + 50 {
        let put = json!({"TableName": "quiet", "Item": {"pk": {"S": format!("{counts:?}")}}});
        let answer = client.call("PutItem", &put).await;
        assert!(matches!(answer, Answer::Ok(_)), "{answer:?}");
    }
    assert!(counts.lost.load(Relaxed) - lost < 50, "{counts:?}, of which {lost} were lost before");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --extended"]
async fn goodput_survives_an_overload_and_returns() {
    let _alone = alone().await;
    stator_kit::descriptors::raise_limit();
    let (folder, node) = (tempfile::tempdir().unwrap(), program("storage-node").unwrap());
    let variables = vec![("TOKIO_WORKER_THREADS", "1".to_owned())];
    let cluster = NodeProcesses::start_with(folder.path(), 1, node, variables).unwrap();
    cluster.wait_ready(0, START_LIMIT).await.unwrap();
    create_table(&cluster, "loud").await;
    create_table(&cluster, "quiet").await;
    let (client, counts) = (cluster.client(0), Counts::default());
    for first in (0..ITEMS).step_by(25) {
        let put =
            |number: usize| json!({"PutRequest": {"Item": {"pk": {"S": number.to_string()}}}});
        let batch = json!({"RequestItems": {"loud": Vec::from_iter((first..first + 25).map(put))}});
        client.call_until_ok("BatchWriteItem", &batch, START_LIMIT).await.unwrap();
    }

    tokio::select! {
        _ = join_all((0..CLIENTS).map(|_| scan_for_ever(&client, &counts))) => unreachable!(),
        observed = timeout(START_LIMIT, observe(&cluster, &counts)) => {
            assert!(observed.is_ok(), "{counts:?}");
        }
    }

    client.call_until_ok("Scan", &scan(), START_LIMIT).await.unwrap();
    for _ in 0..10 {
        let answer = client.call("Scan", &scan()).await;
        assert!(matches!(answer, Answer::Ok(_)), "after the overload: {answer:?}");
    }
}
