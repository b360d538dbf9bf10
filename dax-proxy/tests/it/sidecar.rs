//! A cache in a pod, in front of a cache cluster (ADR 0020): real nodes and sockets in one process.

mod native;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request};
use serde_json::{Value, json};
use stator_dax_proxy::run::{AccessOptions, CacheOptions, Options, Running};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::sigv4::{AccessKey, Signer};
use stator_kit::task::TaskOwner;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::client::{self, Proxy, cache_options, item, key, start};
use crate::cluster::links::Mode;
use crate::cluster::nodes::{Election, Nodes, Reply, reserved_address};
use crate::fake_upstream::{Behaviour, FakeUpstream};

/// How long a change may take to reach the sidecar. Entries do not expire in these tests.
const TIMEOUT: Duration = Duration::from_secs(15);

struct Sidecar {
    running: Running,
    http: HttpClient,
    _tasks: TaskOwner,
}

/// A sidecar with the key `APP`.
fn sidecar_options(endpoint: String) -> Options {
    Options {
        upstream: endpoint.parse().unwrap_or_default(),
        other_upstreams: Vec::new(),
        list_table: None,
        upstream_ca_file: PathBuf::new(),
        upstream_key: AccessKey::new("APP", "app-secret").into(),
        audit: stator_audit::AuditOptions::default(),
        // The sidecar asks the endpoint.
        region: None,
        account_id: "000000000000".to_owned(),
        access: AccessOptions::OwnKey,
        listen: "127.0.0.1:0".parse().unwrap(),
        tls: None,
        cluster: None,
        sidecar: true,
        ops_listen: "127.0.0.1:0".parse().unwrap(),
        data_dir: None,
        coherence: None,
        cache: CacheOptions { item_ttl: None, strong_fills: false, ..cache_options() },
    }
}

impl Sidecar {
    /// A sidecar in front of that endpoint.
    async fn start(endpoint: String) -> Self {
        Self::start_with(sidecar_options(endpoint)).await
    }

    async fn start_with(options: Options) -> Self {
        let tasks = TaskOwner::new("test");
        Self {
            running: start(options).await,
            http: HttpClient::new(ClientOptions::default(), &tasks),
            _tasks: tasks,
        }
    }

    async fn of_node(cluster: &Nodes, node: usize) -> Self {
        let address = cluster.nodes[node].running.as_ref().unwrap().address;
        let sidecar = Self::start(format!("http://{address}")).await;
        sidecar.serves_hits(true).await;
        sidecar
    }

    async fn call_as(&self, key: Option<AccessKey>, operation: &str, body: Value) -> Reply {
        let request = Request::post(format!("http://{}/", self.running.address))
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
            .header("content-type", "application/x-amz-json-1.0")
            .header("accept-encoding", "gzip")
            .body(Bytes::from(body.to_string()))
            .unwrap();
        let (mut parts, body) = request.into_parts();
        if let Some(key) = key {
            let signer = Signer::new(key, "us-east-1", "dynamodb");
            signer.sign(&mut parts, &body, SystemWallClock.now()).unwrap();
        }
        let request = Request::from_parts(parts, body);
        let deadline = Instant::now() + Duration::from_secs(20);
        let reply = self.http.send(request, deadline).await.unwrap();
        let cache = |headers: &HeaderMap| headers["x-stator-cache"].to_str().unwrap().to_owned();
        Reply {
            status: reply.status().as_u16(),
            cache: cache(reply.headers()),
            body: serde_json::from_slice(reply.body()).unwrap(),
        }
    }

    async fn call(&self, operation: &str, body: Value) -> Reply {
        let key = AccessKey::new("APP", "app-secret");
        self.call_as(Some(key), operation, body).await
    }

    async fn get(&self, pk: &str) -> Reply {
        let body = json!({"TableName": "orders", "Key": key(pk)});
        self.call("GetItem", body).await
    }

    async fn put(&self, pk: &str, v: &str) -> Reply {
        let body = json!({"TableName": "orders", "Item": item(pk, v)});
        self.call("PutItem", body).await
    }

    async fn metric(&self, metric: &str) -> i64 {
        client::metric(&self.http, self.running.ops_address, metric).await
    }

    async fn serves_hits(&self, wanted: bool) {
        self.reaches("stator_dax_sidecar_serves_hits", i64::from(wanted)).await;
    }

    /// Waits until a metric has at least this value; if the value is 0, exactly that.
    async fn reaches(&self, metric: &str, wanted: i64) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let value = self.metric(metric).await;
            if (wanted == 0 && value == 0) || (wanted > 0 && value >= wanted) {
                return;
            }
            assert!(Instant::now() < deadline, "{metric} is {value}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until the sidecar answers this value, and from its cache.
    async fn settles(&self, pk: &str, v: Option<&str>) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let read = self.get(pk).await;
            if read.v() == v && read.cache == "hit" {
                return;
            }
            assert!(Instant::now() < deadline, "{pk} should be {v:?}: {read:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test]
async fn what_is_written_through_any_node_is_seen_and_then_held() {
    let cluster = Nodes::start(3, Election::FirstPeer).await;
    cluster.ready(&[0, 1, 2]).await;
    // A replica, the primary, and a node that does not know the table yet.
    for node in [1, 0] {
        let sidecar = Sidecar::of_node(&cluster, node).await;
        sidecar.settles("none", None).await;
        for writer in 0..3 {
            let v = format!("{node} {writer}");
            cluster.put(writer, "a", &v).await;
            sidecar.settles("a", Some(&v)).await;
        }
        let delete = json!({"TableName": "orders", "Key": key("a")});
        cluster.try_call(2, "DeleteItem", delete).await.unwrap();
        sidecar.settles("a", None).await;
        // The cache learns no new item from a statement.
        cluster.upstream.put("orders", item("a", "stated"));
        let done = Behaviour::Answer(200, json!({"Items": []}));
        cluster.upstream.next("ExecuteStatement", done);
        let update = json!({"Statement": "UPDATE \"orders\" SET v = 'stated' WHERE pk = 'a'"});
        cluster.try_call(0, "ExecuteStatement", update).await.unwrap();
        sidecar.settles("a", Some("stated")).await;
    }
}

#[tokio::test]
async fn a_sidecar_with_several_endpoints_outlasts_the_node_that_it_follows() {
    let mut cluster = Nodes::start(3, Election::FirstPeer).await;
    cluster.ready(&[0, 1, 2]).await;
    let [first, other] = [1, 2]
        .map(|node| format!("http://{}", cluster.nodes[node].running.as_ref().unwrap().address));
    let other_upstreams = vec![other.parse().unwrap()];
    let sidecar = Sidecar::start_with(Options { other_upstreams, ..sidecar_options(first) }).await;
    sidecar.settles("a", None).await;
    cluster.stop(1).await;
    assert_eq!(sidecar.get("b").await.status, 200);
    cluster.put(0, "a", "1").await;
    sidecar.settles("a", Some("1")).await;
}

#[tokio::test]
async fn an_item_of_ones_own_is_not_fetched_again_when_its_change_is_told() {
    let cluster = Nodes::start(3, Election::FirstPeer).await;
    cluster.ready(&[0, 1, 2]).await;
    let sidecar = Sidecar::of_node(&cluster, 1).await;
    // Two seconds after the first answer, the sidecar drops everything from before it once more.
    sidecar.put("before", "1").await;
    sidecar.reaches("stator_dax_sidecar_changes_total", 2).await;
    sidecar.put("a", "1").await;
    sidecar.reaches("stator_dax_sidecar_changes_total", 4).await;
    let read = sidecar.get("a").await;
    assert_eq!((read.cache.as_str(), read.v()), ("hit", Some("1")));
    assert_eq!(sidecar.metric("stator_dax_item_cache_fills_total").await, 0);
}

/// The primary reports a write that is not settled yet, while another node still serves the old item.
#[tokio::test]
async fn the_answer_of_a_node_that_has_not_heard_yet_does_not_stay() {
    let cluster = Nodes::start(3, Election::FirstPeer).await;
    cluster.ready(&[0, 1, 2]).await;
    let address = |node: usize| cluster.nodes[node].running.as_ref().unwrap().address;
    let tasks = TaskOwner::new("balancer");
    let balancer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", balancer.local_addr().unwrap());
    let (follows, reads) = (address(0), address(2));
    let owner = tasks.clone();
    tasks.spawn_background("balancer", async move {
        while let Ok((mut near, _)) = balancer.accept().await {
            owner.spawn_background("relay", async move {
                let mut start = [0; 14];
                while near.peek(&mut start).await.unwrap() < start.len() {}
                let follow = &start == b"POST /v1/follo";
                let target = if follow { follows } else { reads };
                let mut far = TcpStream::connect(target).await.unwrap();
                drop(tokio::io::copy_bidirectional(&mut near, &mut far).await);
            });
        }
    });
    let sidecar = Sidecar::start(endpoint).await;
    sidecar.serves_hits(true).await;
    cluster.put(0, "a", "1").await;
    sidecar.settles("a", Some("1")).await;
    cluster.set_links(2, Mode::Hanging);
    let writing = async {
        cluster.put(0, "a", "2").await;
    };
    let reading = async {
        loop {
            sidecar.get("a").await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        () = writing => {}
        () = reading => {}
    }
    sidecar.settles("a", Some("2")).await;
    tasks.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn who_hears_nothing_serves_no_hits_and_then_none_from_before() {
    let cluster = Nodes::start(3, Election::FirstPeer).await;
    cluster.ready(&[0, 1, 2]).await;
    let sidecar = Sidecar::of_node(&cluster, 1).await;
    sidecar.put("a", "1").await;
    sidecar.settles("a", Some("1")).await;
    // The node lives and answers, but may not serve hits itself.
    cluster.set_links(1, Mode::Closed);
    cluster.outside(1).await;
    sidecar.serves_hits(false).await;
    cluster.put(0, "a", "2").await;
    let read = sidecar.get("a").await;
    assert_ne!(read.cache, "hit");
    assert_eq!(read.v(), Some("2"));
    cluster.set_links(1, Mode::Open);
    sidecar.serves_hits(true).await;
    assert_eq!(sidecar.get("a").await.v(), Some("2"));
    sidecar.settles("a", Some("2")).await;
}

/// A cache node without a cluster.
async fn lone_node(upstream: &FakeUpstream, listen: SocketAddr) -> Running {
    let options = Options {
        upstream: upstream.url.parse().unwrap(),
        region: Some("us-east-1".to_owned()),
        access: AccessOptions::Anyone,
        listen,
        sidecar: false,
        cache: cache_options(),
        ..sidecar_options(String::new())
    };
    start(options).await
}

#[tokio::test]
async fn a_node_that_starts_anew_has_nothing_to_tell_of_before() {
    let upstream = FakeUpstream::start().await;
    let node = lone_node(&upstream, reserved_address()).await;
    let address = node.address;
    let sidecar = Sidecar::start(format!("http://{address}")).await;
    sidecar.serves_hits(true).await;
    sidecar.put("a", "1").await;
    sidecar.settles("a", Some("1")).await;
    node.shutdown(Duration::from_secs(5)).await;
    sidecar.serves_hits(false).await;
    assert_eq!(sidecar.get("a").await.status, 503);
    // Meanwhile somebody writes past the sidecar.
    upstream.put("orders", item("a", "2"));
    let _node = lone_node(&upstream, address).await;
    sidecar.serves_hits(true).await;
    assert_eq!(sidecar.get("a").await.v(), Some("2"));
    sidecar.settles("a", Some("2")).await;
}

#[tokio::test]
async fn what_another_key_has_signed_is_for_the_cluster_to_answer() {
    let proxy = Proxy::start().await;
    let sidecar = Sidecar::start(format!("http://{}", proxy.running.address)).await;
    sidecar.serves_hits(true).await;
    sidecar.put("a", "1").await;
    sidecar.settles("a", Some("1")).await;
    let read = || json!({"TableName": "orders", "Key": key("a")});
    let other = AccessKey::new("OTHER", "other-secret");
    for _ in 0..2 {
        let passed = sidecar.call_as(Some(other.clone()), "GetItem", read()).await;
        assert_eq!((passed.cache.as_str(), passed.v()), ("bypass", Some("1")));
    }
    let put = json!({"TableName": "orders", "Item": item("a", "2")});
    let passed = sidecar.call_as(Some(other), "PutItem", put).await;
    assert_eq!(passed.status, 200);
    sidecar.settles("a", Some("2")).await;
    assert_eq!(sidecar.metric("stator_dax_sidecar_passed_total").await, 3);
    for (key, error) in [
        (Some(AccessKey::new("APP", "wrong")), "InvalidSignatureException"),
        (Some(AccessKey::new("NOBODY", "app-secret")), "UnrecognizedClientException"),
        (None, "MissingAuthenticationTokenException"),
    ] {
        let refused = sidecar.call_as(key, "GetItem", read()).await;
        assert_eq!(refused.status, 400);
        let name = refused.body["__type"].as_str().unwrap();
        assert_eq!(name.rsplit('#').next(), Some(error));
    }
}

/// Clients write through every node and through the sidecar, and read through the sidecar. In the end it holds what the
/// upstream holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_many_writes_it_holds_what_the_upstream_holds() {
    const KEYS: usize = 6;
    const WRITES: usize = 150;
    let cluster = Arc::new(Nodes::start(3, Election::FirstPeer).await);
    cluster.ready(&[0, 1, 2]).await;
    let sidecar = Arc::new(Sidecar::of_node(&cluster, 1).await);
    let pk = |number: usize| format!("k{}", number % KEYS);
    let writer = |node: usize| {
        let (cluster, sidecar) = (Arc::clone(&cluster), Arc::clone(&sidecar));
        async move {
            for write in 0..WRITES {
                let (pk, v) = (pk(write * 7 + node), format!("{node}.{write}"));
                let reply = match node {
                    3 => sidecar.put(&pk, &v).await,
                    node => cluster.put(node, &pk, &v).await,
                };
                assert_eq!(reply.status, 200);
            }
        }
    };
    let reader = async {
        loop {
            for number in 0..KEYS {
                sidecar.get(&pk(number)).await.v();
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let writers = futures::future::join_all((0..4).map(writer));
    tokio::select! {
        _ = writers => {}
        () = reader => {}
    }
    for number in 0..KEYS {
        let pk = pk(number);
        let stored = cluster.upstream.item("orders", &pk).unwrap();
        sidecar.settles(&pk, stored["v"]["S"].as_str()).await;
    }
}

#[tokio::test]
async fn a_sidecar_takes_fresh_queries_from_its_cluster() {
    let node = Proxy::start_with(crate::fresh_queries::fresh()).await;
    let sidecar = Sidecar::start(format!("http://{}", node.running.address)).await;
    sidecar.serves_hits(true).await;
    let is_hit_of = async |v: &str| {
        let read = sidecar.call("Query", client::query("a")).await;
        read.cache == "hit" && read.body["Items"] == json!([item("a", v)])
    };
    // After a change has been applied twice, the sidecar has also dropped everything from before its start for the last time.
    sidecar.put("a", "1").await;
    sidecar.reaches("stator_dax_sidecar_changes_total", 2).await;
    client::eventually("a page", async || is_hit_of("1").await).await;
    node.put("a", "2").await;
    client::eventually("another pod's write", async || is_hit_of("2").await).await;
    sidecar.put("a", "3").await;
    let read = sidecar.call("Query", client::query("a")).await;
    assert_eq!(read.body["Items"], json!([item("a", "3")]));
}
