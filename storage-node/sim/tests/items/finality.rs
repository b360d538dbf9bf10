//! An answer is final, and an SDK's retry counts once (invariant 2; ADR 0090).
//!
//! [`history`] looks for faults at random, and [`steps`] has the cases that it seldom meets.

mod history;
mod steps;

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::{WriteMessage, WriteMessageAction};
use stator_core::routing::finality::NamedCall;
use stator_database::Database;
use stator_harness::write;
use stator_items::write::{ItemWrite, WriteTexts};
use stator_items::write_message::{from_message, to_message};
use stator_model::value::AttributeValue;
use stator_table::codec::attributes_to_bytes;
use tokio::time::Instant;

const NAME: &str = "things";

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

/// Returns an attempt of the SDK's call `name`.
fn attempt(name: u128, is_retry: bool) -> Option<NamedCall> {
    Some(NamedCall { caller: 1, name, is_retry, needs_values: true })
}

/// Returns `write` with the operation that its texts and `change` give it.
fn parsed(write: ItemWrite, change: impl FnOnce(WriteMessage) -> WriteMessage) -> ItemWrite {
    let table = &write.table;
    let message = change(to_message(&write, table, table.partition_for(&write.key).unwrap()));
    ItemWrite { operation: from_message(table, &message).unwrap().1, ..write }
}

/// Returns a put that fails if the item exists.
fn lock(table: &Arc<Table>, pk: &str) -> ItemWrite {
    let condition = Some("attribute_not_exists(pk)".to_owned());
    let texts = WriteTexts { condition, ..WriteTexts::default() };
    parsed(ItemWrite { texts, ..write(table, pk, Some(&[])) }, |message| message)
}

/// Returns an update that adds one to the attribute `n`.
fn add(table: &Arc<Table>, pk: &str) -> ItemWrite {
    let expression = Some("ADD n :one".to_owned());
    let values = Some([(":one".to_owned(), AttributeValue::N(1_i64.into()))].into());
    let texts = WriteTexts { update: expression.clone(), values, ..WriteTexts::default() };
    let write = ItemWrite { texts, ..write(table, pk, None) };
    let key = attributes_to_bytes(&write.key.to_item(&table.key_schema));
    let action = WriteMessageAction::Update { key, expression };
    parsed(write, |message| WriteMessage { action, ..message })
}

/// Returns the attribute `n` of an item, 0 if it has none, and `None` if there is no item.
async fn count(node: &Database, table: &Arc<Table>, pk: &str) -> Option<u64> {
    let key = write(table, pk, None).key;
    let deadline = Instant::now() + Duration::from_secs(60);
    let item = node.items.get(table, &key, true, deadline).await.unwrap()?.item().unwrap();
    Some(match item.get("n") {
        Some(AttributeValue::N(number)) => number.to_string().parse().unwrap(),
        _ => 0,
    })
}
