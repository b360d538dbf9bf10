//! TransactGetItems: up to 100 items as they were at one moment.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_model::error::ApiError;
use stator_model::expression::ProjectionExpression;
use stator_model::json::write_item;
use stator_model::key::PrimaryKey;
use stator_model::operations::{TransactGet, TransactGetItemsRequest};
use stator_table::StoredItem;

use super::call::Gate;
use super::get_item::{unreadable, write_stored};
use super::transaction;
use super::transaction::TransactionKeys;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (call, request) = gate.authorize_items(TransactGetItemsRequest::parse(gate.body())?)?;
    let (request, projections) = request.validate()?;
    let gets = &request.transact_items;
    let names: Vec<&str> = gets.iter().map(|get| get.table_name.as_str()).collect();
    let tables = transaction::tables(&call, &names).await?;
    let keys = keys_of(gets, &tables, &projections)?;
    let keys: Vec<_> = tables.into_iter().zip(keys).collect();
    let mode = request.return_consumed_capacity;
    transaction::read(&call, &keys, &names, mode, &projections, write_projected).await
}

/// Returns the primary key of each read, after checking the key and projection against the table's schema.
fn keys_of(
    gets: &[TransactGet],
    tables: &[Arc<Table>],
    projections: &[Option<ProjectionExpression>],
) -> Result<Vec<PrimaryKey>, ApiError> {
    let mut keys = TransactionKeys::new();
    for ((get, table), projection) in gets.iter().zip(tables).zip(projections) {
        let schema = &table.key_schema;
        let key = schema.key_from_map(&get.key).and_then(|key| match projection {
            Some(projection) => projection.check_key_attributes_scalar(schema).map(|()| key),
            None => Ok(key),
        });
        keys.add(table, &get.key, key)?;
    }
    keys.finish()
}

/// Writes an item, or `{}` when the projection leaves nothing of it.
fn write_projected(
    stored: &StoredItem,
    projection: &Option<ProjectionExpression>,
    out: &mut Vec<u8>,
) -> Result<(), ApiError> {
    let Some(projection) = projection else {
        out.extend_from_slice(b"{\"Item\":");
        write_stored(stored, None, out)?;
        out.push(b'}');
        return Ok(());
    };
    let item = projection.project(&stored.item().map_err(unreadable)?);
    if item.is_empty() {
        out.extend_from_slice(b"{}");
        return Ok(());
    }
    out.extend_from_slice(b"{\"Item\":");
    write_item(&item, out);
    out.push(b'}');
    Ok(())
}
