//! A coherent cache of three nodes and a sidecar, in front of three storage nodes (invariant 16).
//!
//! A read counts as a hit if it has consumed no capacity. Readers have a fixed rate, because a closed loop would favour hits.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_tests::client::Client;
use stator_tests::load::{Load, http};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep, sleep_until};

use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{CONNECTIONS_MAX, Options, item, key, machine, median, requests};

const TABLE: &str = "indexed";
const PLAIN: &str = "bench";
/// The time between two reads, and between two writes of the light writer.
const READ_EVERY: Duration = Duration::from_millis(2);
const WRITE_EVERY: Duration = Duration::from_millis(10);
const INDEX_KEYS: usize = 20;
const COUNTER_WRITERS: usize = 4;
const DELAY_SAMPLES: usize = 800;

pub(crate) fn run(runtime: &Runtime, options: &Options) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let nodes = runtime.block_on(servers.nodes(3, &[], None))?;
    let direct = nodes[0].client();
    let [delays, index, counter] = runtime.block_on(async {
        create_tables(&direct).await?;
        let (_running, caches) = start_caches(options, folder.path(), &nodes).await?;
        let caches: Vec<Client> = caches.iter().map(Endpoint::client).collect();
        let seconds = options.seconds * u32::try_from(options.rounds)?;
        let beside_writer = async {
            Ok([delays(&direct, &caches).await?, index_hits(&direct, &caches, seconds).await?])
        };
        let [delays, index] = tokio::select! {
            biased;
            Err(error) = write_other_keys(&direct) => Err(error),
            measured = beside_writer => measured,
        }?;
        anyhow::Ok([delays, index, counter_hits(&caches, seconds).await?])
    })?;
    let rates = write_rates(runtime, options, folder.path(), &nodes)?;
    println!(
        "On {}.\n\n| quantity | measured |\n|---|---|\n\
         | time until a write that bypasses the cache shows | {delays} |\n\
         | hits on a global index, beside writes of other index keys | {index} |\n\
         | hits on a counter with {COUNTER_WRITERS} writers through the cache | {counter} |\n\
         | the database's write rate with a subscribed cache, to without | {rates} |",
        machine::describe(),
    );
    Ok(())
}

async fn create_tables(client: &Client) -> Result<()> {
    let mut indexed = table(TABLE);
    let attributes =
        ["pk", "sk", "g"].map(|name| json!({"AttributeName": name, "AttributeType": "S"}));
    indexed["AttributeDefinitions"] = json!(attributes);
    indexed["GlobalSecondaryIndexes"] = json!([{
        "IndexName": "by-g",
        "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }]);
    for definition in [indexed, table(PLAIN)] {
        call(client, "CreateTable", &definition).await?;
    }
    Ok(())
}

/// Returns the processes, which end when they are dropped, and the endpoints. The sidecar is the last one.
async fn start_caches(
    options: &Options,
    folder: &Path,
    nodes: &[Endpoint],
) -> Result<(Servers, Vec<Endpoint>)> {
    let servers = Servers::none(&options.bin_dir, folder)?;
    let caches = servers.cache_cluster(nodes, &["--coherent"]).await?;
    for cache in &caches {
        await_hit(&cache.client(), PLAIN, &key(0)).await?;
    }
    Ok((servers, caches))
}

async fn call(client: &Client, operation: &str, body: &Value) -> Result<Value> {
    client.call_until_ok(operation, body, START_LIMIT).await
}

fn named(name: &str) -> Value {
    json!({"pk": {"S": name}, "sk": {"S": "0"}})
}

async fn put(client: &Client, name: &str, index_key: &str, number: usize) -> Result<()> {
    let mut item = named(name);
    (item["g"], item["n"]) = (json!({"S": index_key}), json!({"N": number.to_string()}));
    call(client, "PutItem", &json!({"TableName": TABLE, "Item": item})).await.map(drop)
}

async fn get(client: &Client, table: &str, key: &Value) -> Result<Value> {
    let body = json!({"TableName": table, "Key": key, "ReturnConsumedCapacity": "TOTAL"});
    call(client, "GetItem", &body).await
}

fn is_hit(answer: &Value) -> bool {
    answer["ConsumedCapacity"]["CapacityUnits"].as_f64() == Some(0.0)
}

async fn await_hit(client: &Client, table: &str, key: &Value) -> Result<()> {
    await_answer(client, table, key, is_hit).await
}

async fn await_answer(
    client: &Client,
    table: &str,
    key: &Value,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<()> {
    let deadline = Instant::now() + START_LIMIT;
    while !is_wanted(&get(client, table, key).await?) {
        if Instant::now() > deadline {
            bail!("{} never gives the expected answer for {key}", client.endpoint());
        }
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Writes items with index keys that nobody reads. It returns only with an error.
async fn write_other_keys(direct: &Client) -> Result<()> {
    for number in 0.. {
        let next = Instant::now() + WRITE_EVERY;
        put(direct, &format!("other-{}", number % 500), &format!("other-{}", number % 70), number)
            .await?;
        sleep_until(next).await;
    }
    Ok(())
}

/// Measures the time from the answer of a direct write until a cache that held the item returns the new one.
async fn delays(direct: &Client, caches: &[Client]) -> Result<String> {
    let measure = async |(place, cache): (usize, &Client)| {
        let (name, mut delays) = (format!("watched-{place}"), Vec::new());
        let (key, mut random) = (named(&name), StdRng::seed_from_u64(place as u64));
        for number in 0..DELAY_SAMPLES / caches.len() {
            await_hit(cache, TABLE, &key).await?;
            sleep(Duration::from_millis(random.random_range(0..100))).await;
            put(direct, &name, &name, number).await?;
            let (written, new) = (Instant::now(), number.to_string());
            await_answer(cache, TABLE, &key, |answer| answer["Item"]["n"]["N"] == *new).await?;
            delays.push(written.elapsed().as_secs_f64());
        }
        anyhow::Ok(delays)
    };
    let mut delays = try_join_all(caches.iter().enumerate().map(measure)).await?.concat();
    delays.sort_by(f64::total_cmp);
    let at = |percent: usize| delays[delays.len() * percent / 100];
    Ok(format!("median {:.3} s, p99 {:.3} s", at(50), at(99)))
}

async fn index_hits(direct: &Client, caches: &[Client], seconds: Duration) -> Result<String> {
    for number in 0..INDEX_KEYS * 5 {
        put(direct, &format!("read-{number}"), &format!("read-{}", number % INDEX_KEYS), 0).await?;
    }
    let query = async |cache: &Client, number: usize| {
        let body = json!({
            "TableName": TABLE,
            "IndexName": "by-g",
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": {"S": format!("read-{}", number % INDEX_KEYS)}},
            "ReturnConsumedCapacity": "TOTAL",
        });
        call(cache, "Query", &body).await
    };
    hits(caches, seconds, query).await
}

/// Each writer sends its next update when the last one is answered.
async fn counter_hits(caches: &[Client], seconds: Duration) -> Result<String> {
    let key = named("counter");
    let add = json!({
        "TableName": TABLE,
        "Key": key,
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    });
    let end = Instant::now() + seconds;
    let write = async |cache: &Client| {
        while Instant::now() < end {
            call(cache, "UpdateItem", &add).await?;
        }
        anyhow::Ok(())
    };
    let writers = try_join_all(caches.iter().cycle().take(COUNTER_WRITERS).map(write));
    let read = async |cache: &Client, _| get(cache, TABLE, &key).await;
    Ok(tokio::try_join!(hits(caches, seconds, read), writers)?.0)
}

/// Sends `read` to the caches in turn, and returns the share of hits.
async fn hits(
    caches: &[Client],
    seconds: Duration,
    read: impl AsyncFn(&Client, usize) -> Result<Value>,
) -> Result<String> {
    let (began, count) =
        (Instant::now(), usize::try_from(seconds.as_millis() / READ_EVERY.as_millis())?);
    let timed = async |number: usize| {
        sleep_until(began + READ_EVERY * u32::try_from(number)?).await;
        let answer = read(&caches[number % caches.len()], number / caches.len()).await?;
        anyhow::Ok(is_hit(&answer))
    };
    let reads = futures::stream::iter(0..count).map(timed).buffer_unordered(64);
    let outcomes: Vec<bool> = reads.try_collect().await?;
    let hits = outcomes.into_iter().filter(|is_hit| *is_hit).count();
    Ok(format!("{:.1} %", hits as f64 * 100.0 / count as f64))
}

/// Compares adjacent periods of the same nodes. In one of each pair, no cache runs.
fn write_rates(
    runtime: &Runtime,
    options: &Options,
    folder: &Path,
    nodes: &[Endpoint],
) -> Result<String> {
    let puts =
        requests(&nodes[0], "PutItem", |number| json!({"TableName": PLAIN, "Item": item(number)}));
    let load = Load {
        address: nodes[0].address,
        opening: bytes::Bytes::new(),
        requests: puts()?,
        parser: http::parse,
        connections: CONNECTIONS_MAX,
        duration: options.seconds,
    };
    let mut pairs = Vec::new();
    for _ in 0..options.rounds {
        let without = load.run()?.rate;
        let _running = runtime.block_on(start_caches(options, folder, nodes))?;
        pairs.push((load.run()?.rate, without));
    }
    let ratios = Vec::from_iter(pairs.iter().map(|(with, without)| with / without));
    let without = median(pairs.iter().map(|(_, without)| *without));
    Ok(format!(
        "{:.2} of {without:.0} a second; rounds: {ratios:.2?}",
        median(ratios.iter().copied())
    ))
}
