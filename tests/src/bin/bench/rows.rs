//! The rows at the head of the page: single operations on three nodes, on their cache, on one node and on Redis.
//!
//! The rows are measured one after another, and the whole list several times. So a slow minute of the machine hits all rows alike.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde_json::json;
use stator_tests::client::get;
use stator_tests::load::{Load, Measured, Parser, dax, http, resp};
use stator_tests::node_processes::root_key;
use tokio::runtime::Runtime;

use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{
    CONNECTIONS_MAX, KEYS_EACH, Options, REQUESTS, REQUESTS_EACH, VALUE_BYTES, item, key,
    large_table, machine, median, name, page, page_cache,
};

const SMALL: &str = "bench";
const LARGE: &str = "large";
/// The items of 1 KB in the table [`LARGE`]. They take over four times the engine's default cache.
pub(crate) const LARGE_ITEMS: u64 = 300_000;
/// The cache holds the whole large table, for both protocols, until the run ends.
const CACHE_FLAGS: [&str; 2] = ["--cache-size-bytes=2147483648", "--item-ttl-millis=0"];
/// Items of one partition in the Query rows.
const QUERY_ITEMS: usize = 10;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Section {
    ThreeNodes,
    Cache,
    OneNode,
    Redis,
}

#[derive(Clone, Copy, PartialEq)]
enum Request {
    Put,
    Get,
    StrongGet,
    Query,
    /// A GetItem of the large table, while the kernel's page cache has none of the engine's files.
    DiskGet,
    HttpHit,
    NativeHit,
    RedisSet,
    RedisGet,
}

/// What the servers of a row count while it is measured.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Counter {
    Fsyncs,
    DiskBytes,
    Misses,
}

pub(crate) struct Row<'a> {
    pub(crate) section: Section,
    pub(crate) operation: &'static str,
    pub(crate) connections: usize,
    pub(crate) rounds: Vec<Measured>,
    pub(crate) counter: Option<Counter>,
    /// The growth of the counter in all rounds and on all endpoints.
    counted: u64,
    request: Request,
    endpoints: &'a [Endpoint],
}

struct Deployments {
    three: Vec<Endpoint>,
    cache: Vec<Endpoint>,
    single: Vec<Endpoint>,
    /// Empty if Redis is not installed.
    redis: Vec<Endpoint>,
}

/// Measures the rows that `--only` selects, or else the whole head of the page.
pub(crate) fn run(runtime: &Runtime, options: &Options) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let fsync = machine::fsync_time(folder.path())?;
    let servers = Servers::none(&options.bin_dir, folder.path())?;
    let deployments = runtime.block_on(Deployments::start(&servers))?;
    let mut rows = deployments.rows();
    rows.retain(|row| options.selects(&row.name()));
    ensure!(!rows.is_empty(), "no row matches; a row has a name such as `PutItem, three nodes`");
    runtime.block_on(deployments.fill(&rows))?;
    let engines = Vec::from_iter(deployments.three.iter().map(|node| servers.engine_folder(node)));
    for round in 0..options.rounds {
        for row in &mut rows {
            eprintln!("round {}: {} x{}", round + 1, row.name(), row.connections);
            row.measure(runtime, options.seconds, &engines).with_context(|| row.name())?;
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

impl Deployments {
    async fn start(servers: &Servers) -> Result<Self> {
        let three = servers.nodes(3, &[], None).await?;
        Ok(Self {
            cache: vec![servers.proxy(&three, &CACHE_FLAGS).await?],
            three,
            single: servers.nodes(1, &[], None).await?,
            redis: Vec::from_iter(servers.start_redis().await?),
        })
    }

    fn rows(&self) -> Vec<Row<'_>> {
        use Counter::{DiskBytes, Fsyncs, Misses};
        use Request::{
            DiskGet, Get, HttpHit, NativeHit, Put, Query, RedisGet, RedisSet, StrongGet,
        };
        use Section::{Cache, OneNode, Redis, ThreeNodes};
        let mut kinds = Vec::new();
        for (section, nodes) in [(ThreeNodes, &self.three), (OneNode, &self.single)] {
            kinds.extend([
                (section, "PutItem", Put, nodes, Some(Fsyncs)),
                (section, "GetItem", Get, nodes, None),
                (section, "GetItem strongly consistent", StrongGet, nodes, None),
                (section, "Query of ten", Query, nodes, None),
            ]);
        }
        kinds.extend([
            (Cache, "GetItem without the cache", DiskGet, &self.three, Some(DiskBytes)),
            (Cache, "GetItem, a hit over HTTP", HttpHit, &self.cache, Some(Misses)),
            (Cache, "GetItem, a hit over the DAX protocol", NativeHit, &self.cache, Some(Misses)),
            (Cache, "Query of ten, a hit over HTTP", Query, &self.cache, None),
            (Cache, "PutItem through the cache", Put, &self.cache, None),
            (Redis, "SET", RedisSet, &self.redis, None),
            (Redis, "GET", RedisGet, &self.redis, None),
        ]);
        kinds.retain(|(_, _, _, endpoints, _)| !endpoints.is_empty());
        let mut rows = Vec::new();
        for connections in [CONNECTIONS_MAX, 1] {
            for &(section, operation, request, endpoints, counter) in &kinds {
                rows.push(Row {
                    section,
                    operation,
                    connections,
                    rounds: Vec::new(),
                    counter,
                    counted: 0,
                    request,
                    endpoints,
                });
            }
        }
        rows
    }

    /// Writes the items that these rows read.
    async fn fill(&self, rows: &[Row<'_>]) -> Result<()> {
        fill_small_table(&self.three[0]).await?;
        fill_small_table(&self.single[0]).await?;
        if rows.iter().any(|row| row.request.reads_the_large_table()) {
            // The writes pass through the cache, which keeps each item.
            large_table::load(&self.cache[0], LARGE, LARGE_ITEMS, large_table::large_item).await?;
            machine::wait_until_idle(&self.three).await?;
        }
        Ok(())
    }
}

/// Writes some items for every connection, and a partition with ten items.
async fn fill_small_table(node: &Endpoint) -> Result<()> {
    let client = node.client();
    client.call_until_ok("CreateTable", &table(SMALL), START_LIMIT).await?;
    let singles = (0..REQUESTS).filter(|number| number % REQUESTS_EACH < KEYS_EACH).map(item);
    let partition = (0..QUERY_ITEMS).map(|number| {
        let mut item = item(0);
        item["pk"] = json!({"S": "ten"});
        item["sk"] = json!({"S": number.to_string()});
        item
    });
    for item in singles.chain(partition) {
        let put = json!({"TableName": SMALL, "Item": item});
        client.call_until_ok("PutItem", &put, START_LIMIT).await?;
    }
    Ok(())
}

impl Section {
    fn name(self) -> &'static str {
        match self {
            Self::ThreeNodes => "three nodes",
            Self::Cache => "cache",
            Self::OneNode => "one node",
            Self::Redis => "Redis",
        }
    }
}

impl Request {
    fn reads_the_large_table(self) -> bool {
        matches!(self, Self::DiskGet | Self::HttpHit | Self::NativeHit)
    }

    /// Returns how many different requests all connections of a row send together.
    fn count(self) -> Result<usize> {
        Ok(if self.reads_the_large_table() { usize::try_from(LARGE_ITEMS)? } else { REQUESTS })
    }

    fn serialised(self, to: &Endpoint, number: usize) -> Result<Bytes> {
        let (operation, body) = match self {
            Self::RedisSet => return Ok(resp::set(&name(number), &[b'x'; VALUE_BYTES])),
            Self::RedisGet => return Ok(resp::get(&name(number))),
            Self::NativeHit => {
                let partition_key = large_table::partition_key(number as u64);
                return Ok(dax::get(LARGE, &partition_key, large_table::SORT_KEY));
            }
            Self::Put => ("PutItem", json!({"TableName": SMALL, "Item": item(number)})),
            Self::Get => ("GetItem", json!({"TableName": SMALL, "Key": key(number)})),
            Self::StrongGet => {
                ("GetItem", json!({"TableName": SMALL, "Key": key(number), "ConsistentRead": true}))
            }
            Self::DiskGet | Self::HttpHit => {
                ("GetItem", json!({"TableName": LARGE, "Key": large_table::key(number as u64)}))
            }
            Self::Query => {
                let query = json!({
                    "TableName": SMALL,
                    "KeyConditionExpression": "pk = :pk",
                    "ExpressionAttributeValues": {":pk": {"S": "ten"}},
                });
                ("Query", query)
            }
        };
        http::request(&to.url, to.key.as_ref(), operation, &body)
    }

    /// Returns what a connection sends first, and the parser of its answers.
    fn protocol(self) -> (Bytes, Parser) {
        match self {
            Self::RedisSet | Self::RedisGet => (Bytes::new(), resp::parse),
            Self::NativeHit => (dax::opening(&root_key(), "us-east-1"), dax::parse),
            Self::Put | Self::Query => (Bytes::new(), http::parse),
            Self::Get | Self::StrongGet | Self::DiskGet | Self::HttpHit => {
                (Bytes::new(), http::parse_item)
            }
        }
    }
}

impl Row<'_> {
    fn name(&self) -> String {
        format!("{}, {}", self.operation, self.section.name())
    }

    /// Adds a round. `engines` has the folders that a read from disk must not find in the page cache.
    fn measure(
        &mut self,
        runtime: &Runtime,
        duration: Duration,
        engines: &[PathBuf],
    ) -> Result<()> {
        let loads = self.loads(duration)?;
        let before = runtime.block_on(self.read_counter())?;
        let measured = if self.request == Request::DiskGet {
            page_cache::evict_during(engines, || Load::run_together(loads))?
        } else {
            Load::run_together(loads)?
        };
        self.counted += runtime.block_on(self.read_counter())? - before;
        let has_missed = self.counter == Some(Counter::Misses) && self.counted > 0;
        ensure!(!has_missed, "{} reads have missed the cache", self.counted);
        self.rounds.push(measured);
        Ok(())
    }

    /// Returns a load for each connection. Each round signs its requests anew, because a signature expires after 15 minutes.
    ///
    /// The connections are spread over the endpoints. Each round begins at the next endpoint, so a lone connection visits the leader
    /// and the followers.
    fn loads(&self, duration: Duration) -> Result<Vec<Load>> {
        let each = self.request.count()? / self.connections;
        let (opening, parser) = self.request.protocol();
        let load = |connection: usize| {
            let to = &self.endpoints[(connection + self.rounds.len()) % self.endpoints.len()];
            let numbers = connection * each..(connection + 1) * each;
            let requests = numbers.map(|number| self.request.serialised(to, number));
            Ok(Load {
                address: to.address,
                opening: opening.clone(),
                requests: requests.collect::<Result<_>>()?,
                parser,
                connections: 1,
                duration,
            })
        };
        (0..self.connections).map(load).collect()
    }

    /// Returns the sum of the row's counter over its endpoints, or 0 for a row without a counter.
    async fn read_counter(&self) -> Result<u64> {
        let mut sum = 0;
        for endpoint in self.endpoints {
            sum += match self.counter {
                Some(Counter::Fsyncs) => metric(endpoint, "fsyncs_total").await?,
                Some(Counter::Misses) => metric(endpoint, "item_cache_misses_total").await?,
                Some(Counter::DiskBytes) => machine::disk_bytes_read(endpoint.process)?,
                None => 0,
            };
        }
        Ok(sum)
    }

    /// Returns the successes per second of each round, the smallest first.
    pub(crate) fn rates(&self) -> Vec<f64> {
        let mut rates = Vec::from_iter(self.rounds.iter().map(|round| round.rate));
        rates.sort_by(f64::total_cmp);
        rates
    }

    /// Returns the median of the rounds for a quantile of the latency, in microseconds.
    pub(crate) fn latency_us(&self, quantile: f64) -> f64 {
        let nanoseconds = self.rounds.iter().map(|round| round.latency.value_at_quantile(quantile));
        median(nanoseconds.map(|nanoseconds| nanoseconds as f64 / 1e3))
    }

    /// Returns the growth of the counter on all endpoints together, for each answer.
    pub(crate) fn counted_per_answer(&self) -> f64 {
        let answers: u64 = self.rounds.iter().map(|round| round.answers).sum();
        self.counted as f64 / answers as f64
    }

    pub(crate) fn endpoints(&self) -> usize {
        self.endpoints.len()
    }
}

async fn metric(endpoint: &Endpoint, name: &str) -> Result<u64> {
    let (_, text) = get(endpoint.metrics.as_ref().context("no metrics page")?).await?;
    machine::counter(&text, name).with_context(|| format!("no metric {name}"))
}
