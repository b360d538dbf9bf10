//! The format level of the data directories of `storage-node dev`.

use std::path::Path;

use serde_json::json;
use stator_formats::FormatLevel;
use stator_storage_node::node::Node;

use crate::formats::{dev_of_release, raise_by_command, seams};
use crate::harness::{Client, Process, dev, eventually};

/// The level that a volume demands of its program, as `docs/internals/formats.md` has it.
pub(crate) fn volume_level(volume: &Path) -> u8 {
    std::fs::read(volume.join("identity")).unwrap()[8]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_directory_begins_with_the_newest_level_and_older_programs_refuse_it() {
    let (dir, mut node, client) = dev().await;
    assert_eq!(volume_level(dir.path()), FormatLevel::NEWEST.number());
    let status = client.admin(node.api, "GET", "/v1/cluster").await.unwrap();
    assert_eq!(status["formatLevel"], FormatLevel::NEWEST.number());
    assert!(node.terminate());

    let older = dev_of_release(dir.path().to_owned(), FormatLevel::FIRST);
    let refused = Node::start(older, seams()).await.err().unwrap().to_string();
    assert!(refused.contains("the volume is at format level 5"), "{refused}");
    node.start();
    node.wait_ready(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_raises_the_tables_of_every_region() {
    let dir = tempfile::tempdir().unwrap();
    let level_of = |region: &str| volume_level(&dir.path().join("regions").join(region));
    let older = dev_of_release(dir.path().to_owned(), FormatLevel::FIRST);
    let older = Node::start(older, seams()).await.unwrap();
    eventually("ready", || async { older.readiness().is_ready() }).await;
    let port = older.addresses().api.unwrap().port();
    for region in ["us-east-1", "eu-west-1", "ap-south-1"] {
        Client::signed_for(region).create_table(port, region).await;
    }
    older.shutdown().await;

    let client = Client::signed();
    let node = Process::dev(dir.path());
    node.wait_ready(&client).await;
    let tables = async |region: &str| {
        let client = Client::signed_for(region);
        client.call(node.api, "ListTables", json!({})).await["TableNames"].take()
    };
    assert_eq!(tables("eu-west-1").await, json!(["eu-west-1"]));
    // A new Region must not keep the older program from the directory.
    assert_eq!(tables("sa-east-1").await, json!([]));
    let levels = [volume_level(dir.path()), level_of("eu-west-1"), level_of("sa-east-1")];
    assert_eq!(levels, [1, 1, 1]);

    let (raised, said) = raise_by_command(node.api, &[]);
    assert!(raised && said.contains("writes formats of level 5"), "{said}");
    let levels = [volume_level(dir.path()), level_of("eu-west-1"), level_of("sa-east-1")];
    assert_eq!(levels, [5, 5, 5]);
    // Nobody has used this Region since the node started.
    assert_eq!(level_of("ap-south-1"), 1);
    assert_eq!(tables("ap-south-1").await, json!(["ap-south-1"]));
    assert_eq!(level_of("ap-south-1"), 5);
    assert_eq!(tables("us-east-1").await, json!(["us-east-1"]));
}
