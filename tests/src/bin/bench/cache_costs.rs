//! The cache beside Redis: the server's processor time for each kind of hit, and the memory of a small item.
//!
//! The servers have one processor and the load another, because Redis has one thread.
//! The caller is an IAM user, and the requests have the headers and options that the published clients send.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use stator_tests::client::{Client, Key, signed_parts};
use stator_tests::load::{Connection, Load, Parser, dax, http, resp};
use tokio::runtime::Runtime;

use crate::access::create_key;
use crate::chart::BarChart;
use crate::processors::Processors;
use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{Options, machine, median};

const CONNECTIONS: usize = 32;
const PARTITIONS: usize = 160;
/// The items of a partition key, which one Query returns.
const PAGE: usize = 20;
const ITEMS: usize = PARTITIONS * PAGE;
const BATCH: usize = 100;
const VALUE_BYTES: usize = 1_024;
const SMALL_ITEMS: usize = 200_000;
const SMALL_BYTES: usize = 100;
const PROJECTED: [&str; 3] = ["email", "plan", "logins"];

/// What boto3 sends beside the headers that it signs.
const SDK_HEADERS: [(&str, &str); 4] = [
    ("accept-encoding", "identity"),
    (
        "user-agent",
        "Boto3/1.40.0 md/Botocore#1.40.0 ua/2.1 os/linux#6.8.0 md/arch#x86_64 lang/python#3.12.3 md/pyimpl#CPython \
         m/b,Z,D cfg/retry-mode#legacy Botocore/1.40.0",
    ),
    ("amz-sdk-invocation-id", "5c1b3f0e-7a4d-4a57-9d0c-2f6e8b1a9c34"),
    ("amz-sdk-request", "attempt=1"),
];

/// What is measured, and what it is compared with.
const ROWS: [(&str, Side, Side); 10] = [
    ("GetItem hit, native", Side::Native(Request::Get), Side::Redis(1)),
    ("GetItem hit with a projection, native", Side::Native(Request::Projected), Side::Redis(1)),
    ("GetItem hit, HTTP", Side::Http(Request::Get), Side::Redis(1)),
    ("GetItem hit with a projection, HTTP", Side::Http(Request::Projected), Side::Redis(1)),
    ("100 hits in a batch, native", Side::Native(Request::Batch), Side::Redis(BATCH)),
    ("100 hits in a batch, HTTP", Side::Http(Request::Batch), Side::Redis(BATCH)),
    ("Query hit of 20 items, native", Side::Native(Request::Query), Side::Redis(PAGE)),
    ("Query hit of 20 items, HTTP", Side::Http(Request::Query), Side::Redis(PAGE)),
    ("PutItem, HTTP", Side::Http(Request::Put), Side::Store(Request::Put)),
    ("GetItem at the upstream, without a cache", Side::Store(Request::Get), Side::Redis(1)),
];

#[derive(Clone, Copy)]
enum Request {
    Get,
    Projected,
    Batch,
    Query,
    Put,
}

/// A server, and the requests that it gets.
#[derive(Clone, Copy)]
enum Side {
    Native(Request),
    Http(Request),
    Store(Request),
    /// GET, or MGET of so many keys.
    Redis(usize),
}

struct Setup {
    redis: Endpoint,
    store: Endpoint,
    cache: Endpoint,
    user: Key,
}

pub(crate) fn run(runtime: &Runtime, options: &Options) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let mut servers = Servers::none(&options.bin_dir, folder.path())?;
    println!(
        "Memory, and processor time of the server for one request, on {}.\n",
        machine::describe()
    );
    let setup = runtime.block_on(Processors::choose()?.start(Setup::start(&mut servers)))?;
    // First, because Redis would reuse the memory of the answers that it has sent.
    if options.selects("memory") {
        runtime.block_on(setup.print_memory(&servers))?;
    }
    println!("| request | us | beside | us | median ratio |\n| --- | --- | --- | --- | --- |");
    let mut groups = Vec::new();
    for (name, side, other) in ROWS.into_iter().filter(|(name, ..)| options.selects(name)) {
        // This fills the cache.
        setup.micros(side, options.seconds / 2)?;
        let round = |_| {
            anyhow::Ok((
                setup.micros(side, options.seconds)?,
                setup.micros(other, options.seconds)?,
            ))
        };
        let rounds: Vec<_> = (0..options.rounds).map(round).collect::<Result<_>>().context(name)?;
        let of = |figure: fn(&(f64, f64)) -> f64| median(rounds.iter().map(figure));
        println!(
            "| {name} | {:.1} | {} | {:.1} | {:.2} |",
            of(|round| round.0),
            other.label(),
            of(|round| round.1),
            of(|round| round.0 / round.1)
        );
        if let (Side::Native(_) | Side::Http(_), Side::Redis(_)) = (side, other) {
            groups.push((name.to_owned(), vec![of(|round| round.0), of(|round| round.1)]));
        }
    }
    let chart = BarChart {
        title: "Processor time of a hit, µs".to_owned(),
        series: vec!["dax-proxy".to_owned(), "Redis".to_owned()],
        groups,
    };
    options.chart.as_ref().map_or(Ok(()), |file| chart.write(file))
}

impl Side {
    fn label(self) -> String {
        match self {
            Self::Native(_) | Self::Http(_) => "the cache".to_owned(),
            Self::Store(_) => "the upstream".to_owned(),
            Self::Redis(1) => "Redis GET".to_owned(),
            Self::Redis(keys) => format!("Redis MGET of {keys}"),
        }
    }
}

impl Setup {
    async fn start(servers: &mut Servers) -> Result<Self> {
        let redis = servers.start_redis().await?.context("redis-server is not on the PATH")?;
        let store = servers.nodes(1, &[], None).await?.pop().context("no node")?;
        let admin = store.client();
        for name in ["bench", "small"] {
            admin.call_until_ok("CreateTable", &table(name), START_LIMIT).await?;
        }
        write_all(&admin, "bench", (0..ITEMS).map(|number| item(number, 0))).await?;
        let value = [b'x'; VALUE_BYTES];
        let sets = (0..ITEMS).map(|number| resp::set(&redis_key(number), &value));
        send_all(&redis, &[], resp::parse, sets).await?;
        let user = user_with_one_policy(&admin).await?;
        let cache = servers.proxy(std::slice::from_ref(&store), &[]).await?;
        Ok(Self { redis, store, cache, user })
    }

    /// Returns the processor time of the server for one request, in microseconds.
    fn micros(&self, side: Side, duration: Duration) -> Result<f64> {
        let (server, opening, parser, requests): (_, _, Parser, _) = match side {
            Side::Native(request) => {
                let parser = match request {
                    Request::Batch => dax::parse_batch,
                    _ => dax::parse,
                };
                (&self.cache, dax::opening(&self.user, "us-east-1"), parser, native(request)?)
            }
            Side::Http(request) => {
                (&self.cache, Bytes::new(), http::parse, self.over_http(&self.cache, request)?)
            }
            Side::Store(request) => {
                (&self.store, Bytes::new(), http::parse, self.over_http(&self.store, request)?)
            }
            Side::Redis(keys) => (&self.redis, Bytes::new(), resp::parse, redis_reads(keys)),
        };
        let address = server.address;
        let load = Load { address, opening, requests, parser, connections: CONNECTIONS, duration };
        let before = machine::processor_time(server.process)?;
        let measured = load.run()?;
        let used = machine::processor_time(server.process)?.saturating_sub(before);
        ensure!(measured.failures == 0, "{:?}", measured.first_failure);
        Ok(used.as_secs_f64() * 1e6 / measured.answers as f64)
    }

    fn over_http(&self, server: &Endpoint, request: Request) -> Result<Vec<Bytes>> {
        let get = |number| json!({"TableName": "bench", "Key": key(number)});
        let (operation, bodies): (_, Vec<Value>) = match request {
            Request::Get => ("GetItem", (0..ITEMS).map(get).collect()),
            Request::Projected => {
                let projected = |number| {
                    let mut body = get(number);
                    body["ProjectionExpression"] = json!("#0, #1, #2");
                    body["ExpressionAttributeNames"] =
                        json!({"#0": PROJECTED[0], "#1": PROJECTED[1], "#2": PROJECTED[2]});
                    body
                };
                ("GetItem", (0..ITEMS).map(projected).collect())
            }
            Request::Batch => {
                let batch = |numbers: std::ops::Range<usize>| json!({"RequestItems": {"bench": {"Keys": Vec::from_iter(numbers.map(key))}}});
                ("BatchGetItem", groups(ITEMS, BATCH).map(batch).collect())
            }
            Request::Query => {
                let query = |numbers: std::ops::Range<usize>| {
                    json!({
                        "TableName": "bench",
                        "KeyConditionExpression": "#n0 = :v0",
                        "ExpressionAttributeNames": {"#n0": "pk"},
                        "ExpressionAttributeValues": {":v0": key(numbers.start)["pk"]},
                    })
                };
                ("Query", groups(ITEMS, PAGE).map(query).collect())
            }
            // Each item gets two values in turn, because the store does not log a write that changes nothing.
            Request::Put => {
                let puts = groups(ITEMS, ITEMS / CONNECTIONS).flat_map(|numbers| {
                    [1, 2].into_iter().flat_map(move |n| numbers.clone().map(move |at| item(at, n)))
                });
                ("PutItem", puts.map(|item| json!({"TableName": "bench", "Item": item})).collect())
            }
        };
        let signed = |body: &Value| {
            let body = body.to_string();
            let mut parts =
                signed_parts(&server.url, Some(&self.user), operation, body.as_bytes())?;
            for (name, value) in SDK_HEADERS {
                parts.headers.insert(name, value.parse()?);
            }
            Ok(http::serialised(&parts.headers, &body))
        };
        bodies.iter().map(signed).collect()
    }

    /// Writes small items through a new cache and to Redis, and prints how much each has grown for one of them.
    async fn print_memory(&self, servers: &Servers) -> Result<()> {
        let name = |number| format!("user-{number:07}");
        let bytes_each = |mib: f64| mib * f64::from(1 << 20) / SMALL_ITEMS as f64;
        let before_mib = self.redis.resident_mib()?;
        let set = |number| {
            resp::command(&[b"SET", name(number).as_bytes(), &[b'x'; SMALL_BYTES], b"EX", b"300"])
        };
        send_all(&self.redis, &[], resp::parse, (0..SMALL_ITEMS).map(set)).await?;
        let redis_bytes = bytes_each(self.redis.resident_mib()? - before_mib);

        let cache = servers
            .proxy(std::slice::from_ref(&self.store), &["--cache-size-bytes=1073741824"])
            .await?;
        let small = |number| {
            let (name, value) = (name(number), "x".repeat(SMALL_BYTES - 18));
            json!({"pk": {"S": name}, "sk": {"S": "0"}, "v": {"S": value}})
        };
        // The first writes open the connections, and allocate their buffers.
        write_all(&cache.client(), "small", (0..1_000).map(small)).await?;
        let before_mib = cache.resident_mib()?;
        write_all(&cache.client(), "small", (0..SMALL_ITEMS).map(small)).await?;
        let written_bytes = bytes_each(cache.resident_mib()? - before_mib);
        let reads = groups(SMALL_ITEMS, BATCH).map(|numbers| {
            let names = Vec::from_iter(numbers.map(name));
            dax::batch_get("small", &Vec::from_iter(names.iter().map(|name| (&**name, "0"))))
        });
        let gets = (0..SMALL_ITEMS).map(|number| dax::get("small", &name(number), "0"));
        let opening = dax::opening(&self.user, "us-east-1");
        send_all(&cache, &opening, dax::parse_batch, reads).await?;
        send_all(&cache, &opening, dax::parse, gets).await?;
        let read_bytes = bytes_each(cache.resident_mib()? - before_mib);

        println!("| memory of an item of {SMALL_BYTES} bytes | bytes | Redis | ratio |");
        println!("| --- | --- | --- | --- |");
        for (when, bytes) in [("written", written_bytes), ("after native reads", read_bytes)] {
            println!("| {when} | {bytes:.0} | {redis_bytes:.0} | {:.2} |", bytes / redis_bytes);
        }
        println!();
        Ok(())
    }
}

async fn user_with_one_policy(admin: &Client) -> Result<Key> {
    let policy = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow",
        "Action": ["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:Query", "dynamodb:PutItem"],
        "Resource": ["arn:aws:dynamodb:*:*:table/bench", "arn:aws:dynamodb:*:*:table/small"],
    }})
    .to_string();
    let user = ("UserName", "shop");
    admin.iam(&[("Action", "CreateUser"), user]).await?;
    let put =
        [("Action", "PutUserPolicy"), user, ("PolicyName", "own"), ("PolicyDocument", &policy)];
    admin.iam(&put).await?;
    create_key(admin, user.1).await
}

/// Returns the numbers below `count` in consecutive groups of `size`.
fn groups(count: usize, size: usize) -> impl Iterator<Item = std::ops::Range<usize>> {
    (0..count).step_by(size).map(move |first| first..first + size)
}

fn key_texts(number: usize) -> (String, String) {
    (format!("customer-{:05}", number / PAGE), format!("order-{:02}", number % PAGE))
}

fn key(number: usize) -> Value {
    let (partition, sort) = key_texts(number);
    json!({"pk": {"S": partition}, "sk": {"S": sort}})
}

fn redis_key(number: usize) -> String {
    let (partition, sort) = key_texts(number);
    format!("{partition}:{sort}")
}

/// Returns an item of about 1 KB with 13 attributes.
fn item(number: usize, version: usize) -> Value {
    let (partition, sort) = key_texts(number);
    json!({
        "pk": {"S": partition},
        "sk": {"S": sort},
        "email": {"S": format!("customer-{number}@example.com")},
        "plan": {"S": "premium"},
        "logins": {"N": (number * 7).to_string()},
        "version": {"N": version.to_string()},
        "total": {"N": "1234.56"},
        "paid": {"BOOL": true},
        "created": {"S": "2026-03-01T12:00:00Z"},
        "tags": {"SS": ["gift", "express", "returning"]},
        "address": {"M": {"street": {"S": "1 Long Road"}, "city": {"S": "Leeds"}, "zip": {"S": "LS1 4AP"}}},
        "lines": {"L": [{"S": "sku-1001"}, {"S": "sku-2002"}, {"N": "3"}]},
        "notes": {"S": "x".repeat(760)},
    })
}

fn native(request: Request) -> Result<Vec<Bytes>> {
    let keys = Vec::from_iter((0..ITEMS).map(key_texts));
    let keys = Vec::from_iter(keys.iter().map(|(partition, sort)| (&**partition, &**sort)));
    let gets = |attributes: &[&str]| {
        keys.iter().map(|key| dax::get_attributes("bench", *key, attributes)).collect()
    };
    Ok(match request {
        Request::Get => gets(&[]),
        Request::Projected => gets(&PROJECTED),
        Request::Batch => keys.chunks(BATCH).map(|keys| dax::batch_get("bench", keys)).collect(),
        Request::Query => {
            keys.chunks(PAGE).map(|keys| dax::query("bench", "pk", keys[0].0)).collect()
        }
        Request::Put => anyhow::bail!("the generator has no native writes"),
    })
}

fn redis_reads(keys: usize) -> Vec<Bytes> {
    let name = if keys == 1 { "GET" } else { "MGET" };
    let read = |numbers: std::ops::Range<usize>| {
        let words = Vec::from_iter(std::iter::once(name.to_owned()).chain(numbers.map(redis_key)));
        resp::command(&Vec::from_iter(words.iter().map(String::as_bytes)))
    };
    groups(ITEMS, keys).map(read).collect()
}

async fn write_all(client: &Client, table: &str, items: impl Iterator<Item = Value>) -> Result<()> {
    let puts = futures::stream::iter(items.map(|item| json!({"PutRequest": {"Item": item}})));
    let write = |puts: Vec<Value>| async move {
        let mut left = json!({table: puts});
        while left.as_object().is_some_and(|tables| !tables.is_empty()) {
            let request = json!({"RequestItems": left});
            left = client.call_until_ok("BatchWriteItem", &request, START_LIMIT).await?["UnprocessedItems"].take();
        }
        Ok(())
    };
    puts.chunks(25).map(Ok).try_for_each_concurrent(8, write).await
}

/// Sends the requests one after another, on one connection.
async fn send_all(
    server: &Endpoint,
    opening: &[u8],
    parser: Parser,
    requests: impl Iterator<Item = Bytes>,
) -> Result<()> {
    let mut connection = Connection::open(server.address, opening, parser).await?;
    for request in requests {
        connection.call(&request).await?.map_err(anyhow::Error::msg)?;
    }
    Ok(())
}
