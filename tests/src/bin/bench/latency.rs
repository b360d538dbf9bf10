//! The latency of three nodes at a share of their full rate, through compactions, a split and a backup.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use stator_tests::client::Client;
use stator_tests::load::http;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::arrivals::{Arrivals, Outcome, POOL};
use crate::backup::{TABLE, back_up};
use crate::servers::{Endpoint, START_LIMIT, Servers, THREE};
use crate::{Options, machine, median, scale};

const ROUND_TRIP: Duration = Duration::from_millis(1);
const KINDS: [&str; 3] = ["write", "strong read", "eventual read"];
const SPLIT_LIMIT: Duration = Duration::from_secs(600);

pub(crate) fn run(runtime: &Runtime, options: &Options, items: u64) -> Result<()> {
    ensure!(items > 0, "the table needs at least one item");
    let (folder, store) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let flags =
        [&*servers.tls_flag()?, &format!("--backup-store=file://{}", store.path().display())];
    let nodes = runtime.block_on(servers.nodes(THREE, 3, &flags, Some(ROUND_TRIP / 2)))?;
    eprintln!("writing {items} items");
    runtime.block_on(scale::load(&nodes[0], TABLE, items, item))?;
    let arrivals = Arrivals {
        nodes: &nodes,
        opening: &[],
        parsers: &[http::parse, http::parse_item, http::parse_item],
        request: &|kind, node| request(kind, node, items),
    };
    let (client, length) = (nodes[0].client(), options.seconds);
    let backup = || runtime.block_on(back_up(&client)).map(drop);
    let full = arrivals.during(None, || wait(length / 20))?.rate();
    ensure!(full > 0.0, "no request succeeded");
    let percent = options.load_percent;
    let rate = full * f64::from(percent) / 100.0;
    println!(
        "# Latency\n\n\
         Three nodes with TLS and a round trip of {ROUND_TRIP:?} between them, {items} items of 1 KB, random keys, on {}.\n\
         The full rate is {full:.0} requests a second, at {} connections. Requests arrive at {percent} % of it, in equal shares.\n\
         Latency counts from the time at which a request was due: p50 / p99 / p99.9 in ms.\n\n\
         | period | seconds | per second | failures | {} |\n|---|---|---|---|---|---|---|",
        machine::describe(),
        POOL * KINDS.len() * nodes.len(),
        KINDS.join(" | "),
    );
    let end = Instant::now() + length;
    let periods: [(&str, &dyn Fn() -> Result<()>); 5] = [
        ("steady", &|| wait(length / 4)),
        ("backup", &backup),
        ("after the backup", &|| wait(length / 20)),
        ("split", &|| runtime.block_on(split(&nodes[0]))),
        ("further splits and moves, then steady", &|| {
            wait((end - Instant::now()).max(length / 20))
        }),
    ];
    let mut all =
        Outcome { latencies: vec![Histogram::new(3)?; KINDS.len()], failures: 0, seconds: 0.0 };
    for (name, work) in periods {
        let outcome = arrivals.during(Some(rate), work).context(name)?;
        print_row(name, &outcome);
        all.latencies
            .iter_mut()
            .zip(&outcome.latencies)
            .try_for_each(|(all, part)| all.add(part))?;
        all.failures += outcome.failures;
        all.seconds += outcome.seconds;
    }
    print_row("all", &all);
    let mut costs = Vec::new();
    for _ in 0..options.rounds {
        let with = arrivals.during(None, backup)?;
        let without = arrivals.during(None, || wait(Duration::from_secs_f64(with.seconds)))?;
        costs.push(100.0 * (1.0 - with.rate() / without.rate()));
    }
    if !costs.is_empty() {
        let cost = median(costs.iter().copied());
        println!("\nA backup costs {cost:.1} % of the full rate, the median of {costs:.1?}.");
    }
    Ok(())
}

pub(crate) fn wait(duration: Duration) -> Result<()> {
    std::thread::sleep(duration);
    Ok(())
}

/// The value is random, so that compression does not fit the table into the engine's cache.
pub(crate) fn item(number: u64) -> Value {
    let (mut item, random) = (scale::key(number), RandomState::new());
    let bytes = (0..120).flat_map(|word| random.hash_one(word).to_le_bytes());
    let value: String = bytes.map(|byte| char::from(b'a' + byte % 26)).collect();
    item["value"] = json!({"S": value});
    item
}

fn request(kind: usize, node: &Endpoint, items: u64) -> Result<Bytes> {
    let number = RandomState::new().hash_one(kind) % items;
    let (operation, body) = if kind == 0 {
        ("PutItem", json!({"TableName": TABLE, "Item": item(number)}))
    } else {
        let key = scale::key(number);
        ("GetItem", json!({"TableName": TABLE, "Key": key, "ConsistentRead": kind == 1}))
    };
    http::request(&node.url, node.key.as_ref(), operation, &body)
}

/// Asks for more partitions with `WarmThroughput`, and waits for the first split.
pub(crate) async fn split(node: &Endpoint) -> Result<()> {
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

pub(crate) fn print_row(name: &str, outcome: &Outcome) {
    print!("| {name} | {:.1} | {:.0} | {} |", outcome.seconds, outcome.rate(), outcome.failures);
    for latency in &outcome.latencies {
        let ms = |quantile| latency.value_at_quantile(quantile) as f64 / 1e3;
        print!(" {:.1} / {:.1} / {:.1} |", ms(0.5), ms(0.99), ms(0.999));
    }
    println!();
}
