//! Raises the level of the formats, with nodes that play a later release: they know one level more.
//!
//! These nodes run in the test's own process, on the volumes and ports of a cluster of processes, as in an upgrade.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde_json::Value;
use stator_catalog::message::{DataAnswer, DataRequest, decode, encode};
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_kit::clock::SystemWallClock;
use stator_kit::rng::OsRandom;
use stator_kit::task::TaskOwner;
use stator_kit::telemetry::LogFilterHandle;
use stator_replication::rpc::{AddressBook, RpcClient, Service};
use stator_storage_node::config::Peer;
use stator_storage_node::node::{
    BackupPlace, DataDir, Node, NodeOptions, Regions, Seams, Security,
};
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;
use tokio::time::Instant;

use crate::harness::{Client, Cluster, KEY_ID, PROGRAM, SECRET, eventually, loopback, pk};

const NEXT: FormatLevel = FormatLevel::of(FormatLevel::NEWEST.number() + 1).unwrap();

/// `storage-node dev` on `data_dir`, of a release whose newest level is `newest`.
pub(crate) fn dev_of_release(data_dir: PathBuf, newest: FormatLevel) -> NodeOptions {
    let name = "dev".to_owned();
    NodeOptions {
        data: DataDir::Disk(data_dir),
        rack: "local".to_owned(),
        peers: vec![Peer { name: name.clone(), address: loopback(0).to_string() }],
        address: None,
        name,
        region: "us-east-1".to_owned(),
        account_id: "000000000000".to_owned(),
        groups: Some(4),
        credentials_file: None,
        access: Default::default(),
        security: Security::Insecure,
        api_listen: Some(loopback(0)),
        replication_listen: None,
        rpc_listen: None,
        admin_listen: None,
        ops_listen: None,
        cache_metrics: Vec::new(),
        request_memory_bytes: None,
        connections_max: stator_storage_node::config::CONNECTIONS_MAX,
        engine: Default::default(),
        read_leases: true,
        throttling: Throttling::Off,
        unsupported_settings: UnsupportedSettings::Store,
        index_wait: Duration::ZERO,
        keys: Arc::default(),
        backups: BackupPlace::None,
        recovery_days: None,
        backup_schedule: None,
        upkeep: Upkeep::default(),
        newest_level: newest,
        regions: Regions::Every,
        shared_db: false,
    }
}

pub(crate) fn seams() -> Seams {
    Seams {
        clock: Arc::new(SystemWallClock),
        random: Arc::new(OsRandom),
        log_filter: LogFilterHandle::detached("info"),
    }
}

/// The node `at` of `cluster`, whose process does not run, as a release that knows [`NEXT`].
async fn of_next_release(cluster: &Cluster, at: usize) -> Node {
    let process = &cluster.nodes[at];
    let peers = cluster.nodes.iter().enumerate().map(|(at, node)| Peer {
        name: format!("node-{at}"),
        address: loopback(node.rpc).to_string(),
    });
    let options = NodeOptions {
        name: format!("node-{at}"),
        rack: format!("rack-{at}"),
        peers: peers.collect(),
        groups: Some(6),
        credentials_file: Some(cluster.credentials_file()),
        api_listen: Some(loopback(process.api)),
        rpc_listen: Some(loopback(process.rpc)),
        admin_listen: Some(loopback(process.admin)),
        ops_listen: Some(loopback(process.ops)),
        unsupported_settings: UnsupportedSettings::Refuse,
        regions: Regions::Own,
        ..dev_of_release(cluster.data_dir(at), NEXT)
    };
    Node::start(options, seams()).await.unwrap()
}

async fn level_of(client: &Client, cluster: &Cluster, at: usize) -> Value {
    let status = client.admin(cluster.nodes[at].admin, "GET", "/v1/cluster");
    status.await.unwrap()["formatLevel"].clone()
}

async fn volume_level_of(client: &Client, cluster: &Cluster, at: usize) -> Value {
    let status = client.admin(cluster.nodes[at].admin, "GET", "/v1/node");
    status.await.unwrap()["formatLevel"].clone()
}

/// Runs `storage-node raise-formats` against an admin API. Returns whether it has succeeded, and what it said.
pub(crate) fn raise_by_command(admin: u16, key: &[(&str, &str)]) -> (bool, String) {
    let ended = Command::new(PROGRAM)
        .args(["raise-formats", &format!("--admin=http://{}", loopback(admin))])
        .env_clear()
        .envs(key.iter().copied())
        .output()
        .unwrap();
    let said = [ended.stdout, ended.stderr].concat();
    (ended.status.success(), String::from_utf8(said).unwrap())
}

/// Asks a node to raise the formats to [`NEXT`].
async fn raise(client: &Client, cluster: &Cluster, at: usize) -> (StatusCode, Value) {
    let path = format!("/v1/format-level/{NEXT}");
    let asked = client.try_admin(cluster.nodes[at].admin, "POST", &path);
    asked.await.unwrap()
}

async fn refused(client: &Client, cluster: &Cluster, reason: &str) {
    let (status, answer) = raise(client, cluster, 0).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{answer}");
    let message = answer["message"].as_str().unwrap();
    assert!(message.contains(reason), "{message}");
}

async fn put_and_get(client: &Client, cluster: &Cluster, key: &str) {
    client.put_item(cluster.nodes[0].api, "orders", &pk(key)).await;
    assert_eq!(client.get_item(cluster.nodes[1].api, "orders", &pk(key)).await, pk(key));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn formats_are_raised_when_every_node_knows_them_and_then_older_programs_do_not_start() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let newest = format!("knows format levels up to {}", FormatLevel::NEWEST);
    refused(&client, &cluster, &newest).await;

    let mut raised = Vec::new();
    for at in 0..3 {
        if at == 2 {
            let old = "node-2 runs storage-node";
            refused(&client, &cluster, old).await;
        }
        assert!(cluster.nodes[at].terminate());
        if at == 2 {
            refused(&client, &cluster, "node-2 does not answer").await;
        }
        raised.push(of_next_release(&cluster, at).await);
        cluster.nodes[at].wait_ready(&client).await;
        put_and_get(&client, &cluster, &format!("upgrade of {at}")).await;
    }
    // Nobody has raised the formats yet, so one node can go back and forth once more.
    raised.pop().unwrap().shutdown().await;
    cluster.nodes[2].start();
    cluster.nodes[2].wait_ready(&client).await;
    assert!(cluster.nodes[2].terminate());
    raised.push(of_next_release(&cluster, 2).await);
    cluster.nodes[2].wait_ready(&client).await;
    assert_eq!(level_of(&client, &cluster, 0).await, FormatLevel::NEWEST.number());

    let (status, answer) = raise(&client, &cluster, 1).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    assert_eq!(answer["formatLevel"], NEXT.number());
    put_and_get(&client, &cluster, "raised").await;
    for at in 0..3 {
        raised.remove(0).shutdown().await;
        let refusal = cluster.nodes[at].refusal();
        let reason = format!("the volume is at format level {NEXT}");
        assert!(refusal.contains(&reason), "{refusal}");
        raised.push(of_next_release(&cluster, at).await);
        cluster.nodes[at].wait_ready(&client).await;
        put_and_get(&client, &cluster, &format!("after a refusal of {at}")).await;
    }
}

/// The catalog demands the level while one node is away. Then all nodes stop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_raise_that_a_crash_interrupts_waits_for_the_last_node() {
    let (mut cluster, client) = Cluster::with_orders().await;
    let mut raised = Vec::new();
    for at in 0..3 {
        assert!(cluster.nodes[at].terminate());
        raised.push(of_next_release(&cluster, at).await);
        cluster.nodes[at].wait_ready(&client).await;
    }
    // The last node goes just after the others have seen it.
    raised.pop().unwrap().shutdown().await;
    eventually("demanded", || demand(&cluster)).await;
    for at in 0..2 {
        eventually("taken in", || async {
            volume_level_of(&client, &cluster, at).await == NEXT.number()
        })
        .await;
    }
    for node in raised {
        node.shutdown().await;
    }
    let mut raised = vec![of_next_release(&cluster, 0).await, of_next_release(&cluster, 1).await];
    for at in 0..2 {
        cluster.nodes[at].wait_ready(&client).await;
    }
    assert_eq!(level_of(&client, &cluster, 0).await, FormatLevel::NEWEST.number());
    put_and_get(&client, &cluster, "between").await;
    raised.push(of_next_release(&cluster, 2).await);
    eventually("raised", || async { level_of(&client, &cluster, 2).await == NEXT.number() }).await;
    assert_eq!(volume_level_of(&client, &cluster, 2).await, NEXT.number());
    put_and_get(&client, &cluster, "after").await;
}

/// Sends the first step of a raise, as a node does when it has seen all others.
async fn demand(cluster: &Cluster) -> bool {
    let tasks = TaskOwner::new("a node that asks");
    let nodes = RpcClient::new(AddressBook::new(), None, tasks);
    let message = encode(&DataRequest::DemandFormats { level: NEXT, deadline_millis: 2_000 });
    for node in &cluster.nodes[..2] {
        let deadline = Instant::now() + Duration::from_secs(2);
        let address = loopback(node.rpc).to_string();
        let answer = nodes.call_address(&address, Service::Data, message.clone(), deadline);
        if let Ok(answer) = answer.await
            && matches!(decode(&answer), Ok(DataAnswer::Done))
        {
            return true;
        }
    }
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_says_that_there_is_nothing_to_raise_and_who_may_ask() {
    let cluster = Cluster::start_of(1);
    let client = Client::signed();
    cluster.wait_ready(&client).await;
    let key = |secret| [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", secret)];
    let node = &cluster.nodes[0];
    let (done, said) = raise_by_command(node.admin, &key(SECRET));
    assert!(done && said.contains("nothing to raise"), "{said}");
    let (done, said) = raise_by_command(node.admin, &key("wrong"));
    assert!(!done && said.contains("signature"), "{said}");
    let (done, said) = raise_by_command(node.admin, &[]);
    assert!(!done && said.contains("set AWS_ACCESS_KEY_ID"), "{said}");
    // `serve` has a port of its own for this.
    let (done, said) = raise_by_command(node.api, &key(SECRET));
    assert!(!done && said.contains("does not serve it"), "{said}");
}
