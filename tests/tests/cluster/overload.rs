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
/// The answers from which a rate is computed.
const ANSWERS: u64 = 100;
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

/// Returns the processor time that the node has used, in clock ticks.
fn ticks(cluster: &NodeProcesses) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", cluster.pid(0).unwrap())).unwrap();
    let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
    fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
}

/// Waits for [`ANSWERS`] more answers, and returns how many that are for each tick of the node's processor time.
/// The node's one worker is always busy meanwhile, so this is its rate, whatever else the machine does.
async fn rate(cluster: &NodeProcesses, counts: &Counts) -> f64 {
    let answered = counts.answered.load(Relaxed);
    let before = ticks(cluster);
    while counts.answered.load(Relaxed) < answered + ANSWERS {
        let put = json!({"TableName": "quiet", "Item": {"pk": {"S": format!("{counts:?}")}}});
        let answer = cluster.client(0).call("PutItem", &put).await;
        assert!(matches!(answer, Answer::Ok(_)), "{answer:?}");
        sleep(TIMEOUT / 20).await;
    }
    (counts.answered.load(Relaxed) - answered) as f64 / (ticks(cluster) - before) as f64
}

/// Waits until the status reports the overload, and then returns the rate.
async fn rate_in_overload(cluster: &NodeProcesses, counts: &Counts) -> f64 {
    let admin = cluster.admin(0);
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
    rate(cluster, counts).await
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

    let capacity = tokio::select! {
        _ = join_all((0..4).map(|_| scan_for_ever(&client, &counts))) => unreachable!(),
        capacity = rate(&cluster, &counts) => capacity,
    };
    let goodput = tokio::select! {
        _ = join_all((0..CLIENTS).map(|_| scan_for_ever(&client, &counts))) => unreachable!(),
        goodput = timeout(START_LIMIT, rate_in_overload(&cluster, &counts)) => goodput,
    };
    assert!(
        goodput.as_ref().is_ok_and(|it| *it >= 0.7 * capacity),
        "{goodput:?} of {capacity}: {counts:?}"
    );

    client.call_until_ok("Scan", &scan(), START_LIMIT).await.unwrap();
    for _ in 0..10 {
        let answer = client.call("Scan", &scan()).await;
        assert!(matches!(answer, Answer::Ok(_)), "after the overload: {answer:?}");
    }
}
