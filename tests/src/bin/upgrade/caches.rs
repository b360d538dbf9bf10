//! Replaces three cache nodes like the storage nodes before. The storage node behind them stays.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use stator_tests::client::{Client, get};
use stator_tests::node_processes::{NodeProcesses, root_key};
use stator_tests::sdk::STANDARD_ATTEMPTS;
use stator_tests::workload::{Options, Workload};
use tokio::time::{Duration, Instant, sleep};

use super::{LIMIT, SOME_WRITES, create_table, judge};

const TABLE: &str = "cached";

pub(super) async fn roll(
    cluster: &NodeProcesses,
    folder: &Path,
    old: &Path,
    new: &Path,
) -> Result<()> {
    let store = cluster.client(0);
    create_table(&store, TABLE).await?;
    let mut caches = Caches::start(folder, store.endpoint(), old)?;
    for cache in 0..caches.nodes.len() {
        caches.wait_ready(cache).await?;
    }
    let endpoints = caches.clients();
    let workload = Workload::start(&Options {
        endpoints: endpoints.clone(),
        table: TABLE.to_owned(),
        workers: 6,
        seed: 3,
        attempts: STANDARD_ATTEMPTS,
    });
    for (way, programs) in [("forward", new), ("back", old), ("forward again", new)] {
        for cache in 0..caches.nodes.len() {
            caches.terminate(cache).await?;
            caches.start_node(cache, programs)?;
            caches.wait_ready(cache).await?;
            let went_on = workload.wait_for_writes(SOME_WRITES, LIMIT).await;
            went_on.with_context(|| format!("no writes after cache {cache} went {way}"))?;
            agree(&endpoints, &format!("{way}-{cache}")).await?;
        }
        println!("cache nodes went {way}");
    }
    judge("cache nodes", workload.stop().await, &endpoints, TABLE).await
}

/// Once a write through one cache is acknowledged, every cache shows it, also one that held the old item.
async fn agree(caches: &[Client], state: &str) -> Result<()> {
    for (round, writer) in caches.iter().enumerate() {
        let pk = json!({"S": format!("agreed-{state}")});
        let value = json!({"N": round.to_string()});
        let put = json!({"TableName": TABLE, "Item": {"pk": pk, "v": value}});
        writer.call_until_ok("PutItem", &put, LIMIT).await?;
        let read = json!({"TableName": TABLE, "Key": {"pk": pk}});
        for reader in caches {
            let got = reader.call_until_ok("GetItem", &read, LIMIT).await?;
            ensure!(
                got["Item"]["v"] == value,
                "{} shows {got} after {} wrote {round}",
                reader.endpoint(),
                writer.endpoint()
            );
        }
    }
    Ok(())
}

struct Caches {
    folder: PathBuf,
    upstream: String,
    nodes: Vec<Cache>,
}

struct Cache {
    listen: u16,
    ops: u16,
    peers: u16,
    process: Option<Child>,
}

impl Caches {
    fn start(folder: &Path, upstream: &str, programs: &Path) -> Result<Self> {
        let mut held = Vec::new();
        let mut port = || -> Result<u16> {
            let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
            let port = listener.local_addr().context("a listener without address")?.port();
            held.push(listener);
            Ok(port)
        };
        let mut nodes = Vec::new();
        for _ in 0..3 {
            nodes.push(Cache { listen: port()?, ops: port()?, peers: port()?, process: None });
        }
        drop(held);
        let mut caches = Self { folder: folder.to_owned(), upstream: upstream.to_owned(), nodes };
        for number in 0..caches.nodes.len() {
            caches.start_node(number, programs)?;
        }
        Ok(caches)
    }

    fn start_node(&mut self, number: usize, programs: &Path) -> Result<()> {
        let peers = self.nodes.iter().enumerate();
        let peers: Vec<_> = peers
            .map(|(number, cache)| format!("cache-{number}=127.0.0.1:{}", cache.peers))
            .collect();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.folder.join(format!("cache-{number}.log")))
            .context("cannot open a log")?;
        let cache = self.nodes.get_mut(number).context("no such cache")?;
        let loopback = |port: u16| format!("127.0.0.1:{port}");
        let child = Command::new(programs.join("dax-proxy"))
            .args(["dev", "--insecure-peers", "--upstream", &self.upstream])
            .args(["--peers", &peers.join(","), "--node-name", &format!("cache-{number}")])
            .args(["--listen", &loopback(cache.listen), "--ops-listen", &loopback(cache.ops)])
            .args(["--peer-listen", &loopback(cache.peers), "--data-dir"])
            .arg(self.folder.join(format!("cache-{number}")))
            .env("AWS_ACCESS_KEY_ID", root_key().id)
            .env("AWS_SECRET_ACCESS_KEY", root_key().secret)
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("cannot share a log")?)
            .stderr(log)
            .spawn()
            .context("cannot start dax-proxy")?;
        cache.process = Some(child);
        Ok(())
    }

    /// Sends SIGTERM and waits until the process has ended.
    async fn terminate(&mut self, number: usize) -> Result<()> {
        let cache = self.nodes.get_mut(number).context("no such cache")?;
        let child = cache.process.as_mut().context("the cache does not run")?;
        let id = child.id().to_string();
        Command::new("kill").args(["-TERM", &id]).status().context("cannot run kill")?;
        let start = Instant::now();
        while child.try_wait().context("cannot wait")?.is_none() {
            ensure!(start.elapsed() < LIMIT, "cache {number} does not end");
            sleep(Duration::from_millis(10)).await;
        }
        cache.process = None;
        Ok(())
    }

    async fn wait_ready(&self, number: usize) -> Result<()> {
        let port = self.nodes.get(number).map_or(0, |cache| cache.ops);
        let url = format!("http://127.0.0.1:{port}/readyz");
        let start = Instant::now();
        while !matches!(get(&url).await, Ok((200, _))) {
            ensure!(start.elapsed() < LIMIT, "cache {number} is not ready");
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    fn clients(&self) -> Vec<Client> {
        let endpoint = |cache: &Cache| format!("http://127.0.0.1:{}", cache.listen);
        self.nodes.iter().map(|cache| Client::new(&endpoint(cache), Some(root_key()))).collect()
    }
}

impl Drop for Caches {
    fn drop(&mut self) {
        for cache in &mut self.nodes {
            if let Some(mut child) = cache.process.take() {
                child.kill().ok();
                child.wait().ok();
            }
        }
    }
}
