//! Identity: a wiped volume does not vote, and says why.

use std::time::Duration;

use serde_json::json;

use super::{START_LIMIT, alone, create_table, start};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test --long"]
async fn a_wiped_volume_does_not_vote_and_says_why() {
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), 3).await;
    create_table(&cluster, "kept").await;
    let put = json!({"TableName": "kept", "Item": {"pk": {"S": "a"}}});
    cluster.client(0).call_until_ok("PutItem", &put, START_LIMIT).await.unwrap();

    cluster.kill(2).unwrap();
    cluster.wipe(2).unwrap();
    cluster.start_node(2).unwrap();
    let reason = wait_for(&cluster.ops_address(2), "volume", false).await;
    assert!(reason.contains("volume"), "the reason must name the volume: {reason}");

    // The other two nodes still serve, and have everything.
    let read = json!({"TableName": "kept", "Key": {"pk": {"S": "a"}}, "ConsistentRead": true});
    let answer = cluster.client(0).call_until_ok("GetItem", &read, START_LIMIT).await.unwrap();
    assert_eq!(answer["Item"]["pk"]["S"], "a");

    // Now there is no majority. If the wiped node had a vote, writes would go on, and acknowledged data would be missing.
    cluster.kill(1).unwrap();
    let write = json!({"TableName": "kept", "Item": {"pk": {"S": "b"}}});
    let written = cluster.client(0).call_until_ok("PutItem", &write, Duration::from_secs(8)).await;
    assert!(written.is_err(), "a write was acknowledged by one of three volumes");
    // This node serves nothing that needs a majority, so load balancers must learn that it is not ready.
    let reason = wait_for(&cluster.ops_address(0), "no leader", true).await;
    assert!(reason.contains("no leader"), "{reason}");
    cluster.start_node(1).unwrap();
    cluster.client(0).call_until_ok("PutItem", &write, START_LIMIT).await.unwrap();
}

/// Waits until `/readyz` says that the node is not ready, for a reason that contains this word, and gives that answer. If it
/// never does, gives its last answer. Before, the node may say that it is ready only if it `was_ready`.
async fn wait_for(ops: &str, word: &str, was_ready: bool) -> String {
    let url = format!("http://{ops}/readyz");
    let mut last = String::new();
    for _ in 0..1200 {
        if let Ok((status, body)) = stator_tests::client::get(&url).await {
            assert!(was_ready || status != 200, "a node without a vote is ready");
            if status != 200 && body.contains(word) {
                return body;
            }
            last = format!("{status} {body}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    last
}
