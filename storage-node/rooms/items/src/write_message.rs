//! Writes as messages between the router and the leader of an item.

use stator_catalog::Table;
use stator_catalog::message::{WriteMessage, WriteMessageAction};
use stator_catalog::rows::PartitionRow;
use stator_model::error::ApiError;
use stator_model::expression::{
    ConditionExpression, ExpressionContext, ExpressionKind, UpdateExpression,
};
use stator_model::key::PrimaryKey;
use stator_replication::RequestId;
use stator_table::codec::{attributes_to_bytes, decode_attributes};
use stator_table::{WriteAction, WriteOperation};

use super::write::ItemWrite;

/// The message for a leader on another node. The caller sets request id and deadline.
pub fn to_message(write: &ItemWrite, table: &Table, partition: &PartitionRow) -> WriteMessage {
    let ItemWrite { operation, texts, .. } = write;
    let action = match &operation.action {
        WriteAction::Put(item) => WriteMessageAction::Put { item: attributes_to_bytes(item) },
        WriteAction::Update { key, .. } => WriteMessageAction::Update {
            key: attributes_to_bytes(key),
            expression: texts.update.clone(),
        },
        WriteAction::Delete => WriteMessageAction::Delete {
            key: attributes_to_bytes(&write.key.to_item(&table.key_schema)),
        },
    };
    WriteMessage {
        request_id: RequestId(0),
        table: table.row.name.clone(),
        route: table.route(partition),
        deadline_millis: 0,
        action,
        condition: texts.condition.clone(),
        names: texts.names.clone(),
        values: texts.values.as_ref().map(attributes_to_bytes),
        return_values: operation.return_values,
        return_item_on_failure: operation.return_item_on_failure,
    }
}

/// Returns the key of the item that a message writes. `None` if it does not fit `table`.
pub fn key_of_message(table: &Table, message: &WriteMessage) -> Option<PrimaryKey> {
    let (WriteMessageAction::Put { item: attributes }
    | WriteMessageAction::Update { key: attributes, .. }
    | WriteMessageAction::Delete { key: attributes }) = &message.action;
    table.key_schema.key_of_item(&decode_attributes(attributes).ok()?).ok()
}

/// The write that a message describes.
///
/// # Errors
/// Routers validate before they send, so there should be none. The client gets it as if the mistake was its own.
pub fn from_message(
    table: &Table,
    message: &WriteMessage,
) -> Result<(PrimaryKey, WriteOperation), ApiError> {
    let unreadable = |_| ApiError::internal("unreadable item in a message between nodes");
    let values =
        message.values.as_deref().map(decode_attributes).transpose().map_err(unreadable)?;
    let context = ExpressionContext::trusted(message.names.as_ref(), values.as_ref());
    let condition = message
        .condition
        .as_deref()
        .map(|text| ConditionExpression::parse(ExpressionKind::Condition, text, &context))
        .transpose()?;
    let (key, action) = match &message.action {
        WriteMessageAction::Put { item } => {
            let item = decode_attributes(item).map_err(unreadable)?;
            (table.key_schema.key_of_item(&item)?, WriteAction::Put(item))
        }
        WriteMessageAction::Update { key, expression } => {
            let key = decode_attributes(key).map_err(unreadable)?;
            let expression = expression
                .as_deref()
                .map(|text| UpdateExpression::parse(text, &context))
                .transpose()?;
            (table.key_schema.key_from_map(&key)?, WriteAction::Update { key, expression })
        }
        WriteMessageAction::Delete { key } => {
            let key = decode_attributes(key).map_err(unreadable)?;
            (table.key_schema.key_from_map(&key)?, WriteAction::Delete)
        }
    };
    let operation = WriteOperation {
        action,
        condition,
        return_values: message.return_values,
        return_item_on_failure: message.return_item_on_failure,
    };
    Ok((key, operation))
}
