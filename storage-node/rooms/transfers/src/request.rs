//! Turns export, import and bulk put requests into orders for the leader of the meta group.

use bytes::Bytes;
use stator_backups::window::cut_at;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{ClusterRow, TransferKind, TransferRow};
use stator_formats::message::encode;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::operations::{
    BulkOperationDescription, BulkOperationSummary, ExportDescription, ExportPeriod, ExportSummary,
    ExportTableToPointInTimeRequest, ExportTableToPointInTimeResponse, IMPORT_FAILED_ITEMS,
    ImportSummary, ImportTableDescription, ImportTableRequest, ListBulkOperationsRequest,
    ListBulkOperationsResponse, ListExportsRequest, ListExportsResponse, ListImportsRequest,
    ListImportsResponse, StartBulkPutItemsRequest, backup_table_not_found, job_errors,
};
use stator_model::table::table_name_of;
use stator_tables::describe::seconds;
use tokio::time::Instant;

use super::faults;
use super::plan::{TransferOrder, json_text};
use crate::Transfers;
use crate::describe::{
    bulk_put_description, export_description, import_description, transfer_by_arn,
};
use crate::plan::repeated_export;

impl Transfers {
    /// Begins an export. Returns the answer of ExportTableToPointInTime.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn export_table(
        &self,
        request: &ExportTableToPointInTimeRequest,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        self.cluster.barrier(deadline).await?;
        let (state, now) = (self.cluster.catalog.current(), self.cluster.now_millis());
        // Check for a repeated request first, because the recovery window may have moved since the original.
        if let Some(row) = repeated_export(&state, request, now)?
            && let Some(cluster) = &state.cluster
        {
            let export_description = export_description(row, cluster)?;
            return Ok(ExportTableToPointInTimeResponse { export_description }.to_json().into());
        }
        let name = table_name_of(&request.table_arn);
        let table = self.cluster.catalog.table(name).filter(|table| table.is_active());
        let table = table.ok_or_else(|| backup_table_not_found(&request.table_arn))?;
        let incremental = request.incremental_export_specification.unwrap_or_default();
        let recovery = match incremental.export_from_time.or(request.export_time) {
            Some(time) => self.backups.window_at(&table, Some(time)).await?,
            None => self.backups.continuous_backups(&table).await.recovery,
        };
        let newest_millis = self.backups.newest_millis(&table).await;
        if let Some(to) = incremental.export_to_time.filter(|_| recovery.is_some()) {
            self.backups.refuse_blurred(cut_at(to).millis(), newest_millis).await?;
        }
        let now = seconds(newest_millis);
        let recovery = recovery.map(|mut recovery| {
            // Without a window, only the current time can be exported. The export then waits for the first copy.
            recovery.earliest.get_or_insert(now);
            recovery
        });
        let period = request.period(seconds(table.row.created_millis), recovery, now)?;
        if let Some(filter) = &request.filter_specification {
            filter.resolve(&table.key_schema)?;
        }
        let (prefix, encryption) = (request.s3_prefix.as_deref(), request.s3_sse_algorithm);
        self.check_place(&request.s3_bucket, prefix, encryption)?;
        let (from, to) = match period {
            ExportPeriod::At(time) => (None, time),
            ExportPeriod::Changes { from, to, .. } => (Some(from), to),
        };
        let order = TransferOrder::Export { request: json_text(&request.to_json()), from, to };
        self.order_transfer(&order, deadline).await
    }

    /// Begins an import. Returns the answer of ImportTable.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn import_table(
        &self,
        request: &ImportTableRequest,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let source = &request.s3_bucket_source;
        self.check_place(&source.s3_bucket, source.s3_key_prefix.as_deref(), None)?;
        let order = TransferOrder::Import { request: json_text(&request.to_json()) };
        self.order_transfer(&order, deadline).await
    }

    /// Begins a bulk put. Returns the answer of StartBulkPutItems.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn start_bulk_put(
        &self,
        request: &StartBulkPutItemsRequest,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        let (input, output) = (&request.input_s3_configuration, &request.output_s3_configuration);
        self.check_place(&input.s3_bucket, input.s3_key_prefix.as_deref(), None)?;
        if let Some(bucket) = &output.s3_bucket {
            self.check_place(bucket, output.s3_key_prefix.as_deref(), output.s3_sse_algorithm)?;
        }
        let order = TransferOrder::BulkPut { request: json_text(&request.to_json()) };
        self.order_transfer(&order, deadline).await
    }

    /// Requests the cancellation of a bulk put. Returns the answer of CancelBulkOperation.
    ///
    /// # Errors
    /// The API error to return to the client.
    #[boxed]
    pub async fn cancel_bulk_put(&self, arn: String, deadline: Instant) -> Result<Bytes, ApiError> {
        self.order_transfer(&TransferOrder::CancelBulkPut { arn }, deadline).await
    }

    async fn order_transfer(
        &self,
        order: &TransferOrder,
        deadline: Instant,
    ) -> Result<Bytes, ApiError> {
        self.cluster.control(ControlOperation::Transfer, encode(order), deadline).await
    }

    /// Answers DescribeExport from this node's catalog.
    ///
    /// # Errors
    /// ExportNotFoundException.
    pub fn describe_export(&self, arn: &str) -> Result<ExportDescription, ApiError> {
        self.describe_transfer(TransferKind::Export, arn, export_description)
            .unwrap_or_else(|| Err(job_errors::export_not_found(arn)))
    }

    /// Answers DescribeImport from this node's catalog.
    ///
    /// # Errors
    /// ImportNotFoundException.
    pub fn describe_import(&self, arn: &str) -> Result<ImportTableDescription, ApiError> {
        let described = self.describe_transfer(TransferKind::Import, arn, |row, cluster| {
            let mut import = import_description(row, cluster)?;
            // DynamoDB lists bad rows in a CloudWatch log group. Stator lists them in the backup store.
            import.cloud_watch_log_group_arn = (import.error_count > 0)
                .then(|| self.archive.store().ok())
                .flatten()
                .map(|store| format!("{store}/{}", faults::folder(row.id)));
            if import.failure_message.as_deref() == Some(IMPORT_FAILED_ITEMS.1) {
                let list = import.cloud_watch_log_group_arn.as_deref().unwrap_or("the backup store");
                import.failure_message = Some(format!(
                    "Some of the items failed validation checks and were not imported. They are listed in {list}"
                ));
            }
            Ok(import)
        });
        described.unwrap_or_else(|| Err(job_errors::import_not_found(arn)))
    }

    /// Answers DescribeBulkOperation from this node's catalog.
    ///
    /// # Errors
    /// ResourceNotFoundException.
    pub fn describe_bulk_put(&self, arn: &str) -> Result<BulkOperationDescription, ApiError> {
        self.describe_transfer(TransferKind::BulkPut, arn, bulk_put_description)
            .unwrap_or_else(|| Err(ApiError::not_found()))
    }

    /// Applies `describe` to the transfer of `kind` with this ARN, or returns `None` if the catalog has no such transfer.
    fn describe_transfer<T>(
        &self,
        kind: TransferKind,
        arn: &str,
        describe: impl FnOnce(&TransferRow, &ClusterRow) -> Result<T, ApiError>,
    ) -> Option<Result<T, ApiError>> {
        let state = self.cluster.catalog.current();
        Some(describe(transfer_by_arn(&state, kind, arn)?, state.cluster.as_deref()?))
    }

    /// Answers ListExports from this node's catalog.
    ///
    /// # Errors
    /// A ValidationException if the pagination token belongs to another listing.
    pub fn list_exports(
        &self,
        request: &ListExportsRequest,
    ) -> Result<ListExportsResponse, ApiError> {
        let table = request.table_arn.as_deref();
        request.page(self.summaries(TransferKind::Export, table, |row, cluster| {
            Ok(ExportSummary::from(&export_description(row, cluster)?))
        }))
    }

    /// Answers ListImports from this node's catalog.
    ///
    /// # Errors
    /// A ValidationException if the pagination token belongs to another listing.
    pub fn list_imports(
        &self,
        request: &ListImportsRequest,
    ) -> Result<ListImportsResponse, ApiError> {
        let table = request.table_arn.as_deref();
        request.page(self.summaries(TransferKind::Import, table, |row, cluster| {
            Ok(ImportSummary::from(&import_description(row, cluster)?))
        }))
    }

    /// Answers ListBulkOperations from this node's catalog.
    ///
    /// # Errors
    /// A ValidationException if the pagination token belongs to another listing.
    pub fn list_bulk_puts(
        &self,
        request: &ListBulkOperationsRequest,
    ) -> Result<ListBulkOperationsResponse, ApiError> {
        request.page(self.summaries(TransferKind::BulkPut, None, |row, cluster| {
            Ok(BulkOperationSummary::from(&bulk_put_description(row, cluster)?))
        }))
    }

    /// All transfers of a kind, or those of one table.
    fn summaries<T>(
        &self,
        kind: TransferKind,
        table: Option<&str>,
        describe: impl Fn(&TransferRow, &ClusterRow) -> Result<T, ApiError>,
    ) -> Vec<T> {
        let state = self.cluster.catalog.current();
        let Some(cluster) = state.cluster.as_deref() else { return Vec::new() };
        let rows = state.transfers_of(kind);
        let rows =
            rows.filter(|row| table.is_none_or(|given| row.table_name == table_name_of(given)));
        rows.filter_map(|row| describe(row, cluster).ok()).collect()
    }
}
