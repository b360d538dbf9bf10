//! Three nodes beside PostgreSQL with two standbys and a quorum commit (docs/internals/workloads.md).
//!
//! The sides take turns. Each turn starts its servers on empty folders and ends them, so no idle server loads the machine.

#[path = "postgres/cases.rs"]
mod cases;
#[path = "postgres/cluster.rs"]
mod cluster;
#[path = "postgres/pgbench.rs"]
mod pgbench;
#[path = "postgres/plans.rs"]
mod plans;
#[path = "postgres/records.rs"]
mod records;
#[path = "postgres/requests.rs"]
mod requests;
#[path = "postgres/store.rs"]
mod store;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::runtime::Runtime;

use crate::chart::BarChart;
use crate::{Options, machine, median};
use cases::{Case, Mix};
use cluster::Cluster;
use store::Store;

#[derive(Clone, Copy)]
enum Side {
    Stator,
    PostgreSql,
}

struct Row {
    case: Case,
    /// For each [`Side`], a sample of each round.
    samples: [Vec<Sample>; 2],
}

struct Sample {
    /// Requests per second.
    rate: f64,
    /// The servers' processor time for one request.
    processor_us: f64,
}

pub(crate) fn run(runtime: &Runtime, options: &Options, programs: &Path) -> Result<()> {
    let cases = Case::all().into_iter().filter(|case| options.selects(&case.name()));
    let mut rows: Vec<_> = cases.map(|case| Row { case, samples: Default::default() }).collect();
    ensure!(!rows.is_empty(), "no row matches; a row has a name such as `YCSB A x32`");
    let version = runtime.block_on(cluster::version(programs))?;
    let mut sides = [Side::PostgreSql, Side::Stator];
    for round in 1..=options.rounds {
        for side in sides {
            let mut turn = |measure: &dyn Fn(Case) -> Result<Sample>| {
                rows.iter_mut().try_for_each(|row| {
                    let name = format!("{}, {}", row.case.name(), side.name());
                    eprintln!("round {round}: {name}");
                    row.samples[side as usize].push(measure(row.case).context(name)?);
                    anyhow::Ok(())
                })
            };
            match side {
                Side::Stator => {
                    let store = runtime.block_on(Store::start(&options.bin_dir))?;
                    turn(&|case| store.measure(runtime, case, options.seconds))?;
                }
                Side::PostgreSql => {
                    let cluster = runtime.block_on(Cluster::start(programs))?;
                    turn(&|case| {
                        runtime.block_on(pgbench::measure(&cluster, case, options.seconds))
                    })?;
                }
            }
        }
        sides.reverse();
    }
    report(&rows, &version, options);
    options.chart.as_ref().map_or(Ok(()), |file| chart(&rows, &version).write(file))
}

impl Side {
    fn name(self) -> &'static str {
        match self {
            Self::Stator => "Stator",
            Self::PostgreSql => "PostgreSQL",
        }
    }
}

impl Sample {
    fn new(requests: u64, seconds: f64, processor_time: Duration) -> Result<Self> {
        ensure!(requests > 0, "no request was measured; raise --seconds");
        let requests = requests as f64;
        let processor_us = processor_time.as_secs_f64() * 1e6 / requests;
        Ok(Self { rate: requests / seconds, processor_us })
    }
}

impl Row {
    /// Returns the median of the rounds for each side.
    fn medians(&self, figure: fn(&Sample) -> f64) -> [f64; 2] {
        self.samples.each_ref().map(|samples| median(samples.iter().map(figure)))
    }

    /// Returns Stator's rate as a multiple of PostgreSQL's, for each round.
    fn ratios(&self) -> impl Iterator<Item = f64> {
        let [stator, postgres] = &self.samples;
        stator.iter().zip(postgres).map(|(stator, postgres)| stator.rate / postgres.rate)
    }
}

fn report(rows: &[Row], version: &str, Options { rounds, seconds, .. }: &Options) {
    println!(
        "# Stator and PostgreSQL\n\n\
         Medians of {rounds} rounds of {seconds:?}, on {}.\n\
         Stator has three nodes. PostgreSQL {version} has a primary, two standbys and a quorum commit.\n\
         x32 means 32 connections. The row `transfers` counts completed transfers, and all others count requests.\n\
         The ratio is Stator's rate over PostgreSQL's in the same round, with its range in brackets.\n\n\
         | row | Stator, per s | PostgreSQL, per s | ratio | Stator, processor µs each | PostgreSQL, processor µs each |\n\
         |---|---|---|---|---|---|",
        machine::describe()
    );
    for row in rows {
        let [stator, postgres] = row.medians(|sample| sample.rate);
        let [stator_us, postgres_us] = row.medians(|sample| sample.processor_us);
        println!(
            "| {} | {stator:.0} | {postgres:.0} | {:.2} [{:.2}–{:.2}] | {stator_us:.0} | {postgres_us:.0} |",
            row.case.name(),
            median(row.ratios()),
            row.ratios().fold(f64::INFINITY, f64::min),
            row.ratios().fold(0.0, f64::max),
        );
    }
}

fn chart(rows: &[Row], version: &str) -> BarChart {
    let group = |row: &Row| (row.case.name(), row.medians(|sample| sample.rate).to_vec());
    // The page has the rates of single reads and writes in another section.
    let is_mixed = |row: &&Row| !matches!(row.case, Case::Records(Mix::Get | Mix::Put, _));
    BarChart {
        title: "Requests per second, with three replicas".to_owned(),
        series: vec![Side::Stator.name().to_owned(), format!("PostgreSQL {version}")],
        groups: rows.iter().filter(is_mixed).map(group).collect(),
    }
}
