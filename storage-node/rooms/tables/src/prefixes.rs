//! Confines a team to the quotas of its table prefix, and to the settings that name nothing of another team (ADR 0077). Pure.
//!
//! These checks follow the plan of their operation. So an application that creates its table at each start gets
//! ResourceInUseException, also when its quota is used up.

use bytes::Bytes;
use stator_catalog::CatalogState;
use stator_catalog::rows::Row as _;
use stator_catalog::rows::prefixes::{PREFIXES_KEY, PrefixRow, PrefixesRow};
use stator_core::change::Change;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{CreateTableRequest, UpdateTableRequest};
use stator_model::table::{
    BillingMode, OnDemandThroughput, ProvisionedThroughput, TableSettings, table_name_of,
};

use super::describe::chosen_settings;

/// Read units and write units.
type Units = [u64; 2];

/// Plans the replacement of all prefixes by the row in `body`.
///
/// # Errors
/// A 500 if the row cannot be read.
pub fn plan(body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
    let row = PrefixesRow::decode(body).map_err(|error| ApiError::internal(error.to_string()))?;
    let write = (Bytes::from_static(PREFIXES_KEY), Some(row.encode()));
    Ok(Change::of_rows(Vec::from_iter((row != *state.prefixes).then_some(write)), Vec::new()))
}

/// Checks the CreateTable in `body`.
///
/// # Errors
/// The caller's error.
pub fn check_create(body: &[u8], state: &CatalogState) -> Result<(), ApiError> {
    let settings = CreateTableRequest::parse(body)?.settings;
    let Some(row) = state.prefixes.of(&settings.table_name) else { return Ok(()) };
    let count = state.tables_with(&row.prefix).count() as u64;
    if let Some(max) = row.max_tables.filter(|max| count >= *max) {
        let prefix = &row.prefix;
        return Err(exceeded(format!(
            "There are {count} tables with the prefix {prefix}, and their quota is {max}"
        )));
    }
    check_settings(None, &settings)?;
    check_capacity(row, None, &settings, state)
}

/// Checks the UpdateTable in `body`. It refuses only increases, so a team above a lowered quota can still reduce its capacity.
///
/// # Errors
/// The caller's error.
pub fn check_update(body: &[u8], state: &CatalogState) -> Result<(), ApiError> {
    let request = UpdateTableRequest::parse(body)?;
    let name = table_name_of(&request.table_name);
    let (Some(row), Some(table)) = (state.prefixes.of(name), state.tables.get(name)) else {
        return Ok(());
    };
    let before = chosen_settings(table);
    let settings = request.apply(&before)?;
    check_settings(Some(&before), &settings)?;
    check_capacity(row, Some(&before), &settings, state)
}

/// Refuses a setting that could name another team's key, or that takes resources which no quota counts.
fn check_settings(before: Option<&TableSettings>, after: &TableSettings) -> Result<(), ApiError> {
    let key = |it: &TableSettings| it.sse_specification.as_ref()?.kms_master_key_id.clone();
    let warm = |it: &TableSettings| {
        let indexes = it.global_secondary_indexes.iter();
        let of_indexes = indexes.map(|index| (index.index_name.clone(), index.warm_throughput));
        let all = of_indexes.chain([(String::new(), it.warm_throughput)]);
        Vec::from_iter(all.filter(|(_, units)| units.is_some()))
    };
    let warm_before = before.map(warm).unwrap_or_default();
    let member = if key(after).is_some() && key(after) != before.and_then(key) {
        "KMSMasterKeyId"
    } else if warm(after).iter().any(|units| !warm_before.contains(units)) {
        "WarmThroughput"
    } else {
        return Ok(());
    };
    Err(only_for_administrators(member))
}

/// Returns the error for a `member` of a request that a team may not set.
pub fn only_for_administrators(member: &str) -> ApiError {
    let message = format!("Only an administrator may set {member} of a table with this prefix");
    ApiError::new(ErrorCode::AccessDeniedException, message)
}

fn check_capacity(
    row: &PrefixRow,
    before: Option<&TableSettings>,
    after: &TableSettings,
    state: &CatalogState,
) -> Result<(), ApiError> {
    let Some(max) = row.max_capacity_units else { return Ok(()) };
    let (prefix, held) = (&row.prefix, before.map(units).unwrap_or_default());
    if units(after).iter().filter(|part| part.is_none()).count()
        > held.iter().filter(|part| part.is_none()).count()
    {
        return Err(ApiError::validation(format!(
            "The tables with the prefix {prefix} have a quota of capacity. Each table and global index needs \
             ProvisionedThroughput, or both maxima of OnDemandThroughput"
        )));
    }
    let others = state.tables_with(prefix).filter(|table| table.row.name != after.table_name);
    let others = others.flat_map(|table| units(&chosen_settings(table)));
    let (held, wanted, total) = (sum(held), sum(units(after)), sum(others.chain(units(after))));
    if held.into_iter().zip(wanted).zip(total).any(|((held, it), total)| it > held && total > max) {
        let [read, write] = total;
        return Err(exceeded(format!(
            "The tables with the prefix {prefix} would have {read} read and {write} write units, and their quota is {max} of each"
        )));
    }
    Ok(())
}

/// Returns the units of a table and of each global index. `None` stands for one without a bound for both reads and writes.
fn units(settings: &TableSettings) -> Vec<Option<Units>> {
    let bound = |provisioned: Option<ProvisionedThroughput>, limits: Option<OnDemandThroughput>| {
        let both = match settings.billing_mode {
            BillingMode::Provisioned => {
                [provisioned?.read_capacity_units, provisioned?.write_capacity_units]
            }
            BillingMode::PayPerRequest => {
                [limits?.max_read_request_units?, limits?.max_write_request_units?]
            }
        };
        both.iter().all(|units| *units > 0).then(|| both.map(i64::unsigned_abs))
    };
    let indexes = settings.global_secondary_indexes.iter();
    let indexes = indexes.map(|it| bound(it.provisioned_throughput, it.on_demand_throughput));
    indexes.chain([bound(settings.provisioned_throughput, settings.on_demand_throughput)]).collect()
}

/// What has no bound counts as nothing. Only an administrator can have created it.
fn sum(parts: impl IntoIterator<Item = Option<Units>>) -> Units {
    let add = |[read, write]: Units, [more_read, more_write]: Units| {
        [read.saturating_add(more_read), write.saturating_add(more_write)]
    };
    parts.into_iter().flatten().fold([0, 0], add)
}

fn exceeded(message: String) -> ApiError {
    ApiError::new(ErrorCode::LimitExceededException, message)
}
