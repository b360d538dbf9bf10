//! Planning exports, imports and bulk puts. Pure.
//!
//! A plan only records the desired state in the catalog. The jobs of [`Transfers`](crate::Transfers) do the work.

use serde::{Deserialize, Serialize};
use stator_backups::backup::plan::check_backups;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    BackupIdRow, ClusterRow, CountersRow, IndexStatusRow, Row as _, TableId, TableStatusRow,
    TransferKind, TransferRow, TransferStateRow, TransferWorkRow, WrittenBytesRow, table_key,
    transfer_key,
};
use stator_core::change::Change;
use stator_formats::message::decode;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    CancelBulkOperationResponse, CreateTableRequest, ExportTableToPointInTimeRequest,
    ExportTableToPointInTimeResponse, ImportTableRequest, ImportTableResponse,
    StartBulkPutItemsRequest, StartBulkPutItemsResponse, backup_table_not_found, job_errors,
};
use stator_model::table::table_name_of;
use stator_tables::plan::{Planner, find};

use crate::describe::{
    bulk_put_description, export_description, import_description, transfer_by_arn,
};

/// How long a `ClientToken` keeps a request idempotent (docs/internals/dynamodb.md, "Exports" and "Imports and bulk puts").
const TOKEN_MILLIS: u64 = 8 * 60 * 60 * 1_000;
/// The most running or queued transfers of each kind. DynamoDB has a different limit for each kind.
const RUNNING_MAX: usize = 50;

/// A request to the leader of the meta group: the body of `ControlOperation::Transfer`. Nodes send it since format level 2.
/// Requests are JSON, as clients send them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum TransferOrder {
    /// The times are those of [`TransferWorkRow::Export`].
    Export {
        request: String,
        from: Option<f64>,
        to: f64,
    },
    Import {
        request: String,
    },
    BulkPut {
        request: String,
    },
    CancelBulkPut {
        arn: String,
    },
}

/// Plans an export, an import, a bulk put or its cancellation, for the order in `body`.
pub fn plan_transfer(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    let order = decode(body).map_err(|problem| {
        ApiError::internal(format!("an export or import cannot be read: {problem}"))
    })?;
    match order {
        TransferOrder::Export { request, from, to } => {
            let work = TransferWorkRow::Export { from, to };
            plan_export(planner, request, work, state, cluster)
        }
        TransferOrder::Import { request } => {
            plan_import(planner, request, state, cluster, counters)
        }
        TransferOrder::BulkPut { request } => plan_bulk_put(planner, request, state, cluster),
        TransferOrder::CancelBulkPut { arn } => cancel(&arn, state, cluster),
    }
}

/// Returns the catalog change that begins an export. A repeated request changes nothing, and gets the existing export.
fn plan_export(
    planner: Planner<'_>,
    request: String,
    work: TransferWorkRow,
    state: &CatalogState,
    cluster: &ClusterRow,
) -> Result<Change, ApiError> {
    let parsed = ExportTableToPointInTimeRequest::parse(request.as_bytes())?;
    let answer = |row: &TransferRow| -> Result<Vec<u8>, ApiError> {
        let export_description = export_description(row, cluster)?;
        Ok(ExportTableToPointInTimeResponse { export_description }.to_json())
    };
    let given = Given { kind: TransferKind::Export, token: parsed.client_token, request };
    if let Some(row) =
        repeated_transfer(state, &given, planner.now_millis, job_errors::export_conflict)?
    {
        return Ok(unchanged(answer(row)?));
    }
    let table = state.tables.get(table_name_of(&parsed.table_arn));
    let table = table.filter(|table| table.is_active());
    let table = table.ok_or_else(|| backup_table_not_found(&parsed.table_arn))?;
    state.check_accessible(table.storage_id())?;
    check_transfer(planner, "exports", TransferKind::Export, state)?;
    let row = new_transfer(planner, given, work, (&table.row.name, table.row.table_id), state);
    Ok(Change::of_rows(vec![(transfer_key(row.id), Some(row.encode()))], answer(&row)?))
}

/// Plans an import and its new table. The table exists at once, and becomes active when the import has loaded it.
fn plan_import(
    planner: Planner<'_>,
    request: String,
    state: &CatalogState,
    cluster: &ClusterRow,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    let parsed = ImportTableRequest::parse(request.as_bytes())?;
    let answer = |row: &TransferRow| -> Result<Vec<u8>, ApiError> {
        let import_table_description = import_description(row, cluster)?;
        Ok(ImportTableResponse { import_table_description }.to_json())
    };
    let given = Given { kind: TransferKind::Import, token: parsed.client_token, request };
    if let Some(row) =
        repeated_transfer(state, &given, planner.now_millis, job_errors::import_conflict)?
    {
        return Ok(unchanged(answer(row)?));
    }
    let name = parsed.settings.table_name.as_str();
    if state.tables.contains_key(name) {
        return Err(job_errors::imported_table_exists(name));
    }
    check_transfer(planner, "imports", TransferKind::Import, state)?;
    let create = CreateTableRequest {
        settings: parsed.settings,
        names_class: false,
        tags: Vec::new(),
        resource_policy: None,
    };
    let mut table = planner.new_table(create, state, cluster, counters)?;
    planner.spread(&mut table, state, counters);
    let of_table = (table.name.as_str(), table.table_id);
    let row = new_transfer(planner, given, TransferWorkRow::Import, of_table, state);
    table.status = TableStatusRow::Creating;
    table.extras.loading = Some(row.job());
    for index in &mut table.global_indexes {
        index.status = IndexStatusRow::Creating;
    }
    let writes = vec![
        (table_key(&table.name), Some(table.encode())),
        (transfer_key(row.id), Some(row.encode())),
    ];
    Ok(Change::of_rows(writes, answer(&row)?))
}

/// Returns the catalog change that begins a bulk put. A repeated request changes nothing, and gets the existing bulk put.
fn plan_bulk_put(
    planner: Planner<'_>,
    request: String,
    state: &CatalogState,
    cluster: &ClusterRow,
) -> Result<Change, ApiError> {
    let parsed = StartBulkPutItemsRequest::parse(request.as_bytes())?;
    let answer = |row: &TransferRow| -> Result<Vec<u8>, ApiError> {
        let bulk_operation_description = bulk_put_description(row, cluster)?;
        Ok(StartBulkPutItemsResponse { bulk_operation_description }.to_json())
    };
    let given = Given { kind: TransferKind::BulkPut, token: parsed.client_token, request };
    if let Some(row) =
        repeated_transfer(state, &given, planner.now_millis, job_errors::bulk_put_mismatch)?
    {
        return Ok(unchanged(answer(row)?));
    }
    let table = find(state, &parsed.table_name)?;
    if !table.is_active() {
        return Err(ApiError::table_not_found(&table.row.name));
    }
    state.check_accessible(table.storage_id())?;
    check_transfer(planner, "bulk puts", TransferKind::BulkPut, state)?;
    let work = TransferWorkRow::BulkPut {
        input_bytes: None,
        written: WrittenBytesRow::default(),
        reports: 0,
    };
    let row = new_transfer(planner, given, work, (&table.row.name, table.row.table_id), state);
    Ok(Change::of_rows(vec![(transfer_key(row.id), Some(row.encode()))], answer(&row)?))
}

/// Refuses a transfer that cannot begin now.
fn check_transfer(
    planner: Planner<'_>,
    what: &str,
    kind: TransferKind,
    state: &CatalogState,
) -> Result<(), ApiError> {
    check_backups(planner, what, state)?;
    let running = state.transfers.values().filter(|row| row.kind() == kind && !row.has_ended());
    if running.count() < RUNNING_MAX {
        return Ok(());
    }
    let message =
        format!("Subscriber limit exceeded: There is a limit of {RUNNING_MAX} concurrent {what}");
    Err(ApiError::new(ErrorCode::LimitExceededException, message))
}

/// Returns the row of a running transfer, with an id that no other transfer in `state` has.
fn new_transfer(
    planner: Planner<'_>,
    given: Given,
    work: TransferWorkRow,
    (table_name, table_id): (&str, TableId),
    state: &CatalogState,
) -> TransferRow {
    // Reuse the planner's random table id as the source of randomness.
    let random = u32::try_from(planner.table_id >> 96).unwrap_or(1).max(1);
    let mut id = BackupIdRow { millis: planner.now_millis, random };
    while state.transfers.contains_key(&id) {
        id.random = id.random.wrapping_add(1).max(1);
    }
    TransferRow {
        id,
        table_name: table_name.to_owned(),
        table_id,
        request: given.request,
        token: given.token,
        work,
        state: TransferStateRow::Running,
        done: Default::default(),
        seen: Default::default(),
    }
}

/// The fields by which a repeated request is recognized.
struct Given {
    kind: TransferKind,
    token: Option<String>,
    request: String,
}

/// The export that a request with the same token has begun.
///
/// # Errors
/// ExportConflictException, if the token was used with a different request.
pub(crate) fn repeated_export<'a>(
    state: &'a CatalogState,
    request: &ExportTableToPointInTimeRequest,
    now_millis: u64,
) -> Result<Option<&'a TransferRow>, ApiError> {
    let given = Given {
        kind: TransferKind::Export,
        token: request.client_token.clone(),
        request: json_text(&request.to_json()),
    };
    repeated_transfer(state, &given, now_millis, job_errors::export_conflict)
}

/// Returns the transfer that an earlier request with the same token has started.
///
/// # Errors
/// `conflict`, if the token was used with a different request.
fn repeated_transfer<'a>(
    state: &'a CatalogState,
    given: &Given,
    now_millis: u64,
    conflict: fn() -> ApiError,
) -> Result<Option<&'a TransferRow>, ApiError> {
    let is_same = |row: &&TransferRow| {
        row.kind() == given.kind
            && given.token.is_some()
            && row.token == given.token
            && row.id.millis.saturating_add(TOKEN_MILLIS) > now_millis
    };
    match state.transfers.values().map(|row| &**row).find(is_same) {
        Some(row) if row.request != given.request => Err(conflict()),
        found => Ok(found),
    }
}

/// Converts a request's JSON to the string that an order carries.
pub(crate) fn json_text(request: &[u8]) -> String {
    String::from_utf8_lossy(request).into_owned()
}

fn unchanged(answer: Vec<u8>) -> Change {
    Change { answer: answer.into(), ..Change::default() }
}

/// Plans the cancellation of a bulk put. A finished one is left unchanged.
fn cancel(arn: &str, state: &CatalogState, cluster: &ClusterRow) -> Result<Change, ApiError> {
    let held =
        transfer_by_arn(state, TransferKind::BulkPut, arn).ok_or_else(ApiError::not_found)?;
    let mut row = held.clone();
    if row.state == TransferStateRow::Running {
        row.state = TransferStateRow::Cancelling;
    }
    let description = bulk_put_description(&row, cluster)?;
    let answer = CancelBulkOperationResponse {
        bulk_operation_arn: description.bulk_operation_arn,
        bulk_operation_status: description.bulk_operation_status,
    }
    .to_json();
    if row == *held {
        return Ok(unchanged(answer));
    }
    Ok(Change::of_rows(vec![(transfer_key(row.id), Some(row.encode()))], answer))
}

/// Plans the change that ends an import. `row` already has its final state. The table becomes active, or is deleted.
pub(crate) fn ended_import(state: &CatalogState, row: &TransferRow, keeps_table: bool) -> Change {
    let mut writes = vec![(transfer_key(row.id), Some(row.encode()))];
    let table = state.tables.get(row.table_name.as_str());
    if let Some(table) = table.filter(|table| table.row.extras.loading == Some(row.job())) {
        let mut table = table.row.clone();
        if keeps_table {
            table.is_loaded_by(row.job());
        } else {
            table.status = TableStatusRow::Deleting;
        }
        writes.push((table_key(&table.name), Some(table.encode())));
    }
    Change::of_rows(writes, Vec::new())
}

#[cfg(test)]
mod tests;
