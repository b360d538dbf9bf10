//! Each application workload alone on three nodes, with every answer checked.
//!
//! The clients build, sign and check their requests while the clock runs. So they take more processor time than those of other rows.

use anyhow::{Context as _, Result, ensure};
use stator_tests::applications::{Nodes, Running};
use stator_workloads::{Settings, Workload};
use tokio::time::{Instant, sleep};

use crate::servers::{Endpoint, Servers};
use crate::{CONNECTIONS_MAX, Options, median};

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut workloads = Workload::ALL.to_vec();
    workloads.retain(|workload| options.selects(workload.name()));
    ensure!(!workloads.is_empty(), "no workload's name contains a text of --only");
    println!(
        "| workload | clients | successes/s | item writes/s | refusals/s | p50, µs | p99, µs |"
    );
    println!("|---|---|---|---|---|---|---|");
    for workload in workloads {
        let folder = tempfile::tempdir().context("no temporary folder")?;
        let servers = Servers::start_plain(&options.bin_dir, folder.path(), 3).await?;
        let nodes = Nodes::new(servers.all().iter().map(Endpoint::client).collect());
        for clients in [1, CONNECTIONS_MAX] {
            let figures = measure(&nodes, settings(workload, clients), options).await?;
            println!("| {} | {clients} | {figures} |", workload.name());
        }
        servers.stop().await?;
    }
    Ok(())
}

/// Returns the size at which a workload is measured with this many clients.
pub(crate) fn settings(workload: Workload, clients: usize) -> Settings {
    let usual = Settings::new(workload, clients as u64);
    let items = match workload {
        Workload::Transfers => usual.items,
        // Otherwise the clients would mostly wait for their new tables.
        Workload::Series => 50_000 * clients,
        _ => usual.items * clients,
    };
    Settings { clients, items, ..usual }
}

/// Returns the cells of a row. Each rate is the median of the rounds, after one round of warm-up.
async fn measure(nodes: &Nodes, settings: Settings, options: &Options) -> Result<String> {
    let running = Running::start(nodes, &[settings]).await?;
    let progress = running.progress();
    sleep(options.seconds).await;
    nodes.reset_latency();
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let (before, began) = (progress.totals(), Instant::now());
        sleep(options.seconds).await;
        let (after, seconds) = (progress.totals(), began.elapsed().as_secs_f64());
        let counts = [
            after.successes - before.successes,
            after.writes - before.writes,
            after.refusals - before.refusals,
        ];
        rounds.push(counts.map(|count| count as f64 / seconds));
    }
    let latency = nodes.observed().latency;
    running.stop_and_verify(nodes).await?;
    let [successes, writes, refusals] = [0, 1, 2].map(|at| median(rounds.iter().map(|it| it[at])));
    let [p50, p99] = [0.5, 0.99].map(|quantile| latency.value_at_quantile(quantile));
    Ok(format!("{successes:.0} | {writes:.0} | {refusals:.0} | {p50} | {p99}"))
}
