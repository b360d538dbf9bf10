//! Reads the items of a run, and sends its writes. Both keep to a share of the table's capacity.
//!
//! The writes use the parameters `Expected` and `AttributeUpdates`, because an expression has no space for a wide item.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Map, Value, json};
use stator_client::{Attempts, CallError, Client, Pause, Retries, RetryPolicy};
use stator_consumer::migration::{Pacer, ReadRate};
use stator_model::json::parse_item;
use stator_model::{ErrorCode, Item};

use super::goal::{Change, Guard, Intent};
use super::image::Image;
use super::journal::identity;
use super::merge::is_same;
use super::source::BATCH_ITEMS_MAX;
use crate::items::{key_of, no_item, wire};
use crate::table::{Table, describe};

pub(super) struct Writer<'a> {
    pub(super) client: &'a Client,
    pub(super) table: &'a Table,
    pub(super) reads: Pacer,
    writes: Pacer,
}

/// How a write has ended.
pub(super) enum Outcome {
    /// The write has happened. For a deletion, `old` is the item that it has really removed.
    Written(Change),
    /// The item is no longer as the write expected it. Nothing was written.
    Outdated,
    /// An attempt may have been executed, and a later one was refused.
    Unknown(Change),
    /// The table does not take the new item, for this reason.
    Refused(Change, String),
}

impl<'a> Writer<'a> {
    pub(super) async fn new(client: &'a Client, table: &'a Table, percent: u8) -> Result<Self> {
        let described = describe(client, &table.name).await?;
        let reads = Pacer::of_table(ReadRate::PercentOfCapacity(percent), &described)?;
        Ok(Self { client, table, reads, writes: Pacer::of_writes(percent, &described)? })
    }

    /// Returns the items of `keys` in their order, read with strong consistency.
    pub(super) async fn read(&self, keys: &[&Item]) -> Result<Vec<Image>> {
        let distinct = BTreeMap::from_iter(keys.iter().map(|key| (identity(key), *key)));
        let mut found = BTreeMap::new();
        for chunk in Vec::from_iter(distinct.into_values()).chunks(BATCH_ITEMS_MAX) {
            for item in self.read_batch(chunk).await? {
                found.insert(identity(&key_of(&item, self.table)?), item);
            }
        }
        Ok(keys.iter().map(|key| found.get(&identity(key)).cloned()).collect())
    }

    async fn read_batch(&self, keys: &[&Item]) -> Result<Vec<Item>> {
        let keys = keys.iter().map(|key| wire(key)).collect::<Result<Vec<_>>>()?;
        let mut unread = json!({&self.table.name: {"Keys": keys, "ConsistentRead": true}});
        let mut items = Vec::new();
        let mut pause = Pause::default();
        loop {
            self.reads.wait().await;
            let request = json!({"RequestItems": unread, "ReturnConsumedCapacity": "TOTAL"});
            let mut answer: Map<String, Value> = self.client.read("BatchGetItem", &request).await?;
            self.reads.charge(units(answer.get("ConsumedCapacity").and_then(|it| it.get(0))));
            let found = answer.get("Responses").and_then(|it| it.get(&self.table.name)?.as_array());
            for item in found.into_iter().flatten() {
                items.push(item_in(item)?);
            }
            unread = answer.remove("UnprocessedKeys").unwrap_or_default();
            if unread.get(&self.table.name).is_none() {
                return Ok(items);
            }
            pause.wait().await;
        }
    }

    /// Sends a write. `was_sent` says that a killed run may have sent it already.
    pub(super) async fn write(&self, intent: Intent, was_sent: bool) -> Result<Outcome> {
        let Intent { change, guard, call } = intent;
        let (operation, request) = self.request(&change, &guard)?;
        let answer = match self.send(operation, &request, call, was_sent).await {
            (Ok(answer), _) => answer,
            (Err(error), is_in_doubt)
                if error.has_code(ErrorCode::ConditionalCheckFailedException) =>
            {
                return Ok(if is_in_doubt { Outcome::Unknown(change) } else { Outcome::Outdated });
            }
            (Err(error), is_in_doubt) if error.has_code(ErrorCode::ValidationException) => {
                return Ok(match is_in_doubt {
                    true => Outcome::Unknown(change),
                    false => Outcome::Refused(change, error.to_string()),
                });
            }
            (Err(error), _) => return Err(error.into()),
        };
        let Some(removed) = answer.get("Attributes").map(item_in).transpose()? else {
            return Ok(Outcome::Written(change));
        };
        let is_expected = is_same(&change.old, &Some(removed.clone()));
        let deletion = Change { old: Some(removed), ..change };
        if is_expected || !matches!(guard, Guard::Item) {
            return Ok(Outcome::Written(deletion));
        }
        // No condition can say that an item has no further attributes. Somebody has just added one, so the item comes back.
        let back = Change { key: deletion.key.clone(), old: None, new: deletion.old.clone() };
        let back = Intent { change: back, guard, call: Attempts::default().id() };
        Ok(match Box::pin(self.write(back, false)).await? {
            Outcome::Written(_) => Outcome::Outdated,
            _ => Outcome::Written(deletion),
        })
    }

    fn request(&self, change: &Change, guard: &Guard) -> Result<(&'static str, Value)> {
        let Change { key, old, new } = change;
        let [old_json, new_json] = [old, new].map(|image| image.as_ref().map(wire).transpose());
        let (old_json, new_json) = (old_json?.unwrap_or_default(), new_json?.unwrap_or_default());
        let mut guarded = change.attributes();
        guarded.insert(&self.table.keys.key_schema.partition_key.name);
        match guard {
            Guard::Attributes(names) => guarded.extend(names.iter().map(String::as_str)),
            Guard::Item => guarded.extend(old.iter().flat_map(Item::keys).map(String::as_str)),
        }
        let each = |names: &mut dyn Iterator<Item = &str>, image: &Value, absent: Value| {
            let member = |name: &str| {
                image.get(name).map_or_else(|| absent.clone(), |it| json!({"Value": it}))
            };
            Map::from_iter(names.map(|name| (name.to_owned(), member(name))))
        };
        let expected = each(&mut guarded.into_iter(), &old_json, json!({"Exists": false}));
        let (operation, mut request) = match (old, new) {
            (_, None) => ("DeleteItem", json!({"Key": wire(key)?, "ReturnValues": "ALL_OLD"})),
            (None, Some(_)) => ("PutItem", json!({"Item": new_json})),
            (Some(_), Some(_)) => {
                let updates = each(
                    &mut change.attributes().into_iter(),
                    &new_json,
                    json!({"Action": "DELETE"}),
                );
                ("UpdateItem", json!({"Key": wire(key)?, "AttributeUpdates": updates}))
            }
        };
        let members = request.as_object_mut().expect("a request is an object");
        members.insert("TableName".to_owned(), json!(self.table.name));
        members.insert("Expected".to_owned(), Value::Object(expected));
        members.insert("ReturnConsumedCapacity".to_owned(), json!("TOTAL"));
        Ok((operation, request))
    }

    /// Retries a conditional write. Also returns whether an earlier attempt may have been executed.
    ///
    /// Stator answers a retry as it answered the first attempt. With DynamoDB, a retry can fail on that attempt's effect.
    async fn send(
        &self,
        operation: &str,
        request: &Value,
        call: u128,
        was_sent: bool,
    ) -> (Result<Value, CallError>, bool) {
        let body = bytes::Bytes::from(request.to_string());
        let mut attempts = Attempts::of(call, was_sent.into());
        let mut is_in_doubt = was_sent;
        // The slot pays for the first unit.
        self.writes.wait_for_slot().await;
        let mut retries = Retries::new(RetryPolicy::Long);
        loop {
            let error = match self.client.attempt(operation, body.clone(), &mut attempts).await {
                Ok(answer) => {
                    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
                    self.writes.charge((units(answer.get("ConsumedCapacity")) - 1.0).max(0.0));
                    return (Ok(answer), is_in_doubt);
                }
                Err(error) => error,
            };
            if !retries.wait_after(&error).await {
                return (Err(error), is_in_doubt);
            }
            is_in_doubt |= error.may_have_been_executed();
        }
    }
}

fn units(consumed: Option<&Value>) -> f64 {
    consumed.and_then(|it| it.get("CapacityUnits")?.as_f64()).unwrap_or(1.0)
}

fn item_in(json: &Value) -> Result<Item> {
    parse_item(json.to_string().as_bytes()).map_err(no_item)
}
