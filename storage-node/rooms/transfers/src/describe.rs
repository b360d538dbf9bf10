//! Finding exports, imports and bulk puts by their ARNs, and converting their rows to the API's descriptions.

use stator_backups::describe::table_uuid;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    ClusterRow, TransferKind, TransferRow, TransferStateRow, TransferWorkRow, WrittenBytesRow,
};
use stator_catalog::table::table_arn;
use stator_exchange::export::{ExportKeys, ExportType};
use stator_model::error::ApiError;
use stator_model::operations::{
    BulkOperationArn, BulkOperationBytes, BulkOperationDescription, BulkOperationStatus,
    BulkOperationUsage, BulkOperationVectorBytes, ExportDescription, ExportPeriod, ExportStatus,
    ExportTableToPointInTimeRequest, ImportStatus, ImportTableDescription, ImportTableRequest,
    JobId, StartBulkPutItemsRequest, TableJob,
};
use stator_tables::describe::seconds;

/// The export, import or bulk put with this ARN.
pub(crate) fn transfer_by_arn<'a>(
    state: &'a CatalogState,
    kind: TransferKind,
    arn: &str,
) -> Option<&'a TransferRow> {
    let id = match kind {
        TransferKind::Export => TableJob::Export.parse(arn)?.1,
        TransferKind::Import => TableJob::Import.parse(arn)?.1,
        TransferKind::BulkPut => BulkOperationArn::parse(arn)?.id,
    };
    let row = state.transfers.get(&id.into())?;
    let is_it = row.kind() == kind && arn_of_transfer(row, state.cluster.as_deref()?) == arn;
    is_it.then_some(&**row)
}

pub(crate) fn arn_of_transfer(transfer: &TransferRow, cluster: &ClusterRow) -> String {
    let (region, account_id) = (&*cluster.region, &*cluster.account_id);
    let id = JobId::from(transfer.id);
    let of_table =
        |job: TableJob| job.arn(&table_arn(region, account_id, &transfer.table_name), id);
    match transfer.kind() {
        TransferKind::Export => of_table(TableJob::Export),
        TransferKind::Import => of_table(TableJob::Import),
        TransferKind::BulkPut => BulkOperationArn { region, account_id, id }.to_string(),
    }
}

/// When it ended, in seconds since 1970, and the code and text of its failure.
fn end_of(transfer: &TransferRow) -> (Option<f64>, Option<&(String, String)>) {
    match &transfer.state {
        TransferStateRow::Ended { at_millis, failure, .. } => {
            (Some(seconds(*at_millis)), failure.as_ref())
        }
        _ => (None, None),
    }
}

/// Describes the row as an export.
///
/// # Errors
/// This release does not understand the request.
pub(crate) fn export_description(
    transfer: &TransferRow,
    cluster: &ClusterRow,
) -> Result<ExportDescription, ApiError> {
    let request = ExportTableToPointInTimeRequest::parse(transfer.request.as_bytes())?;
    let view = request.incremental_export_specification.unwrap_or_default().export_view_type;
    let period = match transfer.work {
        TransferWorkRow::Export { from: Some(from), to } => {
            ExportPeriod::Changes { from, to, view: view.unwrap_or_default() }
        }
        TransferWorkRow::Export { from: None, to } => ExportPeriod::At(to),
        _ => return Err(ApiError::internal("the job is not an export")),
    };
    let mut description = ExportDescription::begin(
        &request,
        period,
        arn_of_transfer(transfer, cluster),
        table_uuid(transfer.table_id),
        seconds(transfer.id.millis),
    );
    let (end_time, failure) = end_of(transfer);
    description.end_time = end_time;
    description.export_status = match (end_time, failure) {
        (None, _) => ExportStatus::InProgress,
        (Some(_), None) => ExportStatus::Completed,
        (Some(_), Some(_)) => ExportStatus::Failed,
    };
    if description.export_status == ExportStatus::Completed {
        description.export_manifest = Some(export_keys(transfer, &request).manifest_summary());
        description.item_count = Some(transfer.seen.items);
        description.billed_size_bytes = Some(transfer.seen.bytes);
    }
    (description.failure_code, description.failure_message) = failure.cloned().unzip();
    Ok(description)
}

/// Returns the object keys of an export's files.
pub(crate) fn export_keys(
    transfer: &TransferRow,
    request: &ExportTableToPointInTimeRequest,
) -> ExportKeys {
    let is_incremental = matches!(transfer.work, TransferWorkRow::Export { from: Some(_), .. });
    let kind = if is_incremental { ExportType::Incremental } else { ExportType::Full };
    // Trim slashes, because the store allows no empty path segment.
    let prefix = request.s3_prefix.as_deref().map(|prefix| prefix.trim_matches('/'));
    ExportKeys::new(prefix, &JobId::from(transfer.id).to_string(), kind)
}

/// Describes the row as an import.
///
/// # Errors
/// This release does not understand the request.
pub(crate) fn import_description(
    transfer: &TransferRow,
    cluster: &ClusterRow,
) -> Result<ImportTableDescription, ApiError> {
    let request = ImportTableRequest::parse(transfer.request.as_bytes())?;
    let mut description = ImportTableDescription::begin(
        &request,
        arn_of_transfer(transfer, cluster),
        table_arn(&cluster.region, &cluster.account_id, &transfer.table_name),
        table_uuid(transfer.table_id),
        seconds(transfer.id.millis),
    );
    let (end_time, failure) = end_of(transfer);
    description.end_time = end_time;
    description.import_status = match (end_time, failure) {
        (None, _) => ImportStatus::InProgress,
        (Some(_), None) => ImportStatus::Completed,
        (Some(_), Some(_)) => ImportStatus::Failed,
    };
    description.processed_size_bytes = Some(transfer.seen.bytes);
    description.processed_item_count = transfer.seen.items;
    description.imported_item_count = transfer.seen.items.saturating_sub(transfer.seen.failed);
    description.error_count = transfer.seen.failed;
    (description.failure_code, description.failure_message) = failure.cloned().unzip();
    Ok(description)
}

/// Describes the row as a bulk put.
///
/// # Errors
/// This release does not understand the request.
pub(crate) fn bulk_put_description(
    transfer: &TransferRow,
    cluster: &ClusterRow,
) -> Result<BulkOperationDescription, ApiError> {
    let request = StartBulkPutItemsRequest::parse(transfer.request.as_bytes())?;
    let TransferWorkRow::BulkPut { input_bytes, written, .. } = &transfer.work else {
        return Err(ApiError::internal("the job is not a bulk put"));
    };
    let mut description = BulkOperationDescription::begin(
        &request,
        arn_of_transfer(transfer, cluster),
        table_uuid(transfer.table_id),
        seconds(transfer.id.millis),
    );
    let (end_time, failure) = end_of(transfer);
    description.end_time = end_time;
    description.bulk_operation_status = match &transfer.state {
        TransferStateRow::Running => BulkOperationStatus::InProgress,
        TransferStateRow::Cancelling => BulkOperationStatus::Cancelling,
        TransferStateRow::Ended { was_cancelled: true, .. } => BulkOperationStatus::Cancelled,
        TransferStateRow::Ended { failure: Some(_), .. } => BulkOperationStatus::Failed,
        _ if transfer.seen.failed > 0 => BulkOperationStatus::CompletedWithErrors,
        _ => BulkOperationStatus::Completed,
    };
    description.processed_item_count = transfer.seen.items;
    description.processed_input_bytes = transfer.seen.bytes;
    description.total_input_bytes = *input_bytes;
    description.failed_item_count = transfer.seen.failed;
    if *written != WrittenBytesRow::default() {
        description.bulk_operation_usage = vec![usage(&request.table_name, written)];
    }
    (description.failure_code, description.failure_message) = failure.cloned().unzip();
    Ok(description)
}

fn usage(table_name: &str, written: &WrittenBytesRow) -> BulkOperationUsage {
    let WrittenBytesRow { table, local_indexes, global_indexes } = written;
    let (mut global_indexes, mut vector_indexes) =
        (global_indexes.clone(), std::collections::BTreeMap::new());
    global_indexes.retain(|name, bytes| {
        let Some(name) = name.strip_prefix(WrittenBytesRow::VECTOR_PREFIX) else { return true };
        vector_indexes
            .insert(name.to_owned(), BulkOperationVectorBytes { bulk_put_vector_bytes: *bytes });
        false
    });
    let of_indexes = |indexes: &std::collections::BTreeMap<String, u64>| {
        let indexes = indexes.iter();
        let bytes = |bytes: &u64| BulkOperationBytes { bulk_put_bytes: *bytes };
        indexes.map(|(name, written)| (name.clone(), bytes(written))).collect()
    };
    let all = local_indexes.values().chain(global_indexes.values());
    BulkOperationUsage {
        table_name: table_name.to_owned(),
        bulk_put_bytes: table + all.sum::<u64>(),
        table: BulkOperationBytes { bulk_put_bytes: *table },
        local_secondary_indexes: of_indexes(local_indexes),
        global_secondary_indexes: of_indexes(&global_indexes),
        vector_indexes,
    }
}
