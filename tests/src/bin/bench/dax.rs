//! The cache alone: hits beside Redis, misses beside direct reads, and memory beside its bound.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};
use stator_tests::load::{Load, Measured, dax, http, resp};
use stator_tests::node_processes::root_key;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::machine;
use crate::median;
use crate::network::ONE_WAY;
use crate::servers::{Endpoint, Servers, table};

const VALUE_BYTES: usize = 1024;
const KEYS: usize = 1_000;
/// Small items that are written through the cache for its memory.
const SMALL_ITEMS: usize = 1_000_000;
const BATCH: usize = 25;
const IN_FLIGHT: usize = 16;
/// The bound of the cache in the memory row.
const CACHE_MIB: u32 = 256;
const LIMIT: Duration = Duration::from_secs(30);

const REDIS: &str = "Redis GET";
const NATIVE_HIT: &str = "hit, native protocol";
const HIT: &str = "hit, JSON";
const DIRECT: &str = "direct read, strongly consistent";
const MISS: &str = "miss, JSON";
const FAR_HIT: &str = "hit over a network, JSON";
const FAR_DIRECT: &str = "direct read over a network";
const FAR_MISS: &str = "miss over two networks, JSON";

struct Row {
    name: &'static str,
    load: Load,
    /// The process id of the server, if its processor time is measured.
    process: Option<u32>,
    rounds: Vec<Round>,
}

struct Round {
    measured: Measured,
    /// Of the server for each request, in microseconds.
    processor_micros: Option<f64>,
}

impl Row {
    fn new(name: &'static str, load: Load, process: Option<u32>) -> Self {
        Self { name, load, process, rounds: Vec::new() }
    }

    fn run(&mut self) -> Result<()> {
        let processor = || self.process.map(machine::processor_time).transpose();
        let (before, start) = (processor()?, Instant::now());
        let measured = self.load.run()?;
        let (after, took) = (processor()?, start.elapsed());
        anyhow::ensure!(measured.failures == 0, "{:?}", measured.first_failure);
        // The processor time covers the warm-up as well, so its requests are counted, too.
        let requests = measured.rate * took.as_secs_f64();
        let processor_micros = before
            .zip(after)
            .map(|(before, after)| (after - before).as_secs_f64() * 1e6 / requests);
        self.rounds.push(Round { measured, processor_micros });
        Ok(())
    }

    fn median(&self, of: impl Fn(&Measured) -> f64) -> f64 {
        median(self.rounds.iter().map(|round| of(&round.measured)))
    }

    fn rate(&self) -> f64 {
        self.median(|round| round.rate)
    }

    /// Median latency in microseconds.
    fn micros(&self) -> f64 {
        self.micros_at(0.5)
    }

    fn micros_at(&self, quantile: f64) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
        self.median(|round| round.latency.value_at_quantile(quantile) as f64 / 1_000.0)
    }

    /// Of the server for each request, in microseconds.
    fn processor_micros(&self) -> Option<f64> {
        let rounds = self.rounds.iter().map(|round| round.processor_micros);
        rounds.collect::<Option<Vec<_>>>().map(|all| median(all.into_iter()))
    }
}

fn name(number: usize) -> String {
    format!("key-{:06}", number % KEYS)
}

fn key(number: usize) -> Value {
    json!({"pk": {"S": name(number)}, "sk": {"S": "0"}})
}

pub(crate) fn run(
    runtime: &Runtime,
    bin: &Path,
    (rounds, duration): (usize, Duration),
) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let servers = runtime.block_on(Servers::start_caches(bin, folder.path(), CACHE_MIB))?;
    let [store, cache, misses, bounded, far_misses] = servers.all() else {
        anyhow::bail!("not the servers that were asked for")
    };
    runtime.block_on(prepare(store))?;
    let mut rows = rows(&servers, (store, cache, misses), duration)?;
    rows.extend(far_rows((store, cache, far_misses), duration)?);
    for _ in 0..rounds {
        for row in &mut rows {
            row.run().with_context(|| row.name)?;
        }
    }
    let before = bounded.resident_mib()?;
    runtime.block_on(fill(bounded))?;
    let report = report(&rows, (before, bounded.resident_mib()?))?;
    println!("{report}");
    Ok(())
}

async fn prepare(store: &Endpoint) -> Result<()> {
    let client = store.client();
    client.call_until_ok("CreateTable", &table("bench"), LIMIT).await?;
    client.call_until_ok("CreateTable", &table("small"), LIMIT).await?;
    for number in 0..KEYS {
        let mut item = key(number);
        item["value"] = json!({"S": "x".repeat(VALUE_BYTES - 68)});
        let put = json!({"TableName": "bench", "Item": item});
        client.call_until_ok("PutItem", &put, LIMIT).await?;
    }
    Ok(())
}

/// GetItem requests for every key, over HTTP.
fn json_row(
    name: &'static str,
    endpoint: &Endpoint,
    strong: bool,
    (connections, duration): (usize, Duration),
) -> Result<Row> {
    let request = |number| {
        let mut body = json!({"TableName": "bench", "Key": key(number)});
        if strong {
            body["ConsistentRead"] = json!(true);
        }
        http::request(&endpoint.url, endpoint.key.as_ref(), "GetItem", &body)
    };
    let load = Load {
        address: endpoint.address,
        opening: Bytes::new(),
        requests: (0..KEYS).map(request).collect::<Result<_>>()?,
        parser: http::parse,
        connections,
        duration,
    };
    Ok(Row::new(name, load, Some(endpoint.process)))
}

fn rows(
    servers: &Servers,
    (store, cache, misses): (&Endpoint, &Endpoint, &Endpoint),
    duration: Duration,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for connections in [1, 32] {
        let load = (connections, duration);
        if let Some(redis) = servers.redis {
            rows.push(redis_row(redis, load)?);
        }
        let native = Load {
            address: cache.address,
            opening: dax::opening(&root_key(), "us-east-1"),
            requests: (0..KEYS).map(|number| dax::get("bench", &name(number), "0")).collect(),
            parser: dax::parse,
            connections,
            duration,
        };
        rows.push(Row::new(NATIVE_HIT, native, Some(cache.process)));
        rows.push(json_row(HIT, cache, false, load)?);
        rows.push(json_row(DIRECT, store, true, load)?);
        rows.push(json_row(MISS, misses, false, load)?);
    }
    Ok(rows)
}

/// The same reads with a network before each server, at one connection.
fn far_rows(
    (store, cache, misses): (&Endpoint, &Endpoint, &Endpoint),
    duration: Duration,
) -> Result<[Row; 3]> {
    let load = (1, duration);
    Ok([
        json_row(FAR_HIT, &cache.far()?, false, load)?,
        json_row(FAR_DIRECT, &store.far()?, true, load)?,
        json_row(FAR_MISS, &misses.far()?, false, load)?,
    ])
}

fn redis_row(redis: SocketAddr, (connections, duration): (usize, Duration)) -> Result<Row> {
    let sets = (0..KEYS).map(|number| resp::set(&name(number), &vec![b'x'; VALUE_BYTES]));
    let fill = Load {
        address: redis,
        opening: Bytes::new(),
        requests: sets.collect(),
        parser: resp::parse,
        connections: 1,
        duration: Duration::from_millis(500),
    };
    fill.run()?;
    let gets = Load {
        requests: (0..KEYS).map(|number| resp::get(&name(number))).collect(),
        connections,
        duration,
        ..fill
    };
    Ok(Row::new(REDIS, gets, None))
}

/// Writes small items through the cache.
async fn fill(cache: &Endpoint) -> Result<()> {
    let client = cache.client();
    let batches = (0..SMALL_ITEMS / BATCH).map(|batch| {
        let client = client.clone();
        async move {
            let item = |number| {
                json!({"PutRequest": {"Item": {
                    "pk": {"S": format!("small-{number}")}, "sk": {"S": "0"}, "v": {"S": "a few bytes of an item"},
                }}})
            };
            let puts: Vec<Value> = (batch * BATCH..(batch + 1) * BATCH).map(item).collect();
            let request = json!({"RequestItems": {"small": puts}});
            client.call_until_ok("BatchWriteItem", &request, LIMIT).await
        }
    });
    let mut running = futures::stream::iter(batches).buffer_unordered(IN_FLIGHT);
    while let Some(written) = running.next().await {
        written?;
    }
    Ok(())
}

fn report(rows: &[Row], (before_mib, after_mib): (f64, f64)) -> Result<String> {
    let mut report = String::from("# The cache\n\n");
    writeln!(
        report,
        "Values of 1 KB, `serve` with signatures verified, everything on one machine and in one run by `cargo xtask bench \
         dax`, on {}.\nA miss is read through a cache whose entries live for a millisecond. A network is a relay that holds \
         every message back for {} us. Processor time is that of the server which is asked, for each request.\n",
        machine::describe(),
        ONE_WAY.as_micros()
    )?;
    report.push_str("| | connections | per second | median, us | processor time, us |\n");
    report.push_str("| --- | --- | --- | --- | --- |\n");
    for row in rows {
        let connections = row.load.connections;
        write!(
            report,
            "| {} | {connections} | {:.0} | {:.0} |",
            row.name,
            row.rate(),
            row.micros()
        )?;
        match row.processor_micros() {
            Some(micros) => writeln!(report, " {micros:.0} |")?,
            None => writeln!(report, " |")?,
        }
    }
    report.push_str("\n| | measured |\n| --- | --- |\n");
    let row = |name: &str, connections| {
        let of = |row: &&Row| row.name == name && row.load.connections == connections;
        rows.iter().find(of)
    };
    for connections in [1, 32] {
        if let (Some(redis), Some(native), Some(json)) =
            (row(REDIS, connections), row(NATIVE_HIT, connections), row(HIT, connections))
        {
            for (name, hit) in [("native", native), ("JSON", json)] {
                writeln!(
                    report,
                    "| cost of a hit beside Redis GET, {name}, {connections} connections | {:.2} |",
                    redis.rate() / hit.rate()
                )?;
            }
        }
    }
    for (place, hit, direct, miss) in
        [("on one machine", HIT, DIRECT, MISS), ("over a network", FAR_HIT, FAR_DIRECT, FAR_MISS)]
    {
        // A hit takes one hop and hardly anything else.
        if let (Some(hop), Some(direct), Some(miss)) = (row(hit, 1), row(direct, 1), row(miss, 1)) {
            writeln!(
                report,
                "| a miss beside a direct read and one hop, {place}, 1 connection | {:.2} |",
                miss.micros() / (direct.micros() + hop.micros())
            )?;
        }
    }
    if let (Some(hit), Some(miss)) = (row(NATIVE_HIT, 1), row(MISS, 1)) {
        writeln!(
            report,
            "| median of a hit, native, 1 connection, us | {:.0} |\n| 99th percentile of a miss, 1 connection, us | {:.0} |",
            hit.micros(),
            miss.micros_at(0.99)
        )?;
    }
    let time = |name| row(name, 32)?.processor_micros();
    if let (Some(direct), Some(hit)) = (time(DIRECT), time(NATIVE_HIT)) {
        writeln!(
            report,
            "| native hits for the processor time of one direct read, 32 connections | {:.1} |",
            direct / hit
        )?;
    }
    writeln!(
        report,
        "| MiB resident of a cache bounded to {CACHE_MIB} MiB, after a million small items through it ({before_mib:.0} before) \
         | {after_mib:.0} |"
    )?;
    Ok(report)
}
