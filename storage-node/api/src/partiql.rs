//! What the PartiQL operations share: one statement on its way through the cluster.

pub(crate) mod select;

use std::sync::Arc;

use stator_access::Facts;
use stator_catalog::Table;
use stator_catalog::message::WriteOutcome;
use stator_items::write::{ItemWrite, WriteTexts};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    Authorized, ReturnConsumedCapacity, ReturnValues, ReturnValuesOnConditionCheckFailure,
};
use stator_model::partiql::{ItemWritePlan, Statement, WriteKind};
use stator_model::value::AttributeValue;
use stator_table::WriteAction;

pub(super) use self::select::{Selected, not_one_item, select, shaped};
use super::call::Call;
use super::write;
use super::write::WriteTerms;

/// The error for `EXISTS` outside of a transaction.
pub(super) const EXISTS_ALONE: &str =
    "EXISTS can only be used in ExecuteTransaction write requests.";

/// Parses a statement, and makes the checks that come before authorisation.
///
/// # Errors
/// A ValidationException in the service's words.
pub(super) fn parse_statement(
    text: &str,
    parameters: &[AttributeValue],
) -> Result<Statement, ApiError> {
    let statement = Statement::parse(text, parameters)?;
    statement.check()?;
    Ok(statement)
}

/// What policies see of the request around a statement.
pub(super) fn request_facts(
    capacity: ReturnConsumedCapacity,
    on_failure: ReturnValuesOnConditionCheckFailure,
) -> Facts<'static> {
    Facts { return_capacity: Some(capacity), on_failure, ..Facts::default() }
}

/// Plans the write of an `INSERT`, `UPDATE` or `DELETE` against the table's key.
///
/// # Errors
/// A ValidationException.
pub(super) fn plan_write(
    statement: Authorized<&Statement>,
    table: &Table,
) -> Result<ItemWritePlan, ApiError> {
    let schema = &table.key_schema;
    match statement.into_request() {
        Statement::Insert(insert) => insert.plan(schema),
        Statement::Update(update) => update.plan(schema),
        Statement::Delete(delete) => delete.plan(schema),
        Statement::Select(_) | Statement::Exists(_) => Err(ApiError::validation(EXISTS_ALONE)),
    }
}

/// Executes a write that [`plan_write`] has planned.
///
/// # Errors
/// The caller's error, or a 500 at the deadline: whether the write was executed is then unknown.
pub(super) async fn run_write(
    call: &Call<'_>,
    table: &Arc<Table>,
    plan: ItemWritePlan,
    on_failure: ReturnValuesOnConditionCheckFailure,
) -> Result<WriteOutcome, ApiError> {
    let inserts = matches!(plan.kind, WriteKind::Put);
    let write = item_write(table, plan, on_failure);
    let outcome = call.write_item(&write).await;
    match outcome {
        Err(error) if inserts && error.code == ErrorCode::ConditionalCheckFailedException => {
            Err(duplicate_item())
        }
        outcome => outcome,
    }
}

/// The error of an `INSERT` whose key exists.
pub(super) fn duplicate_item() -> ApiError {
    ApiError::new(ErrorCode::DuplicateItemException, "Duplicate primary key exists in table")
}

/// The plan as the cluster takes it. A condition check of a transaction is a deletion that is not executed.
pub(super) fn item_write(
    table: &Arc<Table>,
    plan: ItemWritePlan,
    on_failure: ReturnValuesOnConditionCheckFailure,
) -> ItemWrite {
    let action = match plan.kind {
        WriteKind::Put => WriteAction::Put(plan.item),
        WriteKind::Update(expression) => {
            WriteAction::Update { key: plan.item, expression: Some(expression) }
        }
        WriteKind::Delete | WriteKind::Check => WriteAction::Delete,
    };
    let terms = WriteTerms {
        condition: plan.condition,
        texts: WriteTexts {
            condition: plan.texts.condition,
            update: plan.texts.update,
            names: plan.texts.names,
            values: plan.texts.values,
        },
        return_values: plan.return_values,
        on_failure,
    };
    terms.write(Arc::clone(table), plan.key, action)
}

/// The attributes that a write returns, encoded, if the statement asked for any and there are any.
pub(super) fn returned<'o>(statement: &Statement, outcome: &'o WriteOutcome) -> Option<&'o [u8]> {
    let is_asked = statement.returning() != ReturnValues::None;
    write::returned(outcome).filter(|_| is_asked)
}
