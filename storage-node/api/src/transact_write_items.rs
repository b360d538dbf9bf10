//! TransactWriteItems: up to 100 writes and checks, all or none.
//!
//! A mistake in the request itself is a ValidationException. An action that does not fit the schema of its table cancels
//! the transaction; the first such reason then stands alone (docs/internals/dynamodb.md, "Transactions").

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_items::write::WriteTexts;
use stator_model::error::ApiError;
use stator_model::key::PrimaryKey;
use stator_model::operations::{
    ActionExpressions, TransactWriteAction, TransactWriteItem, TransactWriteItemsRequest,
};
use stator_model::value::Item;
use stator_table::WriteAction;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};

use super::call::Gate;
use super::item_collection::Collections;
use super::respond::Body;
use super::transaction::{TransactionKeys, is_empty};
use super::write::WriteTerms;
use super::{transact_capacity, transaction};

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (call, request) = gate.authorize_items(TransactWriteItemsRequest::parse(gate.body())?)?;
    let (request, expressions) = request.validate()?;
    let items = &request.transact_items;
    let names: Vec<&str> = items.iter().map(|item| item.table_name.as_str()).collect();
    let tables = transaction::tables(&call, &names).await?;
    let token = request.client_request_token.as_ref();
    let token = token.map(|token| TransactionToken::new(token, &request.parameters()));
    let keys = keys_of(items, &tables, &expressions)?;
    let parts = items.iter().zip(expressions).zip(tables.into_iter().zip(keys));
    let actions =
        parts.map(|((item, expressions), (table, key))| action(item, expressions, table, key));
    let transaction = TransactWrite { actions: actions.collect(), token };
    let written = transaction::write(&call, &transaction).await?;
    let mut body = Body::begin(64);
    transact_capacity::written(&names, &written).report(
        &call,
        request.return_consumed_capacity,
        &mut body,
    );
    let mut collections = Collections::default();
    for (name, action) in names.iter().zip(&transaction.actions) {
        if !action.check_only {
            collections.add(request.return_item_collection_metrics, name, &action.write);
        }
    }
    collections.write(&call, &mut body).await;
    Ok(body.end())
}

/// Returns the primary key of each action. It also refuses a put with an empty index key, and an invalid assignment.
fn keys_of(
    items: &[TransactWriteItem],
    tables: &[Arc<Table>],
    expressions: &[ActionExpressions],
) -> Result<Vec<PrimaryKey>, ApiError> {
    let mut keys = TransactionKeys::new();
    for ((item, table), expressions) in items.iter().zip(tables).zip(expressions) {
        let key = key_of(table, &item.action, expressions);
        let has_key = key.is_ok();
        keys.add(table, item.action.key_or_item(), key)?;
        if !has_key {
            continue;
        }
        if let TransactWriteAction::Put { item } = &item.action
            && has_empty_index_key(table, item)
        {
            table.item_rules().check_put(item)?;
        }
        if let Some(update) = &expressions.update {
            table.item_rules().check_assigned(update)?;
        }
    }
    keys.finish()
}

/// Returns the primary key of `action`, after checking how its expressions use key attributes.
fn key_of(
    table: &Table,
    action: &TransactWriteAction,
    expressions: &ActionExpressions,
) -> Result<PrimaryKey, ApiError> {
    let schema = &table.key_schema;
    let key = match action {
        TransactWriteAction::Put { item } => schema.key_of_item(item)?,
        TransactWriteAction::ConditionCheck { key }
        | TransactWriteAction::Update { key, .. }
        | TransactWriteAction::Delete { key } => schema.key_from_map(key)?,
    };
    if let Some(update) = &expressions.update {
        update.check_key_targets(schema)?;
    }
    if let Some(condition) = &expressions.condition {
        table.check_scalar_keys(condition)?;
    }
    Ok(key)
}

fn has_empty_index_key(table: &Table, item: &Item) -> bool {
    let mut indexes = table.local_indexes.iter().chain(&table.global_indexes);
    indexes.any(|index| {
        let mut attributes = index.key_attributes();
        attributes.any(|attribute| is_empty(attribute, item))
    })
}

/// The action as the cluster takes it. A condition check is a deletion that is not executed.
fn action(
    item: &TransactWriteItem,
    expressions: ActionExpressions,
    table: Arc<Table>,
    key: PrimaryKey,
) -> TransactAction {
    let mut texts = WriteTexts::default();
    if expressions.update.is_some() || expressions.condition.is_some() {
        texts.condition = item.condition_expression.clone();
        texts.names = item.expression_attribute_names.clone();
        texts.values = item.expression_attribute_values.clone();
    }
    let check_only = matches!(item.action, TransactWriteAction::ConditionCheck { .. });
    let action = match &item.action {
        TransactWriteAction::ConditionCheck { .. } | TransactWriteAction::Delete { .. } => {
            WriteAction::Delete
        }
        TransactWriteAction::Put { item } => WriteAction::Put(item.clone()),
        TransactWriteAction::Update { key, update_expression } => {
            texts.update = Some(update_expression.clone());
            WriteAction::Update { key: key.clone(), expression: expressions.update }
        }
    };
    let terms = WriteTerms {
        condition: expressions.condition,
        texts,
        on_failure: item.return_values_on_condition_check_failure,
        ..WriteTerms::default()
    };
    TransactAction { write: terms.write(table, key, action), check_only }
}
