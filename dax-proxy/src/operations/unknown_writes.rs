//! What a forwarded write may have changed when nobody knows whether the primary has executed it.
//!
//! The primary may have died before it sent the change to anybody, and the next primary may hold what was there before.

use stator_dax_cache::{CacheKey, item_key};
use stator_dax_cluster::CacheChange;
use stator_dax_codec::wire::{Members, parse_item};
use stator_model::operations::{
    BatchWriteItemRequest, TransactWriteAction, TransactWriteItemsRequest, WriteRequest,
};
use stator_model::{Item, Operation};
use tokio::time::Instant;

use super::handling::Handling;
use super::keyed_writes::Target;
use super::tables_written::TablesWritten;
use super::{Call, Proxy, statements};

impl Proxy {
    /// What all nodes must drop.
    pub(super) async fn changes_of_unknown_write(&self, call: &Call) -> Vec<CacheChange> {
        let tables = match Handling::of(call.operation) {
            Handling::Statements => match self.targets_of(call).await {
                Some(targets) => return self.changes_of_targets(&targets),
                None => statements::tables_of(call),
            },
            Handling::PassAndDrop => {
                let Ok(members) = Members::parse(&call.body) else {
                    return Vec::new();
                };
                match self.targets_of_update(call.operation, &members).await {
                    Some(targets) => return self.changes_of_targets(&targets),
                    None => Some(TablesWritten::of_operation(call.operation, &members)),
                }
            }
            _ => {
                // The primary does not send a request to the upstream that it cannot read.
                let Some(items) = items_named(call) else {
                    return Vec::new();
                };
                match self.keys_of(&items).await {
                    Some(keys) => return self.changes_of_keys(&keys),
                    None => Some(TablesWritten::of_call(call)),
                }
            }
        };
        match tables {
            Some(tables) => self.changes_of_tables(call.operation, &tables).await,
            None => Vec::new(),
        }
    }

    fn changes_of_targets(&self, targets: &[Target]) -> Vec<CacheChange> {
        let written = targets.iter().filter(|target| !target.only_checks);
        self.changes_of_keys(&written.map(Target::key).collect::<Vec<_>>())
    }

    /// The cache keys of the items; `None` if one of them cannot be found out.
    async fn keys_of(&self, items: &[(String, Item)]) -> Option<Vec<CacheKey>> {
        let mut keys = Vec::new();
        for (table_name, item) in items {
            let table = match self.known_table(table_name, Instant::now()).await {
                Ok(table) => table,
                // Nothing was written, and no cache holds anything.
                Err(error) if error.says_there_is_none() => continue,
                Err(_) => return None,
            };
            let key = table.key_schema.key_of_item(item).ok()?;
            keys.push(item_key(table.handle.id(), &key));
        }
        Some(keys)
    }
}

/// The items that a write puts, or the keys of those that it changes otherwise, each with its table's name.
fn items_named(call: &Call) -> Option<Vec<(String, Item)>> {
    Some(match call.operation {
        Operation::BatchWriteItem => {
            let request = BatchWriteItemRequest::parse(&call.body).ok()?;
            let by_table = request.request_items.into_iter();
            let items = by_table.flat_map(|(table, requests)| {
                requests.into_iter().map(move |request| match request {
                    WriteRequest::Put(item) | WriteRequest::Delete(item) => (table.clone(), item),
                })
            });
            items.collect()
        }
        Operation::TransactWriteItems => {
            let request = TransactWriteItemsRequest::parse(&call.body).ok()?;
            let items = request.transact_items.into_iter().filter_map(|one| {
                let item = match one.action {
                    TransactWriteAction::ConditionCheck { .. } => return None,
                    TransactWriteAction::Put { item } => item,
                    TransactWriteAction::Update { key, .. }
                    | TransactWriteAction::Delete { key } => key,
                };
                Some((one.table_name, item))
            });
            items.collect()
        }
        operation => {
            let members = Members::parse(&call.body).ok()?;
            let table_name = members.text("TableName").ok()??.into_owned();
            let member = match operation {
                Operation::PutItem => "Item",
                _ => "Key",
            };
            vec![(table_name, parse_item(members.get(member)?).ok()?)]
        }
    })
}
