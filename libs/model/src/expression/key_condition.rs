//! Key condition expressions, which choose the partition key and the range of sort keys that Query reads.
//!
//! The text is parsed as a condition and then restricted in two steps, because the service looks up the table in
//! between: [`KeyConditionExpression::parse`] makes the checks that need only the text, and
//! [`KeyConditionExpression::resolve`] those that need the key schema of the table or index. The parsed form is a
//! list with a condition for each attribute. Index keys of several attributes have a `resolve` of their own.
//!
//! Source: developer guide, "Key condition expressions for the Query operation".

mod several;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

pub use self::several::IndexKeyCondition;

use crate::{
    error::ApiError,
    key::{KeyAttribute, KeySchema, ScalarType, check_partition_key_size, check_sort_key_size},
    value::AttributeValue,
    wording,
};

use super::{
    ExpressionContext,
    condition::{Condition, Operand, begins_with, compile_key_condition, order},
    lexer::Comparator,
};

/// A parsed `KeyConditionExpression`, not yet matched with a key schema.
#[derive(Debug, Clone)]
pub struct KeyConditionExpression {
    conditions: Vec<AttributeCondition>,
}

/// The condition on one attribute; no two have the same name.
#[derive(Debug, Clone)]
struct AttributeCondition {
    name: String,
    condition: SortCondition,
}

/// The condition of a Query, matched with a key schema.
#[derive(Debug, Clone)]
pub struct KeyCondition {
    /// The value that the partition key must equal. It has the schema's type.
    pub partition_key: AttributeValue,
    /// The condition on the sort key, if there is one. Its values have the schema's type.
    pub sort: Option<SortCondition>,
}

/// A condition on one key attribute, with the attribute on the left.
#[derive(Debug, Clone, PartialEq)]
pub enum SortCondition {
    /// `=`
    Eq(AttributeValue),
    /// `<`
    Lt(AttributeValue),
    /// `<=`
    Le(AttributeValue),
    /// `>`
    Gt(AttributeValue),
    /// `>=`
    Ge(AttributeValue),
    /// `BETWEEN`, both bounds included; the lower is not above the upper.
    Between(AttributeValue, AttributeValue),
    /// `begins_with`; a string or a binary.
    BeginsWith(AttributeValue),
}

impl SortCondition {
    /// Whether a key attribute's value fulfils the condition; false when the type differs.
    pub fn matches(&self, key: &AttributeValue) -> bool {
        match self {
            Self::Eq(value) => order(key, value) == Some(Ordering::Equal),
            Self::Lt(value) => order(key, value).is_some_and(Ordering::is_lt),
            Self::Le(value) => order(key, value).is_some_and(Ordering::is_le),
            Self::Gt(value) => order(key, value).is_some_and(Ordering::is_gt),
            Self::Ge(value) => order(key, value).is_some_and(Ordering::is_ge),
            Self::Between(low, high) => {
                order(key, low).is_some_and(Ordering::is_ge)
                    && order(key, high).is_some_and(Ordering::is_le)
            }
            Self::BeginsWith(prefix) => begins_with(key, prefix),
        }
    }

    /// The values of the request in the condition.
    pub fn values(&self) -> impl Iterator<Item = &AttributeValue> {
        let (first, second) = match self {
            Self::Eq(value)
            | Self::Lt(value)
            | Self::Le(value)
            | Self::Gt(value)
            | Self::Ge(value)
            | Self::BeginsWith(value) => (value, None),
            Self::Between(low, high) => (low, Some(high)),
        };
        std::iter::once(first).chain(second)
    }
}

impl KeyConditionExpression {
    /// Parses and checks the text.
    ///
    /// # Errors
    ///
    /// A ValidationException: first for mistakes that any condition can have, then for operators that no key
    /// condition may have, then for a second condition on one attribute.
    pub fn parse(text: &str, context: &ExpressionContext<'_>) -> Result<Self, ApiError> {
        let condition = compile_key_condition(text, context)?;
        let mut conditions = Vec::new();
        restrict(condition, &mut conditions).map_err(|text| not_a_key_condition(&text))?;
        let mut expression = Self { conditions: Vec::with_capacity(conditions.len()) };
        for condition in conditions {
            if expression.condition(&condition.name).is_some() {
                return Err(not_a_key_condition(
                    "KeyConditionExpressions must only contain one condition per key",
                ));
            }
            expression.conditions.push(condition);
        }
        Ok(expression)
    }

    /// Matches the conditions with the key schema of the table or index.
    ///
    /// # Errors
    ///
    /// A ValidationException: a key attribute has no condition, another attribute has one, the condition on the
    /// partition key is not `=`, or a value has not the key's type, is empty or too long.
    pub fn resolve(&self, schema: &KeySchema) -> Result<KeyCondition, ApiError> {
        // Too many conditions are reported before missing ones.
        self.check_count(2, schema.attributes().count())?;
        let partition_name = &schema.partition_key.name;
        let Some(partition) = self.condition(partition_name) else {
            return Err(missed_key_element(partition_name));
        };
        let key_count = schema.attributes().count();
        self.check_count(key_count, key_count)?;
        let sort = match &schema.sort_key {
            Some(sort_key) if self.conditions.len() > 1 => match self.condition(&sort_key.name) {
                Some(sort) => Some((sort_key, sort)),
                None => return Err(missed_key_element(&sort_key.name)),
            },
            _ => None,
        };
        let SortCondition::Eq(partition_key) = partition else {
            return Err(unsupported_key_condition());
        };
        check_key_values(&schema.partition_key, partition)?;
        if let Some((sort_key, sort)) = sort {
            check_key_values(sort_key, sort)?;
        }
        check_partition_key_size(partition_key)?;
        if let Some((_, sort)) = sort {
            sort.values().try_for_each(check_sort_key_size)?;
        }
        Ok(KeyCondition {
            partition_key: partition_key.clone(),
            sort: sort.map(|(_, sort)| sort.clone()),
        })
    }

    /// The value that an attribute must equal; `None` if it has another condition, or none.
    pub fn equal_to(&self, name: &str) -> Option<&AttributeValue> {
        match self.condition(name)? {
            SortCondition::Eq(value) => Some(value),
            _ => None,
        }
    }

    /// Returns each attribute that must equal a value, with that value.
    pub fn equalities(&self) -> impl Iterator<Item = (&str, &AttributeValue)> {
        self.conditions.iter().filter_map(|one| match &one.condition {
            SortCondition::Eq(value) => Some((one.name.as_str(), value)),
            _ => None,
        })
    }

    /// Refuses more than `max` conditions on a key of `key_count` attributes.
    fn check_count(&self, max: usize, key_count: usize) -> Result<(), ApiError> {
        let count = self.conditions.len();
        if count <= max {
            return Ok(());
        }
        let text = match count {
            2 => wording::KEY_CONDITION_WITHOUT_SORT_KEY,
            _ => wording::KEY_CONDITIONS_TOO_MANY,
        };
        Err(ApiError::validation(
            text.fill(&[("count", &count.to_string()), ("keys", &key_count.to_string())]),
        ))
    }

    fn condition(&self, name: &str) -> Option<&SortCondition> {
        self.conditions.iter().find(|other| other.name == name).map(|other| &other.condition)
    }
}

fn not_a_key_condition(text: &str) -> ApiError {
    ApiError::request_validation(wording::NOT_A_KEY_CONDITION.fill(&[("text", text)]))
}

fn missed_key_element(name: &str) -> ApiError {
    ApiError::validation(format!("Query condition missed key schema element: {name}"))
}

fn unsupported_key_condition() -> ApiError {
    ApiError::validation("Query key condition not supported".to_owned())
}

fn check_key_values(key: &KeyAttribute, condition: &SortCondition) -> Result<(), ApiError> {
    for value in condition.values() {
        let empty = match (value, key.scalar_type) {
            (AttributeValue::S(text), ScalarType::S) => text.is_empty().then_some("string"),
            (AttributeValue::B(bytes), ScalarType::B) => bytes.is_empty().then_some("binary"),
            (AttributeValue::N(_), ScalarType::N) => None,
            _ => {
                return Err(ApiError::validation(
                    "One or more parameter values were invalid: \
                     Condition parameter type does not match schema type"
                        .to_owned(),
                ));
            }
        };
        if let Some(kind) = empty {
            return Err(ApiError::validation(format!(
                "One or more parameter values are not valid. The AttributeValue for a key attribute \
                 cannot contain an empty {kind} value. Key: {}",
                key.name
            )));
        }
    }
    Ok(())
}

/// Splits a condition into conditions on single attributes, or returns the reason why it cannot be a key condition.
fn restrict(condition: Condition, found: &mut Vec<AttributeCondition>) -> Result<(), String> {
    let (operator, operands) = match condition {
        Condition::And(inner) => {
            return inner.into_iter().try_for_each(|condition| restrict(condition, found));
        }
        Condition::Compare(Comparator::NotEqual, ..) => return Err(invalid_operator("<>")),
        Condition::Or(_) => return Err(invalid_operator("OR")),
        Condition::Not(_) => return Err(invalid_operator("NOT")),
        Condition::In(..) => return Err(invalid_operator("IN")),
        Condition::Exists(_) => return Err(invalid_function("attribute_exists")),
        Condition::NotExists(_) => return Err(invalid_function("attribute_not_exists")),
        Condition::HasType(..) => return Err(invalid_function("attribute_type")),
        Condition::Contains(..) => return Err(invalid_function("contains")),
        Condition::Compare(comparator, left, right) => match (left, right) {
            (value @ Operand::Value(_), path @ Operand::Path(_)) => {
                (KeyOperator::Compare(comparator.flipped()), vec![path, value])
            }
            (left, right) => (KeyOperator::Compare(comparator), vec![left, right]),
        },
        Condition::Between(value, low, high) => (KeyOperator::Between, vec![value, low, high]),
        Condition::BeginsWith(value, prefix) => (KeyOperator::BeginsWith, vec![value, prefix]),
    };
    found.push(attribute_condition(operator, operands)?);
    Ok(())
}

/// The operators a key condition may have.
#[derive(Debug, Clone, Copy)]
enum KeyOperator {
    Compare(Comparator),
    Between,
    BeginsWith,
}

fn invalid_operator(operator: &str) -> String {
    format!("Invalid operator used in KeyConditionExpression: {operator}")
}

fn invalid_function(function: &str) -> String {
    wording::KEY_CONDITION_FUNCTION.fill(&[("function", function)])
}

fn attribute_condition(
    operator: KeyOperator,
    operands: Vec<Operand>,
) -> Result<AttributeCondition, String> {
    let needs_path_first = match operator {
        KeyOperator::Compare(_) => None,
        KeyOperator::Between => Some("BETWEEN"),
        KeyOperator::BeginsWith => Some("begins_with"),
    };
    if let Some(name) = needs_path_first
        && !matches!(operands.first(), Some(Operand::Path(_)))
    {
        return Err(format!(
            "Invalid condition in KeyConditionExpression: {name} operator must have the key \
             attribute as its first operand"
        ));
    }
    let mut found = None;
    let mut values = Vec::new();
    for operand in operands {
        match operand {
            Operand::Value(value) => values.push(value),
            Operand::Size(_) => {
                return Err("KeyConditionExpressions cannot contain nested operations".to_owned());
            }
            Operand::Path(_) if found.is_some() => {
                return Err(
                    "Invalid condition in KeyConditionExpression: Multiple attribute names \
                            used in one condition"
                        .to_owned(),
                );
            }
            Operand::Path(path) if path.is_nested() => {
                return Err("KeyConditionExpressions cannot have conditions on nested attributes"
                    .to_owned());
            }
            Operand::Path(path) => found = Some(path),
        }
    }
    let Some(path) = found else {
        return Err(
            "Invalid condition in KeyConditionExpression: No key attribute specified".to_owned()
        );
    };
    let mut values = values.into_iter();
    let condition = match (operator, values.next(), values.next()) {
        (KeyOperator::Between, Some(low), Some(high)) => SortCondition::Between(low, high),
        (KeyOperator::BeginsWith, Some(prefix), None) => SortCondition::BeginsWith(prefix),
        (KeyOperator::Compare(Comparator::Equal), Some(value), None) => SortCondition::Eq(value),
        (KeyOperator::Compare(Comparator::Less), Some(value), None) => SortCondition::Lt(value),
        (KeyOperator::Compare(Comparator::LessOrEqual), Some(value), None) => {
            SortCondition::Le(value)
        }
        (KeyOperator::Compare(Comparator::Greater), Some(value), None) => SortCondition::Gt(value),
        (KeyOperator::Compare(Comparator::GreaterOrEqual), Some(value), None) => {
            SortCondition::Ge(value)
        }
        // With one path and no size, the remaining operands are the values that the operator takes. `<>` was refused
        // above.
        _ => return Err(invalid_operator("<>")),
    };
    Ok(AttributeCondition { name: path.attribute().to_owned(), condition })
}
