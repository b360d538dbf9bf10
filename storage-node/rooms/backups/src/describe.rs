//! Converting tables to the records in backups, and rows of backups to the API's descriptions.

use stator_backup_files::manifest::TableRecord;
use stator_catalog::rows::global::GlobalRow;
use stator_catalog::rows::{
    BackupMakerRow, BackupRow, BackupStateRow, ClusterRow, TableId, UnaskedRecoveryRow,
};
use stator_catalog::table::table_arn;
use stator_catalog::{CatalogState, Table};
use stator_model::error::ApiError;
use stator_model::operations::{
    BackupDescription, BackupDetails, BackupStatus, BackupSummary, BackupType, CreateTableRequest,
    SourceTableDetails, SourceTableFeatureDetails, TableJob, job_errors,
};
use stator_model::table::{TableFacts, TableSettings, TableStatus};
use stator_tables::describe::seconds;
use stator_tables::settings_plan::listed_tags;

use crate::archives::table_by_id;

/// Returns the table's definition and settings, as manifests store them.
pub(crate) fn table_record(table: &Table, recovery_days: Option<u32>) -> TableRecord {
    let row = &table.row;
    let request = CreateTableRequest {
        settings: TableSettings { table_name: row.own_name().to_owned(), ..chosen_settings(table) },
        names_class: row.infrequent_access.is_some(),
        tags: listed_tags(table, ""),
        resource_policy: row.settings.resource_policies.get("").map(|(text, _)| text.clone()),
    };
    let ttl = row.ttl.as_ref().filter(|ttl| ttl.enabled);
    TableRecord {
        time_to_live: ttl.map(|ttl| ttl.attribute.clone()),
        recovery_days,
        global_region: row.global().map(|global| global.region.clone()),
        replica_regions: row
            .global()
            .into_iter()
            .flat_map(GlobalRow::replicas)
            .map(|(region, _)| region.clone())
            .collect(),
        ..TableRecord::new(
            table_uuid(row.table_id),
            table.arn.clone(),
            row.created_millis,
            &request,
        )
    }
}

/// Returns the Region of the recorded table if it is global, also if it has become global since the record was made.
pub(super) fn global_region(state: &CatalogState, record: &TableRecord) -> Option<String> {
    record.global_region.clone().or_else(|| {
        let id = TableId(uuid::Uuid::parse_str(&record.table_id).ok()?.as_u128());
        Some(table_by_id(state, id)?.row.global()?.region.clone())
    })
}

/// Returns a table's recovery period in days, and when recovery was enabled (milliseconds since 1970). `None` if recovery is off.
pub(crate) fn recovery_of(state: &CatalogState, table: &Table) -> Option<(u32, u64)> {
    let unasked = || match state.archives.get(&table.row.table_id)?.unasked {
        UnaskedRecoveryRow::On { days, since_millis } => Some((days, since_millis)),
        UnaskedRecoveryRow::Unset | UnaskedRecoveryRow::Off => None,
    };
    table.row.settings.point_in_time_recovery.or_else(unasked)
}

/// The backup with this ARN. `None` if it does not exist for users.
pub fn backup_by_arn<'a>(state: &'a CatalogState, arn: &str) -> Option<&'a BackupRow> {
    let (table, id) = TableJob::Backup.parse(arn)?;
    let row = state.backups.get(&id.into())?;
    let cluster = state.cluster.as_deref()?;
    let is_here = table_arn(&cluster.region, &cluster.account_id, table.table_name)
        == arn.rsplit_once("/backup/")?.0;
    (is_here && row.table_name == table.table_name && is_visible(row)).then_some(&**row)
}

/// Whether the backup exists for users.
pub(crate) fn is_visible(backup: &BackupRow) -> bool {
    !matches!(backup.state, BackupStateRow::Removed { .. })
}

/// The table as it was when the backup was requested.
///
/// # Errors
/// This release cannot parse the stored record.
pub(crate) fn recorded_table(backup: &BackupRow) -> Result<TableRecord, ApiError> {
    serde_json::from_str(&backup.table)
        .map_err(|error| ApiError::internal(format!("the row of a backup is damaged: {error}")))
}

pub(crate) fn arn_of_backup(backup: &BackupRow, cluster: &ClusterRow) -> String {
    let table = table_arn(&cluster.region, &cluster.account_id, &backup.table_name);
    TableJob::Backup.arn(&table, backup.id.into())
}

pub(crate) fn backup_details(backup: &BackupRow, cluster: &ClusterRow) -> BackupDetails {
    BackupDetails {
        backup_arn: arn_of_backup(backup, cluster),
        backup_name: backup.name.clone(),
        backup_size_bytes: Some(backup.size_bytes),
        backup_status: match backup.state {
            BackupStateRow::Creating => BackupStatus::Creating,
            BackupStateRow::Available => BackupStatus::Available,
            BackupStateRow::Removed { .. } => BackupStatus::Deleted,
        },
        backup_type: match backup.made_by {
            BackupMakerRow::User => BackupType::User,
            BackupMakerRow::System => BackupType::System,
        },
        backup_creation_date_time: seconds(backup.id.millis),
        backup_expiry_date_time: backup.expires_millis.map(seconds),
    }
}

/// The backup's entry in ListBackups.
pub(crate) fn backup_summary(backup: &BackupRow, cluster: &ClusterRow) -> BackupSummary {
    BackupSummary {
        table_name: backup.table_name.clone(),
        table_id: table_uuid(backup.table_id),
        table_arn: table_arn(&cluster.region, &cluster.account_id, &backup.table_name),
        backup: backup_details(backup, cluster),
    }
}

/// The answer of DescribeBackup.
///
/// # Errors
/// This release cannot parse the stored record of the table.
pub(crate) fn backup_description(
    backup: &BackupRow,
    cluster: &ClusterRow,
) -> Result<BackupDescription, ApiError> {
    let record = recorded_table(backup)?;
    let settings = record.request().map_err(ApiError::internal)?.settings;
    let table = settings.describe(TableFacts {
        table_status: TableStatus::Active,
        creation_date_time: seconds(record.created_millis),
        table_id: record.table_id,
        table_arn: record.table_arn,
        table_size_bytes: backup.size_bytes,
        item_count: backup.item_count,
        latest_stream_label: None,
        indexes: Default::default(),
    });
    Ok(BackupDescription {
        backup_details: backup_details(backup, cluster),
        source_table_details: SourceTableDetails::of(&table),
        source_table_feature_details: match backup.made_by {
            BackupMakerRow::User => {
                SourceTableFeatureDetails::of(&table, record.time_to_live.as_deref())
            }
            BackupMakerRow::System => SourceTableFeatureDetails::default(),
        },
    })
}

/// Returns the error for a backup that does not exist. If the backup failed, the message ends with the reason.
pub(crate) fn no_backup(state: &CatalogState, arn: &str) -> ApiError {
    let mut error = job_errors::backup_not_found(arn);
    let row = TableJob::Backup.parse(arn).and_then(|(_, id)| state.backups.get(&id.into()));
    if let Some(BackupStateRow::Removed { failure: Some(reason), .. }) = row.map(|row| &row.state)
        && let Some(text) = &mut error.message
    {
        text.push_str(job_errors::BACKUP_FAILURE_SEPARATOR);
        text.push_str(reason);
    }
    error
}

/// A table's id in the API.
pub fn table_uuid(table_id: TableId) -> String {
    uuid_text(table_id.0)
}

pub(super) fn uuid_text(id: u128) -> String {
    uuid::Uuid::from_u128(id).to_string()
}
use stator_tables::describe::chosen_settings;
