//! Three cache nodes in this process over one store, with links that can be cut.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use stator_dax_cluster::peer::Peer;
use stator_dax_proxy::run::{
    AccessOptions, CacheOptions, ClusterOptions, Options, PrimaryOptions, Running,
};
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::sigv4::AccessKey;
use stator_kit::task::TaskOwner;
use stator_launcher::{free_port, loopback};
use tokio::time::Instant;

use super::links::{Link, Mode, TestLease};
use crate::client::{cache_options, eventually, item, key, start};
use crate::fake_upstream::{FakeUpstream, until};

/// An address that no other test takes while its server is stopped.
pub(crate) fn reserved_address() -> SocketAddr {
    // Each reservation keeps a socket until the process ends.
    stator_kit::descriptors::raise_limit();
    loopback(free_port())
}

/// How the nodes find their primary.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Election {
    Lease,
    FirstPeer,
}

pub(crate) struct Node {
    /// `None` while the node does not run.
    pub(crate) running: Option<Running>,
    pub(crate) lease: TestLease,
    /// Links from this node to the others; `None` at its own index.
    links: Vec<Option<Link>>,
    peer_address: String,
}

pub(crate) struct Nodes {
    pub(crate) nodes: Vec<Node>,
    pub(crate) upstream: FakeUpstream,
    pub(crate) election: Election,
    /// For the nodes that start from now on.
    pub(crate) cache: CacheOptions,
    http: HttpClient,
    _tasks: TaskOwner,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) cache: String,
    pub(crate) body: Value,
}

impl Reply {
    /// The attribute `v` of the item; `None`: there is no item.
    pub(crate) fn v(&self) -> Option<&str> {
        assert_eq!(self.status, 200, "{self:?}");
        self.body["Item"]["v"]["S"].as_str()
    }
}

pub(crate) fn name(node: usize) -> String {
    format!("dax-{node}")
}

impl Nodes {
    pub(crate) async fn start(count: usize, election: Election) -> Self {
        Self::start_with(count, election, cache_options()).await
    }

    pub(crate) async fn start_with(count: usize, election: Election, cache: CacheOptions) -> Self {
        let tasks = TaskOwner::new("test");
        let upstream = FakeUpstream::start().await;
        let lease = TestLease::new();
        // A stopped node gives its ports up and takes them again later. Meanwhile no other test may use them.
        let addresses: Vec<String> = (0..count).map(|_| reserved_address().to_string()).collect();
        let mut nodes = Vec::new();
        for node in 0..count {
            let mut links = Vec::new();
            for (peer, address) in addresses.iter().enumerate() {
                links.push(match peer == node {
                    true => None,
                    false => {
                        let own = reserved_address().to_string();
                        Some(Link::new(own, address.clone(), &tasks).await)
                    }
                });
            }
            nodes.push(Node {
                running: None,
                lease: lease.of_another_node(),
                links,
                peer_address: addresses[node].clone(),
            });
        }
        let http = HttpClient::new(ClientOptions::default(), &tasks);
        let mut nodes = Self { nodes, upstream, election, cache, http, _tasks: tasks };
        for node in 0..count {
            nodes.run(node).await;
        }
        nodes
    }

    /// Starts a node that does not run.
    pub(crate) async fn run(&mut self, node: usize) {
        let peers: Vec<Peer> = self.nodes[node]
            .links
            .iter()
            .enumerate()
            .map(|(peer, link)| Peer {
                name: name(peer),
                address: match link {
                    Some(link) => link.address.clone(),
                    None => self.nodes[node].peer_address.clone(),
                },
            })
            .collect();
        let options = Options {
            upstream: self.upstream.url.parse().unwrap(),
            other_upstreams: Vec::new(),
            list_table: None,
            upstream_ca_file: PathBuf::new(),
            upstream_key: AccessKey::new("PROXY", "proxy-secret").into(),
            audit: stator_audit::AuditOptions::default(),
            region: Some("us-east-1".to_owned()),
            account_id: "000000000000".to_owned(),
            access: AccessOptions::Anyone,
            listen: "127.0.0.1:0".parse().unwrap(),
            tls: None,
            cluster: Some(ClusterOptions {
                listen: self.nodes[node].peer_address.parse().unwrap(),
                name: name(node),
                peers,
                advertise: "127.0.0.1".parse().unwrap(),
                primary: match self.election {
                    Election::Lease => {
                        PrimaryOptions::Lease(Box::new(self.nodes[node].lease.clone()))
                    }
                    Election::FirstPeer => PrimaryOptions::Fixed(name(0)),
                },
                tls_dir: None,
            }),
            sidecar: false,
            ops_listen: "127.0.0.1:0".parse().unwrap(),
            data_dir: None,
            coherence: None,
            cache: self.cache.clone(),
        };
        self.nodes[node].running = Some(start(options).await);
    }

    /// Stops a node as SIGTERM does.
    pub(crate) async fn stop(&mut self, node: usize) {
        let running = self.nodes[node].running.take().unwrap();
        running.shutdown(Duration::from_secs(5)).await;
    }

    /// Sets the mode of the links between `node` and the others, both ways.
    pub(crate) fn set_links(&self, node: usize, mode: Mode) {
        for (from, other) in self.nodes.iter().enumerate() {
            for (to, link) in other.links.iter().enumerate() {
                if (from == node) != (to == node)
                    && let Some(link) = link
                {
                    link.set(mode);
                }
            }
        }
    }

    /// Whether all nodes can reach the lease, or none.
    pub(crate) fn set_lease(&self, reachable: bool) {
        for node in &self.nodes {
            node.lease.set_reachable(reachable);
        }
    }

    /// The node that holds the lease.
    pub(crate) fn primary(&self) -> usize {
        let holder = self.nodes[0].lease.holder();
        (0..self.nodes.len()).find(|node| name(*node) == holder).unwrap_or(0)
    }

    /// Any node but the primary.
    pub(crate) fn replica(&self) -> usize {
        (self.primary() + 1) % self.nodes.len()
    }

    /// A request that may have any answer; `None` if there is none.
    pub(crate) async fn try_call(
        &self,
        node: usize,
        operation: &str,
        body: Value,
    ) -> Option<Reply> {
        let address = self.nodes[node].running.as_ref()?.address;
        let request = Request::post(format!("http://{address}/"))
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
            .header("content-type", "application/x-amz-json-1.0")
            .body(Bytes::from(body.to_string()))
            .unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        let reply = self.http.send(request, deadline).await.ok()?;
        Some(Reply {
            status: reply.status().as_u16(),
            cache: reply.headers()["x-stator-cache"].to_str().unwrap().to_owned(),
            body: serde_json::from_slice(reply.body()).unwrap(),
        })
    }

    pub(crate) async fn get(&self, node: usize, pk: &str) -> Reply {
        let body = json!({"TableName": "orders", "Key": key(pk)});
        self.try_call(node, "GetItem", body).await.unwrap()
    }

    pub(crate) async fn put(&self, node: usize, pk: &str, v: &str) -> Reply {
        let body = json!({"TableName": "orders", "Item": item(pk, v)});
        self.try_call(node, "PutItem", body).await.unwrap()
    }

    /// Waits until the node answers this value from its cache. No read may have another value.
    pub(crate) async fn hit(&self, node: usize, pk: &str, v: &str) {
        eventually(&format!("a hit of {pk} at node {node}"), async || {
            let read = self.get(node, pk).await;
            assert_eq!(read.v(), Some(v));
            read.cache == "hit"
        })
        .await;
    }

    /// The value of one metric of a node.
    pub(crate) async fn metric(&self, node: usize, metric: &str) -> i64 {
        let address = self.nodes[node].running.as_ref().unwrap().ops_address;
        crate::client::metric(&self.http, address, metric).await
    }

    pub(crate) async fn serves_hits(&self, node: usize) -> bool {
        self.metric(node, "stator_dax_cluster_serves_hits").await == 1
    }

    /// Waits until all these nodes serve hits, and have copied the primary's entries. Until then, a
    /// replica may get an entry that it has never read.
    pub(crate) async fn ready(&self, nodes: &[usize]) {
        for node in nodes {
            let running = self.nodes[*node].running.as_ref().unwrap();
            let is_ready = async || self.serves_hits(*node).await && !running.is_warming();
            eventually(&format!("hits at node {node}"), is_ready).await;
        }
    }

    /// Waits until every replica may take over without waiting out the lease.
    pub(crate) async fn all_vouch(&self) {
        until("vouchers", || self.nodes[0].lease.vouchers() == self.nodes.len() - 1).await;
    }

    /// Waits until the node reads from the upstream. Without the API server, that takes as long as the lease lasts.
    pub(crate) async fn outside(&self, node: usize) {
        let is_outside = async || !self.serves_hits(node).await;
        eventually(&format!("the end of hits at node {node}"), is_outside).await;
    }

    /// Takes the API server away, and waits until every node has noticed.
    pub(crate) async fn lose_the_lease(&self) {
        self.set_lease(false);
        for node in 0..self.nodes.len() {
            self.outside(node).await;
        }
    }

    /// Waits until another node than `node` holds the lease. A released lease has no holder.
    pub(crate) async fn promoted(&self, node: usize) {
        let is_other = |holder: String| !holder.is_empty() && holder != name(node);
        until("a promotion", || is_other(self.nodes[0].lease.holder())).await;
    }
}
