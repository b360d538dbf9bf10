//! Requests as types, and what a write does to an item.

use serde_json::Value;

use crate::application::Workload;
use crate::item::{Attribute, Item, Key};
use crate::mapper::Mapper;

/// The global index of the orders, and its two key attributes.
pub(crate) const INDEX: &str = "by-status";
pub(crate) const STATUS: &str = "status";
pub(crate) const PLACED: &str = "placed";
/// The global indexes of the single-table design. Each has a partition key of its own name.
pub(crate) const OVERLOADED_INDEXES: [&str; 5] = ["gsi1", "gsi2", "gsi3", "gsi4", "gsi5"];

/// A request of the DynamoDB API or of DynamoDB Streams.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) mapper: Mapper,
    pub(crate) operation: Operation,
}

#[derive(Clone, Debug)]
pub(crate) enum Operation {
    CreateTable(String, Workload),
    DescribeTable(String),
    DeleteTable(String),
    EnableTtl(String),
    DescribeTtl(String),
    Get {
        key: Key,
        is_consistent: bool,
    },
    Write(Write),
    BatchWrite(Vec<Write>),
    TransactGet(Vec<Key>),
    TransactWrite {
        writes: Vec<Write>,
        token: u128,
    },
    Query(Query),
    /// The first orders with this status, from the index.
    QueryIndex {
        table: String,
        status: &'static str,
        limit: usize,
    },
    /// `after` is the `LastEvaluatedKey` of the page before, or null.
    Scan {
        table: String,
        source: Source,
        after: Value,
    },
    DescribeStream {
        arn: String,
        after: Value,
    },
    GetShardIterator {
        arn: String,
        shard: String,
    },
    GetRecords(String),
}

/// What a Scan reads.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Source {
    Items,
    Keys,
    /// The global index with this name.
    Index(&'static str),
}

/// A strongly consistent Query of one partition key.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) table: String,
    pub(crate) partition: String,
    /// The first and the last sort key.
    pub(crate) between: Option<(i64, i64)>,
    pub(crate) is_forward: bool,
    pub(crate) limit: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: Key,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) action: Action,
}

#[derive(Clone, Debug)]
pub(crate) enum Condition {
    Exists(&'static str),
    Missing(&'static str),
    Equals(&'static str, Attribute),
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Put(Item),
    /// Sets some attributes, and adds 1 to the number `increment`.
    Update {
        set: Vec<(&'static str, Attribute)>,
        increment: Option<&'static str>,
    },
    Delete,
}

impl Request {
    /// Returns the name of the operation. Those of DynamoDB Streams begin with the name of that service and a dot.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        match &self.operation {
            Operation::CreateTable(..) => "CreateTable",
            Operation::DescribeTable(_) => "DescribeTable",
            Operation::DeleteTable(_) => "DeleteTable",
            Operation::EnableTtl(_) => "UpdateTimeToLive",
            Operation::DescribeTtl(_) => "DescribeTimeToLive",
            Operation::Get { .. } => "GetItem",
            Operation::Write(write) => match write.action {
                Action::Put(_) => "PutItem",
                Action::Update { .. } => "UpdateItem",
                Action::Delete => "DeleteItem",
            },
            Operation::BatchWrite(_) => "BatchWriteItem",
            Operation::TransactGet(_) => "TransactGetItems",
            Operation::TransactWrite { .. } => "TransactWriteItems",
            Operation::Query(_) | Operation::QueryIndex { .. } => "Query",
            Operation::Scan { .. } => "Scan",
            Operation::DescribeStream { .. } => "DynamoDBStreams_20120810.DescribeStream",
            Operation::GetShardIterator { .. } => "DynamoDBStreams_20120810.GetShardIterator",
            Operation::GetRecords(_) => "DynamoDBStreams_20120810.GetRecords",
        }
    }

    /// Returns the JSON body, as the workload's object mapper writes it.
    #[must_use]
    pub fn body(&self) -> Value {
        self.mapper.body(&self.operation)
    }

    /// Whether the request puts or updates an item. A full disk refuses only those.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        self.writes().iter().any(|write| !matches!(write.action, Action::Delete))
    }

    pub(crate) fn writes(&self) -> &[Write] {
        match &self.operation {
            Operation::Write(write) => std::slice::from_ref(write),
            Operation::BatchWrite(writes) | Operation::TransactWrite { writes, .. } => writes,
            _ => &[],
        }
    }
}

impl Query {
    /// Returns the least and the greatest key that the query covers.
    pub(crate) fn bounds(&self) -> (Key, Key) {
        let (first, last) = self.between.unwrap_or((i64::MIN, i64::MAX));
        let key = |sort| Key::new(&self.table, &self.partition, Some(sort));
        (key(first), key(last))
    }
}

impl Write {
    pub(crate) fn put(
        key: &Key,
        attributes: impl IntoIterator<Item = (&'static str, Attribute)>,
    ) -> Self {
        let add = |item: Item, (name, value)| item.with(name, value);
        Self::new(key, Action::Put(attributes.into_iter().fold(key.to_item(), add)))
    }

    pub(crate) fn update(
        key: &Key,
        set: Vec<(&'static str, Attribute)>,
        increment: Option<&'static str>,
    ) -> Self {
        Self::new(key, Action::Update { set, increment })
    }

    pub(crate) fn delete(key: &Key) -> Self {
        Self::new(key, Action::Delete)
    }

    fn new(key: &Key, action: Action) -> Self {
        Self { key: key.clone(), conditions: Vec::new(), action }
    }

    pub(crate) fn only_if(mut self, condition: Condition) -> Self {
        self.conditions.push(condition);
        self
    }

    /// Whether all conditions hold for `item`.
    pub(crate) fn accepts(&self, item: Option<&Item>) -> bool {
        let get = |name: &str| item.and_then(|item| item.get(name));
        self.conditions.iter().all(|condition| match condition {
            Condition::Exists(name) => get(name).is_some(),
            Condition::Missing(name) => get(name).is_none(),
            Condition::Equals(name, value) => get(name) == Some(value),
        })
    }

    /// Returns the item after the write.
    pub(crate) fn apply(&self, old: Option<&Item>) -> Option<Item> {
        match &self.action {
            Action::Put(item) => Some(item.clone()),
            Action::Update { set, increment } => {
                let mut item = old.cloned().unwrap_or_else(|| self.key.to_item());
                if let Some(name) = increment {
                    let number = item.number(name).unwrap_or(0);
                    item = item.with(name, Attribute::N(number + 1));
                }
                Some(set.iter().fold(item, |item, (name, value)| item.with(name, value.clone())))
            }
            Action::Delete => None,
        }
    }
}
