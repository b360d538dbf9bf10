//! What PutItem, UpdateItem and DeleteItem share: the members beside the item, and their way from the body to
//! a write that only lacks its table.

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::expression::{ConditionExpression, UpdateExpression};
use crate::json::write::Object;
use crate::operations::constraints::Constraints;
use crate::operations::data_wire::{AcceptedMembers, DataWire};
use crate::operations::expressions::Expressions;
use crate::operations::legacy::{
    AttributeUpdates, Expected, Rewriter, check_conditional_operator, checked,
};
use crate::operations::parameters::{
    ConditionalOperator, ReturnConsumedCapacity, ReturnItemCollectionMetrics, ReturnValues,
    ReturnValuesOnConditionCheckFailure,
};
use crate::value::Item;
use crate::wording::{self, Wording};

/// The members that all three operations have.
pub(super) const WRITE_MEMBERS: &[&str] = &[
    "TableName",
    "Expected",
    "ConditionalOperator",
    "ConditionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
    "ReturnValues",
    "ReturnConsumedCapacity",
    "ReturnItemCollectionMetrics",
    "ReturnValuesOnConditionCheckFailure",
];

/// The condition of a write, and the placeholders of all its expressions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteCondition {
    /// What the stored item must satisfy.
    pub condition_expression: Option<String>,
    /// The legacy form of `condition_expression`.
    pub expected: Option<Expected>,
    /// How the conditions of `expected` are joined.
    pub conditional_operator: Option<ConditionalOperator>,
    /// The attribute names that `#name` placeholders stand for.
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
    /// The values that `:value` placeholders stand for.
    pub expression_attribute_values: Option<Item>,
}

/// What the answer to a write, or its error, reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// Which attributes the answer has. PutItem and DeleteItem know only NONE and ALL_OLD.
    pub return_values: ReturnValues,
    /// Whether the answer reports the capacity that the write consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
    /// Whether the answer reports the size of the item collection.
    pub return_item_collection_metrics: ReturnItemCollectionMetrics,
    /// Whether the error of a failed condition carries the stored item.
    pub return_values_on_condition_check_failure: ReturnValuesOnConditionCheckFailure,
}

/// A PutItem, UpdateItem or DeleteItem request after its own checks, those of its expressions included. The
/// table and what depends on it are still to be checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidatedWrite {
    /// Name or ARN of the table.
    pub table_name: String,
    /// What to do with which item.
    pub action: ItemAction,
    /// What the stored item must satisfy.
    pub condition: Option<ConditionExpression>,
    /// The texts that the expressions were parsed from, for a node that parses them again.
    pub texts: Expressions,
    /// What the answer reports.
    pub options: WriteOptions,
}

/// What a write does with which item.
#[derive(Clone, Debug)]
pub enum ItemAction {
    /// Replaces the item, or makes it.
    Put {
        /// The whole new item.
        item: Item,
    },
    /// Changes the item, or makes it.
    Update {
        /// The item's primary key.
        key: Item,
        /// The changes; without any, an item of only its key is made where there is none.
        expression: Option<UpdateExpression>,
    },
    /// Removes the item.
    Delete {
        /// The item's primary key.
        key: Item,
    },
}

/// The members of a parsed request; those that its operation does not have are absent.
pub(super) struct WriteMembers {
    pub(super) table_name: String,
    /// `Item` of PutItem, `Key` of the others.
    pub(super) key_or_item: Item,
    pub(super) update_expression: Option<String>,
    pub(super) attribute_updates: Option<AttributeUpdates>,
    pub(super) condition: WriteCondition,
    pub(super) options: WriteOptions,
}

/// The three operations, where their checks differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteKind {
    Put,
    Update,
    Delete,
}

impl WriteMembers {
    /// Reads a request and makes the checks that come before expressions are parsed.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub(super) fn parse(
        body: &[u8],
        kind: WriteKind,
        accepted: AcceptedMembers,
    ) -> Result<WriteMembers, ApiError> {
        let mut wire = DataWire::read(body, accepted)?;
        let mut constraints = Constraints::default();
        let (table_name, options) = constrain_options(&mut wire, &mut constraints, kind);
        let conditional_operator =
            constraints.parameter("conditionalOperator", wire.conditional_operator.as_deref());
        let expected = checked("expected", wire.expected.take(), &mut constraints);
        let attribute_updates =
            checked("attributeUpdates", wire.attribute_updates.take(), &mut constraints);
        let key_or_item = match kind {
            WriteKind::Put => {
                constraints.require("item", wire.item.as_ref());
                wire.item.take()
            }
            WriteKind::Update | WriteKind::Delete => {
                constraints.require("key", wire.key.as_ref());
                wire.key.take()
            }
        };
        constraints.finish_write(&wire)?;
        wire.check_values_and_expressions().map_err(ApiError::in_item_write)?;
        Ok(WriteMembers {
            table_name,
            key_or_item: key_or_item.unwrap_or_default(),
            update_expression: wire.update_expression,
            attribute_updates,
            condition: WriteCondition {
                condition_expression: wire.condition_expression,
                expected,
                conditional_operator,
                expression_attribute_names: wire.expression_attribute_names,
                expression_attribute_values: wire.expression_attribute_values,
            },
            options,
        })
    }
}

/// Gathers the broken constraints of the table's name and of the `Return…` parameters. In the classic wording
/// UpdateItem looks at `ReturnValues` before the capacity, the others after.
fn constrain_options(
    wire: &mut DataWire,
    constraints: &mut Constraints,
    kind: WriteKind,
) -> (String, WriteOptions) {
    let mut options = WriteOptions::default();
    let returned = wire.return_values.take();
    let is_first = kind == WriteKind::Update && wording::chosen() == Wording::Classic;
    let table_name;
    if is_first {
        table_name = constraints.item_table(wire);
        options.return_values = constraints.word_or_default("returnValues", returned.as_deref());
        options.return_consumed_capacity = constraints.capacity(wire);
    } else {
        (table_name, options.return_consumed_capacity) = constraints.table_and_capacity(wire);
    }
    options.return_item_collection_metrics = constraints.word_or_default(
        "returnItemCollectionMetrics",
        wire.return_item_collection_metrics.as_deref(),
    );
    if !is_first {
        options.return_values = constraints.word_or_default("returnValues", returned.as_deref());
    }
    options.return_values_on_condition_check_failure = constraints.word_or_default(
        "returnValuesOnConditionCheckFailure",
        wire.return_values_on_condition_check_failure.as_deref(),
    );
    (table_name, options)
}

impl WriteCondition {
    /// Whether the condition has the legacy form.
    pub(super) fn is_legacy(&self) -> bool {
        self.expected.is_some() || self.conditional_operator.is_some()
    }

    /// Takes the condition and the placeholders out.
    pub(super) fn take_expressions(&mut self) -> Expressions {
        Expressions {
            condition: self.condition_expression.take(),
            names: self.expression_attribute_names.take(),
            values: self.expression_attribute_values.take(),
            ..Expressions::default()
        }
    }

    /// Takes the legacy condition out and writes it as an expression.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn rewrite(&mut self) -> Result<Rewriter, ApiError> {
        check_conditional_operator(
            self.conditional_operator,
            self.expected.as_ref().map(Expected::len),
        )?;
        let mut rewriter = Rewriter::default();
        rewriter.expected(self.expected.take().unwrap_or_default(), self.conditional_operator)?;
        Ok(rewriter)
    }

    /// PutItem and DeleteItem: takes the condition out as an expression, whichever form it has.
    ///
    /// # Errors
    /// A ValidationException about legacy parameters.
    pub(super) fn take_only_condition(
        &mut self,
        options: WriteOptions,
    ) -> Result<Expressions, ApiError> {
        if !self.is_legacy() {
            return Ok(self.take_expressions());
        }
        options.check_returns_old()?;
        self.rewrite().map(Rewriter::finish)
    }

    /// Writes the members as a client sends them.
    pub(super) fn write(&self, object: &mut Object<'_>) {
        object.optional_text("ConditionExpression", self.condition_expression.as_deref());
        object.expected(self.expected.as_ref());
        object.conditional_operator(self.conditional_operator);
        object.placeholders(&self.expression_attribute_names, &self.expression_attribute_values);
    }
}

impl WriteOptions {
    /// PutItem and DeleteItem return the old item or nothing.
    ///
    /// # Errors
    /// A ValidationException for any other `ReturnValues`.
    pub(super) fn check_returns_old(self) -> Result<(), ApiError> {
        match self.return_values {
            ReturnValues::None | ReturnValues::AllOld => Ok(()),
            _ => Err(ApiError::request_validation("ReturnValues can only be ALL_OLD or NONE")),
        }
    }

    /// Writes the members as a client sends them.
    pub(super) fn write(self, object: &mut Object<'_>) {
        if self.return_values != ReturnValues::None {
            object.text("ReturnValues", self.return_values.as_str());
        }
        object.write_reports(
            self.return_consumed_capacity,
            self.return_item_collection_metrics,
            self.return_values_on_condition_check_failure,
        );
    }
}

impl ValidatedWrite {
    /// Parses the expressions of a request and makes the checks that follow.
    ///
    /// # Errors
    /// A ValidationException, not yet in the words of the three operations (`ApiError::in_item_write`).
    pub(super) fn new(
        kind: WriteKind,
        table_name: String,
        key_or_item: Item,
        texts: Expressions,
        options: WriteOptions,
    ) -> Result<ValidatedWrite, ApiError> {
        let context = texts.context();
        let expression = texts.parse_update(&context)?;
        let condition = texts.parse_condition(&context)?;
        if kind != WriteKind::Update {
            options.check_returns_old()?;
        }
        context.finish()?;
        drop(context);
        let action = match kind {
            WriteKind::Put => ItemAction::Put { item: key_or_item },
            WriteKind::Update => ItemAction::Update { key: key_or_item, expression },
            WriteKind::Delete => ItemAction::Delete { key: key_or_item },
        };
        Ok(ValidatedWrite { table_name, action, condition, texts, options })
    }
}
