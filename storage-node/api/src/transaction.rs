//! What TransactGetItems, TransactWriteItems and ExecuteTransaction share.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::transactions::TransactWritten;
use stator_model::error::{ApiError, CancellationReason};
use stator_model::key::{KeyAttribute, KeySchema, PrimaryKey};
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use stator_model::operations::{ReturnConsumedCapacity, TransactGetItemsRequest};
use stator_model::value::{AttributeValue, Item};
use stator_table::StoredItem;
use stator_transactions::TransactWrite;

use super::admission::{Kind, Scope, first};
use super::call::Call;
use super::request::{NamedItems, active_table};
use super::respond::Body;
use super::transact_capacity;

/// The error for two actions on one item.
pub(super) fn two_on_one_item() -> ApiError {
    ApiError::validation("Transaction request cannot include multiple operations on one item")
}

/// The actions of a transaction while they are prepared one by one. An action that does not fit its table cancels the
/// transaction, and the error has a reason for each action, in their order.
pub(super) struct Prepared<T> {
    ready: Vec<T>,
    reasons: Vec<CancellationReason>,
}

impl<T> Prepared<T> {
    pub(super) fn new() -> Self {
        Self { ready: Vec::new(), reasons: Vec::new() }
    }

    /// Adds the next action, or the reason why it cancels the transaction.
    pub(super) fn add(&mut self, action: Result<T, ApiError>) {
        self.reasons.push(match action {
            Ok(action) => {
                self.ready.push(action);
                CancellationReason::none()
            }
            Err(error) => CancellationReason::of(error),
        });
    }

    /// The actions, as many as were added.
    ///
    /// # Errors
    /// TransactionCanceledException if there is a reason.
    pub(super) fn finish(self) -> Result<Vec<T>, ApiError> {
        if self.ready.len() < self.reasons.len() {
            return Err(ApiError::transaction_canceled(self.reasons));
        }
        Ok(self.ready)
    }
}

/// The keys of the items of a transaction while they are checked one by one.
pub(super) struct TransactionKeys {
    named: NamedItems,
    keys: Prepared<PrimaryKey>,
}

impl TransactionKeys {
    pub(super) fn new() -> Self {
        Self { named: NamedItems::default(), keys: Prepared::new() }
    }

    /// Adds the key of the next action, or the error about it. `key_or_item` is what the request has.
    ///
    /// # Errors
    /// A ValidationException for a second action on an item, and for a key attribute of the right type that is empty. The
    /// service checks both before the transaction begins; other errors about keys cancel it.
    pub(super) fn add(
        &mut self,
        table: &Table,
        key_or_item: &Item,
        key: Result<PrimaryKey, ApiError>,
    ) -> Result<(), ApiError> {
        if let Ok(key) = &key
            && !self.named.add(table, key)
        {
            return Err(two_on_one_item());
        }
        match key {
            Err(error) if has_empty_key(&table.key_schema, key_or_item) => return Err(error),
            key => self.keys.add(key),
        }
        Ok(())
    }

    /// The keys, as many as were added.
    ///
    /// # Errors
    /// TransactionCanceledException if there was an error about one.
    pub(super) fn finish(self) -> Result<Vec<PrimaryKey>, ApiError> {
        self.keys.finish()
    }
}

fn has_empty_key(schema: &KeySchema, key_or_item: &Item) -> bool {
    schema.attributes().any(|attribute| is_empty(attribute, key_or_item))
}

/// Whether the item has the attribute with the right type and without content.
pub(super) fn is_empty(attribute: &KeyAttribute, item: &Item) -> bool {
    item.get(&attribute.name).is_some_and(|value| match value {
        AttributeValue::S(text) => text.is_empty() && attribute.scalar_type.matches(value),
        AttributeValue::B(bytes) => bytes.is_empty() && attribute.scalar_type.matches(value),
        _ => false,
    })
}

/// Finds the table of each action by the name or ARN that the request has.
///
/// # Errors
/// ResourceNotFoundException, or a 500 when the newest catalog is out of reach.
pub(super) async fn tables(call: &Call<'_>, names: &[&str]) -> Result<Vec<Arc<Table>>, ApiError> {
    let mut tables = Vec::with_capacity(names.len());
    for name in names {
        tables.push(active_table(call, name).await?);
    }
    Ok(tables)
}

/// Admits and executes a transaction that writes.
///
/// # Errors
/// A cancellation, ThrottlingException, or a 500 at the deadline: whether it was executed is then unknown.
pub(super) async fn write(
    call: &Call<'_>,
    transaction: &TransactWrite,
) -> Result<TransactWritten, ApiError> {
    let (mut call, table) = (call.clone(), &first(&transaction.actions)?.write.table);
    let admitted = call.admit(table, Kind::TransactWrite, Scope::Table).await?;
    let transactions = &call.database.transactions;
    let work = pin!(transactions.transact_write_for(call.named(), transaction, call.deadline));
    let written = admitted.run(work).await?;
    call.note_repeated(written.replayed);
    Ok(written)
}

/// Reads items as they were at one moment and answers them in their order, `{}` for a missing one. `write_item` writes an
/// item that was found, with what the request says about it in `shapes`.
///
/// # Errors
/// A cancellation, a ValidationException for too large an answer, or a 500 at the deadline.
pub(super) async fn read<S>(
    call: &Call<'_>,
    keys: &[(Arc<Table>, PrimaryKey)],
    names: &[&str],
    mode: ReturnConsumedCapacity,
    shapes: &[S],
    write_item: fn(&StoredItem, &S, &mut Vec<u8>) -> Result<(), ApiError>,
) -> Result<Bytes, ApiError> {
    let call = &mut call.clone();
    let admitted = call.admit(&first(keys)?.0, Kind::TransactRead, Scope::Table).await?;
    let work = pin!(async {
        // The limit of 4 MB is checked only when all items have been read.
        let deadline = call.deadline_after_reserving(keys.len() * ITEM_SIZE_BYTES_MAX).await?;
        call.database.transactions.transact_get(keys, deadline).await
    });
    let items = admitted.run(work).await?;
    let sizes = || items.iter().map(|item| item.as_ref().map_or(0, |stored| stored.size_bytes));
    TransactGetItemsRequest::check_returned_sizes(sizes())?;
    let total: usize = sizes().sum();
    let mut body = Body::begin(total + total / 4 + 64);
    let out = body.member("Responses");
    out.push(b'[');
    for (at, (item, shape)) in items.iter().zip(shapes).enumerate() {
        if at > 0 {
            out.push(b',');
        }
        match item {
            Some(stored) => write_item(stored, shape, out)?,
            None => out.extend_from_slice(b"{}"),
        }
    }
    out.push(b']');
    let metered = keys
        .iter()
        .zip(&items)
        .map(|((table, _), item)| table.item_rules().metered_stored_bytes(item.as_ref()));
    transact_capacity::read(names, metered).report(call, mode, &mut body);
    Ok(body.end())
}
