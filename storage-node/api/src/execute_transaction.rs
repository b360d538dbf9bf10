//! ExecuteTransaction: up to 100 PartiQL statements, all of them reads or none, all or none executed.
//!
//! A mistake in a statement itself fails the request, and the error names the statement. A statement that does not fit its
//! table cancels the transaction (docs/internals/dynamodb.md, "Transactions").

use std::sync::Arc;

use bytes::Bytes;
use stator_access::Facts;
use stator_catalog::Table;
use stator_model::error::{ApiError, CancellationCode, CancellationReason, ErrorCode};
use stator_model::json::write_item;
use stator_model::key::PrimaryKey;
use stator_model::operations::{Authorized, ExecuteTransactionRequest, Operation, ReturnValues};
use stator_model::partiql::{
    ItemWritePlan, Select, Statement, WriteKind, key_mismatch, select_columns, statement_digest,
};
use stator_table::StoredItem;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};

use super::call::{Call, Gate};
use super::get_item::unreadable;
use super::partiql::{
    duplicate_item, item_write, not_one_item, parse_statement, plan_write, request_facts,
};
use super::request::{NamedItems, active_table};
use super::respond::Body;
use super::transaction::{Prepared, two_on_one_item};
use super::{transact_capacity, transaction};

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ExecuteTransactionRequest::parse(gate.body())?;
    let statements = statements(&request)?;
    let facts = request.transact_statements.iter().map(|asked| Facts {
        transaction: Some(Operation::ExecuteTransaction),
        ..request_facts(
            request.return_consumed_capacity,
            asked.return_values_on_condition_check_failure,
        )
    });
    let (call, authorized) = gate.authorize_each(statements.iter().zip(facts), Ok)?;
    let tables = tables(&call, &authorized).await?;
    if statements.iter().all(Statement::is_read) {
        read(&call, &request, &authorized, &tables).await
    } else {
        write(&call, &request, &authorized, &tables).await
    }
}

/// Parses the statements, each possible in a transaction and all of one kind.
fn statements(request: &ExecuteTransactionRequest) -> Result<Vec<Statement>, ApiError> {
    let statements = request.transact_statements.iter().enumerate().map(|(at, asked)| {
        let statement = parse_statement(&asked.statement, &asked.parameters);
        statement
            .and_then(|statement| check_statement(&statement).map(|()| statement))
            .map_err(|error| in_statement(at, error))
    });
    let statements = statements.collect::<Result<Vec<_>, _>>()?;
    let reads = statements.iter().filter(|statement| statement.is_read()).count();
    if reads > 0 && reads < statements.len() {
        return Err(ApiError::validation(
            "ExecuteTransaction API does not support both read and write operations in the same \
             request.",
        ));
    }
    Ok(statements)
}

/// Refuses what a transaction does not support: a `RETURNING` clause, or an index.
fn check_statement(statement: &Statement) -> Result<(), ApiError> {
    if statement.returning() != ReturnValues::None {
        return Err(ApiError::validation(
            "RETURNING clause is not supported in ExecuteTransaction.",
        ));
    }
    if statement.index().is_some() {
        return Err(ApiError::validation(if statement.is_read() {
            "Reads on indices are not supported within transactions."
        } else {
            "This operation is not supported on an index"
        }));
    }
    Ok(())
}

/// The error of a statement that fails the whole request.
fn in_statement(at: usize, error: ApiError) -> ApiError {
    let message = error.message.unwrap_or_default();
    ApiError::validation(format!("Validation failed in TransactStatements[{at}]: {message}"))
}

/// Finds the table of each statement. A missing table cancels the transaction.
async fn tables(
    call: &Call<'_>,
    statements: &[Authorized<&Statement>],
) -> Result<Vec<Arc<Table>>, ApiError> {
    let mut tables = Prepared::new();
    for statement in statements {
        match active_table(call, statement.table()).await {
            Err(error) if error.code != ErrorCode::ResourceNotFoundException => return Err(error),
            table => tables.add(table),
        }
    }
    tables.finish()
}

/// Executes a transaction of `SELECT` statements and returns the response body. Each statement must name one distinct item.
async fn read(
    call: &Call<'_>,
    request: &ExecuteTransactionRequest,
    statements: &[Authorized<&Statement>],
    tables: &[Arc<Table>],
) -> Result<Bytes, ApiError> {
    let mut keys = Prepared::new();
    let mut selects = Vec::with_capacity(statements.len());
    for (at, (statement, table)) in statements.iter().zip(tables).enumerate() {
        let Statement::Select(select) = statement.into_request() else {
            continue;
        };
        keys.add(match select.single_key(&table.key_schema) {
            Ok(Some(key)) => Ok((Arc::clone(table), key)),
            Ok(None) => {
                let error = not_one_item(Operation::ExecuteTransaction, table, select);
                return Err(in_statement(at, error));
            }
            Err(error) => Err(error),
        });
        selects.push(select);
    }
    let keys = keys.finish()?;
    check_distinct(keys.iter().map(|(table, key)| (&**table, key)))?;
    let mode = request.return_consumed_capacity;
    transaction::read(call, &keys, &names(statements), mode, &selects, write_columns).await
}

/// Writes the columns that the statement asks for.
fn write_columns(stored: &StoredItem, select: &&Select, out: &mut Vec<u8>) -> Result<(), ApiError> {
    let item = stored.item().map_err(unreadable)?;
    out.extend_from_slice(b"{\"Item\":");
    if select.columns.is_empty() {
        write_item(&item, out);
    } else {
        write_item(&select_columns(&select.columns, &item), out);
    }
    out.push(b'}');
    Ok(())
}

/// Executes a transaction of writes and condition checks, and returns the response body.
async fn write(
    call: &Call<'_>,
    request: &ExecuteTransactionRequest,
    statements: &[Authorized<&Statement>],
    tables: &[Arc<Table>],
) -> Result<Bytes, ApiError> {
    let plans = plans(statements, tables)?;
    check_distinct(tables.iter().zip(&plans).map(|(table, plan)| (&**table, &plan.key)))?;
    let inserts: Vec<bool> = plans.iter().map(|plan| matches!(plan.kind, WriteKind::Put)).collect();
    let parts = plans.into_iter().zip(tables).zip(&request.transact_statements);
    let actions = parts.map(|((plan, table), asked)| {
        let check_only = matches!(plan.kind, WriteKind::Check);
        let on_failure = asked.return_values_on_condition_check_failure;
        TransactAction { write: item_write(table, plan, on_failure), check_only }
    });
    let transaction = TransactWrite { actions: actions.collect(), token: token(request) };
    let written = transaction::write(call, &transaction).await;
    let written = written.map_err(|error| of_inserts(error, &inserts))?;
    let mut body = Body::begin(64);
    body.member("Responses").extend_from_slice(b"[]");
    let mode = request.return_consumed_capacity;
    transact_capacity::written(&names(statements), &written).report(call, mode, &mut body);
    Ok(body.end())
}

/// Plans each statement against its table. A statement that does not fit its table cancels the transaction.
fn plans(
    statements: &[Authorized<&Statement>],
    tables: &[Arc<Table>],
) -> Result<Vec<ItemWritePlan>, ApiError> {
    let mut plans = Prepared::new();
    for (at, (statement, table)) in statements.iter().zip(tables).enumerate() {
        let plan = match statement.into_request() {
            Statement::Exists(select) => {
                let plan = select.plan_check(&table.key_schema);
                Ok(plan.map_err(|error| in_statement(at, error))?)
            }
            // The service words a condition that does not name one item as a key that does not fit.
            Statement::Update(_) | Statement::Delete(_)
                if statement.target(&table.key_schema).is_none() =>
            {
                Err(key_mismatch())
            }
            _ => plan_write(*statement, table),
        };
        if let Ok(ItemWritePlan { kind: WriteKind::Update(update), .. }) = &plan {
            table.item_rules().check_assigned(update)?;
        }
        plans.add(plan);
    }
    plans.finish()
}

/// Turns the failed condition of an `INSERT` into the error that the key exists.
fn of_inserts(error: ApiError, inserts: &[bool]) -> ApiError {
    if error.code != ErrorCode::TransactionCanceledException {
        return error;
    }
    let mut reasons = error.cancellation_reasons;
    for (reason, is_insert) in reasons.iter_mut().zip(inserts) {
        if *is_insert && reason.code == CancellationCode::ConditionalCheckFailed {
            *reason = CancellationReason::of(duplicate_item());
        }
    }
    ApiError::transaction_canceled(reasons)
}

/// The client's token, bound to the statements and their parameters.
fn token(request: &ExecuteTransactionRequest) -> Option<TransactionToken> {
    let token = request.client_request_token.as_ref()?;
    let mut parameters = Vec::new();
    for asked in &request.transact_statements {
        let digest = statement_digest(&asked.statement, &asked.parameters);
        parameters.extend_from_slice(&digest.to_be_bytes());
        let on_failure = asked.return_values_on_condition_check_failure;
        parameters.extend_from_slice(on_failure.as_str().as_bytes());
    }
    Some(TransactionToken::new(token, &parameters))
}

/// Refuses the transaction if two statements name the same item.
fn check_distinct<'a>(
    mut targets: impl Iterator<Item = (&'a Table, &'a PrimaryKey)>,
) -> Result<(), ApiError> {
    let mut named = NamedItems::default();
    match targets.all(|(table, key)| named.add(table, key)) {
        true => Ok(()),
        false => Err(two_on_one_item()),
    }
}

fn names<'a>(statements: &[Authorized<&'a Statement>]) -> Vec<&'a str> {
    statements.iter().map(|statement| statement.into_request().table()).collect()
}
