//! Damage in the files of real nodes is found, reported, and repaired from the other nodes.

use std::fs::{self, File};
use std::ops::Bound;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};
use stator_engine::{
    Direction, DiskEngine, Engine as _, EngineOptions, Journal, Keyspace, WriteBatch,
};
use stator_kit::task::blocking;

use crate::harness::{
    Client, Cluster, KEY_ID, PROGRAM, Process, SECRET, dev, eventually, loopback, pk,
};
use crate::lost_volume::Writers;

const ITEMS: usize = 50;
const TEXT_BYTES: usize = 4_000;

/// An item whose text no compression makes much smaller.
fn item(number: usize) -> Value {
    let words = (0..TEXT_BYTES / 16).map(|at| format!("{number} {at}"));
    let words = words.map(|word| format!("{:016x}", xxhash_rust::xxh3::xxh3_64(word.as_bytes())));
    json!({"pk": {"S": number.to_string()}, "text": {"S": words.collect::<String>()}})
}

/// Fills the table `kept`, and has all nodes write it to files: they do when they remove a table.
async fn fill(client: &Client, port: u16) {
    for table in ["kept", "passing"] {
        client.create_table(port, table).await;
    }
    for first in [0, ITEMS / 2] {
        let put = |number| json!({"PutRequest": {"Item": item(number)}});
        let puts: Vec<Value> = (first..first + ITEMS / 2).map(put).collect();
        let batch = json!({"RequestItems": {"kept": puts}});
        let answer = client.call(port, "BatchWriteItem", batch).await;
        assert_eq!(answer["UnprocessedItems"], json!({}));
    }
    client.put_item(port, "passing", &pk(0)).await;
    client.call(port, "DeleteTable", json!({"TableName": "passing"})).await;
}

async fn filled_cluster() -> (Cluster, Arc<Client>) {
    let (cluster, client) = Cluster::with_orders().await;
    fill(&client, cluster.nodes[0].api).await;
    (cluster, client)
}

/// The file of a volume that has the items, once the engine has listed it.
async fn file_of_items(volume: &Path) -> PathBuf {
    let find = || {
        let files = fs::read_dir(volume.join("engine/trees/items/tables")).unwrap();
        files.flatten().map(|entry| entry.path()).find(|path| {
            let list = volume.join(crate::incomplete_volume::marker(volume)).metadata();
            let (Ok(file), Ok(list)) = (path.metadata(), list) else { return false };
            let is_listed = list.modified().unwrap() >= file.modified().unwrap();
            is_listed && file.len() > (ITEMS * TEXT_BYTES / 4) as u64
        })
    };
    eventually("written to a file", || async { find().is_some() }).await;
    find().unwrap()
}

/// Flips a bit at the offset that follows from the length of the file.
fn flip(path: &Path, offset: fn(u64) -> u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let (offset, mut byte) = (offset(file.metadata().unwrap().len()), [0]);
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
}

/// Runs `storage-node scrub`. Returns whether it has ended well, and what it has said.
pub(crate) async fn scrub(admin_port: u16) -> (bool, String) {
    let mut command = Command::new(PROGRAM);
    command.args(["scrub", &format!("--admin=http://{}", loopback(admin_port))]).env_clear();
    command.envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
    let ended = blocking::spawn(move || command.output()).await.unwrap().unwrap();
    (ended.status.success(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
}

async fn shows(client: &Client, node: &Process, path: &str, part: &str) -> bool {
    client.get(node.ops, path).await.is_some_and(|(_, text)| text.contains(part))
}

/// Reads each item from the node's own replica, if it lets anybody read that.
async fn check_items(client: &Client, node: &Process) {
    for number in 0..ITEMS {
        let get = json!({"TableName": "kept", "Key": pk(number)});
        assert_eq!(client.call(node.api, "GetItem", get).await["Item"], item(number));
    }
}

/// Waits until node 2 has had so many volumes, and checks that all nodes have all items.
async fn wait_repaired(client: &Client, cluster: &Cluster, incarnation: u64) {
    eventually("a new node", || async {
        let node = cluster.seen(client, 0, "node-2").await;
        node["incarnation"] == incarnation && node["state"] == "Ready"
    })
    .await;
    cluster.wait_replicated(client, 0).await;
    let (is_whole, said) = scrub(cluster.nodes[0].admin).await;
    assert!(is_whole && said.contains("node-2: healthy"), "{said}");
    for (at, node) in cluster.nodes.iter().enumerate() {
        check_items(client, node).await;
        let seen = cluster.seen(client, 0, &format!("node-{at}")).await;
        assert_eq!(seen["incarnation"], if at == 2 { incarnation } else { 1 });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_flipped_bit_is_found_reported_and_repaired_while_clients_write() {
    let (cluster, client) = filled_cluster().await;
    let file = file_of_items(&cluster.data_dir(2)).await;
    check_items(&client, &cluster.nodes[2]).await;
    flip(&file, |length| length / 2);
    let writers = Writers::start(&client, [cluster.nodes[0].api, cluster.nodes[1].api]);

    let (is_whole, said) = scrub(cluster.nodes[0].admin).await;
    let found = format!("damaged: the file {} does not match its checksum", file.display());
    assert!(!is_whole && said.contains(&found) && said.contains("node-1: healthy"), "{said}");
    wait_repaired(&client, &cluster, 2).await;

    let node = &cluster.nodes[2];
    crate::lost_volume::check_counters(&client, node.api, &writers.stop().await).await;
    let scrub = cluster.seen(&client, 0, "node-2").await["scrub"].take();
    assert!(scrub["damage"].is_null() && scrub["repaired"]["kind"] == "File", "{scrub}");
    for metric in ["stator_scrub_damage_total{kind=\"file\"} 1\n", "stator_scrub_damaged 0\n"] {
        assert!(shows(&client, node, "/metrics", metric).await, "{metric}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_replica_that_differs_is_not_read_and_is_kept_until_the_others_are_whole() {
    let (mut cluster, client) = filled_cluster().await;
    file_of_items(&cluster.data_dir(2)).await;
    assert!(cluster.nodes[2].terminate());
    {
        let path = cluster.data_dir(2).join("engine");
        let engine = DiskEngine::open(&path, &EngineOptions::default(), Journal::Log).unwrap();
        let all = Bound::Unbounded;
        let mut rows = engine.scan(Keyspace::Items, all, all, Direction::Forward).flatten();
        let (key, _) = rows.find(|(_, value)| value.len() > TEXT_BYTES).unwrap();
        let mut batch = WriteBatch::new();
        batch.delete(Keyspace::Items, key);
        engine.write(batch).unwrap();
        engine.persist().unwrap();
    }
    cluster.nodes[2].args.push("--scrub-repair=false".to_owned());
    cluster.nodes[2].start();
    cluster.nodes[2].wait_ready(&client).await;

    let (is_whole, said) = scrub(cluster.nodes[0].admin).await;
    let found = "differs from those of the majority. Not repaired yet: the node runs with --scrub";
    assert!(
        !is_whole && said.contains(found) && said.contains("not verified as healthy: node-2"),
        "{said}"
    );
    check_items(&client, &cluster.nodes[2]).await;
    let metric = "stator_scrub_damage_total{kind=\"replica\"} 1\n";
    assert!(shows(&client, &cluster.nodes[2], "/metrics", metric).await);

    // Without node 1, the damaged node is needed for a majority.
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    cluster.nodes[2].args.pop();
    cluster.nodes[2].start();
    let waits = "not repaired yet: node-1 is not ready";
    eventually("told", || shows(&client, &cluster.nodes[2], "/readyz", waits)).await;
    assert_eq!(cluster.seen(&client, 0, "node-2").await["incarnation"], 1);

    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready(&client).await;
    assert!(cluster.nodes[2].terminate());
    cluster.nodes[2].start();
    wait_repaired(&client, &cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn a_read_that_meets_damage_begins_a_repair_that_outlasts_crashes() {
    let (mut cluster, client) = filled_cluster().await;
    let volume = cluster.data_dir(2);
    let file = file_of_items(&volume).await;
    // After a restart no cache has the block.
    assert!(cluster.nodes[2].terminate());
    flip(&file, |length| length / 2);
    // The node cannot write its mark, so it ends right after the catalog has replaced it.
    fs::create_dir(volume.join("identity.new")).unwrap();
    cluster.nodes[2].start();
    let scan = json!({"TableName": "kept", "Select": "COUNT"});
    eventually("replaced", || async {
        let answer = client.try_call(cluster.nodes[2].api, "Scan", &scan).await;
        if let Some((StatusCode::OK, answer)) = answer {
            assert_eq!(answer["Count"], ITEMS);
        }
        cluster.seen(&client, 0, "node-2").await["incarnation"] == 2
    })
    .await;
    assert_eq!(cluster.nodes[2].wait(), Some(1));

    // As if it had got a little further: the mark is there, and half of the data is not.
    fs::remove_dir(volume.join("identity.new")).unwrap();
    fs::write(volume.join("retired"), "has begun to remove its data").unwrap();
    fs::remove_dir_all(volume.join("log")).unwrap();
    let old = fs::read(volume.join("identity")).unwrap();
    cluster.nodes[2].start();
    eventually("renewed", || async { fs::read(volume.join("identity")).unwrap() != old }).await;
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    wait_repaired(&client, &cluster, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_node_whose_engine_does_not_open_is_repaired() {
    let (mut cluster, client) = filled_cluster().await;
    let file = file_of_items(&cluster.data_dir(2)).await;
    assert!(cluster.nodes[2].terminate());
    // There the file says what it has.
    flip(&file, |length| length - 400);
    cluster.nodes[2].start();
    wait_repaired(&client, &cluster, 2).await;
    let repaired = cluster.seen(&client, 0, "node-2").await["scrub"]["repaired"].take();
    assert!(repaired["description"].as_str().unwrap().contains("does not open"), "{repaired}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_alone_keeps_everything_and_names_backups() {
    let (volume, mut node, client) = dev().await;
    fill(&client, node.api).await;
    let file = file_of_items(volume.path()).await;
    flip(&file, |length| length / 2);
    let (is_whole, said) = scrub(node.api).await;
    assert!(!is_whole && said.contains("restore its tables from a backup"), "{said}");
    assert!(node.terminate());
    node.start();
    let told = "ready, but the data of storage node dev is damaged";
    eventually("told", || shows(&client, &node, "/readyz", told)).await;

    flip(&file, |length| length / 2);
    let (is_whole, said) = scrub(node.api).await;
    assert!(is_whole, "{said}");
    check_items(&client, &node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn writes_deleted_tables_and_new_leaders_raise_no_alarm() {
    let cluster = Cluster::start_with_flag("--scrub-seconds=1");
    let (cluster, client) = cluster.ready_with_orders().await;
    let ports = [cluster.nodes[0].api, cluster.nodes[1].api];
    let writers = Writers::start(&client, ports);
    for (at, node) in cluster.nodes.iter().enumerate() {
        let (name, table) = (format!("node-{at}"), format!("passing-{at}"));
        let last = || async { cluster.seen(&client, at, &name).await["scrub"]["last"].take() };
        let before = last().await["endedAtMillis"].as_u64();
        client.create_table(ports[0], &table).await;
        for number in 0..8 {
            client.put_item(ports[0], &table, &item(number)).await;
        }
        client.call(ports[0], "DeleteTable", json!({"TableName": table})).await;
        if at > 0 {
            client.admin(node.admin, "POST", &format!("/v1/nodes/{name}/drain-leaders")).await;
        }
        eventually("compared anew", || async {
            let last = last().await;
            last["startedAtMillis"].as_u64() > before && last["uncomparedGroups"] == json!([])
        })
        .await;
    }
    writers.stop().await;
    for node in &cluster.nodes {
        for kind in ["file", "replica", "dispute"] {
            let metric = format!("stator_scrub_damage_total{{kind=\"{kind}\"}} 0\n");
            assert!(shows(&client, node, "/metrics", &metric).await, "{metric}");
        }
    }
}
