//! A node with a low limit of open files, and more idle clients than that.

use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::{Client, Cluster, Process, eventually, loopback};

/// Starts a node after `ulimit` with these flags. The client has an open connection to it.
async fn start(ulimit: &str) -> (TempDir, Process, Client) {
    stator_kit::descriptors::raise_limit();
    let directory = tempfile::tempdir().unwrap();
    let mut node = Process::dev(directory.path());
    let client = Client::signed();
    node.wait_ready(&client).await;
    assert!(node.terminate());
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("ulimit {ulimit} && exec \"$0\" \"$@\"")])
        .arg(&node.program)
        .args(&node.args);
    node.spawn(
        shell
            .arg("--engine-memtable-bytes=4194304")
            .env_clear()
            .stdout(Stdio::null())
            .stderr(Stdio::null()),
    );
    node.wait_ready(&client).await;
    client.create_table(node.api, "table").await;
    (directory, node, client)
}

/// Opens up to 300 connections. Returns early once the port's backlog stays full.
async fn idle_clients(node: &Process) -> Vec<TcpStream> {
    let mut clients = Vec::new();
    while clients.len() < 300
        && let Ok(Ok(client)) =
            timeout(Duration::from_secs(5), TcpStream::connect(loopback(node.api))).await
    {
        clients.push(client);
    }
    clients
}

#[tokio::test]
#[ignore = "cargo xtask test --extended"]
async fn idle_clients_leave_descriptors_for_flushes() {
    let (_directory, mut node, client) = start("-n 256").await;
    let _idle = idle_clients(&node).await;
    for number in 0..50 {
        let item = json!({"pk": {"S": number.to_string()}, "text": {"S": "x".repeat(300_000)}});
        client.put_item(node.api, "table", &item).await;
    }
    assert!(node.terminate());
}

#[tokio::test]
async fn a_low_soft_limit_is_raised() {
    let (_directory, node, client) = start("-Sn 256").await;
    let _idle = idle_clients(&node).await;
    eventually("accepted", || async {
        let (_, metrics) = client.get(node.ops, "/metrics").await.unwrap();
        let mut counts = metrics
            .lines()
            .filter_map(|line| line.split_once("_connections ")?.1.parse::<u32>().ok());
        counts.any(|count| count >= 300)
    })
    .await;
}

#[tokio::test]
async fn the_status_names_a_node_at_which_new_clients_wait() {
    let (cluster, client) = (Cluster::start_with_flag("--connections-max=1"), Client::signed());
    cluster.wait_ready(&client).await;
    let connect = || TcpStream::connect(loopback(cluster.nodes[1].api));
    let _clients = (connect().await.unwrap(), connect().await.unwrap());
    eventually("reported", || async {
        let status = client.admin(cluster.nodes[0].admin, "GET", "/v1/cluster").await;
        let findings = status.unwrap_or_default()["findings"].to_string();
        findings.contains("node-1 is at its limit of client connections")
    })
    .await;
}
