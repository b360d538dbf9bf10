//! Checks invariant 14 on real nodes: all workloads write many times the size of the disk, while their items take a third of it.
//!
//! A node leaves and returns meanwhile. No write may be refused for space. At the end all items are deleted, and each engine must
//! shrink to a twentieth of its peak.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_tests::applications::{Nodes, Progress, Running};
use stator_tests::client::get;
use stator_tests::node_processes::NodeProcesses;
use stator_tests::store_soak::vitals::size_mib;
use stator_workloads::{Settings, Workload};
use tokio::time::{Instant, sleep};

use crate::{LIMIT, NODES, Options, check_replicas};

/// The node that leaves and returns.
const TRAVELLER: usize = NODES - 1;
const RETENTION_SECONDS: i64 = 60;
/// After the last deletion, each engine must fall below `1 / PEAK_PART` of its peak within this time.
const RECLAIM_LIMIT: Duration = Duration::from_secs(300);
const PEAK_PART: u64 = 20;
/// The time in which the returned node must catch up, beside the load.
const RETURN_LIMIT: Duration = Duration::from_secs(1_200);
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
const PRINT_EVERY: Duration = Duration::from_secs(15);

/// Returns the settings that shorten the nodes' retention.
pub(crate) fn variables() -> Vec<(&'static str, String)> {
    vec![
        ("STATOR_STREAM_RETENTION_SECONDS", RETENTION_SECONDS.to_string()),
        ("STATOR_STREAM_SHARD_SECONDS", (RETENTION_SECONDS / 2).to_string()),
        ("STATOR_TTL_SCAN_SECONDS", (RETENTION_SECONDS / 4).to_string()),
    ]
}

/// Returns applications whose items together take `live_mib`. Large items have the most, so that the run takes minutes.
fn applications(live_mib: u64, seed: u64) -> Result<[Settings; 7]> {
    let live_bytes = usize::try_from(live_mib << 20)?;
    Ok(Workload::EVERYDAY.map(|workload| {
        let usual = Settings { ttl_seconds: RETENTION_SECONDS, ..Settings::new(workload, seed) };
        let (percent, item_bytes, clients) = match workload {
            Workload::Documents => (88, 200_000, 12),
            Workload::Series => (9, 8_000, 1),
            Workload::Sessions | Workload::Jobs | Workload::Orders => (1, 8_000, 1),
            Workload::Counter | Workload::Transfers => return usual,
            Workload::Loader | Workload::Replay | Workload::SingleTable => {
                unreachable!("it is no everyday workload")
            }
        };
        Settings { clients, items: live_bytes / 100 * percent / item_bytes, item_bytes, ..usual }
    }))
}

pub(crate) async fn run(cluster: &mut NodeProcesses, options: &Options, times: u64) -> Result<()> {
    let Options { disk_mib, live_percent, seed, .. } = *options;
    let live_mib = disk_mib * live_percent / 100;
    ensure!(disk_mib > 0, "--turnover needs disks of a fixed size");
    let nodes = Nodes::of(cluster);
    let mut running = Running::start(&nodes, &applications(live_mib, seed)?).await?;
    let mut watch = Watch::new(cluster, running.progress());
    let loaded = running.beside(watch.load(disk_mib, live_mib, times)).await;
    let observed = nodes.observed();
    println!("{} writes were throttled for compactions", observed.throttled_for_compactions);
    let refusals = observed.first_refusal.map(|first| {
        format!(
            "{} writes were refused for space, the first with {first}",
            observed.refused_for_space
        )
    });
    refusals.iter().for_each(|refusals| println!("{refusals}"));
    loaded?;
    for application in running.stop_and_verify(&nodes).await? {
        println!("{}: {:?}", application.workload().name(), application.totals());
        watch.sample().await?;
        application.delete_items(&nodes).await?;
    }
    println!("every answer was correct, and all items are deleted");
    watch.reclaim().await?;
    refusals.map_or(Ok(()), |refusals| Err(anyhow::anyhow!(refusals)))
}

/// Follows the disks of the nodes.
struct Watch<'a> {
    cluster: &'a mut NodeProcesses,
    progress: Progress,
    began: Instant,
    print_at: Instant,
    /// The size of each engine at the last sample, and its peak.
    engines_mib: [(u64, u64); NODES],
}

impl<'a> Watch<'a> {
    fn new(cluster: &'a mut NodeProcesses, progress: Progress) -> Self {
        println!("   s  written  live | MiB of each node: volume, engine, log, reserve");
        let began = Instant::now();
        Self { cluster, progress, began, print_at: began, engines_mib: [(0, 0); NODES] }
    }

    fn written_mib(&self) -> u64 {
        self.progress.totals().written_bytes >> 20
    }

    fn live_mib(&self) -> u64 {
        self.progress.totals().live_bytes >> 20
    }

    /// Follows the load until it has written `times` the disk, and the node that has left is back.
    async fn load(&mut self, disk_mib: u64, live_mib: u64, times: u64) -> Result<()> {
        let total_mib = disk_mib * times;
        while self.live_mib() < live_mib * 9 / 10 {
            ensure!(self.written_mib() < total_mib, "the items do not reach {live_mib} MiB");
            self.write_until(self.written_mib() + 1, None).await?;
        }
        let live_mib = Some(live_mib);
        self.write_until(total_mib * 3 / 10, live_mib).await?;
        println!("node {TRAVELLER} leaves");
        self.cluster.kill(TRAVELLER)?;
        // That is far more than the log keeps, so the node needs a snapshot of each busy group.
        self.write_until(self.written_mib() + (total_mib / 5).max(disk_mib / 2), live_mib).await?;
        println!("node {TRAVELLER} returns");
        self.cluster.start_node(TRAVELLER)?;
        let returned = Instant::now();
        self.cluster.wait_ready(TRAVELLER, LIMIT).await?;
        while let Err(problem) = check_replicas(self.cluster).await {
            ensure!(returned.elapsed() < RETURN_LIMIT, "the node does not catch up: {problem}");
            self.write_until(self.written_mib() + 1, live_mib).await?;
        }
        println!("node {TRAVELLER} has caught up in {:.0?}", returned.elapsed());
        self.write_until(total_mib, live_mib).await
    }

    /// Samples until the clients have written `goal_mib`. Their items must stay within a fifth of `live_mib`.
    async fn write_until(&mut self, goal_mib: u64, live_mib: Option<u64>) -> Result<()> {
        let mut advanced = (self.written_mib(), Instant::now());
        while advanced.0 < goal_mib {
            self.sample().await?;
            let live = self.live_mib();
            let is_steady = live_mib.is_none_or(|usual| live.abs_diff(usual) <= usual / 5);
            ensure!(is_steady, "the items take {live} MiB, which is far from their share");
            if self.written_mib() > advanced.0 {
                advanced = (self.written_mib(), Instant::now());
            }
            ensure!(advanced.1.elapsed() < LIMIT, "the cluster takes no writes");
        }
        Ok(())
    }

    /// Waits until each engine has given its space back.
    async fn reclaim(&mut self) -> Result<()> {
        let deleted = Instant::now();
        while self.engines_mib.iter().any(|(now, peak)| now * PEAK_PART >= *peak) {
            ensure!(
                deleted.elapsed() < RECLAIM_LIMIT,
                "the engines keep too much; their sizes and peaks are {:?} MiB",
                self.engines_mib
            );
            self.sample().await?;
        }
        let (took, sizes) = (deleted.elapsed(), self.engines_mib);
        println!("after {took:.0?}, the sizes and peaks of the engines are {sizes:?} MiB");
        Ok(())
    }

    /// Waits a moment, measures the engines, and prints a row if one is due.
    async fn sample(&mut self) -> Result<()> {
        sleep(SAMPLE_EVERY).await;
        for (number, (now, peak)) in self.engines_mib.iter_mut().enumerate() {
            *now = size_mib(&self.cluster.volume(number).join("engine"))?;
            *peak = (*peak).max(*now);
        }
        if Instant::now() >= self.print_at {
            self.print_at = Instant::now() + PRINT_EVERY;
            let seconds = self.began.elapsed().as_secs();
            let mut row = format!("{seconds:>4} {:>8} {:>5}", self.written_mib(), self.live_mib());
            for (number, (engine, _)) in self.engines_mib.iter().enumerate() {
                let volume = self.cluster.volume(number);
                let (all, log) = (size_mib(&volume)?, size_mib(&volume.join("log"))?);
                let reserve =
                    self.reserve_mib(number).await.map_or_else(|_| "-".into(), |it| it.to_string());
                row += &format!(" | {all:>5} {engine:>5} {log:>4} {reserve:>4}");
            }
            println!("{row}");
        }
        Ok(())
    }

    async fn reserve_mib(&self, number: usize) -> Result<u64> {
        let (_, metrics) =
            get(&format!("http://{}/metrics", self.cluster.ops_address(number))).await?;
        let value =
            metrics.lines().find_map(|line| line.strip_prefix("stator_disk_reserved_bytes "));
        Ok(value.context("no metric of the reserve")?.parse::<u64>()? >> 20)
    }
}
