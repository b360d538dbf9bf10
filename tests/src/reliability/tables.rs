//! The tables of a run: making them, asking for partitions, and reading them whole.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{LIMIT, PARTITION_SIZE_BYTES};
use crate::client::Client;
use crate::sdk::Sdk;
use crate::workload::register;

/// Has the registers, the counters and the lists, a stream and [`INDEX`].
pub(super) const TABLE: &str = "mixed";
/// Its key is the value of registers and counters, so every write of one moves its entry.
pub(super) const INDEX: &str = "by-value";
pub(super) const JOURNAL: &str = "journal";
/// Of a new table or index.
pub(super) const FIRST_PARTITIONS: u32 = 4;
/// `WarmThroughput` asks for a partition with so many write units.
const PARTITION_WRITE_UNITS: u32 = 1_000;

/// `WarmThroughput` may ask for 40,000 write units at most. Further partitions come by size.
const WARM_PARTITIONS_MAX: u32 = 40;
const BALLAST_ITEM_BYTES: u32 = 2 * 1024;
/// Three quarters of the limit. So a partition that is twice as wide as it should be splits, and few others do.
const BALLAST_ITEMS_PER_PARTITION: u32 = PARTITION_SIZE_BYTES * 3 / 4 / BALLAST_ITEM_BYTES;
const BATCH_ITEMS: usize = 10;

/// By partition key.
pub(super) type Items = BTreeMap<String, Value>;

/// What the admin API says of a table's partitions.
#[derive(Debug, Deserialize)]
pub(super) struct Layout {
    pub(super) partitions: Vec<Partition>,
    pub(super) change: Option<Change>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Partition {
    pub(super) id: u64,
    pub(super) group: u32,
    index_name: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Change {
    pub(super) kind: String,
    pub(super) step: String,
    pub(super) from: Vec<u64>,
}

impl Layout {
    pub(super) async fn of(admin: &Client, table: &str) -> Result<Self> {
        let layout = admin.admin(Method::GET, &format!("/v1/tables/{table}/partitions")).await?;
        serde_json::from_value(layout).context("no list of partitions")
    }

    /// The partitions of an index, or of the table itself.
    pub(super) fn count(&self, index: Option<&str>) -> usize {
        self.partitions.iter().filter(|partition| partition.index_name.as_deref() == index).count()
    }
}

/// Returns the ARN of the stream.
pub(super) async fn create(client: &Client) -> Result<String> {
    let key = |name, kind| json!({"AttributeName": name, "KeyType": kind});
    let attribute = |name, kind| json!({"AttributeName": name, "AttributeType": kind});
    let journal = json!({
        "TableName": JOURNAL,
        "KeySchema": [key("pk", "HASH"), key("sk", "RANGE")],
        "AttributeDefinitions": [attribute("pk", "S"), attribute("sk", "N")],
        "BillingMode": "PAY_PER_REQUEST",
    });
    client.call_until_ok("CreateTable", &journal, LIMIT).await?;
    let table = json!({
        "TableName": TABLE,
        "KeySchema": [key("pk", "HASH")],
        "AttributeDefinitions": [attribute("pk", "S"), attribute("v", "N")],
        "BillingMode": "PAY_PER_REQUEST",
        "GlobalSecondaryIndexes": [{
            "IndexName": INDEX,
            "KeySchema": [key("v", "HASH")],
            "Projection": {"ProjectionType": "ALL"},
        }],
        "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    });
    let made = client.call_until_ok("CreateTable", &table, LIMIT).await?;
    let arn = made["TableDescription"]["LatestStreamArn"].as_str();
    Ok(arn.context("the table has no stream")?.to_owned())
}

/// Makes [`TABLE`] and its index split, a little at a time: by `WarmThroughput`, and by ballast, which also gives moves
/// something to copy.
pub(super) struct Growth {
    sdk: Sdk,
    /// The partitions that the table is to have in the end, and by now.
    goal: u32,
    asked: u32,
    /// Items that were written.
    ballast: u32,
}

impl Growth {
    pub(super) fn new(sdk: Sdk, goal: u32) -> Self {
        Self { sdk, goal: goal.max(FIRST_PARTITIONS), asked: FIRST_PARTITIONS, ballast: 0 }
    }

    /// Goes to the share `step / steps` of the goal.
    pub(super) async fn advance(&mut self, client: &Client, step: u32, steps: u32) -> Result<()> {
        let partitions = FIRST_PARTITIONS + ((self.goal - FIRST_PARTITIONS) * step).div_ceil(steps);
        // By the square, so that size takes over about where `WarmThroughput` ends.
        self.fill(BALLAST_ITEMS_PER_PARTITION * partitions * partitions / self.goal).await?;
        if of_index(partitions) > of_index(self.asked) {
            warm_index(client, of_index(partitions)).await?;
        }
        let warmed = partitions.min(WARM_PARTITIONS_MAX);
        if warmed > self.asked {
            let update = json!({"TableName": TABLE, "WarmThroughput": warm(warmed)});
            client.call_until_ok("UpdateTable", &update, LIMIT).await?;
        }
        self.asked = partitions;
        Ok(())
    }

    /// The partitions that table and index should have at least.
    pub(super) fn wanted(&self) -> (usize, usize) {
        (self.asked as usize, of_index(self.asked) as usize)
    }

    pub(super) fn check_ballast(&self, items: &Items) -> Result<()> {
        for wanted in (0..self.ballast).map(ballast) {
            let key = key_of(&wanted)?;
            ensure!(items.get(&key) == Some(&wanted), "{key} is {:?}", items.get(&key));
        }
        Ok(())
    }

    async fn fill(&mut self, items: u32) -> Result<()> {
        for batch in Vec::from_iter(self.ballast..items).chunks(BATCH_ITEMS) {
            let puts = batch.iter().map(|item| json!({"PutRequest": {"Item": ballast(*item)}}));
            let (mut left, began) = (json!({TABLE: Vec::from_iter(puts)}), Instant::now());
            while left.get(TABLE).is_some() {
                ensure!(began.elapsed() < LIMIT, "items of a batch stay unprocessed");
                let request = json!({"RequestItems": left});
                let mut answer = self.sdk.insist("BatchWriteItem", &request, LIMIT).await?;
                left = answer["UnprocessedItems"].take();
                self.sdk.keep_pace().await;
            }
        }
        self.ballast = self.ballast.max(items);
        Ok(())
    }
}

async fn warm_index(client: &Client, partitions: u32) -> Result<()> {
    let index = json!({"Update": {"IndexName": INDEX, "WarmThroughput": warm(partitions)}});
    let update = json!({"TableName": TABLE, "GlobalSecondaryIndexUpdates": [index]});
    client.call_until_ok("UpdateTable", &update, LIMIT).await.map(drop)
}

/// All items of [`TABLE`] by strong reads, or all entries of its index.
pub(super) async fn items(sdk: &mut Sdk, index: Option<&str>) -> Result<Items> {
    let mut scan = json!({"TableName": TABLE, "ConsistentRead": index.is_none()});
    if let Some(index) = index {
        scan["IndexName"] = json!(index);
    }
    let mut items = Items::new();
    for item in all_pages(sdk, "Scan", scan).await? {
        // An index that is behind may have an item under two values. The second one stays, under a key that no item has.
        if let Some(other) = items.insert(key_of(&item)?, item) {
            ensure!(index.is_some(), "a scan has returned this twice: {other}");
            items.insert(other.to_string(), other);
        }
    }
    Ok(items)
}

/// Waits until the index has just the items of the table that have its key, and returns how many that are.
pub(super) async fn check_index(sdk: &mut Sdk, table: &Items) -> Result<usize> {
    let mut wanted = table.clone();
    wanted.retain(|_, item| register(item).is_some());
    let began = Instant::now();
    while let Some(difference) = difference(&items(sdk, Some(INDEX)).await?, &wanted) {
        ensure!(began.elapsed() < LIMIT, "the index differs from the table: {difference}");
        sleep(Duration::from_millis(500)).await;
    }
    Ok(wanted.len())
}

/// The items of a Query or a Scan, in its order.
pub(super) async fn all_pages(
    sdk: &mut Sdk,
    operation: &str,
    mut request: Value,
) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    loop {
        let mut page = sdk.insist(operation, &request, LIMIT).await?;
        items.append(page["Items"].as_array_mut().context("a page without items")?);
        match page["LastEvaluatedKey"].take() {
            Value::Null => return Ok(items),
            last => request["ExclusiveStartKey"] = last,
        }
    }
}

pub(super) fn key_of(item: &Value) -> Result<String> {
    Ok(item["pk"]["S"].as_str().with_context(|| format!("no key in {item}"))?.to_owned())
}

/// The first item that differs.
pub(super) fn difference(found: &Items, wanted: &Items) -> Option<String> {
    let key = found.keys().chain(wanted.keys()).find(|key| found.get(*key) != wanted.get(*key))?;
    let shown = |items: &Items| items.get(key).map_or_else(|| "absent".into(), Value::to_string);
    Some(format!("{key} is {}, and should be {}", shown(found), shown(wanted)))
}

fn ballast(item: u32) -> Value {
    let padding = "x".repeat(BALLAST_ITEM_BYTES as usize);
    json!({"pk": {"S": format!("ballast-{item}")}, "padding": {"S": padding}})
}

/// The index gets a quarter of the table's partitions.
fn of_index(partitions: u32) -> u32 {
    (partitions / 4).max(FIRST_PARTITIONS)
}

fn warm(partitions: u32) -> Value {
    json!({"WriteUnitsPerSecond": partitions * PARTITION_WRITE_UNITS})
}
