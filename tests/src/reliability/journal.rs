//! A table with one partition key and numbered entries. It grows, so that it splits by size between sort keys, and then shrinks, so
//! that its partitions merge. Its only client knows which entries there are, and queries have to return just these.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::tables::{JOURNAL, all_pages};
use super::{Ended, LIMIT, Plan};
use crate::sdk::{Balancer, Clients, Sdk};
use crate::workload::number;

pub(super) const PACE_MILLIS: u32 = 1_130;
/// The share of the run in which it grows. Of thirty minutes, that leaves enough for the wait before a merge.
const GROWING_SHARE: f64 = 0.25;
/// It grows by so much for each partition of the other table.
const BYTES_PER_PARTITION: usize = 6 * 1024;
/// So many entries are never deleted.
const KEPT: i64 = 20;
const WRITES_PER_QUERY: u64 = 4;
const QUERIED_MAX: i64 = 120;
const PAGE_ITEMS: u32 = 35;

pub(super) struct Journal {
    sdk: Sdk,
    balancer: Balancer,
    grows_for: Duration,
    padding: String,
    /// The sort keys that the table has.
    entries: Range<i64>,
    writes: u64,
}

impl Journal {
    pub(super) fn new(clients: &Clients, plan: &Plan) -> Self {
        let grows_for = plan.duration.mul_f64(GROWING_SHARE);
        let entries = usize::try_from(grows_for.as_millis() / u128::from(PACE_MILLIS));
        let bytes = plan.partitions as usize * BYTES_PER_PARTITION / entries.unwrap_or(0).max(1);
        Self {
            sdk: clients.sdk(0),
            balancer: clients.balancer.clone(),
            grows_for,
            padding: "x".repeat(bytes.min(BYTES_PER_PARTITION)),
            entries: 0..0,
            writes: 0,
        }
    }

    pub(super) async fn run(mut self, stop: CancellationToken) -> Result<Ended> {
        for beat in 1_u64.. {
            if stop.run_until_cancelled(self.sdk.keep_pace()).await.is_none() {
                break;
            }
            self.write().await?;
            if beat % WRITES_PER_QUERY == 0 {
                // Some queries begin or end where there are no entries, any more or yet.
                let around = self.entries.start - QUERIED_MAX..self.entries.end;
                let first = self.sdk.random.random_range(around);
                self.query(first..first + QUERIED_MAX).await?;
            }
        }
        Ok(Ended::Journal(Box::new(self)))
    }

    /// Reads all of it, and returns how many writes it has taken.
    pub(super) async fn finish(mut self) -> Result<u64> {
        self.query(0..i64::MAX).await?;
        Ok(self.writes)
    }

    async fn write(&mut self) -> Result<()> {
        let key = |entry| json!({"pk": {"S": JOURNAL}, "sk": number(entry)});
        let is_growing = self.balancer.elapsed() < self.grows_for;
        if is_growing || self.entries.end - self.entries.start <= KEPT {
            let mut item = key(self.entries.end);
            if is_growing {
                item["padding"] = json!({"S": self.padding});
            }
            self.sdk.insist("PutItem", &json!({"TableName": JOURNAL, "Item": item}), LIMIT).await?;
            self.entries.end += 1;
        } else {
            let delete = json!({"TableName": JOURNAL, "Key": key(self.entries.start)});
            self.sdk.insist("DeleteItem", &delete, LIMIT).await?;
            self.entries.start += 1;
        }
        self.writes += 1;
        Ok(())
    }

    async fn query(&mut self, asked: Range<i64>) -> Result<()> {
        let is_forward: bool = self.sdk.random.random();
        let query = json!({
            "TableName": JOURNAL, "ConsistentRead": true, "ScanIndexForward": is_forward,
            "Limit": PAGE_ITEMS, "ProjectionExpression": "sk",
            "KeyConditionExpression": "pk = :pk AND sk BETWEEN :first AND :last",
            "ExpressionAttributeValues": {
                ":pk": {"S": JOURNAL}, ":first": number(asked.start), ":last": number(asked.end - 1),
            },
        });
        let entry = |item: &Value| item["sk"]["N"].as_str()?.parse::<i64>().ok();
        let items = all_pages(&mut self.sdk, "Query", query).await?;
        let mut found: Vec<i64> = items.iter().map(|item| entry(item).unwrap_or(-1)).collect();
        if !is_forward {
            found.reverse();
        }
        let wanted = asked.start.max(self.entries.start)..asked.end.min(self.entries.end);
        ensure!(
            found.iter().copied().eq(wanted.clone()),
            "a query of the journal (forward: {is_forward}) has {found:?} instead of {wanted:?}"
        );
        Ok(())
    }
}
