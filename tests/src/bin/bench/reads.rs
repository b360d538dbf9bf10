//! Two kinds of reads that could hold up a node: polls of a queue behind many deleted jobs, and reads from a slow disk.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_tests::client::{Client, get};
use stator_tests::node_processes::NodeProcesses;
use tokio::time::Instant;

use crate::machine::{counter, processor_time};
use crate::{Options, median};

const NODES: usize = 3;
const LIMIT: Duration = Duration::from_secs(120);
const DELETED_JOBS: usize = 60_000;
/// The jobs that wait in each queue.
const BACKLOG: usize = 100;
/// These take five times the block cache.
const LARGE_ITEMS: usize = 10_000;
const LARGE_ITEM_BYTES: usize = 4_000;
const CACHE_BYTES: u64 = 8 << 20;
const CLIENTS: u64 = 64;

pub(crate) async fn run(options: &Options) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let (library, log) = (folder.path().join("slow_disk.so"), folder.path().join("reads"));
    compile_slow_disk(&library)?;
    let variables = vec![
        ("LD_PRELOAD", library.display().to_string()),
        ("STATOR_SLOW_DISK", log.display().to_string()),
        ("STATOR_ENGINE_CACHE_BYTES", CACHE_BYTES.to_string()),
        ("STATOR_ENGINE_MEMTABLE_BYTES", CACHE_BYTES.to_string()),
        // A split would leave the tombstones behind.
        ("STATOR_PARTITION_WRITES", "1000000".to_owned()),
    ];
    let program = options.bin_dir.join("storage-node");
    let cluster = NodeProcesses::start_with(folder.path(), NODES, program, variables)?;
    for number in 0..NODES {
        cluster.wait_ready(number, LIMIT).await?;
    }
    let client = cluster.client(0);
    load(&client).await?;
    let elections = leader_changes(&cluster).await?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let fresh = poll(&cluster, "fresh", options.seconds).await?;
        rounds.push((fresh, poll(&cluster, "old", options.seconds).await?));
    }
    let (fresh, old) = (median(rounds.iter().map(|it| it.0)), median(rounds.iter().map(|it| it.1)));
    println!("| on three nodes | figure |\n|---|---|");
    println!("| processor time of a poll after no deletion, µs | {fresh:.0} |");
    println!("| after {DELETED_JOBS} deletions, µs | {old:.0} |");
    println!("| ratio | {:.2} |", median(rounds.iter().map(|(fresh, old)| old / fresh)));
    std::fs::write(&log, "")?;
    let rate = read_from_disk(&client, options.seconds * u32::try_from(options.rounds)?).await?;
    let in_flight = std::fs::read(&log)?;
    let most = in_flight.iter().max().context("no read has gone to the disk")?;
    let usual = median(in_flight.iter().copied().map(f64::from));
    println!("| GetItem a second of {CLIENTS} clients, with 2 ms for each disk read | {rate:.0} |");
    println!("| disk reads in flight: median and most | {usual}, {most} |");
    for (kind, is_consistent) in [("eventually", false), ("strongly", true)] {
        let one = batch_seconds(&client, 1, is_consistent).await?;
        let hundred = batch_seconds(&client, 100, is_consistent).await?;
        println!(
            "| BatchGetItem of 100 keys to one key, {kind} consistent | {:.1} |",
            hundred / one
        );
    }
    println!("| changes of leaders | {} |", leader_changes(&cluster).await? - elections);
    Ok(())
}

fn compile_slow_disk(library: &Path) -> Result<()> {
    let source = library.with_extension("c");
    std::fs::write(&source, include_str!("slow_disk.c"))?;
    let mut compiler = Command::new("cc");
    let status = compiler.args(["-shared", "-fPIC", "-O2", "-o"]).arg(library).arg(source).status();
    ensure!(status.context("cannot start cc")?.success(), "cc has failed");
    Ok(())
}

fn key(partition: &str, number: usize) -> Value {
    json!({"pk": {"S": partition}, "sk": {"N": number.to_string()}})
}

fn put(partition: &str, number: usize, body: &str) -> Value {
    let mut item = key(partition, number);
    item["body"] = json!({"S": body});
    json!({"PutRequest": {"Item": item}})
}

/// The other items outnumber the tombstones, as on a node in use. Otherwise a compaction would remove them all.
async fn load(client: &Client) -> Result<()> {
    for table in ["queues", "large"] {
        let definition = json!({
            "TableName": table,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "sk", "AttributeType": "N"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        client.call_until_ok("CreateTable", &definition, LIMIT).await?;
    }
    let mut random = StdRng::seed_from_u64(1);
    let large = (0..LARGE_ITEMS).map(|number| {
        let body: String = (0..LARGE_ITEM_BYTES).map(|_| random.random_range('a'..='z')).collect();
        put(&number.to_string(), 0, &body)
    });
    write(client, "large", large.collect()).await?;
    let queues = [("other", 3 * DELETED_JOBS), ("fresh", BACKLOG), ("old", DELETED_JOBS + BACKLOG)];
    for (queue, jobs) in queues {
        write(client, "queues", (0..jobs).map(|job| put(queue, job, "job")).collect()).await?;
    }
    let deletions = (0..DELETED_JOBS).map(|job| json!({"DeleteRequest": {"Key": key("old", job)}}));
    write(client, "queues", deletions.collect()).await
}

async fn write(client: &Client, table: &str, requests: Vec<Value>) -> Result<()> {
    let batches = futures::stream::iter(requests.chunks(25)).map(Ok);
    let write_batch = async |batch: &[Value]| {
        let mut left = json!({table: batch});
        while !left[table].is_null() {
            let request = json!({"RequestItems": left});
            left =
                client.call_until_ok("BatchWriteItem", &request, LIMIT).await?["UnprocessedItems"]
                    .take();
        }
        Ok(())
    };
    batches.try_for_each_concurrent(16, write_batch).await
}

/// Returns the microseconds of processor time that the nodes take for one poll.
async fn poll(cluster: &NodeProcesses, queue: &str, duration: Duration) -> Result<f64> {
    let used =
        || (0..NODES).map(|node| processor_time(cluster.pid(node)?)).sum::<Result<Duration>>();
    let request = json!({
        "TableName": "queues",
        "KeyConditionExpression": "pk = :queue",
        "ExpressionAttributeValues": {":queue": {"S": queue}},
        "Limit": 1,
    });
    let (client, before, until) = (cluster.client(0), used()?, Instant::now() + duration);
    let mut polls = 0_u32;
    while Instant::now() < until {
        let answer = client.call_until_ok("Query", &request, LIMIT).await?;
        ensure!(answer["Count"] == 1, "the queue {queue} has no job: {answer}");
        polls += 1;
    }
    Ok((used()? - before).as_secs_f64() * 1e6 / f64::from(polls))
}

/// Returns the reads a second.
async fn read_from_disk(client: &Client, duration: Duration) -> Result<f64> {
    let until = Instant::now() + duration;
    let reader = async |seed| {
        let (mut random, mut reads) = (StdRng::seed_from_u64(seed), 0_u32);
        while Instant::now() < until {
            let key = key(&random.random_range(0..LARGE_ITEMS).to_string(), 0);
            let request = json!({"TableName": "large", "Key": key, "ProjectionExpression": "pk"});
            let answer = client.call_until_ok("GetItem", &request, LIMIT).await?;
            ensure!(answer["Item"].is_object(), "an item is missing");
            reads += 1;
        }
        Ok(reads)
    };
    let reads: u32 = try_join_all((0..CLIENTS).map(reader)).await?.into_iter().sum();
    Ok(f64::from(reads) / duration.as_secs_f64())
}

/// Returns the median time of a BatchGetItem of so many random keys.
async fn batch_seconds(client: &Client, keys: usize, is_consistent: bool) -> Result<f64> {
    let mut random = StdRng::seed_from_u64(keys as u64 + u64::from(is_consistent) * 1_000);
    let mut times = Vec::new();
    for _ in 0..31 {
        let numbers = rand::seq::index::sample(&mut random, LARGE_ITEMS, keys);
        let keys = Vec::from_iter(numbers.iter().map(|number| key(&number.to_string(), 0)));
        let asked =
            json!({"Keys": keys, "ProjectionExpression": "pk", "ConsistentRead": is_consistent});
        let began = Instant::now();
        let request = json!({"RequestItems": {"large": asked}});
        let answer = client.call_until_ok("BatchGetItem", &request, LIMIT).await?;
        times.push(began.elapsed().as_secs_f64());
        ensure!(answer["UnprocessedKeys"]["large"].is_null(), "some keys were not read");
    }
    Ok(median(times.into_iter()))
}

async fn leader_changes(cluster: &NodeProcesses) -> Result<u64> {
    let mut sum = 0;
    for node in 0..NODES {
        let (_, metrics) = get(&format!("http://{}/metrics", cluster.ops_address(node))).await?;
        sum += counter(&metrics, "stator_leader_changes_total").context("no metric of leaders")?;
    }
    Ok(sum)
}
