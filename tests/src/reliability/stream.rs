//! Reads the table's stream while it is written, a child shard only after the end of its parent, as the KCL does.
//!
//! It keeps a copy of the table. The old image of each record has to be the item of the copy, and no write of the load brings an
//! old value back. So a record that is missing, repeated or out of order is found, at the latest when copy and table are compared.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::figures::StreamFigures;
use super::tables::{FIRST_PARTITIONS, Items, difference, key_of};
use super::{Ended, LIMIT};
use crate::sdk::{Clients, Sdk};

pub(super) struct StreamReader {
    sdk: Sdk,
    arn: String,
    /// By id.
    shards: BTreeMap<String, Shard>,
    copy: TableCopy,
}

#[derive(Default)]
struct Shard {
    parent: Option<String>,
    /// Whether DescribeStream has said so.
    is_closed: bool,
    iterator: Option<Value>,
    is_read: bool,
}

#[derive(Default)]
struct TableCopy {
    items: Items,
    /// Of the last record of each item.
    sequence_numbers: BTreeMap<String, (usize, String)>,
    records: u64,
}

impl StreamReader {
    pub(super) fn new(clients: &Clients, arn: String) -> Self {
        Self { sdk: clients.sdk(0), arn, shards: BTreeMap::new(), copy: TableCopy::default() }
    }

    pub(super) async fn run(mut self, stop: CancellationToken) -> Result<Ended> {
        while !stop.is_cancelled() {
            self.sdk.keep_pace().await;
            for id in self.readable().await? {
                if stop.run_until_cancelled(self.sdk.keep_pace()).await.is_some() {
                    self.read(&id).await?;
                }
            }
        }
        Ok(Ended::Stream(Box::new(self)))
    }

    /// Reads the rest, after the last write.
    pub(super) async fn finish(mut self, table: &Items) -> Result<StreamFigures> {
        let began = Instant::now();
        loop {
            let before = self.copy.records;
            for id in self.readable().await? {
                self.read(&id).await?;
            }
            let unread = self
                .shards
                .iter()
                .find(|(_, shard)| !shard.is_read && (shard.is_closed || shard.iterator.is_none()));
            let missing = difference(&self.copy.items, table)
                .or_else(|| unread.map(|(id, _)| format!("{id} was not read to its end")))
                .or_else(|| (self.copy.records > before).then(|| "it goes on".to_owned()));
            let Some(missing) = missing else { break };
            ensure!(began.elapsed() < LIMIT, "the stream differs from the table: {missing}");
            sleep(Duration::from_millis(50)).await;
        }
        let with_children =
            |count| self.shards.keys().filter(|id| self.children(id) == count).count();
        Ok(StreamFigures {
            records: self.copy.records,
            shards: self.shards.len(),
            splits: with_children(2),
            moves: with_children(1),
        })
    }

    /// Lists the shards, checks their lineage, and returns those that are to be read now.
    async fn readable(&mut self) -> Result<Vec<String>> {
        let mut request = json!({"StreamArn": self.arn});
        loop {
            let mut page = self.call("DescribeStream", &request).await?;
            let page = &mut page["StreamDescription"];
            for listed in page["Shards"].as_array().context("no list of shards")? {
                let id = listed["ShardId"].as_str().context("a shard without an id")?;
                let parent = listed["ParentShardId"].as_str().map(str::to_owned);
                let new = || Shard { parent: parent.clone(), ..Shard::default() };
                let shard = self.shards.entry(id.to_owned()).or_insert_with(new);
                ensure!(shard.parent == parent, "{id} had the parent {:?}: {listed}", shard.parent);
                shard.is_closed |=
                    listed["SequenceNumberRange"]["EndingSequenceNumber"].is_string();
            }
            match page["LastEvaluatedShardId"].take() {
                Value::Null => break,
                last => request["ExclusiveStartShardId"] = last,
            }
        }
        let roots = self.shards.values().filter(|shard| shard.parent.is_none()).count();
        ensure!(roots == FIRST_PARTITIONS as usize, "{roots} shards have no parent");
        let mut readable = Vec::new();
        for (id, shard) in &self.shards {
            ensure!(!shard.is_closed || self.children(id) > 0, "{id} is closed without a child");
            let parent = shard.parent.as_ref().map(|parent| {
                self.shards.get(parent).with_context(|| format!("{parent} of {id} is not listed"))
            });
            if !shard.is_read && parent.transpose()?.is_none_or(|parent| parent.is_read) {
                readable.push(id.clone());
            }
        }
        Ok(readable)
    }

    /// Reads one page.
    async fn read(&mut self, id: &str) -> Result<()> {
        let iterator = match self.shards.get(id).and_then(|shard| shard.iterator.clone()) {
            Some(iterator) => iterator,
            None => {
                let first = json!({"StreamArn": self.arn, "ShardId": id, "ShardIteratorType": "TRIM_HORIZON"});
                self.call("GetShardIterator", &first).await?["ShardIterator"].take()
            }
        };
        let page = self.call("GetRecords", &json!({"ShardIterator": iterator})).await?;
        for record in page["Records"].as_array().context("no list of records")? {
            self.copy.apply(&record["dynamodb"]).with_context(|| format!("the stream, in {id}"))?;
        }
        let shard = self.shards.get_mut(id).context("no such shard")?;
        shard.iterator = page.get("NextShardIterator").filter(|next| next.is_string()).cloned();
        shard.is_read = shard.iterator.is_none();
        Ok(())
    }

    fn children(&self, id: &str) -> usize {
        self.shards.values().filter(|shard| shard.parent.as_deref() == Some(id)).count()
    }

    async fn call(&mut self, operation: &str, request: &Value) -> Result<Value> {
        self.sdk.insist(&format!("DynamoDBStreams_20120810.{operation}"), request, LIMIT).await
    }
}

impl TableCopy {
    /// The load deletes nothing in this table.
    fn apply(&mut self, change: &Value) -> Result<()> {
        let key = key_of(&change["Keys"])?;
        let new = change.get("NewImage").with_context(|| format!("a deletion: {change}"))?;
        let held = self.items.insert(key.clone(), new.clone());
        let shown = || held.clone().unwrap_or_default();
        ensure!(held.as_ref() == change.get("OldImage"), "after {} comes {change}", shown());
        ensure!(held.as_ref() != Some(new), "a record without a change: {change}");
        let digits = change["SequenceNumber"].as_str().context("no sequence number")?;
        let digits = digits.trim_start_matches('0');
        let number = (digits.len(), digits.to_owned());
        let last = self.sequence_numbers.insert(key, number.clone());
        ensure!(last < Some(number), "after the sequence number {last:?} comes {change}");
        self.records += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies the records that brought a counter to these values.
    fn accepts(values: &[u32]) -> bool {
        let mut copy = TableCopy::default();
        values.iter().all(|value| {
            let item = |value: u32| json!({"pk": {"S": "k"}, "v": {"N": value.to_string()}});
            let mut change = json!({
                "Keys": {"pk": {"S": "k"}},
                "NewImage": item(*value),
                "SequenceNumber": (value * 4).to_string(),
            });
            if *value > 1 {
                change["OldImage"] = item(value - 1);
            }
            copy.apply(&change).is_ok()
        })
    }

    #[test]
    fn a_lost_a_repeated_and_a_misplaced_record_are_found() {
        assert!(accepts(&[1, 2, 3]));
        for wrong in [&[1, 3][..], &[2, 3], &[1, 2, 2], &[1, 1], &[1, 3, 2]] {
            assert!(!accepts(wrong), "{wrong:?}");
        }
    }
}
