//! Three nodes with the timing of production, in a world that is slow, wrong or moved.
//!
//! [`liveness`] checks invariant 12 and [`administration`] invariant 13, each in worlds that a seed draws. The other modules have one
//! history for each known kind of fault. [`full_disks`] checks invariants 13 and 14 together.

mod addresses;
mod administration;
mod clocks;
mod full_disks;
mod liveness;
mod sites;
mod slow_disks;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stator_admin_api::{ClusterStatus, Finding, Severity};
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_kit::rng::RandomSource as _;
use tokio::time::{Instant, sleep};

use stator_harness::{GROUPS, Guarding, Network, Surroundings, TestNodes, write};

const NAMES: [&str; 3] = ["node-1", "node-2", "node-3"];
const SECOND: Duration = Duration::from_secs(1);

/// What has gone wrong, for people.
type Outcome = Result<(), String>;

struct World {
    nodes: TestNodes,
    table: Arc<Table>,
    next_key: Cell<u32>,
    /// The keys of the writes that have succeeded.
    acknowledged: RefCell<BTreeSet<String>>,
}

/// The seeds of a test: `count` of them, unless `STATOR_SEEDS` names others.
fn seeds(count: u64) -> std::ops::Range<u64> {
    stator_kit::testing::seeds(0..count, 24)
}

impl World {
    /// Returns when each node leads one group of the table `orders`.
    async fn begin(seed: u64) -> Self {
        let surroundings = Surroundings {
            has_real_timing: true,
            has_addresses: true,
            guarding: Guarding::On,
            clocks_differ: false,
            ..Surroundings::default()
        };
        let upkeep = Upkeep { expiry_scan: SECOND * 5, ..Upkeep::default() };
        let nodes = TestNodes::start_in(surroundings, FormatLevel::NEWEST, seed, upkeep).await;
        let table = nodes.create_table("orders").await;
        let leads =
            |at: usize| nodes.nodes[at].cluster.groups.get(GROUPS[at]).unwrap().replica.leads();
        nodes.eventually("spread", || (0..3).all(leads)).await;
        Self { nodes, table, next_key: Cell::new(0), acknowledged: RefCell::default() }
    }

    fn node(&self, name: &str) -> Arc<Database> {
        self.nodes.named(name).unwrap_or_else(|| panic!("{name} does not run"))
    }

    fn draw<T: Copy>(&self, choices: &[T]) -> T {
        choices[usize::try_from(self.nodes.random.below(choices.len() as u64)).unwrap()]
    }

    fn set_networks(&self, network: Network) {
        NAMES.iter().for_each(|name| self.nodes.set_network(name, network));
    }

    fn set_clocks(&self, ahead_millis: i64) {
        NAMES.iter().for_each(|name| self.nodes.set_clock(name, ahead_millis));
    }

    async fn stop_node(&self, name: &str) {
        self.nodes.crash(&Vec::from_iter(self.nodes.volume_of(name))).await;
    }

    async fn start_node(&self, name: &str) {
        self.nodes.restart(self.nodes.volume_of(name).unwrap()).await;
    }

    /// Writes a new item of about `size_bytes`, as a client does: once, and within the deadline of a request. Returns its key.
    async fn put(&self, through: &Database, size_bytes: usize) -> Result<String, String> {
        let key = format!("key {}", self.next_key.replace(self.next_key.get() + 1));
        let put = write(&self.table, &key, Some(&[("v", &"v".repeat(size_bytes))]));
        let written = through.items.write(&put, Instant::now() + REQUEST_TIMEOUT).await;
        written.map_err(|error| {
            format!("a write through {}: {error}", through.cluster.identity.name)
        })?;
        self.acknowledged.borrow_mut().insert(key.clone());
        Ok(key)
    }

    async fn has(&self, through: &Database, key: &str) -> Result<bool, String> {
        let (key, deadline) = (write(&self.table, key, None).key, Instant::now() + REQUEST_TIMEOUT);
        let read = through.items.get(&self.table, &key, true, deadline).await;
        let name = &through.cluster.identity.name;
        read.map(|item| item.is_some()).map_err(|error| format!("a read through {name}: {error}"))
    }

    /// Writes small items through each of these nodes, and reads them back. Ten keys reach every group.
    async fn serves(&self, names: &[&str]) -> Outcome {
        let client = async |name: &&str| {
            for _ in 0..10 {
                let node = self.node(name);
                let key = self.put(&node, 100).await?;
                if !self.has(&node, &key).await? {
                    return Err(format!("{name} lacks {key}"));
                }
            }
            Ok(())
        };
        futures::future::join_all(names.iter().map(&client)).await.into_iter().collect()
    }

    /// Checks that every acknowledged write can be read.
    async fn is_whole(&self) -> Outcome {
        let (node, keys) = (self.nodes.any_node().await, self.acknowledged.borrow().clone());
        let reads = keys.iter().map(async |key| match self.has(&node, key).await? {
            true => Ok(()),
            false => Err(format!("{key} is lost")),
        });
        let mut reads = futures::StreamExt::buffered(futures::stream::iter(reads), 1);
        while let Some(read) = futures::StreamExt::next(&mut reads).await {
            read?;
        }
        Ok(())
    }

    /// The answer of `GET /v1/cluster`.
    async fn status(&self, asked: &Database) -> ClusterStatus {
        let (status, backup_store) =
            tokio::join!(asked.cluster.cluster_status(), asked.backups.backup_store_status());
        ClusterStatus { backup_store, ..status }.with_findings()
    }

    /// The findings for which `stator status` fails.
    async fn problems(&self, asked: &Database) -> Vec<Finding> {
        let mut findings = self.status(asked).await.findings.unwrap_or_default();
        findings.retain(|finding| finding.severity != Severity::Note);
        findings
    }

    /// Waits until every group has three replicas that have caught up.
    async fn catches_up(&self, asked: &str, within: Duration) -> Outcome {
        let deadline = Instant::now() + within;
        loop {
            let status = self.status(&self.node(asked)).await;
            let lags =
                status.groups.iter().flat_map(|group| &group.voters).map(|voter| voter.lag_entries);
            if status.under_replicated_groups == 0 && lags.max() < Some(3) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "not caught up within {within:?}: {:?} {:?}",
                    status.findings, status.groups
                ));
            }
            sleep(SECOND).await;
        }
    }
}
