//! The tail of the latency beside etcd's, while new items arrive at a fixed rate, and ours with backups and splits.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde_json::json;
use stator_tests::client::Client;
use stator_tests::load::{Connection, etcd, http};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::arrivals::{Arrivals, Outcome, wait};
use crate::backup::{TABLE, back_up};
use crate::large_table::large_item as item;
use crate::servers::{Endpoint, START_LIMIT, Servers};
use crate::{Options, large_table, machine};

/// Half are writes of new items, and half are strong reads.
const RATE: f64 = 1_400.0;
/// The items that exist at the start. The reads ask for these.
const ITEMS: u64 = 1_000;
/// The period with background work lasts `1 / BUSY_PARTS` of the steady one, and until its last split has ended.
const BUSY_PARTS: u32 = 4;
const SPLIT_LIMIT: Duration = Duration::from_secs(600);

pub(crate) fn run(runtime: &Runtime, options: &Options, etcd: &Path) -> Result<()> {
    println!(
        "# Steady writes\n\n\
         Three nodes get {} new items of 1 KB and as many strong reads a second, on {}.\n\
         Latency counts from the time at which a request was due: p50 / p99 / p99.9 in ms.\n\n\
         | side | seconds | per second | failures | write | strong read |\n|---|---|---|---|---|---|",
        RATE / 2.0,
        machine::describe(),
    );
    let (began, stolen) = (Instant::now(), machine::stolen_time()?);
    let (ours, busy) = stator(runtime, options)?;
    let theirs = of_etcd(runtime, options, etcd).context("etcd")?;
    let ratio = |one: &Outcome, other: &Outcome, quantile| {
        let of = |outcome: &Outcome| outcome.latencies[0].value_at_quantile(quantile) as f64;
        of(one) / of(other)
    };
    println!(
        "\nOur writes take {:.2} of etcd's time at p99, and {:.2} at p99.9. Backups and splits multiply our p99 by {:.2}.",
        ratio(&ours, &theirs, 0.99),
        ratio(&ours, &theirs, 0.999),
        ratio(&busy, &ours, 0.99),
    );
    println!(
        "The hypervisor took {:.1} % of one processor. From about 1 % on, its pauses decide the p99.",
        100.0 * (machine::stolen_time()? - stolen).div_duration_f64(began.elapsed()),
    );
    Ok(())
}

/// A new item for a write, and one of the first for a read.
fn number_for(kind: usize) -> u64 {
    let random = RandomState::new().hash_one(kind);
    if kind == 0 { ITEMS + (random >> 24) } else { random % ITEMS }
}

fn stator(runtime: &Runtime, options: &Options) -> Result<(Outcome, Outcome)> {
    let (folder, store) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let flag = format!("--backup-store=file://{}", store.path().display());
    let nodes = runtime.block_on(servers.nodes(3, &[&flag], None))?;
    runtime.block_on(large_table::load(&nodes[0], TABLE, ITEMS, item))?;
    let request = |kind, node: &Endpoint| {
        let (operation, body) = match (kind, number_for(kind)) {
            (0, number) => ("PutItem", json!({"TableName": TABLE, "Item": item(number)})),
            (_, number) => (
                "GetItem",
                json!({"TableName": TABLE, "Key": large_table::key(number), "ConsistentRead": true}),
            ),
        };
        http::request(&node.url, node.key.as_ref(), operation, &body)
    };
    let arrivals = Arrivals {
        nodes: &nodes,
        opening: &[],
        parsers: &[http::parse, http::parse_item],
        request: &request,
    };
    let steady = arrivals.during(Some(RATE), || wait(options.seconds))?;
    print_row("Stator", &steady);
    let end = Instant::now() + options.seconds / BUSY_PARTS;
    let busy = arrivals.during(Some(RATE), || {
        while Instant::now() < end {
            runtime.block_on(back_up(&nodes[0].client()))?;
            runtime.block_on(split(&nodes[0]))?;
        }
        Ok(())
    })?;
    print_row("Stator, with backups and splits", &busy);
    Ok((steady, busy))
}

fn of_etcd(runtime: &Runtime, options: &Options, program: &Path) -> Result<Outcome> {
    let folder = tempfile::tempdir()?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let nodes = runtime.block_on(servers.etcd(program))?;
    let put = |number| {
        etcd::put(
            &large_table::key(number).to_string(),
            item(number)["value"]["S"].as_str().unwrap_or_default(),
        )
    };
    runtime.block_on(async {
        let mut connection =
            Connection::open(nodes[0].address, etcd::OPENING, etcd::parse_put).await?;
        for number in 0..ITEMS {
            connection.call(&put(number)).await?.map_err(anyhow::Error::msg)?;
        }
        anyhow::Ok(())
    })?;
    let request = |kind, _: &Endpoint| -> Result<Bytes> {
        let number = number_for(kind);
        Ok(if kind == 0 { put(number) } else { etcd::range(&large_table::key(number).to_string()) })
    };
    let arrivals = Arrivals {
        nodes: &nodes,
        opening: etcd::OPENING,
        parsers: &[etcd::parse_put, etcd::parse_range],
        request: &request,
    };
    let outcome = arrivals.during(Some(RATE), || wait(options.seconds))?;
    print_row("etcd", &outcome);
    Ok(outcome)
}

/// Asks for more partitions with `WarmThroughput`, and waits for the first split.
async fn split(node: &Endpoint) -> Result<()> {
    let admin = Client::new(node.admin.as_ref().context("no admin API")?, node.key.clone());
    let path = format!("/v1/tables/{TABLE}/partitions");
    let count = async || {
        let answer = admin.admin(::http::Method::GET, &path).await?;
        answer["partitions"].as_array().map(Vec::len).context("no partitions")
    };
    let (before, start) = (count().await?, Instant::now());
    // A partition stands for 1,000 units, and only more than the default of 4,000 has an effect.
    let units = 1000 * (before.max(4) + 1);
    let update = json!({"TableName": TABLE, "WarmThroughput": {"WriteUnitsPerSecond": units}});
    node.client().call_until_ok("UpdateTable", &update, START_LIMIT).await?;
    while count().await? <= before {
        ensure!(start.elapsed() < SPLIT_LIMIT, "no split within {SPLIT_LIMIT:?}");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    Ok(())
}

fn print_row(name: &str, outcome: &Outcome) {
    print!("| {name} | {:.1} | {:.0} | {} |", outcome.seconds, outcome.rate(), outcome.failures);
    for latency in &outcome.latencies {
        let ms = |quantile| latency.value_at_quantile(quantile) as f64 / 1e3;
        print!(" {:.1} / {:.1} / {:.1} |", ms(0.5), ms(0.99), ms(0.999));
    }
    println!();
}
