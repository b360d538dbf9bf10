//! Rolls nodes from one release to another and back under load, and checks every answer. `cargo xtask upgrade` runs it.
//!
//! Three storage nodes begin with the older programs. One after another they are replaced by the newer ones as
//! `docs/how-to/upgrade.md` says, then by the older ones again, then by the newer ones for good. With `--caches`, three cache nodes
//! then do the same. A request that an SDK with its default retries would have given up ends the run with an error. At the very end the
//! formats are raised, also under load, after which no storage node can go back.

#![expect(clippy::print_stdout, reason = "a command-line tool")]
#![expect(clippy::indexing_slicing, reason = "of JSON, where a member that is missing is null")]

#[path = "upgrade/applications.rs"]
mod applications;
#[path = "upgrade/caches.rs"]
mod caches;
#[path = "upgrade/levels.rs"]
mod levels;
#[path = "upgrade/tour.rs"]
mod tour;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use http::Method;
use serde_json::{Value, json};
use stator_tests::client::Client;
use stator_tests::list_workload::{self, ListWorkload};
use stator_tests::node_processes::NodeProcesses;
use stator_tests::sdk::STANDARD_ATTEMPTS;
use stator_tests::workload::{self, Report, Workload};
use stator_tests::{history, list_append};
use tokio::time::{Instant, sleep};

/// How long anything that must happen may take on a loaded machine.
const LIMIT: Duration = Duration::from_secs(120);
const NODES: usize = 3;
/// Writes that each mixture of releases must take before the next node is replaced.
const SOME_WRITES: u64 = 150;
const SOME_TRANSACTIONS: u64 = 10;

#[derive(Parser)]
struct Options {
    /// Folder with the programs of the older release.
    #[arg(long)]
    old: PathBuf,
    /// Folder with those of the newer one.
    #[arg(long)]
    new: PathBuf,
    /// Also rolls back and forward under the application workloads, which need the features of 0.4.
    #[arg(long)]
    applications: bool,
    /// Also rolls cache nodes, which work only beside those of the last release.
    #[arg(long)]
    caches: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Options { old, new, applications, caches } = Options::parse();
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let program = |folder: &Path| folder.join("storage-node");
    let (old_node, new_node) = (program(&old), program(&new));
    let mut cluster = NodeProcesses::start_program(folder.path(), NODES, old_node.clone())?;
    for number in 0..NODES {
        cluster.wait_ready(number, LIMIT).await?;
    }
    roll_storage(&mut cluster, &old_node, &new_node).await?;
    if applications {
        applications::roll(&mut cluster, &old_node, &new_node).await?;
    }
    if caches {
        caches::roll(&cluster, folder.path(), &old, &new).await?;
    }
    levels::check(&mut cluster, &old_node, &new_node).await
}

/// Two workloads, each on a new table: single items and transactions.
struct Workloads {
    endpoints: Vec<Client>,
    registers: Workload,
    lists: ListWorkload,
}

impl Workloads {
    /// `suffix` ends the names of the tables.
    async fn start(cluster: &NodeProcesses, suffix: &str) -> Result<Self> {
        let endpoints = clients(cluster);
        let first = endpoints.first().context("no node")?;
        let (registers, lists) = (format!("registers{suffix}"), format!("lists{suffix}"));
        for table in [&registers, &lists] {
            create_table(first, table).await?;
        }
        let registers = Workload::start(&workload::Options {
            endpoints: endpoints.clone(),
            table: registers,
            workers: 6,
            seed: 1,
            attempts: STANDARD_ATTEMPTS,
        });
        let lists = ListWorkload::start(&list_workload::Options {
            endpoints: endpoints.clone(),
            table: lists,
            workers: 3,
            seed: 2,
        });
        Ok(Self { endpoints, registers, lists })
    }

    /// Waits until both have made progress.
    async fn go_on(&self) -> Result<()> {
        self.registers.wait_for_writes(SOME_WRITES, LIMIT).await.context("no writes")?;
        ensure!(
            self.lists.wait_for_transactions(SOME_TRANSACTIONS, LIMIT).await,
            "no transactions"
        );
        Ok(())
    }

    async fn stop_and_judge(self, who: &str) -> Result<()> {
        let (transactions, table) = (self.lists.transactions(), self.registers.table().to_owned());
        let lists = self.lists.stop(LIMIT).await?;
        list_append::check(&lists).context("the history of transactions")?;
        println!("{transactions} write transactions, all in order");
        judge(who, self.registers.stop().await, &self.endpoints, &table).await
    }
}

/// Replaces all storage nodes forward, back and forward again, under load.
async fn roll_storage(cluster: &mut NodeProcesses, old: &Path, new: &Path) -> Result<()> {
    let load = Workloads::start(cluster, "").await?;
    let start = Instant::now();
    for (way, program) in [("forward", new), ("back", old), ("forward again", new)] {
        for number in 0..NODES {
            replace(cluster, number, program).await?;
            let went_on = load.registers.wait_for_writes(SOME_WRITES, LIMIT).await;
            went_on.with_context(|| format!("no writes after node {number} went {way}"))?;
            tour::run(&load.endpoints, &format!("{}-{number}", way.replace(' ', "-"))).await?;
        }
        println!("storage nodes went {way}: {:.0?} since the start", start.elapsed());
    }
    load.stop_and_judge("storage nodes").await
}

/// Restarts a node with another program, and waits until it has caught up.
async fn replace(cluster: &mut NodeProcesses, number: usize, program: &Path) -> Result<()> {
    cluster.terminate(number, LIMIT).await?;
    cluster.use_program(program);
    cluster.start_node(number)?;
    cluster.wait_ready(number, LIMIT).await?;
    wait_replicated(cluster).await
}

/// Checks that nothing was lost, and that no request failed for good.
async fn judge(who: &str, mut report: Report, endpoints: &[Client], table: &str) -> Result<()> {
    report.read_back(endpoints, table, LIMIT).await?;
    println!(
        "{who}: {} operations, {} acknowledged writes, {} requests sent again, {} given up, longest time without a \
         write {:.2?}",
        report.history.len(),
        report.acknowledged_writes,
        report.repeated,
        report.given_up.len(),
        report.longest_write_gap
    );
    history::check(&report.history).context("the history of single items")?;
    ensure!(report.given_up.is_empty(), "requests failed:\n{}", report.given_up.join("\n"));
    Ok(())
}

fn clients(cluster: &NodeProcesses) -> Vec<Client> {
    (0..cluster.count()).map(|number| cluster.client(number)).collect()
}

async fn create_table(client: &Client, name: &str) -> Result<()> {
    let definition = json!({
        "TableName": name,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    client.call_until_ok("CreateTable", &definition, LIMIT).await?;
    Ok(())
}

/// Waits until every group has all its members caught up. Only then may a node go.
async fn wait_replicated(cluster: &NodeProcesses) -> Result<()> {
    let start = Instant::now();
    loop {
        let status = status(cluster).await?;
        if status["underReplicatedGroups"] == 0 {
            return Ok(());
        }
        ensure!(start.elapsed() < LIMIT, "groups stay under-replicated: {status}");
        sleep(Duration::from_millis(100)).await;
    }
}

async fn status(cluster: &NodeProcesses) -> Result<Value> {
    cluster.admin(0).admin(Method::GET, "/v1/cluster").await
}
