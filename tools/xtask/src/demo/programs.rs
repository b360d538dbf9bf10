//! The storage nodes and the cache of the demo, as processes that log to files.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::addresses::{Addresses, CacheNode, Node};
use super::check_wanted;
use crate::pair::{is_ready, local_command, ops_page};
use crate::process::{OwnedChild, program_path};

const START_LIMIT: Duration = Duration::from_secs(60);

/// The key of [`local_command`].
const CREDENTIALS: &str = r#"{"credentials": [{"accessKeyId": "local", "secretAccessKey": "local", "principal": "root"}]}"#;

/// Dropping it stops the programs.
pub(super) struct Programs<'a> {
    addresses: &'a Addresses,
    profile: &'a str,
    /// Has a folder and a log for each program.
    folder: PathBuf,
    /// The cache nodes come first.
    pub(super) children: Vec<OwnedChild>,
    /// Keeps a second demo out of the folder. It is dropped after the children have stopped.
    _lock: fs::File,
}

impl<'a> Programs<'a> {
    /// Starts all, and waits until they are ready.
    pub(super) fn start(
        addresses: &'a Addresses,
        profile: &'a str,
        folder: &Path,
        stop: &AtomicBool,
    ) -> Result<Self> {
        let logs = folder.join("logs");
        fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
        let lock = fs::File::create(logs.join("lock")).context("cannot create the demo's lock")?;
        lock.try_lock().with_context(|| {
            format!("another demo uses {}; choose another folder with --data-dir", folder.display())
        })?;
        let mut programs = Self {
            addresses,
            profile,
            folder: folder.to_owned(),
            children: Vec::new(),
            _lock: lock,
        };
        for node in addresses.nodes() {
            programs.start_node(node.name)?;
        }
        for node in addresses.nodes() {
            programs.wait_until("be ready", &node.ops, is_ready, stop)?;
        }
        addresses.caches().try_for_each(|cache| programs.start_cache(cache))?;
        for cache in addresses.caches() {
            programs.wait_until("serve hits", &cache.ops, serves_hits, stop)?;
        }
        Ok(programs)
    }

    /// Starts a storage node or a cache node on the data that it had, and does not wait for it.
    pub(super) fn start_node(&mut self, name: &str) -> Result<()> {
        if let Some(cache) = self.addresses.caches().find(|cache| cache.name == name) {
            return self.start_cache(cache);
        }
        let node = self.addresses.nodes().find(|node| node.name == name);
        let node = node.with_context(|| format!("there is no node {name:?}"))?;
        let mut command = local_command(&program_path(self.profile, "storage-node"), &node.api);
        match &node.rpc {
            None => command.args(["dev", "--listen", &node.api]),
            Some(rpc) => self.as_member(&mut command, node, rpc)?,
        };
        let cache_metrics: Vec<_> = self.addresses.caches().map(|cache| &*cache.ops).collect();
        command
            .args(["--ops-listen", &node.ops])
            .args(["--cache-metrics", &cache_metrics.join(",")])
            .arg("--data-dir")
            .arg(self.folder.join(name));
        self.children.push(OwnedChild::start_logged(node.name, &mut command, self.log(name))?);
        Ok(())
    }

    /// Ends a node with SIGKILL.
    pub(super) fn kill_node(&mut self, name: &str) -> Result<()> {
        let place = self.children.iter().position(|child| child.name() == name);
        self.children.remove(place.with_context(|| format!("{name:?} does not run"))?).kill()
    }

    pub(super) fn check_running(&mut self) -> Result<()> {
        self.children.iter_mut().try_for_each(OwnedChild::check_running)
    }

    fn as_member<'c>(
        &self,
        command: &'c mut Command,
        node: &Node,
        rpc: &str,
    ) -> Result<&'c mut Command> {
        let credentials = self.folder.join("credentials.json");
        if !credentials.exists() {
            fs::write(&credentials, CREDENTIALS).context("cannot write the credentials")?;
        }
        let peer = |peer: &Node| Some(format!("{}={}", peer.name, peer.rpc.as_ref()?));
        let peers: Vec<_> = self.addresses.nodes().filter_map(peer).collect();
        Ok(command
            .args(["serve", "--node-name", node.name, "--peers", &peers.join(","), "--insecure"])
            .args(["--rack", &node.name.replace("node", "zone"), "--api-listen", &node.api])
            .args(["--admin-listen", &node.admin, "--rpc-listen", rpc, "--credentials-file"])
            .arg(credentials))
    }

    fn start_cache(&mut self, cache: &CacheNode) -> Result<()> {
        let upstreams: Vec<_> =
            self.addresses.nodes().map(|node| format!("http://{}", node.api)).collect();
        let mut command =
            local_command(&program_path(self.profile, "dax-proxy"), &self.addresses.first.api);
        command
            .args(["dev", "--upstream", &upstreams.join(","), "--listen", &cache.api])
            .args(["--ops-listen", &cache.ops, "--coherent", "--data-dir"])
            .arg(self.folder.join(cache.name));
        if let Some(own) = &cache.peer {
            let peer = |peer: &CacheNode| Some(format!("{}={}", peer.name, peer.peer.as_ref()?));
            let peers: Vec<_> = self.addresses.caches().filter_map(peer).collect();
            command
                .args([
                    "--node-name",
                    cache.name,
                    "--peer-listen",
                    own,
                    "--peers",
                    &peers.join(","),
                ])
                .args(["--lease-table", "cache-lease"]);
            // The nodes stop together, so none has a successor to hand over to.
            command.arg("--lame-duck-millis=0");
        }
        // It stops first, so that it can finish its requests to the storage nodes.
        let child = OwnedChild::start_logged(cache.name, &mut command, self.log(cache.name))?;
        self.children.insert(0, child);
        Ok(())
    }

    fn log(&self, name: &str) -> PathBuf {
        self.folder.join(format!("logs/{name}.log"))
    }

    /// Waits until the program with the port `ops` does `what`.
    fn wait_until(
        &mut self,
        what: &str,
        ops: &str,
        holds: fn(&str) -> bool,
        stop: &AtomicBool,
    ) -> Result<()> {
        let start = Instant::now();
        while !holds(ops) {
            check_wanted(stop)?;
            self.check_running()?;
            ensure!(
                start.elapsed() < START_LIMIT,
                "the program at http://{ops}/readyz has failed to {what} within {START_LIMIT:?}; the logs say why"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }
}

/// A node of a cluster can be ready before there is a primary. A single node has no such metric.
fn serves_hits(ops: &str) -> bool {
    is_ready(ops)
        && ops_page(ops, "metrics").is_some_and(|page| !page.contains("cluster_serves_hits 0"))
}

impl Drop for Programs<'_> {
    /// Runs before the children stop, which takes a cluster some seconds.
    fn drop(&mut self) {
        // The terminal may be gone.
        writeln!(std::io::stdout(), "\nstopping; the data stays in {}", self.folder.display()).ok();
    }
}
