//! TransactWriteItems: up to 100 writes and checks of items of any tables, all or none.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::error::ApiError;
use crate::expression::{ConditionExpression, ExpressionContext, ExpressionKind, UpdateExpression};
use crate::json::read::{Context, List, Member, Members, NewStructure};
use crate::json::write::{Object, item_json_bytes, write_list};
use crate::limits;
use crate::operations::constraints::{Constraints, check_request_token};
use crate::operations::data_wire::{AcceptedMembers, DataWire};
use crate::operations::parameters::{
    ReturnConsumedCapacity, ReturnItemCollectionMetrics, ReturnValuesOnConditionCheckFailure,
};
use crate::operations::parts_wire::PartsWire;
use crate::operations::put_item::check_put_size;
use crate::operations::stages::Authorized;
use crate::value::{Item, item_size_bytes};

/// A parsed TransactWriteItems request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactWriteItemsRequest {
    /// The actions. The reasons of a cancellation come in the same order.
    pub transact_items: Vec<TransactWriteItem>,
    /// Makes a repetition of the request within ten minutes do nothing.
    pub client_request_token: Option<String>,
    /// Whether the answer reports the capacity that the transaction consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
    /// Whether the answer reports the sizes of the item collections.
    pub return_item_collection_metrics: ReturnItemCollectionMetrics,
}

/// One action of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactWriteItem {
    /// Name or ARN of the table.
    pub table_name: String,
    /// What to do with which item.
    pub action: TransactWriteAction,
    /// What the stored item must satisfy.
    pub condition_expression: Option<String>,
    /// The attribute names that `#name` placeholders stand for.
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
    /// The values that `:value` placeholders stand for.
    pub expression_attribute_values: Option<Item>,
    /// Whether the reason of a failed condition carries the stored item.
    pub return_values_on_condition_check_failure: ReturnValuesOnConditionCheckFailure,
}

/// What an action of a transaction does.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactWriteAction {
    /// Writes nothing, but cancels the transaction unless its condition holds.
    ConditionCheck {
        /// The item's key.
        key: Item,
    },
    /// Replaces an item, or makes it.
    Put {
        /// The whole new item.
        item: Item,
    },
    /// Updates an item, or makes it.
    Update {
        /// The item's key.
        key: Item,
        /// `UpdateExpression`.
        update_expression: String,
    },
    /// Removes an item.
    Delete {
        /// The item's key.
        key: Item,
    },
}

impl TransactWriteAction {
    /// The member of a request that holds this action.
    pub fn member(&self) -> &'static str {
        match self {
            TransactWriteAction::ConditionCheck { .. } => "ConditionCheck",
            TransactWriteAction::Put { .. } => "Put",
            TransactWriteAction::Update { .. } => "Update",
            TransactWriteAction::Delete { .. } => "Delete",
        }
    }

    /// The action that the caller must be allowed, as policies spell it.
    pub fn permission(&self) -> &'static str {
        match self {
            TransactWriteAction::ConditionCheck { .. } => "dynamodb:ConditionCheckItem",
            TransactWriteAction::Put { .. } => "dynamodb:PutItem",
            TransactWriteAction::Update { .. } => "dynamodb:UpdateItem",
            TransactWriteAction::Delete { .. } => "dynamodb:DeleteItem",
        }
    }

    /// The whole new item of a put, the key of the others.
    pub fn key_or_item(&self) -> &Item {
        match self {
            TransactWriteAction::Put { item } => item,
            TransactWriteAction::ConditionCheck { key }
            | TransactWriteAction::Update { key, .. }
            | TransactWriteAction::Delete { key } => key,
        }
    }
}

/// The parsed expressions of an action.
#[derive(Clone, Debug, Default)]
pub struct ActionExpressions {
    /// `UpdateExpression`.
    pub update: Option<UpdateExpression>,
    /// `ConditionExpression`.
    pub condition: Option<ConditionExpression>,
}

impl TransactWriteItem {
    /// Parses the expressions. An action without any may have placeholders, which are ignored.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn expressions(&self) -> Result<ActionExpressions, ApiError> {
        let context = ExpressionContext::new(
            self.expression_attribute_names.as_ref(),
            self.expression_attribute_values.as_ref(),
        )
        .without_lengths();
        let update = match &self.action {
            TransactWriteAction::Update { update_expression, .. } => {
                Some(UpdateExpression::parse(update_expression, &context)?)
            }
            _ => None,
        };
        let condition = self.condition_expression.as_deref();
        let condition = condition
            .map(|text| ConditionExpression::parse(ExpressionKind::Condition, text, &context))
            .transpose()?;
        if update.is_some() || condition.is_some() {
            context.finish()?;
        }
        Ok(ActionExpressions { update, condition })
    }

    /// How many bytes the action adds to the size of the transaction, which is limited.
    fn size_bytes(&self) -> usize {
        let values = self.expression_attribute_values.as_ref();
        item_size_bytes(self.action.key_or_item()) + values.map_or(0, item_size_bytes)
    }
}

const ACCEPTED: &[&str] =
    &["ClientRequestToken", "ReturnConsumedCapacity", "ReturnItemCollectionMetrics"];

impl Authorized<TransactWriteItemsRequest> {
    /// Parses the expressions of each action, then checks the sizes of the items and of the whole request.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<(TransactWriteItemsRequest, Vec<ActionExpressions>), ApiError> {
        let expressions = self.transact_items.iter().map(TransactWriteItem::expressions);
        let expressions = expressions.collect::<Result<_, _>>()?;
        self.check_sizes()?;
        Ok((self.into_request(), expressions))
    }
}

impl TransactWriteItemsRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<TransactWriteItemsRequest, ApiError> {
        let parts = ("TransactItems", List(NewStructure::<ActionsWire>::new()));
        let wire = PartsWire::read(body, &Context::default(), parts, ACCEPTED)?;
        check_request_token(wire.client_request_token.as_deref())?;
        let mut constraints = Constraints::default();
        let return_consumed_capacity = wire.capacity(&mut constraints);
        let return_item_collection_metrics = wire.collection_metrics(&mut constraints);
        constraints.actions(wire.parts.as_deref());
        let actions = wire.parts.unwrap_or_default();
        for (number, action) in (1..).zip(&actions) {
            action.constrain(number, &mut constraints);
        }
        constraints.finish()?;
        for action in &actions {
            action.check_member_count()?;
        }
        let transact_items = in_order(actions, ActionsWire::check, TransactWriteItem::expressions)?;
        Ok(TransactWriteItemsRequest {
            transact_items,
            client_request_token: wire.client_request_token,
            return_consumed_capacity,
            return_item_collection_metrics,
        })
    }

    /// Checks the sizes of the items that are put, and of the whole request.
    ///
    /// # Errors
    /// A ValidationException.
    pub(crate) fn check_sizes(&self) -> Result<(), ApiError> {
        for item in &self.transact_items {
            if let TransactWriteAction::Put { item } = &item.action {
                check_put_size(item)?;
            }
        }
        let sizes = self.transact_items.iter().map(TransactWriteItem::size_bytes);
        let size: usize = sizes.sum();
        if size > limits::TRANSACTION_SIZE_BYTES_MAX {
            return Err(ApiError::validation(format!(
                "Transaction payload size cannot exceed 4MB. Payload Size: {size}"
            )));
        }
        Ok(())
    }

    /// The part of the request that must be the same in all requests with one token, as bytes: everything but the token
    /// and `ReturnConsumedCapacity`.
    pub fn parameters(&self) -> Vec<u8> {
        self.write(false)
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        self.write(true)
    }

    fn write(&self, whole: bool) -> Vec<u8> {
        let items = self.transact_items.iter();
        let size: usize = items.map(|item| item_json_bytes(item.action.key_or_item()) + 256).sum();
        let mut out = Vec::with_capacity(size + 128);
        let mut object = Object::begin(&mut out);
        write_list(&self.transact_items, object.member("TransactItems"), write_action);
        if whole {
            object.optional_text("ClientRequestToken", self.client_request_token.as_deref());
        }
        object.write_reports(
            self.return_consumed_capacity_if(whole),
            self.return_item_collection_metrics,
            Default::default(),
        );
        object.end();
        out
    }

    fn return_consumed_capacity_if(&self, whole: bool) -> ReturnConsumedCapacity {
        if whole { self.return_consumed_capacity } else { ReturnConsumedCapacity::None }
    }
}

/// Checks the actions of a transaction one after the other. Of several mistakes, the service reports the one of the
/// first action in the list. So when an action is refused, the expressions of the actions before it are parsed at once,
/// to find a mistake that comes first.
pub(crate) fn in_order<W, T, E>(
    actions: Vec<W>,
    check: fn(W) -> Result<T, ApiError>,
    expressions: fn(&T) -> Result<E, ApiError>,
) -> Result<Vec<T>, ApiError> {
    let mut checked = Vec::with_capacity(actions.len());
    for action in actions {
        match check(action) {
            Ok(action) => checked.push(action),
            Err(error) => {
                let earlier = checked.iter().find_map(|action| expressions(action).err());
                return Err(earlier.unwrap_or(error));
            }
        }
    }
    Ok(checked)
}

fn write_action(item: &TransactWriteItem, out: &mut Vec<u8>) {
    let mut outer = Object::begin(out);
    let mut object = Object::begin(outer.member(item.action.member()));
    let name = match &item.action {
        TransactWriteAction::Put { .. } => "Item",
        _ => "Key",
    };
    object.request_item(name, Some(item.action.key_or_item()));
    object.text("TableName", &item.table_name);
    if let TransactWriteAction::Update { update_expression, .. } = &item.action {
        object.text("UpdateExpression", update_expression);
    }
    object.optional_text("ConditionExpression", item.condition_expression.as_deref());
    object.placeholders(&item.expression_attribute_names, &item.expression_attribute_values);
    object.write_reports(
        Default::default(),
        Default::default(),
        item.return_values_on_condition_check_failure,
    );
    object.end();
    outer.end();
}

/// A member of `TransactItems`, which should hold one action and may hold any number.
#[derive(Default)]
struct ActionsWire {
    condition_check: Option<DataWire>,
    put: Option<DataWire>,
    delete: Option<DataWire>,
    update: Option<DataWire>,
}

/// The members that all kinds of action have.
const ACTION: &[&str] = &[
    "TableName",
    "ConditionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
    "ReturnValuesOnConditionCheckFailure",
];

impl ActionsWire {
    fn constrain(&self, number: usize, constraints: &mut Constraints) {
        let path =
            |kind: &str, member: &str| format!("transactItems.{number}.member.{kind}.{member}");
        let kinds = [
            ("conditionCheck", &self.condition_check),
            ("put", &self.put),
            ("delete", &self.delete),
            ("update", &self.update),
        ];
        for (kind, wire) in kinds {
            let Some(wire) = wire else { continue };
            match kind {
                "put" => constraints.require(&path(kind, "item"), wire.item.as_ref()),
                _ => constraints.require(&path(kind, "key"), wire.key.as_ref()),
            }
            if kind == "update" {
                let expression = wire.update_expression.as_ref();
                constraints.require(&path(kind, "updateExpression"), expression);
            }
            constraints.action_table(&path(kind, "tableName"), wire.table_name.as_deref());
            if kind == "conditionCheck" {
                let expression = wire.condition_expression.as_ref();
                constraints.require(&path(kind, "conditionExpression"), expression);
            }
            constraints.parameter::<ReturnValuesOnConditionCheckFailure>(
                &path(kind, "returnValuesOnConditionCheckFailure"),
                wire.return_values_on_condition_check_failure.as_deref(),
            );
        }
    }

    fn check_member_count(&self) -> Result<(), ApiError> {
        let kinds = [&self.condition_check, &self.put, &self.delete, &self.update];
        match kinds.into_iter().flatten().count() {
            1 => Ok(()),
            0 => Err(ApiError::validation(
                "Invalid Request: TransactWriteRequest should contain Delete or Put or Update \
                 request",
            )),
            _ => Err(ApiError::validation(
                "TransactItems can only contain one of Check, Put, Update or Delete",
            )),
        }
    }

    /// Checks values and expressions of an action that has all its members.
    fn check(self) -> Result<TransactWriteItem, ApiError> {
        let ActionsWire { condition_check, put, delete, update } = self;
        let (is_check, is_put) = (condition_check.is_some(), put.is_some());
        let is_update = update.is_some();
        let mut wire = put.or(update).or(condition_check).or(delete).unwrap_or_default();
        wire.check_values_and_expressions()?;
        let action = if is_put {
            TransactWriteAction::Put { item: wire.item.unwrap_or_default() }
        } else {
            let key = wire.key.unwrap_or_default();
            if is_update {
                let update_expression = wire.update_expression.unwrap_or_default();
                TransactWriteAction::Update { key, update_expression }
            } else if is_check {
                TransactWriteAction::ConditionCheck { key }
            } else {
                TransactWriteAction::Delete { key }
            }
        };
        let on_failure = wire.return_values_on_condition_check_failure.as_deref();
        Ok(TransactWriteItem {
            table_name: wire.table_name.unwrap_or_default(),
            action,
            condition_expression: wire.condition_expression,
            expression_attribute_names: wire.expression_attribute_names,
            expression_attribute_values: wire.expression_attribute_values,
            return_values_on_condition_check_failure: on_failure
                .and_then(ReturnValuesOnConditionCheckFailure::from_name)
                .unwrap_or_default(),
        })
    }
}

impl Members for ActionsWire {
    const CLASS: &'static str = "TransactWriteItem";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        let (slot, class, accepted): (_, _, AcceptedMembers) = match name {
            "ConditionCheck" => (&mut self.condition_check, "ConditionCheck", &[&["Key"], ACTION]),
            "Put" => (&mut self.put, "Put", &[&["Item"], ACTION]),
            "Delete" => (&mut self.delete, "Delete", &[&["Key"], ACTION]),
            "Update" => (&mut self.update, "Update", &[&["Key", "UpdateExpression"], ACTION]),
            _ => return value.ignore(),
        };
        *slot = DataWire::read_action(value, class, accepted)?;
        Ok(())
    }
}
