//! What heavy, patient clients of one table do to the writes of another table (invariant 15).
//!
//! Each client waits for its answer, so none of these loads is an overload that refusals could end.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use stator_tests::client::Client;
use tokio::time::{Instant, sleep};

use crate::overload::leader_changes;
use crate::pool::{Pool, Requests};
use crate::probe::Probe;
use crate::processors::Processors;
use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{Options, large_table};

const LOUD: &str = "loud";
const BATCH_ITEMS: usize = 25;
const INDEXES: usize = 5;
const STREAM_RECORDS: u64 = 6_000;
/// The pause of a client after an error.
const BACKOFF: Duration = Duration::from_millis(50);

/// The name of each row, its number of clients, and what they do.
const ROWS: [(&str, usize, Load); 4] = [
    ("bulk loader, 4 KB", 192, Load::Batches { value_bytes: 4_000, indexes: 0 }),
    ("bulk loader, 300 KB", 32, Load::Batches { value_bytes: 300_000, indexes: 0 }),
    ("stream replay", 512, Load::Replay),
    ("five global indexes", 64, Load::Batches { value_bytes: 300, indexes: INDEXES }),
];

#[derive(Clone, Copy)]
enum Load {
    /// Each client rewrites its own 25 items with BatchWriteItem.
    Batches { value_bytes: usize, indexes: usize },
    /// Each client reads the first page of a shard again and again.
    Replay,
}

#[derive(Default)]
struct Counts {
    /// The items that were written, or the pages that were read.
    done: Cell<usize>,
    throttled: Cell<usize>,
    failed: Cell<usize>,
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    stator_kit::descriptors::raise_limit();
    let processors = Processors::choose()?;
    println!(
        "| load | items or pages/s | throttled | failed | another table's median write, ms | to alone \
         | longest lag of an index, s | leader changes |\n|---|---|---|---|---|---|---|---|"
    );
    for (name, clients, load) in ROWS.into_iter().filter(|(name, ..)| options.selects(name)) {
        let folder = tempfile::tempdir().context("no temporary folder")?;
        let servers = Servers::none(&options.bin_dir, folder.path())?;
        let nodes = processors.start(servers.nodes(3, &[], None)).await?;
        println!("| {name} | {} |", measure(&nodes, load, clients, options.seconds).await?);
    }
    Ok(())
}

/// Returns the cells of a row.
async fn measure(
    nodes: &[Endpoint],
    load: Load,
    clients: usize,
    seconds: Duration,
) -> Result<String> {
    let client = nodes[0].client();
    client.call_until_ok("CreateTable", &table("quiet"), START_LIMIT).await?;
    let requests = match load {
        Load::Batches { value_bytes, indexes } => {
            batches(&client, clients, value_bytes, indexes).await?
        }
        Load::Replay => replays(&nodes[0], clients).await?,
    };
    let add = json!({"n": {"Action": "ADD", "Value": {"N": "1"}}});
    let update = json!({"TableName": "quiet", "Key": crate::key(0), "AttributeUpdates": add});
    let probe = Probe::start(nodes, "UpdateItem", update);
    let idle = Instant::now();
    sleep(seconds / 4).await;
    let alone = idle..Instant::now();

    let leaders = leader_changes(nodes).await?;
    let counts = Counts::default();
    let began = Instant::now();
    let end = began + seconds;
    let sending = requests.iter().zip(nodes.iter().cycle());
    let sending = try_join_all(sending.map(|(own, node)| send(node, own, load, end, &counts)));
    let lag = async {
        match load {
            Load::Batches { indexes: 1.., .. } => {
                Ok(format!("{:.2}", index_lag(&client, end).await?))
            }
            _ => Ok(String::new()),
        }
    };
    let sent = async { sending.await.map(|_| began.elapsed().as_secs_f64()) };
    let (took, lag) = tokio::try_join!(sent, lag)?;
    let writes = probe.stop()?;
    let beside = writes.median(&(began..end));
    Ok(format!(
        "{:.0} | {} | {} | {:.1} | {:.1} | {lag} | {}",
        counts.done.get() as f64 / took,
        counts.throttled.get(),
        counts.failed.get(),
        beside * 1e3,
        beside / writes.median(&alone),
        leader_changes(nodes).await? - leaders,
    ))
}

/// Sends `requests` in turn, until `end`.
async fn send(
    node: &Endpoint,
    requests: &[Bytes],
    load: Load,
    end: Instant,
    counts: &Counts,
) -> Result<()> {
    let pool = Pool::new(node.address);
    for request in requests.iter().cycle().take_while(|_| Instant::now() < end) {
        let (status, answer) = pool.send(request).await?;
        let (count, amount) = match (status, load) {
            (200, Load::Replay) => (&counts.done, 1),
            (200, Load::Batches { .. }) => {
                let unprocessed = String::from_utf8_lossy(&answer).matches("PutRequest").count();
                (&counts.done, BATCH_ITEMS - unprocessed)
            }
            (400, _) => {
                let text = String::from_utf8_lossy(&answer);
                ensure!(text.contains("Throttling") || text.contains("Exceeded"), "{text}");
                (&counts.throttled, 1)
            }
            _ => (&counts.failed, 1),
        };
        count.set(count.get() + amount);
        if status != 200 {
            sleep(BACKOFF).await;
        }
    }
    Ok(())
}

/// Creates the table, and returns two requests for each client. They differ in every value, so each write changes its item.
async fn batches(
    client: &Client,
    clients: usize,
    value_bytes: usize,
    indexes: usize,
) -> Result<Vec<Vec<Bytes>>> {
    let mut definition = table(LOUD);
    if indexes > 0 {
        let index = |number| {
            let schema = json!([{"AttributeName": format!("g{number}"), "KeyType": "HASH"}]);
            json!({"IndexName": format!("by-g{number}"), "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}})
        };
        let keys =
            (0..indexes).map(|number| format!("g{number}")).chain(["pk".into(), "sk".into()]);
        definition["GlobalSecondaryIndexes"] = (0..indexes).map(index).collect();
        definition["AttributeDefinitions"] =
            keys.map(|name| json!({"AttributeName": name, "AttributeType": "S"})).collect();
    }
    client.call_until_ok("CreateTable", &definition, START_LIMIT).await?;
    let signer = Requests::new();
    let mut random = StdRng::seed_from_u64(1);
    let mut batch = |client: usize| {
        let put = |number| {
            let mut item = indexed_item(&format!("{client}-{number}"), indexes);
            let value = String::from_iter((0..value_bytes).map(|_| random.random_range('a'..='z')));
            item["value"] = json!({"S": value});
            json!({"PutRequest": {"Item": item}})
        };
        let puts = Vec::from_iter((0..BATCH_ITEMS).map(put));
        signer.signed("BatchWriteItem", &json!({"RequestItems": {LOUD: puts}}).to_string())
    };
    (0..clients).map(|client| Ok(vec![batch(client)?, batch(client)?])).collect()
}

/// Returns an item that has `name` as its key in the table and in each index.
fn indexed_item(name: &str, indexes: usize) -> Value {
    let keys = (0..indexes).map(|number| format!("g{number}")).chain(["pk".into(), "sk".into()]);
    keys.map(|key| (key, json!({"S": name}))).collect()
}

/// Writes new items one after another until `end`, and returns the longest time until an index had one, in seconds.
async fn index_lag(client: &Client, end: Instant) -> Result<f64> {
    let mut longest = Duration::ZERO;
    for number in (0..).take_while(|_| Instant::now() < end) {
        let name = format!("new-{number}");
        let put = json!({"TableName": LOUD, "Item": indexed_item(&name, INDEXES)});
        client.call_until_ok("PutItem", &put, START_LIMIT).await?;
        let written = Instant::now();
        let query = json!({
            "TableName": LOUD,
            "IndexName": "by-g0",
            "KeyConditionExpression": "g0 = :name",
            "ExpressionAttributeValues": {":name": {"S": name}},
        });
        while client.call_until_ok("Query", &query, START_LIMIT).await?["Count"] == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        longest = longest.max(written.elapsed());
    }
    Ok(longest.as_secs_f64())
}

/// Creates the table and fills its stream. Returns for each client the request for the first page of a shard.
async fn replays(node: &Endpoint, clients: usize) -> Result<Vec<Vec<Bytes>>> {
    let mut definition = table(LOUD);
    definition["StreamSpecification"] =
        json!({"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"});
    let created = node.client().call_until_ok("CreateTable", &definition, START_LIMIT).await?;
    let arn = &created["TableDescription"]["LatestStreamArn"];
    large_table::put_all(node, LOUD, STREAM_RECORDS, large_table::large_item).await?;
    let signer = Requests::new();
    let pool = Pool::new(node.address);
    let call = async |operation, request: Value| {
        let (status, answer) = pool.send(&signer.signed(operation, &request.to_string())?).await?;
        ensure!(status == 200, "{operation}: {answer:?}");
        anyhow::Ok(serde_json::from_slice::<Value>(&answer)?)
    };
    let stream = call("DescribeStream", json!({"StreamArn": arn})).await?;
    let mut pages = Vec::new();
    for shard in stream["StreamDescription"]["Shards"].as_array().context("no shards")? {
        let oldest = json!({"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"});
        // The answer is a request of GetRecords.
        let iterator = call("GetShardIterator", oldest).await?;
        pages.push(vec![signer.signed("GetRecords", &iterator.to_string())?]);
    }
    Ok(pages.into_iter().cycle().take(clients).collect())
}
