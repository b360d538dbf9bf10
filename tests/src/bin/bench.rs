//! Measures Stator and what it is compared with in one run, and writes a Markdown page. `cargo xtask bench` starts it.
//!
//! The rows of the page are measured one after another, and the whole list several times: so a slow minute of the machine
//! hits all rows alike. A figure is the median of these rounds, with the smallest and the largest beside it.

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
#[path = "bench/scale.rs"]
mod scale;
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

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::Parser as _;
use clap::builder::ArgPredicate;
use serde_json::{Value, json};
use stator_tests::load::{Load, Measured, Parser, dax, http, resp};
use stator_tests::node_processes::root_key;
use tokio::runtime::Runtime;

use servers::{Endpoint, REDIS, Servers};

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
/// Items of one partition in the Query rows.
const QUERY_ITEMS: usize = 10;

#[derive(clap::Parser)]
pub(crate) struct Options {
    /// Folder of the measured programs.
    #[arg(long)]
    bin_dir: PathBuf,
    /// How many seconds each row is measured in each round.
    #[arg(long, default_value = "3")]
    #[arg(default_value_if("overload", ArgPredicate::IsPresent, "20"), value_parser = seconds)]
    seconds: Duration,
    /// How often every row is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Instead of all rows, compares GetItem on a table with this many items and on one with ten thousand.
    #[arg(long)]
    scale: Option<u64>,
    /// Instead of all rows, measures the processor time and memory of the cache beside Redis.
    #[arg(long)]
    redis: bool,
    /// Instead of all rows, measures the delay, the hits and the cost of a coherent cache.
    #[arg(long)]
    coherent: bool,
    /// Instead of all rows, measures polls behind deleted items, and reads from a slow disk.
    #[arg(long)]
    reads: bool,
    /// Instead of all rows, measures each application workload on three nodes.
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
    #[arg(long, conflicts_with = "scale")]
    backup: Option<u64>,
    /// Instead of all rows, compares `stator history` and `stator undo` with a restore of a table with this many items.
    #[arg(long)]
    undo: Option<u64>,
    /// Instead of all rows, compares Stator with this etcd program and with Redis.
    #[arg(long, conflicts_with_all = ["scale", "backup", "out"])]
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
    #[arg(conflicts_with_all = ["scale", "backup", "out", "etcd"])]
    postgres: Option<PathBuf>,
    /// With `--postgres`, `--redis` or `--load`, also draws the figures into this SVG file.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Measures only rows whose name contains this text, and prints them without writing the page. Repeatable.
    #[arg(long)]
    only: Vec<String>,
    /// Replaces the figures at the head of this page, besides printing them.
    #[arg(long, conflicts_with_all = ["scale", "backup", "only"])]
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

/// One row of the page.
pub(crate) struct Row {
    /// The operation, a comma, and the label of the deployment.
    name: String,
    connections: usize,
    address: SocketAddr,
    parser: Parser,
    /// What each connection sends first. It has no answer.
    opening: fn() -> Bytes,
    /// Makes the requests anew for each round, since a signature is good for 15 minutes only.
    requests: Box<dyn Fn() -> Result<Vec<Bytes>>>,
    /// URL of the metrics page that counts the server's fsyncs.
    fsyncs: Option<String>,
    rounds: Vec<Measured>,
    fsync_counts: Vec<u64>,
}

impl Row {
    /// Successes per second of each round, the smallest first.
    fn rates(&self) -> Vec<f64> {
        let mut rates: Vec<_> = self.rounds.iter().map(|round| round.rate).collect();
        rates.sort_by(f64::total_cmp);
        rates
    }

    fn rate(&self) -> f64 {
        median(self.rounds.iter().map(|round| round.rate))
    }

    /// The median of the rounds for a quantile of the latency, in microseconds.
    fn latency_us(&self, quantile: f64) -> u64 {
        let mut values: Vec<_> =
            self.rounds.iter().map(|round| round.latency.value_at_quantile(quantile)).collect();
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or(0) / 1000
    }

    /// Writes for each fsync of the log. The fsyncs of the warm-up are counted and its writes are not, so the true figure is
    /// a little higher.
    fn writes_per_fsync(&self) -> Option<f64> {
        let fsyncs: u64 = self.fsync_counts.iter().sum();
        let writes: u64 = self.rounds.iter().map(|round| round.successes).sum();
        #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
        let ratio = writes as f64 / fsyncs as f64;
        (fsyncs > 0).then_some(ratio)
    }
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
    if let Some(items) = options.scale {
        let measured = (options.rounds, options.seconds);
        return scale::run(&runtime, &options.bin_dir, items, measured);
    }
    measure_page(&runtime, &options)
}

/// Measures the rows of the page, or those that `--only` selects.
fn measure_page(runtime: &Runtime, options: &Options) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let fsync = machine::fsync_time(folder.path())?;
    let servers = runtime.block_on(Servers::start(&options.bin_dir, folder.path()))?;
    let mut rows = rows(&servers);
    rows.retain(|row| options.selects(&row.name));
    anyhow::ensure!(!rows.is_empty(), "no row's name contains a text of --only");
    runtime.block_on(prepare(&servers))?;
    for round in 0..options.rounds {
        for row in &mut rows {
            eprintln!(
                "round {} of {}: {} x{}",
                round + 1,
                options.rounds,
                row.name,
                row.connections
            );
            let load = Load {
                address: row.address,
                opening: (row.opening)(),
                requests: (row.requests)()?,
                parser: row.parser,
                connections: row.connections,
                duration: options.seconds,
            };
            let before = count_fsyncs(runtime, row)?;
            let measured = load.run().with_context(|| row.name.clone())?;
            if let (Some(before), Some(after)) = (before, count_fsyncs(runtime, row)?) {
                row.fsync_counts.push(after - before);
            }
            row.rounds.push(measured);
        }
    }
    if !options.only.is_empty() {
        println!("{}", page::figures(&rows)?);
        return Ok(());
    }
    let tables = runtime.block_on(machine::tables(&servers))?;
    let page = page::page(options, &machine::describe(), &rows, fsync, &tables)?;
    if let Some(out) = &options.out {
        page::replace_head(out, &page)?;
    }
    println!("{page}");
    Ok(())
}

/// An item with a value that no other request writes.
fn item(number: usize) -> Value {
    let value = format!("{number:08}{}", "x".repeat(VALUE_BYTES - 68));
    let mut item = key(number);
    item["value"] = json!({"S": value});
    item
}

/// Writes the items that the read rows find: some for every connection, and a partition with ten items.
async fn prepare(servers: &Servers) -> Result<()> {
    for endpoint in servers.stores() {
        let client = endpoint.client();
        let limit = Duration::from_secs(30);
        client.call_until_ok("CreateTable", &servers::table("bench"), limit).await?;
        for number in (0..REQUESTS).filter(|number| number % REQUESTS_EACH < KEYS_EACH) {
            let put = json!({"TableName": "bench", "Item": item(number)});
            client.call_until_ok("PutItem", &put, limit).await?;
        }
        for number in 0..QUERY_ITEMS {
            let mut item = item(0);
            item["pk"] = json!({"S": "ten"});
            item["sk"] = json!({"S": number.to_string()});
            client
                .call_until_ok("PutItem", &json!({"TableName": "bench", "Item": item}), limit)
                .await?;
        }
    }
    Ok(())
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

fn rows(servers: &Servers) -> Vec<Row> {
    let mut rows = Vec::new();
    for connections in [1, 32] {
        let mut add = |name: String, address, parser: Parser, requests, fsyncs| {
            rows.push(Row {
                name,
                connections,
                address,
                parser,
                opening: Bytes::new,
                requests,
                fsyncs,
                rounds: Vec::new(),
                fsync_counts: Vec::new(),
            });
        };
        if let Some(redis) = servers.redis {
            let set = |number| resp::set(&name(number), &vec![b'x'; VALUE_BYTES]);
            let get = |number| resp::get(&name(number));
            let sets = Box::new(move || Ok((0..REQUESTS).map(set).collect()));
            let gets = Box::new(move || Ok((0..REQUESTS).map(get).collect()));
            add(format!("SET, {REDIS}"), redis, resp::parse, sets, None);
            add(format!("GET, {REDIS}"), redis, resp::parse, gets, None);
        }
        for endpoint in servers.all() {
            let (label, address) = (&endpoint.label, endpoint.address);
            let mut add = |name: &str, requests, fsyncs| {
                add(format!("{name}, {label}"), address, http::parse, requests, fsyncs);
            };
            let put = |number| json!({"TableName": "bench", "Item": item(number)});
            let get = |number| json!({"TableName": "bench", "Key": key(number)});
            let strong =
                |number| json!({"TableName": "bench", "Key": key(number), "ConsistentRead": true});
            let query = |_| {
                json!({
                    "TableName": "bench",
                    "KeyConditionExpression": "pk = :pk",
                    "ExpressionAttributeValues": {":pk": {"S": "ten"}},
                })
            };
            add(
                "PutItem",
                requests(endpoint, "PutItem", put),
                endpoint.metrics.clone().filter(|_| !endpoint.cache),
            );
            add("GetItem", requests(endpoint, "GetItem", get), None);
            if !endpoint.cache {
                let requests = requests(endpoint, "GetItem", strong);
                add("GetItem strongly consistent", requests, None);
            }
            add("Query of ten", requests(endpoint, "Query", query), None);
        }
        for endpoint in servers.all().iter().filter(|endpoint| endpoint.cache) {
            let get = |number| dax::get("bench", &name(number), "0");
            rows.push(Row {
                name: format!("GetItem, native protocol, {}", endpoint.label),
                connections,
                address: endpoint.address,
                parser: dax::parse,
                opening: || dax::opening(&root_key(), "us-east-1"),
                requests: Box::new(move || Ok((0..REQUESTS).map(get).collect())),
                fsyncs: None,
                rounds: Vec::new(),
                fsync_counts: Vec::new(),
            });
        }
    }
    rows
}

fn key(number: usize) -> Value {
    json!({"pk": {"S": name(number)}, "sk": {"S": "0"}})
}

fn name(number: usize) -> String {
    format!("key-{:02}-{:02}", number / REQUESTS_EACH, number % KEYS_EACH)
}

fn count_fsyncs(runtime: &Runtime, row: &Row) -> Result<Option<u64>> {
    let Some(url) = &row.fsyncs else {
        return Ok(None);
    };
    let (_, text) = runtime.block_on(stator_tests::client::get(url))?;
    Ok(machine::counter(&text, "fsyncs_total"))
}
