//! ExecuteStatement: one PartiQL statement.

use std::pin::pin;

use bytes::Bytes;
use stator_catalog::message::WriteOutcome;
use stator_front::throttled;
use stator_model::error::{ApiError, Usage};
use stator_model::json::{write_item, write_text};
use stator_model::operations::ExecuteStatementRequest;
use stator_model::partiql::{NextToken, Select, Statement, statement_digest};
use stator_table::codec_json::attributes_to_json;

use super::admission::{Kind, Scope};
use super::call::Gate;
use super::consumed::Consumed;
use super::partiql::{
    EXISTS_ALONE, Selected, parse_statement, plan_write, request_facts, returned, run_write,
    select, shaped,
};
use super::read_source::table_with;
use super::respond::Body;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ExecuteStatementRequest::parse(gate.body())?;
    let statement = parse_statement(&request.statement, &request.parameters)?;
    let whole = request_facts(
        request.return_consumed_capacity,
        request.return_values_on_condition_check_failure,
    );
    let (mut call, authorized) = gate.authorize_part(&statement, Some(whole))?;
    let table = table_with(&call, statement.table(), statement.index()).await?;
    match &statement {
        Statement::Select(read) => {
            let digest = statement_digest(&request.statement, &request.parameters);
            let token = request.next_token.as_deref();
            let token = token.map(|token| NextToken::decode(token, digest)).transpose()?;
            let (consistent, limit) = (request.consistent_read, request.limit);
            let admitted = call.admit(&table, Kind::Query, Scope::Table).await?;
            let selected =
                admitted.run(pin!(select(&call, &table, read, consistent, limit, token))).await?;
            let units = selected.consumed.total();
            let answer = selected_response(selected, read, digest, &request)?;
            call.memory.keep(answer.len()).await.map_err(throttled)?;
            call.count_usage(statement.table(), Usage::Read, units);
            Ok(answer)
        }
        Statement::Exists(_) => Err(ApiError::validation(EXISTS_ALONE)),
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            let on_failure = request.return_values_on_condition_check_failure;
            let plan = plan_write(authorized, &table)?;
            let admitted = call.admit(&table, Kind::Write, Scope::Item(&plan.key)).await?;
            let outcome = admitted.run(pin!(run_write(&call, &table, plan, on_failure))).await?;
            call.count_usage(statement.table(), Usage::Write, Consumed::of_write(&outcome).total());
            written_response(&outcome, &statement, &request)
        }
    }
}

/// Returns the response body of a `SELECT`. The `NextToken` of an unfinished read is encoded with `digest`.
fn selected_response(
    selected: Selected,
    select: &Select,
    digest: u64,
    request: &ExecuteStatementRequest,
) -> Result<Bytes, ApiError> {
    let items = shaped(select, selected.items_json)?;
    let mut body = Body::begin(items.len() + 256);
    let out = body.member("Items");
    out.push(b'[');
    out.extend_from_slice(&items);
    out.push(b']');
    if let Some(next) = &selected.next {
        write_text(&next.encode(digest), body.member("NextToken"));
        if let Some(key) = &next.key {
            write_item(key, body.member("LastEvaluatedKey"));
        }
    }
    let mode = request.return_consumed_capacity;
    body.consumed(mode, &select.table, &selected.consumed);
    Ok(body.end())
}

/// Returns the response body of a write. `Items` has the attributes that `RETURNING` asks for, or is empty.
fn written_response(
    outcome: &WriteOutcome,
    statement: &Statement,
    request: &ExecuteStatementRequest,
) -> Result<Bytes, ApiError> {
    let attributes = returned(statement, outcome);
    let mut body = Body::begin(attributes.map_or(0, |bytes| bytes.len() * 2) + 64);
    let out = body.member("Items");
    out.push(b'[');
    if let Some(attributes) = attributes {
        attributes_to_json(attributes, out)
            .map_err(|_| ApiError::internal("an item in an answer between nodes is damaged"))?;
    }
    out.push(b']');
    let mode = request.return_consumed_capacity;
    body.consumed(mode, statement.table(), &Consumed::of_write(outcome));
    Ok(body.end())
}
