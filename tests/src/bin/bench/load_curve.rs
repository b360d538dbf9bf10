//! Latency and goodput against the offered load, from a light load through overload. The clients are those of [`crate::overload`].

use anyhow::{Context as _, Result, ensure};
use stator_workloads::Workload;
use tokio::task::JoinSet;

use crate::chart::LineChart;
use crate::overload::{Load, Period};
use crate::processors::Processors;
use crate::servers::Servers;
use crate::{Options, machine};

const WORKLOAD: Workload = Workload::Sessions;
const CLIENTS: usize = 6_000;
/// The offered loads, as multiples of the capacity.
const FACTORS: [f64; 8] = [0.1, 0.25, 0.5, 0.75, 1.0, 1.25, 1.5, 2.0];

pub(crate) async fn run(options: &Options) -> Result<()> {
    stator_kit::descriptors::raise_limit();
    let (machine, folder) =
        (machine::describe(), tempfile::tempdir().context("no temporary folder")?);
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let nodes = Processors::choose()?.start(servers.nodes(3, &[], None)).await?;
    let load = Load::create(&nodes, WORKLOAD, CLIENTS).await?;
    let capacity = load.capacity(options.seconds).await?;
    println!(
        "Three nodes have a capacity of {:.0} requests/s for `{}`, on {machine}.\n\n\
         | offered, to the capacity | goodput, to the capacity | refusals/s | p50, ms | p99, ms |\n|---|---|---|---|---|",
        capacity.requests,
        WORKLOAD.name(),
    );
    let (mut tasks, mut points) = (JoinSet::new(), Vec::new());
    for factor in FACTORS {
        let Period { refusals, answers, mut latencies, .. } =
            load.open_loop(capacity.actions * factor, options.seconds, &mut tasks).await?;
        ensure!(!latencies.is_empty(), "no request was answered at {factor} times the capacity");
        latencies.sort_by(f64::total_cmp);
        let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100] * 1e3);
        let goodput = answers / capacity.requests;
        println!("| {factor} | {goodput:.2} | {refusals:.0} | {p50:.1} | {p99:.1} |");
        points.push((factor, vec![p50, p99]));
    }
    let chart = LineChart {
        title: "Latency of answered requests, ms".to_owned(),
        x_label: "offered load, as a multiple of the capacity".to_owned(),
        series: vec!["p50".to_owned(), "p99".to_owned()],
        points,
    };
    options.chart.as_ref().map_or(Ok(()), |file| chart.write(file))
}
