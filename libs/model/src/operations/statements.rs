//! What the three PartiQL operations share: statements with their parameters.

use serde::de::MapAccess;

use crate::error::ApiError;
use crate::json::Value;
use crate::json::read::{Context, List, Member, Members};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::parameters::ReturnValuesOnConditionCheckFailure;
use crate::value::AttributeValue;

/// One statement of a batch or transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatementRequest {
    /// The text, with a `?` for each parameter.
    pub statement: String,
    /// The values that the `?` stand for, in their order.
    pub parameters: Vec<AttributeValue>,
    /// Whether the answer must reflect all writes that were acknowledged before. A transaction always does, whatever
    /// this says.
    pub consistent_read: bool,
    /// Whether the error of a failed condition carries the stored item.
    pub return_values_on_condition_check_failure: ReturnValuesOnConditionCheckFailure,
}

/// A statement before any rule is checked. The service has a class of its own for the statements of transactions, which
/// its errors name.
#[derive(Default)]
pub(crate) struct StatementWire<const IN_TRANSACTION: bool> {
    pub(crate) statement: Option<String>,
    pub(crate) parameters: Option<Vec<AttributeValue>>,
    pub(crate) consistent_read: Option<bool>,
    pub(crate) on_failure: Option<String>,
    /// The first rule that a parameter broke.
    value_error: Option<ApiError>,
}

impl<const IN_TRANSACTION: bool> StatementWire<IN_TRANSACTION> {
    /// Takes the member if a statement has one of that name, and ignores it otherwise.
    pub(crate) fn take<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Statement" => self.statement = value.text()?,
            "Parameters" => {
                let context: &Context = value.context();
                let outer = context.take_noted();
                self.parameters = value.read(List(Value::TOP))?;
                self.value_error = context.take_noted();
                if let Some(outer) = outer {
                    context.note(outer);
                }
            }
            "ConsistentRead" => self.consistent_read = value.boolean()?,
            "ReturnValuesOnConditionCheckFailure" => self.on_failure = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }

    /// Checks the model's constraints; `path` leads to the structure and ends with a dot, or is empty.
    pub(crate) fn constrain(
        &self,
        path: &str,
        constraints: &mut Constraints,
    ) -> ReturnValuesOnConditionCheckFailure {
        let at = |member: &str| format!("{path}{member}");
        match &self.statement {
            None => constraints.add_null(&at("statement")),
            Some(text) => {
                constraints.length(&at("statement"), text, 1, limits::STATEMENT_LENGTH_MAX);
            }
        }
        if self.parameters.as_ref().is_some_and(Vec::is_empty) {
            let rule = "have length greater than or equal to 1";
            constraints.add(&at("parameters"), "[]", rule);
        }
        constraints
            .parameter(&at("returnValuesOnConditionCheckFailure"), self.on_failure.as_deref())
            .unwrap_or_default()
    }

    /// Reports the first rule that a parameter breaks as an attribute value.
    pub(crate) fn check_values(&mut self) -> Result<(), ApiError> {
        self.value_error.take().map_or(Ok(()), Err)
    }
}

impl<const IN_TRANSACTION: bool> Members for StatementWire<IN_TRANSACTION> {
    const CLASS: &'static str =
        if IN_TRANSACTION { "ParameterizedStatement" } else { "BatchStatementRequest" };

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        self.take(name, value)
    }
}

/// The statements of a batch or transaction, after the model's constraints.
pub(crate) struct ConstrainedStatements<const IN_TRANSACTION: bool> {
    statements: Vec<(StatementWire<IN_TRANSACTION>, ReturnValuesOnConditionCheckFailure)>,
}

impl<const IN_TRANSACTION: bool> ConstrainedStatements<IN_TRANSACTION> {
    /// Checks that `member` has 1 to `max` statements, and each of them.
    pub(crate) fn new(
        member: &str,
        given: Option<Vec<StatementWire<IN_TRANSACTION>>>,
        max: usize,
        constraints: &mut Constraints,
    ) -> Self {
        match &given {
            None => constraints.add_null(member),
            Some(given) => constraints.count(member, given.len(), 1, max),
        }
        let given = given.unwrap_or_default().into_iter();
        let statements = (1..).zip(given).map(|(number, statement)| {
            let on_failure =
                statement.constrain(&format!("{member}.{number}.member."), constraints);
            (statement, on_failure)
        });
        Self { statements: statements.collect() }
    }

    /// Returns each statement, or the ValidationException for its first invalid parameter.
    pub(crate) fn check_values(self) -> impl Iterator<Item = Result<StatementRequest, ApiError>> {
        self.statements.into_iter().map(|(mut wire, on_failure)| {
            wire.check_values()?;
            Ok(StatementRequest {
                statement: wire.statement.unwrap_or_default(),
                parameters: wire.parameters.unwrap_or_default(),
                consistent_read: wire.consistent_read.unwrap_or_default(),
                return_values_on_condition_check_failure: on_failure,
            })
        })
    }
}
