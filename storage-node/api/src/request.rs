//! What operations share: finding a table by name or ARN.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::key::PrimaryKey;
use stator_model::operations::Operation;
use stator_table::keys::item_key;
use tokio::time::Instant;

use super::call::{Call, Gate};

/// How long a control-plane read waits for the newest catalog: a little longer than an election takes.
const NEWEST_WITHIN: Duration = Duration::from_secs(4);

/// Finds a table that takes requests, by its name or ARN. When this node does not know the table, it first fetches the
/// newest catalog.
///
/// # Errors
/// ResourceNotFoundException, or a 500 when the newest catalog is out of reach.
pub(super) async fn active_table(call: &Call<'_>, given: &str) -> Result<Arc<Table>, ApiError> {
    let name = call.table_name(given)?;
    let find = || {
        let table = call.database.cluster.catalog().table(name).filter(|table| table.is_active());
        let table = table.ok_or_else(ApiError::not_found)?;
        table.check_serves(Need::Read).map(|()| table)
    };
    if let Ok(table) = find() {
        return Ok(table);
    }
    call.database.cluster.barrier(call.deadline).await?;
    find()
}

/// Brings this node's catalog up to date for a control-plane read. When the meta group has no leader within
/// [`NEWEST_WITHIN`], the operation answers from the catalog that this node has: DescribeTable may lag.
/// What that catalog lacks then gets a 500 ([`super::lag`]).
///
/// # Errors
/// A 500 when this node has never seen a catalog and gets none.
pub(super) async fn newest_catalog(call: &Call<'_>) -> Result<(), ApiError> {
    let soon = call.deadline.min(Instant::now() + NEWEST_WITHIN);
    match call.database.cluster.barrier(soon).await {
        Ok(()) => Ok(()),
        Err(error) if call.database.cluster.catalog().current().version == 0 => Err(error),
        Err(_) => {
            call.lag.inspect(|lag| lag.note());
            Ok(())
        }
    }
}

/// Finds the table of an operation that describes it, by the newest catalog, after the caller was authorised.
///
/// # Errors
/// AccessDeniedException, `not_found` with the table's name, or a 500 when this node has never seen a catalog.
pub(super) async fn described_table<'a>(
    gate: &Gate<'a>,
    operation: Operation,
    given: &str,
    not_found: fn(&str) -> ApiError,
) -> Result<(Call<'a>, Arc<Table>), ApiError> {
    let name = gate.table_name(given)?;
    let call = gate.authorize_table(operation.action(), name)?;
    newest_catalog(&call).await?;
    let table = call.database.cluster.catalog().table(name).ok_or_else(|| not_found(name))?;
    Ok((call, table))
}

/// Sends an operation that changes the settings of a table to the leader of the meta group, after the caller was authorised.
///
/// # Errors
/// AccessDeniedException, or those of the leader.
pub(super) async fn change_table(
    gate: &Gate<'_>,
    operation: Operation,
    given: &str,
    message: ControlOperation,
) -> Result<Bytes, ApiError> {
    let call = gate.authorize_table(operation.action(), gate.table_name(given)?)?;
    call.control(message).await
}

/// The items that a request names, to find one that it names twice.
#[derive(Default)]
pub(super) struct NamedItems(BTreeSet<Vec<u8>>);

impl NamedItems {
    /// Adds an item; `false` if it is there already, under the table's name or its ARN.
    pub(super) fn add(&mut self, table: &Table, key: &PrimaryKey) -> bool {
        self.0.insert(item_key(table.storage_id(), key))
    }

    /// Refuses a batch that names an item twice.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn check_distinct<'a>(
        items: impl IntoIterator<Item = (&'a Table, &'a PrimaryKey)>,
    ) -> Result<(), ApiError> {
        let mut named = Self::default();
        match items.into_iter().all(|(table, key)| named.add(table, key)) {
            true => Ok(()),
            false => Err(duplicate_keys()),
        }
    }
}

/// The error for a batch that names an item twice.
pub(super) fn duplicate_keys() -> ApiError {
    ApiError::validation("Provided list of item keys contains duplicates")
}
