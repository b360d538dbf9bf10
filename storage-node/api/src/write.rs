//! The path of PutItem, UpdateItem and DeleteItem from the validated request to the answer, and what other operations
//! that write items share with them.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::{ReturnValuesMessage, WriteOutcome};
use stator_items::write::{ItemWrite, WriteTexts};
use stator_model::error::{ApiError, Usage};
use stator_model::expression::ConditionExpression;
use stator_model::key::PrimaryKey;
use stator_model::operations::{
    ItemAction, ReturnValues, ReturnValuesOnConditionCheckFailure, ValidatedWrite, check_put_size,
};
use stator_table::{WriteAction, WriteOperation};

use super::admission::{Kind, Scope};
use super::call::Call;
use super::consumed::Consumed;
use super::item_collection;
use super::memory::ITEM_COST_BYTES;
use super::request::active_table;
use super::respond::Body;

/// Finds the table of a write, checks the write against it, executes it and answers.
///
/// # Errors
/// The caller's error, or a 500 at the deadline: whether the write was executed is then unknown.
pub(super) async fn run(mut call: Call<'_>, write: ValidatedWrite) -> Result<Bytes, ApiError> {
    let table = active_table(&call, &write.table_name).await?;
    let key = checked_key(&table, &write)?;
    let action = match write.action {
        ItemAction::Put { item } => WriteAction::Put(item),
        ItemAction::Update { key, expression } => WriteAction::Update { key, expression },
        ItemAction::Delete { .. } => WriteAction::Delete,
    };
    let options = write.options;
    let terms = WriteTerms {
        condition: write.condition,
        texts: WriteTexts {
            condition: write.texts.condition,
            update: write.texts.update,
            names: write.texts.names,
            values: write.texts.values,
        },
        return_values: options.return_values,
        on_failure: options.return_values_on_condition_check_failure,
    };
    let item_write = terms.write(table, key, action);
    let outcome = execute(&mut call, &item_write).await?;
    let consumed = Consumed::of_write(&outcome);
    call.count_usage(&write.table_name, Usage::Write, consumed.total());
    let attributes = returned(&outcome);
    let mut body = Body::begin(attributes.map_or(0, |bytes| bytes.len() * 2));
    if let Some(attributes) = attributes {
        body.encoded_item("Attributes", attributes)?;
    }
    body.consumed(options.return_consumed_capacity, &write.table_name, &consumed);
    if item_collection::applies(options.return_item_collection_metrics, &item_write) {
        let metrics = Box::pin(item_collection::metrics(&call, &item_write)).await;
        body.member("ItemCollectionMetrics").extend(metrics);
    }
    Ok(body.end())
}

/// Admits a write of one item, reserves memory for the item that it returns, and executes it.
async fn execute(call: &mut Call<'_>, write: &ItemWrite) -> Result<WriteOutcome, ApiError> {
    let admitted = call.admit(&write.table, Kind::Write, Scope::Item(&write.key)).await?;
    let work = pin!(async {
        let returned = write.operation.return_values;
        if matches!(returned, ReturnValuesMessage::AllOld | ReturnValuesMessage::AllNew) {
            call.reserve_more(ITEM_COST_BYTES).await?;
        }
        call.write_item(write).await
    });
    admitted.run(work).await
}

/// Checks a write against the schema of its table, and finds the key. The three operations have different orders.
fn checked_key(table: &Table, write: &ValidatedWrite) -> Result<PrimaryKey, ApiError> {
    let schema = &table.key_schema;
    let check_condition = || match &write.condition {
        Some(condition) => table.check_scalar_keys(condition),
        None => Ok(()),
    };
    match &write.action {
        ItemAction::Put { item } => {
            check_put_size(item)?;
            check_condition()?;
            schema.key_of_item(item)
        }
        ItemAction::Update { key, expression } => {
            let key = schema.key_from_map(key)?;
            if let Some(expression) = expression {
                expression.check_key_targets(schema)?;
                expression.check_index_keys_scalar(|name| table.is_index_key(name))?;
            }
            check_condition()?;
            Ok(key)
        }
        ItemAction::Delete { key } => {
            check_condition()?;
            schema.key_from_map(key)
        }
    }
}

/// The terms on which an item is written, whichever operation asks. The default is a write without a condition whose
/// answer has no attributes.
#[derive(Default)]
pub(super) struct WriteTerms {
    pub(super) condition: Option<ConditionExpression>,
    /// The expressions as text, for a leader on another node.
    pub(super) texts: WriteTexts,
    pub(super) return_values: ReturnValues,
    pub(super) on_failure: ReturnValuesOnConditionCheckFailure,
}

impl WriteTerms {
    /// The write as the cluster takes it.
    pub(super) fn write(
        self,
        table: Arc<Table>,
        key: PrimaryKey,
        action: WriteAction,
    ) -> ItemWrite {
        let return_item_on_failure = self.on_failure == ReturnValuesOnConditionCheckFailure::AllOld;
        let operation = WriteOperation {
            action,
            condition: self.condition,
            return_values: return_values(self.return_values),
            return_item_on_failure,
        };
        ItemWrite { table, key, operation, texts: self.texts }
    }
}

/// `ReturnValues` as nodes send it to each other.
fn return_values(mode: ReturnValues) -> ReturnValuesMessage {
    match mode {
        ReturnValues::None => ReturnValuesMessage::None,
        ReturnValues::AllOld => ReturnValuesMessage::AllOld,
        ReturnValues::UpdatedOld => ReturnValuesMessage::UpdatedOld,
        ReturnValues::AllNew => ReturnValuesMessage::AllNew,
        ReturnValues::UpdatedNew => ReturnValuesMessage::UpdatedNew,
    }
}

/// The attributes that a write returns, encoded; `None` when there are none.
pub(super) fn returned(outcome: &WriteOutcome) -> Option<&[u8]> {
    /// An encoding of no attributes: a count of 0.
    const NO_ATTRIBUTES: &[u8] = &[0];
    outcome.attributes.as_deref().filter(|attributes| *attributes != NO_ATTRIBUTES)
}
