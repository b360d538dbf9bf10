//! Planning UpdateTimeToLive. Pure.

use stator_catalog::rows::{TableRow, TtlRow};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, change_of};
use stator_model::error::ApiError;
use stator_model::operations::{
    TimeToLiveDescription, TimeToLiveStatus, UpdateTimeToLiveRequest, UpdateTimeToLiveResponse,
};
use stator_tables::plan::{being_deleted, find};

/// Plans UpdateTimeToLive from the request's JSON `body`.
///
/// # Errors
/// The caller's error.
pub fn plan(body: &[u8], state: &CatalogState, now_millis: u64) -> Result<Change, ApiError> {
    let request = UpdateTimeToLiveRequest::parse(body)?;
    let table = find(state, &request.table_name)?;
    if !table.is_active() {
        return Err(being_deleted(&table.row.name));
    }
    let enabled = table.row.ttl.as_ref().filter(|ttl| ttl.enabled);
    request.check(enabled.map(|ttl| ttl.attribute.as_str()))?;
    let specification = request.specification;
    let mut row = TableRow {
        ttl: Some(TtlRow {
            attribute: specification.attribute_name.clone(),
            enabled: specification.enabled,
            changed_millis: now_millis,
        }),
        ..table.row.clone()
    };
    row.mark_shared_changes(&table.row, now_millis);
    let answer = UpdateTimeToLiveResponse { time_to_live_specification: specification };
    Ok(change_of(&row, answer.to_json()))
}

/// The answer of DescribeTimeToLive.
pub fn describe_time_to_live(table: &Table) -> TimeToLiveDescription {
    let enabled = table.row.ttl.as_ref().filter(|ttl| ttl.enabled);
    TimeToLiveDescription {
        time_to_live_status: match enabled {
            Some(_) => TimeToLiveStatus::Enabled,
            None => TimeToLiveStatus::Disabled,
        },
        attribute_name: enabled.map(|ttl| ttl.attribute.clone()),
    }
}
