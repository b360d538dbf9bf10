//! A database in memory that executes the workloads' requests. It tests the oracles, and turns requests into changes of items for
//! tests of the layers below the API.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use serde_json::{Value, json};

use crate::application::Workload;
use crate::endpoint::Outcome;
use crate::item::{Item, Key};
use crate::request::{Operation, PLACED, Query, Request, STATUS, Write};

/// A change of the stored data.
#[derive(Clone, Debug)]
pub enum Change {
    /// An item was written, deleted or has expired.
    Item {
        /// The workload of the item's table.
        workload: Workload,
        /// The key of the item.
        key: Key,
        /// The item before the change.
        old: Option<Item>,
        /// The item after the change.
        new: Option<Item>,
    },
    /// The table with this name was deleted.
    TableDeleted(String),
}

/// Tables with their items and streams. A stream has one shard, and its ARN is the table's name.
#[derive(Clone, Default)]
pub struct Model {
    tables: BTreeMap<String, Table>,
    changes: Vec<Change>,
}

#[derive(Clone)]
struct Table {
    workload: Workload,
    has_ttl: bool,
    items: BTreeMap<Key, Item>,
    /// The stream records that a reader may still need, and the number of those before them.
    records: VecDeque<Value>,
    trimmed: usize,
}

/// Runs a future whose endpoint never has to wait.
///
/// # Panics
/// If the future waits.
pub fn run_at_once<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the endpoint has made a workload wait"),
    }
}

impl Model {
    /// Executes a request.
    pub fn execute(&mut self, request: &Request) -> Outcome {
        self.answer(request).map_or_else(|code| Outcome::refused(code, ""), Outcome::Ok)
    }

    /// Deletes the items that have expired.
    pub fn expire(&mut self, now_seconds: i64) {
        let items = self.tables.values().filter(|table| table.has_ttl).flat_map(|it| &it.items);
        let expired = items.filter(|(_, item)| item.is_expired(now_seconds));
        let deletions: Vec<_> = expired.map(|(key, _)| Write::delete(key)).collect();
        self.write(&deletions).expect("a deletion has no condition");
    }

    /// Returns the changes since the last call.
    pub fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn table(&mut self, name: &str) -> Result<&mut Table, &'static str> {
        self.tables.get_mut(name).ok_or("ResourceNotFoundException")
    }

    /// Returns the body of the answer, or the code of the error.
    fn answer(&mut self, request: &Request) -> Result<Value, &'static str> {
        Ok(match &request.operation {
            Operation::CreateTable(name, _) if self.tables.contains_key(name) => {
                return Err("ResourceInUseException");
            }
            Operation::CreateTable(name, workload) => {
                let (items, records) = Default::default();
                let table =
                    Table { workload: *workload, has_ttl: false, items, records, trimmed: 0 };
                self.tables.insert(name.clone(), table);
                json!({})
            }
            Operation::DescribeTable(name) => {
                self.table(name)?;
                json!({"Table": {"TableStatus": "ACTIVE", "LatestStreamArn": name}})
            }
            Operation::DeleteTable(name) => {
                self.tables.remove(name).ok_or("ResourceNotFoundException")?;
                self.changes.push(Change::TableDeleted(name.clone()));
                json!({})
            }
            Operation::EnableTtl(name) => {
                self.table(name)?.has_ttl = true;
                json!({})
            }
            Operation::DescribeTtl(name) => {
                let status = if self.table(name)?.has_ttl { "ENABLED" } else { "DISABLED" };
                json!({"TimeToLiveDescription": {"TimeToLiveStatus": status}})
            }
            Operation::Get { key, .. } => self.get(key)?,
            Operation::Write(write) => {
                self.write(request.writes())?;
                match request.mapper.return_values(&write.action) {
                    Some("ALL_NEW") => json!({"Attributes": self.get(&write.key)?["Item"].take()}),
                    _ => json!({}),
                }
            }
            Operation::BatchWrite(writes) => self.write(writes).map(|()| json!({}))?,
            Operation::TransactGet(keys) => {
                let responses: Result<Value, _> = keys.iter().map(|key| self.get(key)).collect();
                json!({"Responses": responses?})
            }
            Operation::TransactWrite { writes, .. } => {
                self.write(writes).map_err(|_| "TransactionCanceledException")?;
                json!({})
            }
            Operation::Query(query) => self.table(&query.table)?.query(query),
            Operation::QueryIndex { table, status, limit } => {
                let items = self.table(table)?.items.values();
                let mut items: Vec<_> =
                    items.filter(|it| it.text(STATUS) == Some(status)).collect();
                items.sort_by_key(|item| item.number(PLACED));
                page(items.into_iter().take(*limit))
            }
            Operation::Scan { table, .. } => page(self.table(table)?.items.values()),
            Operation::DescribeStream { .. } => {
                json!({"StreamDescription": {"Shards": [{"ShardId": "only"}]}})
            }
            Operation::GetShardIterator { arn, .. } => json!({"ShardIterator": format!("{arn} 0")}),
            Operation::GetRecords(iterator) => {
                let (name, position) = iterator.split_once(' ').ok_or("ValidationException")?;
                let position: usize = position.parse().map_err(|_| "ValidationException")?;
                let table = self.table(name)?;
                let passed =
                    position.checked_sub(table.trimmed).ok_or("TrimmedDataAccessException")?;
                let records: Value = table.records.iter().skip(passed).cloned().collect();
                let next = format!("{name} {}", table.trimmed + table.records.len());
                // The orders have one reader, which never returns to a record.
                if table.workload == Workload::Orders {
                    table.records.drain(..passed.min(table.records.len()));
                    table.trimmed = position;
                }
                json!({"Records": records, "NextShardIterator": next})
            }
        })
    }

    fn get(&mut self, key: &Key) -> Result<Value, &'static str> {
        let item = self.table(&key.table)?.items.get(key);
        Ok(item.map_or_else(|| json!({}), |item| json!({"Item": item.to_json()})))
    }

    /// Applies all writes or none.
    fn write(&mut self, writes: &[Write]) -> Result<(), &'static str> {
        for write in writes {
            if !write.accepts(self.table(&write.key.table)?.items.get(&write.key)) {
                return Err("ConditionalCheckFailedException");
            }
        }
        for write in writes {
            let (table, key) = (self.table(&write.key.table)?, write.key.clone());
            let old = table.items.remove(&key);
            let new = write.apply(old.as_ref());
            table.items.extend(new.clone().map(|new| (key.clone(), new)));
            if old == new {
                continue;
            }
            let workload = table.workload;
            if workload.has_stream() {
                let [old, new] = [&old, &new].map(|item| item.as_ref().map(Item::to_json));
                let record = json!({"Keys": key.to_json(), "OldImage": old, "NewImage": new});
                table.records.push_back(json!({"dynamodb": record}));
            }
            self.changes.push(Change::Item { workload, key, old, new });
        }
        Ok(())
    }
}

impl Table {
    fn query(&self, query: &Query) -> Value {
        let (first, last) = query.bounds();
        let range = self.items.range(first..=last);
        let found: Vec<_> = if query.is_forward {
            range.take(query.limit).collect()
        } else {
            range.rev().take(query.limit).collect()
        };
        let mut page = page(found.iter().map(|(_, item)| *item));
        if let Some((key, _)) = found.get(query.limit - 1) {
            page["LastEvaluatedKey"] = key.to_json();
        }
        page
    }
}

fn page<'a>(items: impl Iterator<Item = &'a Item>) -> Value {
    json!({"Items": items.map(Item::to_json).collect::<Value>()})
}
