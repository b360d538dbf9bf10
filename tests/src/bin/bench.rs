//! Measures Stator and what it is compared with in one run, and writes a Markdown page. `cargo xtask bench` starts it.

#![expect(clippy::indexing_slicing, reason = "JSON: an absent member reads as null")]
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]

#[path = "bench/access.rs"]
mod access;
#[path = "bench/arrivals.rs"]
mod arrivals;
#[path = "bench/backup.rs"]
mod backup;
#[path = "bench/cache_costs.rs"]
mod cache_costs;
#[path = "bench/chart.rs"]
mod chart;
#[path = "bench/coherent.rs"]
mod coherent;
#[path = "bench/comparison.rs"]
mod comparison;
#[path = "bench/contention.rs"]
mod contention;
#[path = "bench/counts.rs"]
mod counts;
#[path = "bench/isolation.rs"]
mod isolation;
#[path = "bench/large_table.rs"]
mod large_table;
#[path = "bench/load_curve.rs"]
mod load_curve;
#[path = "bench/machine.rs"]
mod machine;
#[path = "bench/network.rs"]
mod network;
#[path = "bench/overload.rs"]
mod overload;
#[path = "bench/page.rs"]
mod page;
#[path = "bench/page_cache.rs"]
mod page_cache;
#[path = "bench/pool.rs"]
mod pool;
#[path = "bench/postgres.rs"]
mod postgres;
#[path = "bench/probe.rs"]
mod probe;
#[path = "bench/processors.rs"]
mod processors;
#[path = "bench/reads.rs"]
mod reads;
#[path = "bench/rows.rs"]
mod rows;
#[path = "bench/sdks.rs"]
mod sdks;
#[path = "bench/servers.rs"]
mod servers;
#[path = "bench/sides.rs"]
mod sides;
#[path = "bench/steady.rs"]
mod steady;
#[path = "bench/undo.rs"]
mod undo;
#[path = "bench/workloads.rs"]
mod workloads;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::Parser as _;
use clap::builder::ArgPredicate;
use serde_json::{Value, json};
use stator_tests::load::http;
use tokio::runtime::Runtime;

use servers::Endpoint;

/// With the allocator of libc, the clients of the workloads spend a third of their time allocating.
#[global_allocator]
static ALLOCATOR: stator_allocator::Mimalloc = stator_allocator::Mimalloc;

const VALUE_BYTES: usize = 1024;
/// The most connections of a row. Each uses keys of its own, so that writers wait for the disk and not for each other.
const CONNECTIONS_MAX: usize = 32;
/// Items that the requests of one connection touch, one after another.
const KEYS_EACH: usize = 32;
/// Requests of a row, all serialised before the clock starts. Each PutItem writes another value: the store acknowledges a
/// write that changes nothing without a log entry.
const REQUESTS: usize = CONNECTIONS_MAX * REQUESTS_EACH;
/// No multiple of `KEYS_EACH`: when a connection begins with its requests again, each item still gets another value.
const REQUESTS_EACH: usize = 250;

#[derive(clap::Parser)]
pub(crate) struct Options {
    /// Folder of the measured programs.
    #[arg(long)]
    bin_dir: PathBuf,
    /// How many seconds each row is measured in each round.
    #[arg(long, default_value = "5")]
    #[arg(default_value_if("overload", ArgPredicate::IsPresent, "20"), value_parser = seconds)]
    seconds: Duration,
    /// How often every row is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Instead of all rows, measures the latency that the SDK for this language sees.
    #[arg(long, value_name = "LANGUAGE", requires = "sdk_program")]
    sdk: Option<String>,
    /// The program that uses the SDK, and its arguments.
    #[arg(last = true, requires = "sdk")]
    sdk_program: Vec<String>,
    /// Instead of all rows, measures the processor time and memory of the cache beside Redis.
    #[arg(long)]
    redis: bool,
    /// Instead of all rows, measures the delay, the hits and the cost of a coherent cache.
    #[arg(long)]
    coherent: bool,
    /// Instead of all rows, measures polls behind deleted items, and reads from a slow disk.
    #[arg(long)]
    reads: bool,
    /// Instead of all rows, runs each application workload on three nodes. `cargo xtask pgo` trains the node with this.
    #[arg(long)]
    workloads: bool,
    /// Instead of all rows, offers each application workload twice its capacity for `--seconds`, 20 by default, from this many
    /// clients. A short run is `--overload 600 --seconds 8 --only counter`.
    #[arg(long, value_name = "CLIENTS", num_args = 0..=1, default_missing_value = "6000")]
    overload: Option<usize>,
    /// Instead of all rows, measures another table's writes beside bulk loaders, stream readers and busy indexes.
    #[arg(long)]
    isolation: bool,
    /// Instead of all rows, offers the workload `sessions` rising rates for `--seconds` each, up to twice its capacity.
    #[arg(long)]
    load: bool,
    /// Instead of all rows, measures many clients on one item and on four accounts.
    #[arg(long)]
    contention: bool,
    /// Instead of all rows, backs up, restores, exports and imports a table with this many items, and measures its clients during
    /// backups.
    #[arg(long)]
    backup: Option<u64>,
    /// Instead of all rows, compares `stator history` and `stator undo` with a restore of a table with this many items.
    #[arg(long)]
    undo: Option<u64>,
    /// Instead of all rows, compares Stator with this etcd program.
    #[arg(long, conflicts_with_all = ["backup", "out"])]
    etcd: Option<PathBuf>,
    /// With `--etcd`, compares the latency at a fixed rate of new items instead, for `--seconds` on each side.
    #[arg(long, requires = "etcd", conflicts_with_all = ["only", "baseline_dir"])]
    steady: bool,
    /// Adds rows for three nodes of the build in this folder.
    #[arg(long, requires = "etcd")]
    baseline_dir: Option<PathBuf>,
    /// Instead of all rows, compares three nodes with the PostgreSQL, 15 or later, whose programs are in this folder. If root runs
    /// the benchmark, the user `nobody` must be able to run them.
    #[arg(long, value_name = "BINDIR")]
    #[arg(conflicts_with_all = ["backup", "out", "etcd"])]
    postgres: Option<PathBuf>,
    /// With `--postgres`, `--redis` or `--load`, also draws the figures into this SVG file.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Measures only rows whose name contains this text, and prints them without writing the page. Repeatable.
    #[arg(long)]
    only: Vec<String>,
    /// Replaces the figures at the head of this page, besides printing them.
    #[arg(long, conflicts_with_all = ["backup", "only"])]
    out: Option<PathBuf>,
}

impl Options {
    fn selects(&self, row: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| row.contains(text))
    }
}

fn seconds(text: &str) -> Result<Duration> {
    let duration = Duration::try_from_secs_f64(text.parse()?)?;
    anyhow::ensure!(!duration.is_zero(), "must be more than 0");
    Ok(duration)
}

/// 0 if there are no values.
fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

fn main() -> Result<()> {
    let options = Options::parse();
    let runtime = Runtime::new().context("no runtime")?;
    if let Some(etcd) = &options.etcd {
        let run = if options.steady { steady::run } else { comparison::run };
        return run(&runtime, &options, etcd);
    }
    if let Some(programs) = &options.postgres {
        return postgres::run(&runtime, &options, programs);
    }
    if let Some(items) = options.undo {
        return undo::run(&runtime, &options, items);
    }
    if options.coherent {
        return coherent::run(&runtime, &options);
    }
    if options.reads {
        return runtime.block_on(reads::run(&options));
    }
    if options.workloads {
        return runtime.block_on(workloads::run(&options));
    }
    if options.load || options.overload.is_some() {
        // With several threads, new arrivals would wait in the runtime's shared queue while the retries run.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        return match options.overload {
            Some(clients) => runtime.block_on(overload::run(&options, clients)),
            None => runtime.block_on(load_curve::run(&options)),
        };
    }
    if options.isolation {
        return runtime.block_on(isolation::run(&options));
    }
    if options.contention {
        return runtime.block_on(contention::run(&options));
    }
    if options.redis {
        return cache_costs::run(&runtime, &options);
    }
    if let Some(items) = options.backup {
        let measured = (options.rounds, options.seconds);
        return backup::run(&runtime, &options.bin_dir, items, measured);
    }
    if let Some(language) = &options.sdk {
        return runtime.block_on(sdks::run(&options, language));
    }
    rows::run(&runtime, &options)
}

/// An item with a value that no other request writes.
fn item(number: usize) -> Value {
    let value = format!("{number:08}{}", "x".repeat(VALUE_BYTES - 68));
    let mut item = key(number);
    item["value"] = json!({"S": value});
    item
}

/// Makes the requests of one row from their numbers.
fn requests(
    endpoint: &Endpoint,
    operation: &'static str,
    body: impl Fn(usize) -> Value + 'static,
) -> Box<dyn Fn() -> Result<Vec<Bytes>>> {
    let (url, key) = (endpoint.url.clone(), endpoint.key.clone());
    Box::new(move || {
        let sign = |number| http::request(&url, key.as_ref(), operation, &body(number));
        (0..REQUESTS).map(sign).collect()
    })
}

fn key(number: usize) -> Value {
    json!({"pk": {"S": name(number)}, "sk": {"S": "0"}})
}

fn name(number: usize) -> String {
    format!("key-{:02}-{:02}", number / REQUESTS_EACH, number % KEYS_EACH)
}
