//! The expressions of a request as texts, and how expressions, placeholders and legacy parameters may go together.

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::expression::{
    ConditionExpression, ExpressionContext, ExpressionKind, KeyConditionExpression,
    ProjectionExpression, UpdateExpression,
};
use crate::limits;
use crate::value::{Item, check_attribute_name, item_size_bytes};
use crate::wording;

/// The expressions of a request as texts with their placeholders: those that the client sent, or those that its
/// legacy parameters were rewritten as.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Expressions {
    /// `ConditionExpression`.
    pub condition: Option<String>,
    /// `UpdateExpression`.
    pub update: Option<String>,
    /// `KeyConditionExpression`.
    pub key_condition: Option<String>,
    /// `FilterExpression`.
    pub filter: Option<String>,
    /// `ProjectionExpression`.
    pub projection: Option<String>,
    /// `ExpressionAttributeNames`.
    pub names: Option<BTreeMap<String, String>>,
    /// `ExpressionAttributeValues`.
    pub values: Option<Item>,
    /// Whether the texts were written in place of legacy parameters.
    pub from_legacy: bool,
}

impl Expressions {
    /// The context that the texts are parsed in. All of them are parsed in the same one, which then knows the
    /// unused placeholders.
    pub fn context(&self) -> ExpressionContext<'_> {
        let (names, values) = (self.names.as_ref(), self.values.as_ref());
        if self.from_legacy {
            ExpressionContext::trusted(names, values)
        } else {
            ExpressionContext::new(names, values)
        }
    }

    /// Parses the condition of a write, if there is one.
    pub(crate) fn parse_condition(
        &self,
        context: &ExpressionContext<'_>,
    ) -> Result<Option<ConditionExpression>, ApiError> {
        let parse = |text| ConditionExpression::parse(ExpressionKind::Condition, text, context);
        self.condition.as_deref().map(parse).transpose()
    }

    /// Parses the update, if there is one.
    pub(crate) fn parse_update(
        &self,
        context: &ExpressionContext<'_>,
    ) -> Result<Option<UpdateExpression>, ApiError> {
        let parse = |text| UpdateExpression::parse(text, context);
        self.update.as_deref().map(parse).transpose()
    }

    /// Parses the filter, if there is one.
    pub(crate) fn parse_filter(
        &self,
        context: &ExpressionContext<'_>,
    ) -> Result<Option<ConditionExpression>, ApiError> {
        let parse = |text| ConditionExpression::parse(ExpressionKind::Filter, text, context);
        self.filter.as_deref().map(parse).transpose()
    }

    /// Parses the key condition. Without one there is an error: an empty text has no key condition.
    pub(crate) fn parse_key_condition(
        &self,
        context: &ExpressionContext<'_>,
    ) -> Result<KeyConditionExpression, ApiError> {
        KeyConditionExpression::parse(self.key_condition.as_deref().unwrap_or_default(), context)
    }

    /// Parses the projection, if there is one.
    pub(crate) fn parse_projection(
        &self,
        context: &ExpressionContext<'_>,
    ) -> Result<Option<ProjectionExpression>, ApiError> {
        let parse = |text| ProjectionExpression::parse(text, context);
        self.projection.as_deref().map(parse).transpose()
    }
}

/// The expression members of one operation, in the order in which errors list them.
pub(crate) type ExpressionMembers<'a> = [(&'static str, Option<&'a str>)];

const PROJECTION: &str = "ProjectionExpression";

/// The expressions of a request and the members that belong to them.
pub(crate) struct ExpressionUse<'a> {
    pub(crate) expressions: &'a ExpressionMembers<'a>,
    /// Names of the legacy members that the request has.
    pub(crate) legacy: &'a [&'static str],
    pub(crate) names: Option<&'a BTreeMap<String, String>>,
    pub(crate) values: Option<&'a Item>,
    /// The first rule that an expression attribute value broke.
    pub(crate) value_error: Option<ApiError>,
    /// Whether placeholders without an expression are an error. They are not in an action of a transaction.
    pub(crate) needs_expression: bool,
}

impl ExpressionUse<'_> {
    /// Reports the first mistake, in the service's order.
    pub(crate) fn check(self) -> Result<(), ApiError> {
        let given: Vec<&str> = self
            .expressions
            .iter()
            .filter(|(_, text)| text.is_some())
            .map(|(member, _)| *member)
            .collect();
        if !given.is_empty() && !self.legacy.is_empty() {
            return Err(mixed_forms(self.legacy, &given));
        }
        if self.needs_expression && self.names.is_some() && given.is_empty() {
            return Err(ApiError::request_validation(
                "ExpressionAttributeNames can only be specified when using expressions",
            ));
        }
        if self.needs_expression && self.values.is_some() {
            self.check_values_are_used()?;
        }
        if let Some(names) = self.names {
            check_keys("ExpressionAttributeNames", b'#', names)?;
        }
        if let Some(values) = self.values {
            check_keys("ExpressionAttributeValues", b':', values)?;
        }
        self.check_names()?;
        self.check_size()?;
        self.value_error.map_or(Ok(()), Err)
    }

    /// Each `#name` must stand for a legal attribute name.
    fn check_names(&self) -> Result<(), ApiError> {
        for (placeholder, name) in self.names.into_iter().flatten() {
            check_attribute_name(name).map_err(|error| match error.message {
                // A name that is too long has the same text in every member.
                Some(inner) if name.is_empty() => ApiError::request_validation(format!(
                    "ExpressionAttributeNames contains invalid value: {inner} for key {placeholder}"
                )),
                _ => error,
            })?;
        }
        Ok(())
    }

    /// The limit holds for all names and values together.
    fn check_size(&self) -> Result<(), ApiError> {
        let names = self.names.into_iter().flatten();
        let names: usize = names.map(|(key, name)| key.len() + name.len()).sum();
        let values = self.values.map_or(0, item_size_bytes);
        if names + values > limits::EXPRESSION_ATTRIBUTES_BYTES_MAX {
            return Err(ApiError::validation(format!(
                "Size of ExpressionAttributeNames and ExpressionAttributeValues has exceeded the \
                 maximum allowed size of {} bytes",
                limits::EXPRESSION_ATTRIBUTES_BYTES_MAX
            )));
        }
        Ok(())
    }

    /// Values need an expression that can hold one: any but a projection.
    fn check_values_are_used(&self) -> Result<(), ApiError> {
        let users = || self.expressions.iter().filter(|(member, _)| *member != PROJECTION);
        if users().any(|(_, text)| text.is_some()) {
            return Ok(());
        }
        let absent: Vec<&str> = users().map(|(member, _)| *member).collect();
        let verb = if absent.len() == 1 { "is" } else { "are" };
        let are_null = format!("{} {verb} null", absent.join(" and "));
        Err(ApiError::request_validation(
            wording::VALUES_WITHOUT_EXPRESSION.fill(&[("are_null", &are_null)]),
        ))
    }
}

/// The error for legacy parameters beside expressions.
pub(crate) fn mixed_forms(legacy: &[&str], expressions: &[&str]) -> ApiError {
    ApiError::request_validation(format!(
        "Can not use both expression and non-expression parameters in the same request: \
         Non-expression parameters: {{{}}} Expression parameters: {{{}}}",
        legacy.join(", "),
        expressions.join(", ")
    ))
}

fn check_keys<V>(member: &str, sigil: u8, map: &BTreeMap<String, V>) -> Result<(), ApiError> {
    if map.is_empty() {
        return Err(ApiError::request_validation(format!("{member} must not be empty")));
    }
    for key in map.keys() {
        if key.len() > limits::PLACEHOLDER_BYTES_MAX {
            return Err(ApiError::request_validation(format!(
                "{member} contains invalid key: The expression attribute map contains a key that is too \
                 long; size of key: {}",
                key.len()
            )));
        }
        let is_placeholder = key.as_bytes().split_first().is_some_and(|(first, rest)| {
            *first == sigil
                && !rest.is_empty()
                && rest.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        });
        if !is_placeholder {
            return Err(ApiError::request_validation(format!(
                "{member} contains invalid key: Syntax error; key: \"{key}\""
            )));
        }
    }
    Ok(())
}
