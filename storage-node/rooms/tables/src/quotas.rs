//! Checks the quotas that concern all tables together. Pure.

use stator_catalog::CatalogState;
use stator_catalog::rows::{IndexStatusRow, TableRow, TableStatusRow};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::limits::Quotas;

/// Refuses one more table than the quota allows.
pub(crate) fn check_table_count(
    Quotas { tables, .. }: Quotas,
    state: &CatalogState,
) -> Result<(), ApiError> {
    if state.tables.len() < tables {
        return Ok(());
    }
    let text =
        format!("Subscriber limit exceeded: There is a limit of {tables} tables per subscriber");
    Err(ApiError::new(ErrorCode::LimitExceededException, text))
}

/// Refuses the new `row` of a table if it raises the provisioned units of the account above its quota.
pub(crate) fn check_account(
    quotas: Quotas,
    state: &CatalogState,
    row: &TableRow,
    region: &str,
) -> Result<(), ApiError> {
    let Some(limit) = quotas.account_units.map(i64::unsigned_abs) else { return Ok(()) };
    for (kind, is_read) in [("Read", true), ("Write", false)] {
        let reserved: u64 =
            state.tables.values().map(|table| provisioned(&table.row, is_read)).sum();
        let before =
            state.tables.get(row.name.as_str()).map_or(0, |table| provisioned(&table.row, is_read));
        let requested = provisioned(row, is_read).saturating_sub(before);
        if requested > 0 && reserved + requested > limit {
            let text = format!(
                "This request would have caused the {kind}CapacityUnits limit to be exceeded for the account in {region}. \
                 Current {kind}CapacityUnits reserved by the account: {reserved}. Limit: {limit}. Requested: {requested}. \
                 Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."
            );
            return Err(ApiError::new(ErrorCode::LimitExceededException, text));
        }
    }
    Ok(())
}

/// Returns the provisioned read or write units of a table with its indexes. What is being deleted does not count.
fn provisioned(row: &TableRow, is_read: bool) -> u64 {
    if row.status == TableStatusRow::Deleting {
        return 0;
    }
    let indexes =
        row.global_indexes.iter().filter(|index| index.status != IndexStatusRow::Deleting);
    let units = indexes.map(|index| (index.billing.read_units, index.billing.write_units));
    let units = units.chain([(row.billing.read_units, row.billing.write_units)]);
    units.map(|(read, write)| if is_read { read } else { write }).sum()
}
