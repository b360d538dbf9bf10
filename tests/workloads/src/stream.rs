//! Reads a table's stream, parent shards before their children, and keeps a copy of the table.
//!
//! The old image of each record must be the item of the copy. So a record that is missing, repeated or out of order is found, at the
//! latest when the copy is compared with the table.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure, require};
use crate::item::{Item, Key};
use crate::request::Operation;

#[derive(Clone)]
pub(crate) struct StreamReader {
    table: String,
    arn: String,
    shards: BTreeMap<String, Shard>,
    /// Whether a shard has ended since the last listing, or there was no listing yet.
    needs_listing: bool,
    pub(crate) copy: BTreeMap<Key, Item>,
}

#[derive(Clone)]
struct Shard {
    parent: Option<String>,
    position: Position,
}

#[derive(Clone, PartialEq)]
enum Position {
    Start,
    At(String),
    End,
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn missing(what: &str, body: &Value) -> Failure {
    Failure::WrongAnswer(format!("no {what} in {body}"))
}

impl StreamReader {
    /// Begins to read the stream of a new table with this description.
    pub(crate) fn new(table: &str, description: &Value) -> Result<Self, Failure> {
        Ok(Self {
            table: table.to_owned(),
            arn: text(&description["LatestStreamArn"])
                .ok_or_else(|| missing("stream", description))?,
            shards: BTreeMap::new(),
            needs_listing: true,
            copy: BTreeMap::new(),
        })
    }

    /// Returns to the beginning of the stream.
    pub(crate) fn rewind(&mut self) {
        self.shards.clear();
        self.copy.clear();
        self.needs_listing = true;
    }

    /// Reads as [`Self::read_shards`], and then pauses.
    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        self.read_shards(caller, endpoint).await?;
        endpoint.pause().await;
        Ok(())
    }

    /// Reads a page of each shard whose parent has ended.
    pub(crate) async fn read_shards(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        if self.needs_listing {
            self.list(caller, endpoint).await?;
        }
        // A parent that is not listed is past its retention.
        let is_open =
            |id: &String| self.shards.get(id).is_some_and(|it| it.position != Position::End);
        let readable = self.shards.iter();
        let readable =
            readable.filter(|(id, shard)| is_open(id) && !shard.parent.iter().any(is_open));
        let readable: Vec<_> = readable.map(|(id, _)| id.clone()).collect();
        for id in readable {
            self.read(caller, endpoint, id).await?;
        }
        Ok(())
    }

    async fn list(&mut self, caller: &mut Caller, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        let mut after = Value::Null;
        loop {
            let describe = Operation::DescribeStream { arn: self.arn.clone(), after };
            let page = caller.answer(endpoint, describe).await?["StreamDescription"].take();
            for listed in page["Shards"].as_array().ok_or_else(|| missing("shards", &page))? {
                let id = text(&listed["ShardId"]).ok_or_else(|| missing("id", listed))?;
                let parent = text(&listed["ParentShardId"]);
                self.shards.entry(id).or_insert(Shard { parent, position: Position::Start });
            }
            after = page["LastEvaluatedShardId"].clone();
            if after.is_null() {
                break;
            }
        }
        // A listing may be older than the end of a shard.
        let has_child = |id| self.shards.values().any(|shard| shard.parent.as_ref() == Some(id));
        let mut ended = self.shards.iter().filter(|(_, shard)| shard.position == Position::End);
        self.needs_listing = self.shards.is_empty() || ended.any(|(id, _)| !has_child(id));
        Ok(())
    }

    async fn read(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
        id: String,
    ) -> Result<(), Failure> {
        let iterator = match &self.shards[&id].position {
            Position::At(iterator) => iterator.clone(),
            Position::Start | Position::End => {
                let first =
                    Operation::GetShardIterator { arn: self.arn.clone(), shard: id.clone() };
                let body = caller.answer(endpoint, first).await?;
                text(&body["ShardIterator"]).ok_or_else(|| missing("iterator", &body))?
            }
        };
        let Some(page) = caller.read(endpoint, Operation::GetRecords(iterator)).await? else {
            return Ok(());
        };
        for record in page["Records"].as_array().ok_or_else(|| missing("records", &page))? {
            self.apply(&record["dynamodb"])?;
        }
        let position = text(&page["NextShardIterator"]).map_or(Position::End, Position::At);
        self.needs_listing |= position == Position::End;
        self.shards.entry(id).and_modify(|shard| shard.position = position);
        Ok(())
    }

    fn apply(&mut self, record: &Value) -> Result<(), Failure> {
        let key = Item::from_json(&record["Keys"])?.unwrap_or_default().key(&self.table)?;
        let (old, copied) = (Item::from_json(&record["OldImage"])?, self.copy.remove(&key));
        require(old == copied, || {
            format!("the stream has the old image {old:?} after {copied:?}")
        })?;
        self.copy.extend(Item::from_json(&record["NewImage"])?.map(|new| (key, new)));
        Ok(())
    }
}
