//! A planned stop uploads the last changes, so a new cluster restores every acknowledged write.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::process::Command;

use futures::future::{join, join_all};
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::json;

use crate::backups::{switch_recovery, wait_active};
use crate::harness::{Client, Cluster, Process, dev, eventually, pk};

/// Sends SIGTERM to all nodes while a client writes through each. Returns the acknowledged keys.
async fn stop_under_writes(nodes: &[Process], client: &Client) -> BTreeSet<String> {
    let acknowledged = &Mutex::new(BTreeSet::new());
    let writers = nodes.iter().map(|node| async move {
        for number in 0.. {
            let key = format!("{}-{number}", node.api);
            let put = json!({"TableName": "orders", "Item": pk(&key)});
            match client.try_call(node.api, "PutItem", &put).await {
                Some((StatusCode::OK, _)) => drop(acknowledged.lock().insert(key)),
                Some(_) => {}
                None => return,
            }
        }
    });
    let stop = async {
        eventually("written", || async { acknowledged.lock().len() >= 50 }).await;
        nodes.iter().for_each(|node| node.signal("TERM"));
    };
    join(join_all(writers), stop).await;
    std::mem::take(&mut acknowledged.lock())
}

fn exit_codes(nodes: &mut [Process]) -> Vec<Option<i32>> {
    nodes.iter_mut().map(Process::wait).collect()
}

/// Restores the cluster in `store` into a new one, which must then have all these keys.
async fn check_restore(store: &Path, acknowledged: &BTreeSet<String>) {
    let (_dir, node, client) = dev().await;
    let order = json!({"location": format!("file://{}", store.display())});
    let answer = client.post_admin(node.api, "/v1/restore-cluster", &order).await;
    assert_eq!(answer["tables"][0]["source"], "Archive", "{answer}");
    wait_active(&client, node.api, "orders").await;
    let scan = json!({"TableName": "orders", "ConsistentRead": true});
    let page = client.call(node.api, "Scan", scan).await;
    let items = page["Items"].as_array().unwrap().iter();
    let restored = items.map(|item| item["pk"]["S"].as_str().unwrap().to_owned()).collect();
    let lost = acknowledged.difference(&restored).count();
    assert_eq!(lost, 0, "of {} acknowledged writes", acknowledged.len());
}

fn start_with_store(store: &Path) -> Cluster {
    std::fs::create_dir(store).unwrap();
    Cluster::start_with_flag(&format!("--backup-store=file://{}", store.display()))
}

#[tokio::test]
async fn dev_archives_every_acknowledged_write_before_it_exits() {
    let (dir, node, client) = dev().await;
    client.create_table(node.api, "orders").await;
    switch_recovery(&client, node.api, true).await;
    let mut nodes = [node];
    let acknowledged = stop_under_writes(&nodes, &client).await;
    assert_eq!(exit_codes(&mut nodes), [Some(0)]);
    check_restore(&dir.path().join("backups"), &acknowledged).await;
}

#[tokio::test]
async fn nodes_that_stop_together_archive_every_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let (mut cluster, client) = start_with_store(&store).ready_with_orders().await;
    switch_recovery(&client, cluster.nodes[0].api, true).await;
    let acknowledged = stop_under_writes(&cluster.nodes, &client).await;
    assert_eq!(exit_codes(&mut cluster.nodes), [Some(0); 3]);
    check_restore(&store, &acknowledged).await;
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn nodes_that_stop_without_their_store_say_so_and_upload_after_their_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let [store, away, log] = ["store", "away", "log"].map(|name| dir.path().join(name));
    let mut cluster = start_with_store(&store);
    for node in &mut cluster.nodes {
        let log = File::options().create(true).append(true).open(&log).unwrap();
        node.kill();
        node.spawn(Command::new(&node.program).args(&node.args).env_clear().stderr(log));
    }
    let (mut cluster, client) = cluster.ready_with_orders().await;
    switch_recovery(&client, cluster.nodes[0].api, true).await;
    std::fs::rename(&store, &away).unwrap();
    std::fs::write(&store, "no folder").unwrap();
    let acknowledged = stop_under_writes(&cluster.nodes, &client).await;
    // The first node may leave before it learns that the others stop too.
    let codes = exit_codes(&mut cluster.nodes);
    let failed = codes.iter().filter(|code| **code == Some(1)).count();
    let log = std::fs::read_to_string(&log).unwrap();
    assert!(failed >= 2, "{codes:?}: {log}");
    assert_eq!(log.matches("the backup store may lack the last writes").count(), failed, "{log}");

    std::fs::remove_file(&store).unwrap();
    std::fs::rename(&away, &store).unwrap();
    cluster.nodes.iter_mut().for_each(Process::start);
    cluster.wait_ready(&client).await;
    for node in &mut cluster.nodes {
        assert!(node.terminate());
    }
    check_restore(&store, &acknowledged).await;
}
