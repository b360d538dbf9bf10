//! Legacy parameters, which are older than expressions: `Expected`, `AttributeUpdates`, `KeyConditions`,
//! `QueryFilter`, `ScanFilter`, `AttributesToGet`, `ConditionalOperator`.
//!
//! They are checked by their own rules, with their own texts, and then written as expressions, so that the code
//! that evaluates a request, on this node or another, knows only expressions. No client wrote these texts, so the
//! limits on expressions do not hold for them; see
//! [`ExpressionContext::trusted`](crate::expression::ExpressionContext::trusted).
//!
//! Source: developer guide, "Legacy conditional parameters".

mod conditions;
mod updates;
mod wire;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::expression::generated;
use crate::operations::expressions::Expressions;
use crate::operations::parameters::{AttributeAction, ComparisonOperator, ConditionalOperator};
use crate::value::AttributeValue;

pub(crate) use conditions::{check_attributes_to_get, check_conditional_operator, check_filter};
pub(crate) use wire::{ConditionWire, ExpectedWire, UpdateWire, checked};

/// One entry of `KeyConditions`, `QueryFilter` or `ScanFilter`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Condition {
    /// How the attribute is compared with the values.
    pub comparison_operator: ComparisonOperator,
    /// The values; how many there must be depends on the operator.
    pub attribute_value_list: Option<Vec<AttributeValue>>,
}

/// One entry of `Expected`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExpectedAttributeValue {
    /// The single value that the attribute is compared with.
    pub value: Option<AttributeValue>,
    /// Whether the attribute must exist.
    pub exists: Option<bool>,
    /// How the attribute is compared; absent means that it must equal `value`.
    pub comparison_operator: Option<ComparisonOperator>,
    /// The values that the attribute is compared with, in place of `value`.
    pub attribute_value_list: Option<Vec<AttributeValue>>,
}

/// One entry of `AttributeUpdates`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AttributeValueUpdate {
    /// The new value, or the number, members or elements to add or remove.
    pub value: Option<AttributeValue>,
    /// Whether the value replaces the attribute, is added to it, or is removed from it.
    pub action: AttributeAction,
}

/// `KeyConditions`, `QueryFilter` or `ScanFilter`, by the attribute's name.
pub type Conditions = BTreeMap<String, Condition>;

/// `Expected`, by the attribute's name.
pub type Expected = BTreeMap<String, ExpectedAttributeValue>;

/// `AttributeUpdates`, by the attribute's name.
pub type AttributeUpdates = BTreeMap<String, AttributeValueUpdate>;

/// Writes legacy parameters as expressions.
#[derive(Default)]
pub(crate) struct Rewriter {
    expressions: Expressions,
}

impl Rewriter {
    /// `Expected`.
    ///
    /// # Errors
    /// A ValidationException: an entry contradicts itself, or its operator does not accept its values.
    pub(crate) fn expected(
        &mut self,
        expected: Expected,
        operator: Option<ConditionalOperator>,
    ) -> Result<(), ApiError> {
        let mut all = Vec::with_capacity(expected.len());
        for (name, entry) in expected {
            let condition = conditions::of_expected(&name, entry)?;
            all.push((name, condition));
        }
        self.expressions.condition = self.joined(all, operator);
        Ok(())
    }

    /// `AttributeUpdates`.
    ///
    /// # Errors
    /// A ValidationException: an action does not go with its value.
    pub(crate) fn attribute_updates(&mut self, updates: AttributeUpdates) -> Result<(), ApiError> {
        self.expressions.update = updates::write(self, updates)?.as_deref().map(generated);
        Ok(())
    }

    /// `QueryFilter` or `ScanFilter`.
    ///
    /// # Errors
    /// A ValidationException: the operator of an entry does not accept its values.
    pub(crate) fn filter(
        &mut self,
        filter: Conditions,
        operator: Option<ConditionalOperator>,
    ) -> Result<(), ApiError> {
        let mut all = Vec::with_capacity(filter.len());
        for (name, entry) in filter {
            all.push((name, conditions::of_condition(entry)?));
        }
        self.expressions.filter = self.joined(all, operator);
        Ok(())
    }

    /// `KeyConditions`.
    ///
    /// # Errors
    /// A ValidationException: there is no condition, or one that does not describe a range of keys.
    pub(crate) fn key_conditions(&mut self, keys: Conditions) -> Result<(), ApiError> {
        let mut all = Vec::with_capacity(keys.len());
        for (name, entry) in keys {
            all.push((name, conditions::of_condition(entry)?));
        }
        conditions::check_key_conditions(&all)?;
        self.expressions.key_condition = self.joined(all, None);
        Ok(())
    }

    /// `AttributesToGet`, which [`check_attributes_to_get`] has checked.
    pub(crate) fn attributes_to_get(&mut self, attributes: &[String]) {
        let paths: Vec<String> = attributes.iter().map(|name| self.name(name)).collect();
        self.expressions.projection = Some(generated(&paths.join(", ")));
    }

    /// All expressions that were written.
    pub(crate) fn finish(mut self) -> Expressions {
        self.expressions.from_legacy = true;
        self.expressions
    }

    fn joined(
        &mut self,
        conditions: Vec<(String, conditions::Checked)>,
        operator: Option<ConditionalOperator>,
    ) -> Option<String> {
        let separator = match operator.unwrap_or_default() {
            ConditionalOperator::And => " AND ",
            ConditionalOperator::Or => " OR ",
        };
        let texts: Vec<String> =
            conditions.into_iter().map(|(name, condition)| condition.write(self, &name)).collect();
        (!texts.is_empty()).then(|| generated(&texts.join(separator)))
    }

    /// Adds a placeholder for the attribute's name.
    fn name(&mut self, attribute: &str) -> String {
        let names = self.expressions.names.get_or_insert_default();
        let placeholder = format!("#n{}", names.len());
        names.insert(placeholder.clone(), attribute.to_owned());
        placeholder
    }

    /// Adds a placeholder for the value.
    fn value(&mut self, value: AttributeValue) -> String {
        let values = self.expressions.values.get_or_insert_default();
        let placeholder = format!(":v{}", values.len());
        values.insert(placeholder.clone(), value);
        placeholder
    }
}
