//! Where the programs of the demo listen.

use std::net::TcpListener;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::ValueEnum;

const NODE: &str = "127.0.0.1:8000";
const NODE_OPS: &str = "127.0.0.1:9090";
const CACHE: &str = "127.0.0.1:8111";
const CACHE_OPS: &str = "127.0.0.1:9091";

/// How many storage nodes run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Nodes {
    /// `storage-node dev`.
    #[value(name = "1")]
    One,
    /// A cluster of `storage-node serve`.
    #[value(name = "3")]
    Three,
}

/// Name, and the usual addresses for the DynamoDB API, ops, the admin API and other nodes.
const CLUSTER: [(&str, [&str; 4]); 3] = [
    ("node-0", [NODE, NODE_OPS, "127.0.0.1:7001", "127.0.0.1:7000"]),
    ("node-1", ["127.0.0.1:8010", "127.0.0.1:9190", "127.0.0.1:7011", "127.0.0.1:7010"]),
    ("node-2", ["127.0.0.1:8020", "127.0.0.1:9290", "127.0.0.1:7021", "127.0.0.1:7020"]),
];

/// Each is `host:port`.
pub(super) struct Addresses {
    /// The manifest and the status use this node, so the demo never kills it.
    pub(super) first: Node,
    pub(super) others: Vec<Node>,
    /// The cache node that the demo tells clients to use.
    pub(super) cache: CacheNode,
    /// With three storage nodes, two more cache nodes. The system chooses their ports.
    pub(super) other_caches: Vec<CacheNode>,
}

pub(super) struct CacheNode {
    pub(super) name: &'static str,
    pub(super) api: String,
    pub(super) ops: String,
    /// Only the nodes of a cluster have one.
    pub(super) peer: Option<String>,
}

pub(super) struct Node {
    pub(super) name: &'static str,
    pub(super) api: String,
    pub(super) ops: String,
    /// `dev` serves the admin API at the address of the DynamoDB API.
    pub(super) admin: String,
    /// Only `serve` has one.
    pub(super) rpc: Option<String>,
}

impl Addresses {
    /// The usual addresses, or ports in a row from `first_port`.
    pub(super) fn new(nodes: Nodes, first_port: Option<u16>) -> Result<Self> {
        let mut ports = first_port.map(|first| first..);
        let mut next = |usual: &str| match ports.as_mut().and_then(Iterator::next) {
            Some(port) => format!("127.0.0.1:{port}"),
            None => usual.to_owned(),
        };
        let (first, others) = match nodes {
            Nodes::One => {
                let [api, ops] = [NODE, NODE_OPS].map(&mut next);
                (Node { name: "node", admin: api.clone(), api, ops, rpc: None }, Vec::new())
            }
            Nodes::Three => {
                let [first, others @ ..] = CLUSTER.map(|(name, usual)| {
                    let [api, ops, admin, rpc] = usual.map(&mut next);
                    Node { name, api, ops, admin, rpc: Some(rpc) }
                });
                (first, Vec::from(others))
            }
        };
        let [api, ops] = [CACHE, CACHE_OPS].map(next);
        let (mut cache, mut other_caches) =
            (CacheNode { name: "cache", api, ops, peer: None }, Vec::new());
        if nodes == Nodes::Three {
            // The listeners stay open until all ports are chosen, so that these differ.
            let mut listeners = Vec::new();
            let mut any = || {
                let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
                let address = listener.local_addr()?.to_string();
                listeners.push(listener);
                anyhow::Ok(address)
            };
            cache.peer = Some(any()?);
            for name in ["cache-1", "cache-2"] {
                other_caches.push(CacheNode { name, api: any()?, ops: any()?, peer: Some(any()?) });
            }
        }
        Ok(Self { first, others, cache, other_caches })
    }

    pub(super) fn caches(&self) -> impl Iterator<Item = &CacheNode> {
        std::iter::once(&self.cache).chain(&self.other_caches)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.first).chain(&self.others)
    }

    pub(super) fn check_free(&self) -> Result<()> {
        let mut all = Vec::new();
        for node in self.nodes() {
            all.extend([(&*node.api, "DynamoDB API"), (&*node.ops, "storage-node's metrics")]);
            if let Some(rpc) = &node.rpc {
                all.extend([(&*node.admin, "admin API"), (rpc.as_str(), "storage-node's peers")]);
            }
        }
        all.extend([(&*self.cache.api, "dax-proxy"), (&*self.cache.ops, "dax-proxy's metrics")]);
        are_free(&all).map_err(|busy| {
            anyhow!(
                "{busy}\nstop that program, or choose other ports with --first-port PORT; a second demo also needs --data-dir FOLDER"
            )
        })
    }
}

/// Refuses addresses that something else listens on. Each comes with its purpose.
fn are_free(ports: &[(&str, &str)]) -> Result<()> {
    let busy: Vec<_> = ports
        .iter()
        .filter(|(address, _)| TcpListener::bind(address).is_err())
        .map(|(address, purpose)| format!("{address} ({purpose})"))
        .collect();
    ensure!(
        busy.is_empty(),
        "cannot listen on {}: another program already does\n\
         a killed `cargo xtask` leaves its storage-node and dax-proxy running; `lsof -i :PORT` shows the process",
        busy.join(", ")
    );
    Ok(())
}
