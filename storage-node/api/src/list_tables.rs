//! ListTables, from the newest catalog.

use std::ops::Bound;

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{ListTablesRequest, ListTablesResponse, Operation};

use super::call::Gate;
use super::request::newest_catalog;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListTablesRequest::parse(gate.body())?;
    let (call, starts) = gate.authorize_names(Operation::ListTables.action(), "")?;
    newest_catalog(&call).await?;
    let state = call.database.cluster.catalog().current();
    // People call ListTables to wait for a new node, so it must not answer before CreateTable can.
    if state.cluster.is_none() {
        return Err(ApiError::unavailable("The cluster is being initialized"));
    }
    let after = match &request.exclusive_start_table_name {
        Some(name) => Bound::Excluded(name.as_str()),
        None => Bound::Unbounded,
    };
    let rest = state.tables.range::<str, _>((after, Bound::Unbounded));
    let rest = rest.filter(|(name, _)| starts.iter().any(|start| name.starts_with(start)));
    let mut rest = rest.filter(|(_, table)| !table.row.is_hidden());
    let names: Vec<String> =
        rest.by_ref().take(request.page_length()).map(|(name, _)| name.to_string()).collect();
    let last_evaluated_table_name = rest.next().and_then(|_| names.last().cloned());
    Ok(ListTablesResponse { table_names: names, last_evaluated_table_name }.to_json().into())
}
