//! BatchExecuteStatement: up to 25 PartiQL statements, all of them reads or all writes, each by itself.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use stator_access::Facts;
use stator_catalog::Table;
use stator_model::capacity::write_units;
use stator_model::error::{ApiError, ErrorCode, Usage};
use stator_model::json::{Object, write_item, write_list};
use stator_model::key::PrimaryKey;
use stator_model::operations::{
    Authorized, BatchExecuteStatementRequest, Operation, ReturnConsumedCapacity,
    ReturnValuesOnConditionCheckFailure, StatementRequest, batch_statement_error_code,
};
use stator_model::partiql::{Select, Statement, WriteKind};
use stator_model::value::item_size_bytes;
use stator_table::codec_json::attributes_to_json;

use super::admission::{Kind, Scope};
use super::call::{Call, Gate};
use super::consumed::{ByTable, Consumed, write_reports};
use super::memory::ITEM_COST_BYTES;
use super::partiql::{
    EXISTS_ALONE, not_one_item, parse_statement, plan_write, request_facts, returned, run_write,
    select, shaped,
};
use super::read_source::table_with;
use super::request::{NamedItems, duplicate_keys};
use super::respond::Body;

/// A statement that may be executed, with its table.
struct Target<'a> {
    call: Call<'a>,
    asked: &'a StatementRequest,
    statement: Authorized<&'a Statement>,
    table: Arc<Table>,
}

/// A statement of the batch. An error stays with its statement, and the others go on.
struct Prepared<'a> {
    statement: &'a Result<Statement, ApiError>,
    target: Result<Target<'a>, ApiError>,
}

/// The part of the answer that belongs to one statement.
struct Answer {
    /// The item that was read or that the write returns, as JSON.
    item: Result<Option<Vec<u8>>, Failure>,
    consumed: Consumed,
}

/// Why one statement of a batch has failed.
struct Failure {
    error: ApiError,
    /// Whether the statement itself is right and only does not fit the stored item.
    met_item: bool,
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self { error, met_item: false }
    }
}

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = BatchExecuteStatementRequest::parse(gate.body())?;
    let statements: Vec<_> = request.statements.iter().map(parse).collect();
    let mut prepared = Vec::with_capacity(statements.len());
    for (asked, statement) in request.statements.iter().zip(&statements) {
        let target = match (asked, statement) {
            (Ok(asked), Ok(statement)) => {
                let on_failure = asked.return_values_on_condition_check_failure;
                let whole = request_facts(request.return_consumed_capacity, on_failure);
                target(gate, asked, statement, whole).await
            }
            (Err(error), _) | (_, Err(error)) => Err(error.clone()),
        };
        prepared.push(Prepared { statement, target });
    }
    gate.retry_if_refused()?;
    check_kinds(&statements)?;
    check_distinct(&prepared)?;
    let reads = statements.iter().flatten().filter(|statement| statement.is_read()).count();
    let first = prepared.iter().find_map(|one| one.target.as_ref().ok());
    let answers = match first.map(|target| (target.call.clone(), Arc::clone(&target.table))) {
        Some((mut call, table)) => {
            let kind = if reads > 0 { Kind::Query } else { Kind::Write };
            let admitted = call.admit(&table, kind, Scope::Table).await?;
            admitted.run(pin!(run_all(&call, &mut prepared, reads))).await?
        }
        None => join_all(prepared.iter().map(run_one)).await,
    };
    Ok(response(&prepared, &answers, request.return_consumed_capacity))
}

/// Reserves memory for the items of `reads`, and executes all statements within the deadline of `call`.
async fn run_all(
    call: &Call<'_>,
    prepared: &mut [Prepared<'_>],
    reads: usize,
) -> Result<Vec<Answer>, ApiError> {
    let deadline = call.deadline_after_reserving(reads * ITEM_COST_BYTES).await?;
    for target in prepared.iter_mut().filter_map(|one| one.target.as_mut().ok()) {
        target.call.deadline = deadline;
    }
    let items = Vec::from_iter(named_items(prepared));
    let usage = if reads > 0 { Usage::Read } else { Usage::Write };
    call.database.items.prefetch(items.iter().map(|(table, key)| (*table, key)), usage);
    Ok(join_all(prepared.iter().map(run_one)).await)
}

/// Returns the item of each statement that names one.
fn named_items<'p>(prepared: &'p [Prepared<'_>]) -> impl Iterator<Item = (&'p Table, PrimaryKey)> {
    prepared.iter().filter_map(|one| {
        let Target { statement, table, .. } = one.target.as_ref().ok()?;
        Some((&**table, statement.target(&table.key_schema)?))
    })
}

/// Parses one statement of the batch. It refuses `EXISTS`, which needs a transaction.
fn parse(asked: &Result<StatementRequest, ApiError>) -> Result<Statement, ApiError> {
    let asked = asked.as_ref().map_err(ApiError::clone)?;
    match parse_statement(&asked.statement, &asked.parameters)? {
        Statement::Exists(_) => Err(ApiError::validation(EXISTS_ALONE)),
        statement => Ok(statement),
    }
}

/// Authorizes `statement` as a part of the batch, and then looks up its table.
async fn target<'a>(
    gate: &Gate<'a>,
    asked: &'a StatementRequest,
    statement: &'a Statement,
    whole: Facts<'_>,
) -> Result<Target<'a>, ApiError> {
    let (call, authorized) = gate.authorize_part(statement, Some(whole))?;
    let table = table_with(&call, statement.table(), statement.index()).await?;
    Ok(Target { call, asked, statement: authorized, table })
}

/// Refuses a batch that both reads and writes. Statements that could not be parsed count as neither.
fn check_kinds(statements: &[Result<Statement, ApiError>]) -> Result<(), ApiError> {
    let mut kinds = statements.iter().flatten().map(Statement::is_read);
    let first = kinds.next();
    if kinds.any(|kind| Some(kind) != first) {
        return Err(ApiError::validation(
            "Read and write requests together in the same batch is not supported.",
        ));
    }
    Ok(())
}

/// Refuses the batch if two statements name the same item.
fn check_distinct(prepared: &[Prepared<'_>]) -> Result<(), ApiError> {
    let mut named = NamedItems::default();
    for (table, key) in named_items(prepared) {
        if !named.add(table, &key) {
            return Err(duplicate_keys());
        }
    }
    Ok(())
}

/// Executes one statement. A failure becomes the statement's answer, so it does not fail the batch.
async fn run_one(prepared: &Prepared<'_>) -> Answer {
    let failed = |failure: Failure, units: f64| Answer {
        item: Err(failure),
        consumed: Consumed::of_table(units),
    };
    let target = match &prepared.target {
        Ok(target) => target,
        Err(error) => return failed(error.clone().into(), 0.0),
    };
    let statement = target.statement.into_request();
    let executed = match statement {
        Statement::Select(read) => {
            let consistent = target.asked.consistent_read;
            read_one(target, read, consistent).await.map_err(Failure::from)
        }
        _ => {
            let on_failure = target.asked.return_values_on_condition_check_failure;
            write_one(target, on_failure).await
        }
    };
    match executed {
        Ok((item, consumed)) => Answer { item: Ok(item), consumed },
        // A statement that was refused before it was executed costs nothing.
        Err(failure) if failure.error.code == ErrorCode::ValidationException => {
            failed(failure, 0.0)
        }
        Err(failure) => failed(failure, attempted_units(statement)),
    }
}

/// Executes a write, and returns the JSON of the attributes that it returns, if any, and the consumed capacity.
async fn write_one(
    target: &Target<'_>,
    on_failure: ReturnValuesOnConditionCheckFailure,
) -> Result<(Option<Vec<u8>>, Consumed), Failure> {
    let plan = plan_write(target.statement, &target.table)?;
    let met_item = matches!(plan.kind, WriteKind::Update(_));
    let outcome = run_write(&target.call, &target.table, plan, on_failure)
        .await
        .map_err(|error| Failure { error, met_item })?;
    let item = returned(&target.statement, &outcome)
        .map(|attributes| {
            let mut json = Vec::with_capacity(attributes.len() * 2);
            attributes_to_json(attributes, &mut json)
                .map(|()| json)
                .map_err(|_| ApiError::internal("an item in an answer between nodes is damaged"))
        })
        .transpose()?;
    Ok((item, Consumed::of_write(&outcome)))
}

/// Reads one item by its whole key.
async fn read_one(
    target: &Target<'_>,
    read: &Select,
    consistent: bool,
) -> Result<(Option<Vec<u8>>, Consumed), ApiError> {
    let table = &target.table;
    if read.index.is_some() || target.statement.target(&table.key_schema).is_none() {
        return Err(not_one_item(Operation::BatchExecuteStatement, table, read));
    }
    let selected = select(&target.call, table, read, consistent, None, None).await?;
    let item = shaped(read, selected.items_json)?;
    Ok(((!item.is_empty()).then_some(item), selected.consumed))
}

/// The capacity that a failed statement consumed: that of the write that it attempted, as far as the statement tells.
fn attempted_units(statement: &Statement) -> f64 {
    match statement {
        Statement::Insert(insert) => write_units(0, item_size_bytes(&insert.item)),
        Statement::Select(_) | Statement::Exists(_) => 0.0,
        Statement::Update(_) | Statement::Delete(_) => write_units(0, 0),
    }
}

/// Returns the response body and counts each table's usage. If all statements failed, it neither counts nor reports capacity.
fn response(prepared: &[Prepared<'_>], answers: &[Answer], mode: ReturnConsumedCapacity) -> Bytes {
    let mut body = Body::begin(answers.len() * 256);
    let both = || prepared.iter().zip(answers);
    write_list(both(), body.member("Responses"), |(one, answer), out| {
        write_answer(one.statement.as_ref().ok(), answer, out);
    });
    let mut consumed = ByTable::<Consumed>::new();
    if answers.iter().any(|answer| answer.item.is_ok()) {
        for (one, answer) in both() {
            let Ok(target) = &one.target else { continue };
            let statement = target.statement.into_request();
            let usage = if statement.is_read() { Usage::Read } else { Usage::Write };
            target.call.count_usage(statement.table(), usage, answer.consumed.total());
            consumed.of(statement.table()).add(answer.consumed.clone());
        }
        write_reports(&mut body, mode, consumed.in_order());
    }
    body.end()
}

/// Appends `{"Item":{…},"TableName":"…"}` or `{"Error":{…}}`. An error has a TableName, too, when the statement itself was
/// right.
fn write_answer(statement: Option<&Statement>, answer: &Answer, out: &mut Vec<u8>) {
    let mut object = Object::begin(out);
    let is_statement_right = match &answer.item {
        Ok(item) => {
            if let Some(item) = item {
                object.member("Item").extend_from_slice(item);
            }
            true
        }
        Err(Failure { error, met_item }) => {
            let code = batch_statement_error_code(error.code);
            let mut report = Object::begin(object.member("Error"));
            report.text("Code", code);
            report.text("Message", error.message.as_deref().unwrap_or_default());
            if let Some(item) = &error.item {
                write_item(item, report.member("Item"));
            }
            report.end();
            *met_item || code != "ValidationError"
        }
    };
    if let Some(statement) = statement.filter(|_| is_statement_right) {
        object.text("TableName", statement.table());
    }
    object.end();
}
