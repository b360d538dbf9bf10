//! Overwrites items on three storage nodes with small disks, while tables are made and deleted, followers are paused and
//! nodes restart. `cargo xtask soak-store` starts it.
//!
//! At the end disk, log, open files and the time of a start must be what they were after the first quarter, memory must not
//! have leaked, and every item must be as it was acknowledged. Node 0 is never restarted: what a process does not give back
//! shows only while it runs.
//!
//! With `--turnover`, it checks the use of disk space under all workloads instead.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

#[path = "store-soak/turnover.rs"]
mod turnover;

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use http::Method;
use serde_json::json;
use stator_tests::applications::{Nodes, Progress, Running};
use stator_tests::node_processes::{NodeProcesses, program};
use stator_tests::store_soak::disk::SmallDisk;
use stator_tests::store_soak::memory::{Floors, Sample};
use stator_tests::store_soak::vitals::{Growth, Vitals, allocated_mib, millis};
use stator_workloads::{Application, Settings, Workload};
use tokio::time::{Instant, sleep};

const NODES: usize = 3;
const ITEM_BYTES: usize = 1_000;
/// Items of each table that is made and deleted.
const PASSING_ITEMS: u64 = 2_000;
/// How long a start, a change of a table, or a follower that catches up may take.
const LIMIT: Duration = Duration::from_secs(180);
const WARM_UP_MAX: Duration = Duration::from_secs(1800);
/// The log that a node retains for absent peers. The node caps it at a sixteenth of its disk.
const LOG_KEPT_MIB: u64 = 256;
const SEGMENT_MIB: u64 = 16;
/// The memory of the pod for which a node's defaults are made.
const MEMORY_MIB_MAX: u64 = 512;
/// The pause between two samples of memory. It is short beside the seconds in which a memtable fills.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);

#[derive(Parser)]
struct Options {
    /// How long the run takes after its warm-up. It ends with the round that is under way.
    #[arg(long, default_value_t = 3600)]
    seconds: u64,
    /// The size of each node's disk in MiB. 0 takes plain folders instead, for which no root is needed.
    #[arg(long, default_value_t = 2048)]
    disk_mib: u64,
    /// How many items are overwritten.
    #[arg(long, default_value_t = 1000)]
    items: usize,
    /// How many writers there are.
    #[arg(long, default_value_t = 16)]
    writers: usize,
    /// How long a follower is paused each time.
    #[arg(long, default_value_t = 60)]
    pause_seconds: u64,
    /// Instead, all workloads write this many times the disk's size, while a node leaves and returns. No write may be refused.
    #[arg(long, conflicts_with_all = ["seconds", "items", "writers", "pause_seconds"])]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    turnover: Option<u64>,
    /// With `--turnover`, the share of the disk that the items take.
    #[arg(long, default_value_t = 33, requires = "turnover")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..100))]
    live_percent: u64,
    /// Chooses the requests.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main]
async fn main() -> Result<()> {
    let options = Options::parse();
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let mut disks = Vec::new();
    for number in (0..NODES).filter(|_| options.disk_mib > 0) {
        let image = folder.path().join(format!("disk-{number}"));
        let volume = folder.path().join(format!("node-{number}"));
        disks.push(SmallDisk::mount(&image, &volume, options.disk_mib << 20)?);
    }
    let variables = options.turnover.map(|_| turnover::variables()).unwrap_or_default();
    let mut soak = Soak {
        cluster: NodeProcesses::start_with(
            folder.path(),
            NODES,
            program("storage-node")?,
            variables,
        )?,
        samples: vec![Vec::new(); NODES],
        starts: Vec::new(),
        began: Instant::now(),
    };
    let outcome = soak.run(&options).await;
    if outcome.is_err() {
        println!("{}", soak.cluster.last_lines());
    }
    // The nodes end before their disks go.
    drop(soak);
    drop(disks);
    outcome
}

struct Soak {
    cluster: NodeProcesses,
    samples: Vec<Vec<Vitals>>,
    starts: Vec<Duration>,
    began: Instant,
}

impl Soak {
    async fn run(&mut self, options: &Options) -> Result<()> {
        for number in 0..NODES {
            self.cluster.wait_ready(number, LIMIT).await?;
        }
        if let Some(times) = options.turnover {
            return turnover::run(&mut self.cluster, options, times).await;
        }
        let nodes = Nodes::of(&self.cluster);
        let documents = Settings {
            clients: options.writers,
            items: options.items,
            item_bytes: ITEM_BYTES,
            ..Settings::new(Workload::Documents, options.seed)
        };
        let mut running = Running::start(&nodes, &[documents]).await?;
        let (pid, progress, mut memory) = (self.cluster.pid(0)?, running.progress(), Vec::new());
        tokio::select! {
            disturbed = running.beside(self.disturb(options, &nodes, &progress)) => disturbed?,
            Err(problem) = follow_memory(pid, &progress, &mut memory) => return Err(problem),
        }
        for mut application in running.stop().await? {
            for node in 0..NODES {
                application.verify(&nodes.starting_at(node)).await?;
            }
        }
        let writes = progress.totals().writes;
        println!("{writes} writes were acknowledged, and every item is there as it should be");
        self.judge(&memory)
    }

    /// Warms up, and then runs rounds of a passing table, a pause and a restart until the time is over.
    async fn disturb(
        &mut self,
        options: &Options,
        nodes: &Nodes,
        progress: &Progress,
    ) -> Result<()> {
        println!("   s    writes  node  disk MiB  log MiB  memory MiB  open files");
        self.warm_up(options.disk_mib).await?;
        let end = Instant::now() + Duration::from_secs(options.seconds);
        let mut turn = 0;
        while Instant::now() < end {
            let node = turn % NODES;
            self.look(progress)?;
            pass_a_table(&nodes.starting_at(node), turn as u64).await?;
            self.look(progress)?;
            self.pause(node, Duration::from_secs(options.pause_seconds)).await?;
            self.look(progress)?;
            self.restart(1 + turn % (NODES - 1)).await?;
            turn += 1;
        }
        Ok(())
    }

    /// Waits until the log is within a segment of the size that a node retains. Growth up to that size is not a leak.
    async fn warm_up(&self, disk_mib: u64) -> Result<()> {
        let kept_mib = if disk_mib == 0 { LOG_KEPT_MIB } else { LOG_KEPT_MIB.min(disk_mib / 16) };
        let log_mib =
            || anyhow::Ok(Vitals::read(self.cluster.pid(0)?, &self.cluster.volume(0))?.log_mib);
        while log_mib()? + SEGMENT_MIB < kept_mib {
            ensure!(self.began.elapsed() < WARM_UP_MAX, "the log does not reach {kept_mib} MiB");
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Measures every node and prints a row for each.
    fn look(&mut self, progress: &Progress) -> Result<()> {
        for number in 0..NODES {
            let vitals = Vitals::read(self.cluster.pid(number)?, &self.cluster.volume(number))?;
            println!(
                "{:>4} {:>9} {:>5} {:>9} {:>8} {:>11} {:>11}",
                self.began.elapsed().as_secs(),
                progress.totals().writes,
                number,
                vitals.disk_mib,
                vitals.log_mib,
                vitals.memory_mib,
                vitals.open_files
            );
            ensure!(
                vitals.memory_mib <= MEMORY_MIB_MAX,
                "node {number} takes more than {MEMORY_MIB_MAX} MiB of memory"
            );
            if let Some(samples) = self.samples.get_mut(number) {
                samples.push(vitals);
            }
        }
        Ok(())
    }

    async fn pause(&self, node: usize, time: Duration) -> Result<()> {
        self.cluster.signal(node, "STOP")?;
        sleep(time).await;
        self.cluster.signal(node, "CONT")?;
        let caught_up = caught_up(&self.cluster).await?;
        println!("     node {node} was paused for {time:?} and caught up in {caught_up:.1?}");
        Ok(())
    }

    async fn restart(&mut self, node: usize) -> Result<()> {
        self.cluster.terminate(node, LIMIT).await?;
        let start = Instant::now();
        self.cluster.start_node(node)?;
        self.cluster.wait_ready(node, LIMIT).await?;
        let took = start.elapsed();
        println!("     node {node} was ready {took:.1?} after its start");
        self.starts.push(took);
        caught_up(&self.cluster).await.map(|_| ())
    }

    /// Fails if anything grew until the end. `memory` is that of node 0.
    fn judge(&self, memory: &[Sample]) -> Result<()> {
        type Part = fn(&Vitals) -> u64;
        let parts: [(&str, Part, u64); 3] = [
            ("disk MiB", |vitals| vitals.disk_mib, 64),
            ("log MiB", |vitals| vitals.log_mib, 32),
            ("open files", |vitals| vitals.open_files, 32),
        ];
        let mut grew = Vec::new();
        let mut judge = |what: String, series: &[u64], slack| match Growth::of(series) {
            Some(growth) => {
                println!("{what}: {} early, {} late", growth.early, growth.late);
                if !growth.is_flat(slack) {
                    grew.push(what);
                }
            }
            None => println!("{what}: too few samples to judge: {series:?}"),
        };
        for (number, samples) in self.samples.iter().enumerate() {
            for (name, part, slack) in &parts {
                let series: Vec<_> = samples.iter().map(part).collect();
                judge(format!("node {number}, {name}"), &series, *slack);
            }
        }
        judge("ms of a start".to_owned(), &millis(&self.starts), 1000);
        let what = "node 0, least allocated MiB";
        match Floors::of(memory) {
            Some(floors) => {
                println!("{what}: {floors}");
                grew.extend(floors.is_leak().then(|| what.to_owned()));
            }
            None => println!("{what}: too few writes to judge"),
        }
        ensure!(grew.is_empty(), "grew until the end: {}", grew.join("; "));
        Ok(())
    }
}

/// Adds samples of the process `pid` to `samples`, and ends only if the process is gone.
async fn follow_memory(
    pid: u32,
    progress: &Progress,
    samples: &mut Vec<Sample>,
) -> Result<Infallible> {
    loop {
        samples
            .push(Sample { writes: progress.totals().writes, allocated_mib: allocated_mib(pid)? });
        sleep(SAMPLE_EVERY).await;
    }
}

/// Waits until every group has all its members caught up, and tells how long that took.
async fn caught_up(cluster: &NodeProcesses) -> Result<Duration> {
    let start = Instant::now();
    while let Err(problem) = check_replicas(cluster).await {
        ensure!(start.elapsed() < LIMIT, "followers do not catch up: {problem}");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(start.elapsed())
}

/// Fails unless every group has all its members caught up.
async fn check_replicas(cluster: &NodeProcesses) -> Result<()> {
    let state = cluster.admin(0).admin(Method::GET, "/v1/cluster").await?;
    ensure!(state.get("underReplicatedGroups") == Some(&json!(0)), "{state}");
    Ok(())
}

/// Makes a table, fills it and deletes it.
async fn pass_a_table(nodes: &Nodes, seed: u64) -> Result<()> {
    let series = Settings::new(Workload::Series, seed);
    // So many items fit into the first table of the series.
    let items = usize::try_from(3 * PASSING_ITEMS)?;
    let settings = Settings { clients: 1, items, item_bytes: ITEM_BYTES, ..series };
    let mut application = Application::create(&settings, nodes).await?;
    let start = Instant::now();
    while application.totals().writes < PASSING_ITEMS {
        ensure!(start.elapsed() < LIMIT, "a new table takes no writes");
        for client in &mut application.clients {
            client.step(nodes).await?;
        }
    }
    Ok(application.delete_tables(nodes).await?)
}
