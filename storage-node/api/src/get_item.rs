//! GetItem.

use std::pin::pin;

use bytes::Bytes;
use stator_model::capacity::read_units;
use stator_model::error::{ApiError, Usage};
use stator_model::expression::ProjectionExpression;
use stator_model::json::write_item;
use stator_model::operations::GetItemRequest;
use stator_table::StoredItem;
use stator_table::codec::CodecError;

use super::admission::{Kind, Scope};
use super::call::Gate;
use super::request::active_table;
use super::respond::Body;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (mut call, request) = gate.authorize_items(GetItemRequest::parse(gate.body())?)?;
    let (request, projection) = request.validate()?;
    let table = active_table(&call, &request.table_name).await?;
    let key = table.key_schema.take_key(request.key)?;
    if let Some(projection) = &projection {
        projection.check_key_attributes_scalar(&table.key_schema)?;
    }
    let (kind, scope) = match request.consistent_read {
        true => (Kind::ConsistentRead, Scope::Partition(key.partition_hash())),
        false => (Kind::Read, Scope::Table),
    };
    let (admitted, items) = (call.admit(&table, kind, scope).await?, &call.database.items);
    let stored =
        admitted.run(pin!(items.get(&table, &key, request.consistent_read, call.deadline))).await?;
    call.note_version(&table, &key, stored.as_ref().map(|stored| stored.hlc.0));
    let size = stored.as_ref().map_or(0, |stored| stored.size_bytes);
    // JSON adds quotes, names of types and escapes: about a quarter for typical items.
    let mut body = Body::begin(size + size / 4 + 64);
    if let Some(stored) = &stored {
        write_stored(stored, projection.as_ref(), body.member("Item"))?;
    }
    let units = read_units(
        table.item_rules().metered_stored_bytes(stored.as_ref()),
        request.consistent_read,
    );
    call.count_usage(&request.table_name, Usage::Read, units);
    body.capacity(request.return_consumed_capacity, &request.table_name, units);
    Ok(body.end())
}

/// Appends a stored item, or what the projection leaves of it.
///
/// # Errors
/// An internal error for bytes that cannot be decoded.
pub(super) fn write_stored(
    stored: &StoredItem,
    projection: Option<&ProjectionExpression>,
    out: &mut Vec<u8>,
) -> Result<(), ApiError> {
    match projection {
        None => stored.write_json(out),
        Some(projection) => stored.item().map(|item| write_item(&projection.project(&item), out)),
    }
    .map_err(unreadable)
}

/// Logs that a stored item cannot be decoded, and hides the details from the client.
pub(super) fn unreadable(problem: CodecError) -> ApiError {
    tracing::error!(%problem, "a stored item cannot be read");
    ApiError::internal("a stored item cannot be read")
}
