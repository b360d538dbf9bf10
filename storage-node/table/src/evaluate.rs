//! Evaluating a write on the current item. Pure: out come a [`Mutation`] and the caller's result.
//!
//! Every result, errors included, tells something about the current item. The leader therefore confirms its leadership
//! before it hands one out.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use stator_model::capacity::write_units;
use stator_model::error::ApiError;
use stator_model::expression::{ConditionExpression, UpdateExpression};
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use stator_model::value::{Item, item_size_bytes, items_data_equal};
use stator_types::ChangeKind;

use crate::codec::CodecError;
use crate::index_check::{ItemRules, UpdateRefusal};
use crate::stored::StoredItem;

/// A write, parsed and validated. Its key fits the table's schema.
#[derive(Debug, Clone)]
pub struct WriteOperation {
    /// What to do if the condition holds.
    pub action: WriteAction,
    /// `ConditionExpression`.
    pub condition: Option<ConditionExpression>,
    /// Which attributes a successful write returns.
    pub return_values: ReturnValues,
    /// `ReturnValuesOnConditionCheckFailure` is `ALL_OLD`.
    pub return_item_on_failure: bool,
}

impl WriteOperation {
    /// Whether the write has the same effect whatever the item was: a put or a deletion without a condition.
    #[must_use]
    pub fn is_blind(&self) -> bool {
        self.condition.is_none() && !matches!(self.action, WriteAction::Update { .. })
    }
}

/// What a write does to its item.
#[derive(Debug, Clone)]
pub enum WriteAction {
    /// Replace the item, or create it.
    Put(Item),
    /// Update the item, or create it.
    Update {
        /// The key attributes.
        key: Item,
        /// `UpdateExpression`; without one an absent item is created from its key.
        expression: Option<UpdateExpression>,
    },
    /// Remove the item.
    Delete,
}

/// `ReturnValues`. Nodes send it to each other, so the order of the variants is part of a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ReturnValues {
    /// No attributes.
    #[default]
    None,
    /// The whole old item.
    AllOld,
    /// The old values of what was updated.
    UpdatedOld,
    /// The whole new item.
    AllNew,
    /// The new values of what was updated.
    UpdatedNew,
}

/// What an evaluated write changes in storage.
#[derive(Debug, PartialEq)]
pub enum Mutation<'a> {
    /// Store this item.
    Put(Cow<'a, Item>),
    /// Remove the item.
    Remove,
    /// Nothing changes.
    Nothing,
}

impl Mutation<'_> {
    /// The item to store.
    pub fn item(&self) -> Option<&Item> {
        match self {
            Self::Put(item) => Some(item),
            Self::Remove | Self::Nothing => None,
        }
    }
}

/// The result of a write whose condition holds.
#[derive(Debug)]
pub struct Evaluated<'a> {
    /// What the leader has to store or remove.
    pub mutation: Mutation<'a>,
    /// The name of the change in the log.
    pub change: ChangeKind,
    /// `Attributes`; `None` or empty is left out of the answer.
    pub attributes: Option<Item>,
    /// Write capacity units consumed by the table.
    pub units: f64,
}

/// Why a write changes nothing.
#[derive(Debug)]
pub enum EvaluateError {
    /// The caller's error: a failed condition, or an update that the item does not allow. It cancels a transaction.
    Api(ApiError),
    /// The caller's error, about a value that no write may set. It refuses a transaction as a whole.
    Invalid(ApiError),
    /// The stored item cannot be read.
    Stored(CodecError),
}

impl From<ApiError> for EvaluateError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl From<UpdateRefusal> for EvaluateError {
    fn from(refusal: UpdateRefusal) -> Self {
        match refusal {
            UpdateRefusal::EmptyKey(error) => Self::Invalid(error),
            UpdateRefusal::Other(error) => Self::Api(error),
        }
    }
}

impl From<CodecError> for EvaluateError {
    fn from(error: CodecError) -> Self {
        Self::Stored(error)
    }
}

/// Evaluates `operation` on the `current` item of a table with these `rules`.
///
/// # Errors
/// [`EvaluateError`]: nothing is to be written.
pub fn evaluate<'a>(
    operation: &'a WriteOperation,
    rules: ItemRules<'_>,
    current: Option<&StoredItem>,
) -> Result<Evaluated<'a>, EvaluateError> {
    evaluate_with(operation, rules, current, UpdatedSize::WithActions)
}

/// As [`evaluate`], for an action of a transaction. There the limit on an updated item counts the item alone
/// (docs/internals/dynamodb.md, "Item size").
///
/// # Errors
/// As [`evaluate`].
pub fn evaluate_in_transaction<'a>(
    operation: &'a WriteOperation,
    rules: ItemRules<'_>,
    current: Option<&StoredItem>,
) -> Result<Evaluated<'a>, EvaluateError> {
    evaluate_with(operation, rules, current, UpdatedSize::Flat)
}

/// What the size limit of an updated item counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum UpdatedSize {
    /// The item, and also the values that the update writes with the cost of its actions.
    WithActions,
    /// The item alone.
    Flat,
}

fn evaluate_with<'a>(
    operation: &'a WriteOperation,
    rules: ItemRules<'_>,
    current: Option<&StoredItem>,
    measured: UpdatedSize,
) -> Result<Evaluated<'a>, EvaluateError> {
    match &operation.action {
        WriteAction::Put(item) => rules.check_put(item)?,
        WriteAction::Update { expression: Some(expression), .. }
            if measured == UpdatedSize::WithActions =>
        {
            check_updated_size(expression.size_bytes())?;
        }
        WriteAction::Update { .. } | WriteAction::Delete => {}
    }
    let mut old = Old { stored: current, decoded: None };
    if let Some(condition) = &operation.condition
        && !condition.evaluate(old.item()?)
    {
        let item = if operation.return_item_on_failure { old.item()?.cloned() } else { None };
        return Err(ApiError::conditional_check_failed(item).into());
    }
    let mut evaluated = match &operation.action {
        WriteAction::Put(item) => put(operation, item, old),
        WriteAction::Delete => delete(operation, old),
        WriteAction::Update { key, expression } => {
            update(operation, rules, key, expression.as_ref(), old)
        }
    }?;
    if rules.has_vectors() {
        evaluated.units = write_units(
            rules.metered_stored_bytes(current),
            rules.metered_bytes(evaluated.mutation.item()),
        );
    }
    Ok(evaluated)
}

/// The current item, decoded at most once and only if it is needed.
struct Old<'a> {
    stored: Option<&'a StoredItem>,
    decoded: Option<Item>,
}

impl Old<'_> {
    fn item(&mut self) -> Result<Option<&Item>, CodecError> {
        if let (None, Some(stored)) = (&self.decoded, self.stored) {
            self.decoded = Some(stored.item()?);
        }
        Ok(self.decoded.as_ref())
    }

    fn take(mut self) -> Result<Option<Item>, CodecError> {
        self.item()?;
        Ok(self.decoded)
    }

    fn size_bytes(&self) -> usize {
        self.stored.map_or(0, |stored| stored.size_bytes)
    }
}

fn put<'a>(
    operation: &WriteOperation,
    item: &'a Item,
    mut old: Old<'_>,
) -> Result<Evaluated<'a>, EvaluateError> {
    let size = item_size_bytes(item);
    let units = write_units(old.size_bytes(), size);
    // Equal items have equal sizes, so most puts never decode the item that they replace.
    let unchanged = old.stored.is_some()
        && old.size_bytes() == size
        && old.item()?.is_some_and(|old| items_data_equal(old, item));
    let change = match (old.stored, unchanged) {
        (None, _) => ChangeKind::Insert,
        (Some(_), false) => ChangeKind::Modify,
        (Some(_), true) => ChangeKind::None,
    };
    let mutation = if unchanged { Mutation::Nothing } else { Mutation::Put(Cow::Borrowed(item)) };
    let attributes = match operation.return_values {
        ReturnValues::AllOld => old.take()?,
        _ => None,
    };
    Ok(Evaluated { mutation, change, attributes, units })
}

fn delete<'a>(operation: &WriteOperation, old: Old<'_>) -> Result<Evaluated<'a>, EvaluateError> {
    let units = write_units(old.size_bytes(), 0);
    let (mutation, change) = match old.stored {
        Some(_) => (Mutation::Remove, ChangeKind::Remove),
        None => (Mutation::Nothing, ChangeKind::None),
    };
    let attributes = match operation.return_values {
        ReturnValues::AllOld => old.take()?,
        _ => None,
    };
    Ok(Evaluated { mutation, change, attributes, units })
}

fn update<'a>(
    operation: &WriteOperation,
    rules: ItemRules<'_>,
    key: &Item,
    expression: Option<&UpdateExpression>,
    old: Old<'_>,
) -> Result<Evaluated<'a>, EvaluateError> {
    let old_size = old.size_bytes();
    let old = old.take()?;
    let new = match expression {
        Some(expression) => expression.apply(old.as_ref(), key)?.item,
        None => Some(old.clone().unwrap_or_else(|| key.clone())),
    };
    let new_size = new.as_ref().map_or(0, item_size_bytes);
    if let Some(new) = &new {
        rules.check_update(old.as_ref(), new)?;
        check_updated_size(new_size)?;
    }
    let unchanged = match (&old, &new) {
        (Some(old), Some(new)) => items_data_equal(old, new),
        (None, None) => true,
        _ => false,
    };
    let change = match (&old, unchanged) {
        (_, true) => ChangeKind::None,
        (None, false) => ChangeKind::Insert,
        (Some(_), false) => ChangeKind::Modify,
    };
    let attributes = match (operation.return_values, expression) {
        (ReturnValues::AllOld, _) => old,
        (ReturnValues::AllNew, _) => new.clone(),
        (ReturnValues::UpdatedOld, Some(expression)) => expression.updated_old(old.as_ref()),
        (ReturnValues::UpdatedNew, Some(expression)) => expression.updated_new(new.as_ref()),
        _ => None,
    };
    let mutation = match new {
        Some(new) if !unchanged => Mutation::Put(Cow::Owned(new)),
        _ => Mutation::Nothing,
    };
    Ok(Evaluated { mutation, change, attributes, units: write_units(old_size, new_size) })
}

fn check_updated_size(size: usize) -> Result<(), ApiError> {
    if size > ITEM_SIZE_BYTES_MAX {
        return Err(ApiError::validation(
            "Item size to update has exceeded the maximum allowed size",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
