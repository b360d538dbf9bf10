//! The sides of the comparison with etcd: their servers and their requests.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use futures::future::try_join_all;
use serde_json::json;
use stator_tests::client::Client;
use stator_tests::load::{Connection, Load, Parser, etcd, http};
use stator_tests::node_processes::root_key;
use tempfile::TempDir;

use crate::access::user_with_ten_policies;
use crate::counts::Counted;
use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{CONNECTIONS_MAX, KEYS_EACH, Options, VALUE_BYTES, machine};

const KEYS: usize = CONNECTIONS_MAX * KEYS_EACH;
const BATCH_ITEMS: u32 = 25;
const BATCH_VALUE_BYTES: usize = 80;
/// Ten windows of the balancer of [`Side::Nine`].
const SETTLED_AFTER: Duration = Duration::from_secs(20);

/// In the order of their turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Baseline,
    Plain,
    Etcd,
    /// The connections write to ten tables.
    TenTables,
    /// Nine nodes, after their balancer has spread the table.
    Nine,
    /// The table has a global index, a stream and point-in-time recovery.
    Full,
    Tls,
    Guarded,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Operation {
    Write,
    StrongRead,
    Get,
    Transaction,
    /// A BatchWriteItem of [`BATCH_ITEMS`] small items.
    Batch,
}

pub(crate) struct Deployment {
    side: Side,
    endpoints: Vec<Endpoint>,
    pub(crate) processes: Vec<u32>,
    /// Makes every value unique, because Stator logs no write that changes nothing.
    serial: u64,
    _servers: Servers,
    _folder: TempDir,
}

impl Side {
    /// Returns the table to which a connection puts its items.
    fn table_of(self, connection: usize) -> String {
        match connection % 10 {
            number @ 1.. if self == Self::TenTables => format!("bench-{number}"),
            _ => "bench".to_owned(),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Baseline => "baseline",
            Self::Full => "full",
            Self::Plain => "plain",
            Self::Etcd => "etcd",
            Self::TenTables => "ten tables",
            Self::Nine => "nine nodes",
            Self::Tls => "TLS",
            Self::Guarded => "guarded",
        }
    }
}

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::StrongRead => "strong read",
            Self::Get => "get",
            Self::Transaction => "transaction",
            Self::Batch => "batch item",
        }
    }

    /// How often one request counts.
    pub(crate) fn weight(self) -> u32 {
        if self == Self::Batch { BATCH_ITEMS } else { 1 }
    }
}

impl Deployment {
    /// Starts the servers and writes every key.
    pub(crate) async fn start(side: Side, options: &Options, etcd: &Path) -> Result<Self> {
        let baseline = options.baseline_dir.as_ref().filter(|_| side == Side::Baseline);
        let (bin, folder) = (baseline.unwrap_or(&options.bin_dir), tempfile::tempdir()?);
        let servers = Servers::none(bin, folder.path())?;
        let mut endpoints = match side {
            Side::Etcd => servers.etcd(etcd).await?,
            Side::Full => {
                let store = folder.path().join("backups");
                std::fs::create_dir(&store)?;
                servers
                    .nodes(3, &[&format!("--backup-store=file://{}", store.display())], None)
                    .await?
            }
            Side::Plain | Side::Baseline | Side::TenTables => servers.nodes(3, &[], None).await?,
            Side::Nine => servers.nodes(9, &["--partition-window-seconds=2"], None).await?,
            Side::Tls => servers.nodes(3, &[&servers.tls_flag()?], None).await?,
            Side::Guarded => {
                servers.nodes(3, &[&servers.tls_flag()?, &servers.master_key_flag()?], None).await?
            }
        };
        if side != Side::Etcd {
            let admin = endpoints[0].client();
            create_table(&admin, side).await?;
            let key = if side == Side::Guarded {
                user_with_ten_policies(&admin).await?
            } else {
                root_key()
            };
            let put = json!({"TableName": "bench", "Item": crate::item(0)});
            for endpoint in &mut endpoints {
                endpoint.key = Some(key.clone());
                endpoint.client().call_until_ok("PutItem", &put, START_LIMIT).await?;
            }
        }
        let processes: Vec<_> = endpoints.iter().map(|endpoint| endpoint.process).collect();
        let mut deployment =
            Self { side, endpoints, processes, serial: 0, _servers: servers, _folder: folder };
        deployment.write_every_key().await?;
        if side == Side::Nine {
            let loads = deployment.loads(Operation::Write, CONNECTIONS_MAX, SETTLED_AFTER)?;
            std::thread::scope(|scope| scope.spawn(|| Load::run_together(loads)).join())
                .map_err(|_| anyhow!("the load has panicked"))??;
        }
        Ok(deployment)
    }

    pub(crate) fn nodes(&self) -> usize {
        self.endpoints.len()
    }

    /// Returns the processor time of each server so far.
    pub(crate) fn processor_times(&self) -> Result<Vec<Duration>> {
        self.processes.iter().copied().map(machine::processor_time).collect()
    }

    pub(crate) fn processor_time(&self) -> Result<Duration> {
        Ok(self.processor_times()?.into_iter().sum())
    }

    pub(crate) fn counted(&self) -> Counted<'_> {
        let pages = self.endpoints.iter().filter_map(|endpoint| endpoint.metrics.as_deref());
        Counted { processes: &self.processes, pages: pages.collect() }
    }

    /// A load for each connection. It has keys of its own, and alternates between two values for each.
    pub(crate) fn loads(
        &mut self,
        operation: Operation,
        connections: usize,
        duration: Duration,
    ) -> Result<Vec<Load>> {
        let (opening, parser): (Bytes, Parser) = match (self.side, operation) {
            (Side::Etcd, Operation::Write) => (etcd::OPENING.into(), etcd::parse_put),
            (Side::Etcd, _) => (etcd::OPENING.into(), etcd::parse_range),
            (_, Operation::Get | Operation::StrongRead) => (Bytes::new(), http::parse_item),
            (_, Operation::Batch) => (Bytes::new(), http::parse_batch),
            (_, Operation::Write | Operation::Transaction) => (Bytes::new(), http::parse),
        };
        let keys = KEYS_EACH.min(KEYS / connections);
        let load = |connection: usize| {
            let node = connection % self.nodes();
            let requests = (0..2 * keys)
                .map(|number| self.request(node, operation, connection * keys + number % keys));
            let requests = requests.collect::<Result<_>>()?;
            let (address, opening) = (self.endpoints[node].address, opening.clone());
            Ok(Load { address, opening, requests, parser, connections: 1, duration })
        };
        (0..connections).map(load).collect()
    }

    fn request(&mut self, node: usize, operation: Operation, number: usize) -> Result<Bytes> {
        self.serial += 1;
        let name = format!("key-{number:04}");
        let value = format!("{:08}{}", self.serial, "x".repeat(VALUE_BYTES - 68));
        let put = |name: &str| {
            let mut item = json!({"pk": {"S": name}, "sk": {"S": "0"}, "value": {"S": value}});
            if self.side == Side::Full {
                item["owner"] = json!({"S": name});
            }
            json!({"TableName": self.side.table_of(number / KEYS_EACH), "Item": item})
        };
        let (target, body) = match (self.side, operation) {
            (Side::Etcd, Operation::Write) => return Ok(etcd::put(&name, &value)),
            (Side::Etcd, _) => return Ok(etcd::range(&name)),
            (_, Operation::Batch) => {
                let put = |at| {
                    let (name, value) = (format!("{name}-{at}"), value.get(..BATCH_VALUE_BYTES));
                    json!({"PutRequest": {"Item": {"pk": {"S": name}, "sk": {"S": "0"}, "value": {"S": value}}}})
                };
                let puts: Vec<_> = (0..BATCH_ITEMS).map(put).collect();
                ("BatchWriteItem", json!({"RequestItems": {"bench": puts}}))
            }
            (_, Operation::Write) => ("PutItem", put(&name)),
            (_, Operation::Transaction) => {
                let puts = json!([{"Put": put(&name)}, {"Put": put(&format!("{name}-second"))}]);
                ("TransactWriteItems", json!({"TransactItems": puts}))
            }
            (_, Operation::Get | Operation::StrongRead) => {
                let key = json!({"pk": {"S": name}, "sk": {"S": "0"}});
                let strong = operation == Operation::StrongRead;
                ("GetItem", json!({"TableName": "bench", "Key": key, "ConsistentRead": strong}))
            }
        };
        let Endpoint { url, key, .. } = &self.endpoints[node];
        http::request(url, key.as_ref(), target, &body)
    }

    async fn write_every_key(&mut self) -> Result<()> {
        let loads = self.loads(Operation::Write, CONNECTIONS_MAX, Duration::ZERO)?;
        let calls = try_join_all(loads.iter().map(|load| async move {
            let mut connection = Connection::open(load.address, &load.opening, load.parser).await?;
            for request in load.requests.iter().take(KEYS_EACH) {
                connection.call(request).await?.map_err(|answer| anyhow!("refused: {answer:?}"))?;
            }
            anyhow::Ok(())
        }));
        tokio::time::timeout(START_LIMIT, calls).await.context("cannot prepare the keys")??;
        Ok(())
    }
}

async fn create_table(admin: &Client, side: Side) -> Result<()> {
    for connection in (1..10).filter(|_| side == Side::TenTables) {
        admin.call_until_ok("CreateTable", &table(&side.table_of(connection)), START_LIMIT).await?;
    }
    let mut table = table("bench");
    if side != Side::Full {
        return admin.call_until_ok("CreateTable", &table, START_LIMIT).await.map(drop);
    }
    let attributes = table["AttributeDefinitions"].as_array_mut().context("no attributes")?;
    attributes.push(json!({"AttributeName": "owner", "AttributeType": "S"}));
    table["GlobalSecondaryIndexes"] = json!([{
        "IndexName": "by-owner",
        "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }]);
    table["StreamSpecification"] =
        json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    admin.call_until_ok("CreateTable", &table, START_LIMIT).await?;
    let recovery = json!({"TableName": "bench", "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true}});
    admin.call_until_ok("UpdateContinuousBackups", &recovery, START_LIMIT).await.map(drop)
}
