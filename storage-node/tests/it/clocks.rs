//! A node whose clock is wrong neither leads nor deletes by time, and issues no timestamp in the future.
//!
//! The nodes run in this process, each with a wall clock of its own that the test sets.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

use serde_json::json;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_kit::clock::{SystemWallClock, WallClock};
use stator_kit::rng::OsRandom;
use stator_kit::telemetry::LogFilterHandle;
use stator_storage_node::config::Peer;
use stator_storage_node::node::{
    BackupPlace, DataDir, Node, NodeOptions, Regions, Seams, Security,
};
use stator_tables::unsupported::UnsupportedSettings;
use stator_throttle::Throttling;
use tokio::time::sleep;

use crate::harness::{Client, eventually, free_port, loopback, pk};
use crate::streams::{TABLE, latest_stream, read_stream, set_stream};

const HOUR: i64 = 3_600;

/// A clock that is so many seconds ahead of the system's.
#[derive(Clone, Default)]
struct OwnClock(Arc<AtomicI64>);

impl WallClock for OwnClock {
    fn now(&self) -> SystemTime {
        let ahead = self.0.load(Ordering::SeqCst);
        let by = Duration::from_secs(ahead.unsigned_abs());
        let now = SystemWallClock.now();
        if ahead < 0 { now - by } else { now + by }
    }
}

/// A node in this process.
pub(crate) struct Member {
    pub(crate) node: Node,
    clock: OwnClock,
    pub(crate) api: u16,
    pub(crate) admin: u16,
}

impl Member {
    /// Starts the node `at` of `peers`, with a clock that is so many seconds ahead.
    async fn start(folder: PathBuf, peers: Vec<Peer>, at: usize, ahead: i64) -> Self {
        let clock = OwnClock::default();
        clock.0.store(ahead, Ordering::SeqCst);
        let Peer { name, address } = peers[at].clone();
        let options = NodeOptions {
            data: DataDir::Disk(folder.join(&name)),
            rack: name.clone(),
            name,
            peers,
            address: None,
            newest_level: FormatLevel::NEWEST,
            region: "us-east-1".to_owned(),
            account_id: "000000000000".to_owned(),
            groups: Some(6),
            regions: Regions::Own,
            shared_db: false,
            access: Default::default(),
            credentials_file: None,
            security: Security::Insecure,
            api_listen: Some(loopback(0)),
            replication_listen: None,
            rpc_listen: Some(address.parse().unwrap()),
            admin_listen: Some(loopback(0)),
            ops_listen: Some(loopback(0)),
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
            upkeep: Upkeep { expiry_scan: Duration::from_millis(200), ..Upkeep::default() },
        };
        let seams = Seams {
            clock: Arc::new(clock.clone()),
            random: Arc::new(OsRandom),
            log_filter: LogFilterHandle::detached("info"),
        };
        let node = Node::start(options, seams).await.unwrap();
        let addresses = node.addresses();
        let port = |address: Option<SocketAddr>| address.unwrap().port();
        let (api, admin) = (port(addresses.api), port(addresses.admin));
        Self { node, clock, api, admin }
    }

    fn set_ahead(&self, seconds: i64) {
        self.clock.0.store(seconds, Ordering::SeqCst);
    }

    pub(crate) async fn is_ready(&self) {
        eventually("ready", || async { self.node.readiness().is_ready() }).await;
    }

    async fn says(&self, word: &str) {
        let says = || self.node.readiness().reason();
        eventually(word, || async { says().is_some_and(|reason| reason.contains(word)) }).await;
    }
}

fn three_peers() -> Vec<Peer> {
    let address = || loopback(free_port()).to_string();
    (0..3).map(|at| Peer { name: format!("node-{at}"), address: address() }).collect()
}

/// Three nodes whose clocks are so many seconds ahead.
pub(crate) async fn start(folder: &Path, ahead: [i64; 3]) -> Vec<Member> {
    let peers = three_peers();
    let mut members = Vec::new();
    for (at, ahead) in ahead.into_iter().enumerate() {
        members.push(Member::start(folder.to_owned(), peers.clone(), at, ahead).await);
    }
    members
}

/// Waits until every group has a leader, and none of them is `name`.
pub(crate) async fn leads_nothing(client: &Client, asked: &Member, name: &str) {
    eventually("led by others", || async {
        let status = client.admin(asked.admin, "GET", "/v1/cluster").await.unwrap();
        let mut groups = status["groups"].as_array().unwrap().iter();
        groups.all(|group| group["leader"].is_string() && group["leader"] != name)
    })
    .await;
}

async fn put(client: &Client, through: &Member, keys: std::ops::Range<u32>) {
    let until = SystemWallClock.now_unix_millis() / 1_000 + 1_800;
    for key in keys {
        let item = json!({"pk": {"S": key.to_string()}, "until": {"N": until.to_string()}});
        client.put_item(through.api, TABLE, &item).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --extended"]
async fn a_clock_that_is_an_hour_ahead_does_no_harm() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = start(folder.path(), [0, 0, HOUR]).await;
    let client = Client::signed();
    nodes[0].is_ready().await;
    nodes[1].is_ready().await;
    nodes[2].says("ahead of most others").await;
    leads_nothing(&client, &nodes[0], "node-2").await;
    client.create_table(nodes[0].api, TABLE).await;
    let ttl = json!({"AttributeName": "until", "Enabled": true});
    let ttl = json!({"TableName": TABLE, "TimeToLiveSpecification": ttl});
    client.call(nodes[0].api, "UpdateTimeToLive", ttl).await;
    let stream = json!({"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"});
    set_stream(&client, nodes[0].api, stream).await;
    // Every node is a router, also the one with the wrong clock.
    put(&client, &nodes[2], 0..20).await;

    nodes[2].set_ahead(0);
    nodes[2].is_ready().await;
    // A clock jumps while its node leads. Writes get timestamps as if it had not.
    nodes[0].set_ahead(HOUR);
    put(&client, &nodes[0], 20..60).await;
    nodes[0].says("ahead of most others").await;
    leads_nothing(&client, &nodes[1], "node-0").await;
    put(&client, &nodes[1], 60..80).await;

    let now = SystemWallClock.now_unix_millis() / 1_000;
    let arn = latest_stream(&client, nodes[1].api).await;
    let (records, _) = read_stream(&client, nodes[1].api, &arn).await;
    assert_eq!(records.len(), 80, "one for each item, and none for an expiry");
    for record in &records {
        let made = record["dynamodb"]["ApproximateCreationDateTime"].as_f64().unwrap();
        assert!(made < now as f64 + 10.0, "{record} comes from the future");
    }
    let left = client.count_items(nodes[1].api, TABLE).await;
    assert_eq!(left, 80, "items expired half an hour early");
    for member in nodes {
        member.node.shutdown().await;
    }
}

/// Two clocks that disagree are both suspect: the cluster goes on, led by the earlier one, and deletes nothing by time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "cargo xtask test --long"]
async fn of_two_clocks_that_disagree_the_earlier_one_leads() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = start(folder.path(), [0, 0, 0]).await;
    let client = Client::signed();
    for node in &nodes {
        node.is_ready().await;
    }
    client.create_table(nodes[0].api, TABLE).await;
    nodes.pop().unwrap().node.shutdown().await;
    nodes[1].set_ahead(HOUR);
    for node in &nodes {
        eventually("ready and worried", || async {
            let status = client.admin(node.admin, "GET", "/v1/node");
            let status = status.await.unwrap();
            let reason = status["reason"].as_str().unwrap_or_default();
            status["state"] == "Ready" && reason.contains("no majority agrees on the time")
        })
        .await;
    }
    leads_nothing(&client, &nodes[0], "node-1").await;
    put(&client, &nodes[1], 0..20).await;

    let ttl = json!({"AttributeName": "until", "Enabled": true});
    let ttl = json!({"TableName": TABLE, "TimeToLiveSpecification": ttl});
    client.call(nodes[0].api, "UpdateTimeToLive", ttl).await;
    let until = SystemWallClock.now_unix_millis() / 1_000 - 60;
    let expired = json!({"pk": {"S": "expired"}, "until": {"N": until.to_string()}});
    client.put_item(nodes[0].api, TABLE, &expired).await;
    // Several looks for expired items.
    for _ in 0..10 {
        sleep(Duration::from_millis(200)).await;
        let got = client.get_item(nodes[0].api, TABLE, &pk("expired")).await;
        assert!(got.is_object(), "an item was deleted by a time that is in doubt");
    }
    nodes[1].set_ahead(0);
    eventually("deleted", || async {
        client.get_item(nodes[0].api, TABLE, &pk("expired")).await.is_null()
    })
    .await;
    for member in nodes {
        member.node.shutdown().await;
    }
}
