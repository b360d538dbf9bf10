//! Converting tables to the records in backups, and rows of backups to the API's descriptions.

use stator_model::error::ApiError;
use stator_model::operations::{
    BackupDescription, BackupDetails, BackupStatus, BackupSummary, BackupType, CreateTableRequest,
    SourceTableDetails, SourceTableFeatureDetails, TableJob, job_errors,
};
use stator_model::table::{TableFacts, TableSettings, TableStatus};

use crate::backup_files::manifest::TableRecord;
use crate::cluster::catalog::rows::{
    BackupMakerRow, BackupRow, BackupStateRow, ClusterRow, TableId, UnaskedRecoveryRow,
};
use crate::cluster::catalog::table::table_arn;
use crate::cluster::catalog::{CatalogState, Table};
use crate::cluster::tables::describe::seconds;

impl Table {
    /// Returns the table's definition and settings, as manifests store them.
    pub(in crate::cluster) fn record(&self, recovery_days: Option<u32>) -> TableRecord {
        let row = &self.row;
        let request = CreateTableRequest {
            settings: TableSettings { table_name: row.own_name().to_owned(), ..self.settings() },
            names_class: row.infrequent_access.is_some(),
            tags: self.tags(""),
            resource_policy: row.settings.resource_policies.get("").map(|(text, _)| text.clone()),
        };
        let ttl = row.ttl.as_ref().filter(|ttl| ttl.enabled);
        TableRecord {
            time_to_live: ttl.map(|ttl| ttl.attribute.clone()),
            recovery_days,
            global_region: row.global().map(|global| global.region.clone()),
            ..TableRecord::new(
                table_uuid(row.table_id),
                self.arn.clone(),
                row.created_millis,
                &request,
            )
        }
    }
}

impl CatalogState {
    /// [`TableRecord::global_region`], also if the table has become global since the record was made.
    pub(super) fn global_region(&self, record: &TableRecord) -> Option<String> {
        record.global_region.clone().or_else(|| {
            let id = TableId(uuid::Uuid::parse_str(&record.table_id).ok()?.as_u128());
            Some(self.table_by_id(id)?.row.global()?.region.clone())
        })
    }

    /// Returns a table's recovery period in days, and when recovery was enabled (milliseconds since 1970). `None` if recovery is off.
    pub(in crate::cluster) fn recovery_of(&self, table: &Table) -> Option<(u32, u64)> {
        let unasked = || match self.archives.get(&table.row.table_id)?.unasked {
            UnaskedRecoveryRow::On { days, since_millis } => Some((days, since_millis)),
            UnaskedRecoveryRow::Unset | UnaskedRecoveryRow::Off => None,
        };
        table.row.settings.point_in_time_recovery.or_else(unasked)
    }

    /// The backup with this ARN. `None` if it does not exist for users.
    pub(in crate::cluster) fn backup(&self, arn: &str) -> Option<&BackupRow> {
        let (table, id) = TableJob::Backup.parse(arn)?;
        let row = self.backups.get(&id.into())?;
        let cluster = self.cluster.as_deref()?;
        let is_here = table_arn(&cluster.region, &cluster.account_id, table.table_name)
            == arn.rsplit_once("/backup/")?.0;
        (is_here && row.table_name == table.table_name && row.is_visible()).then_some(&**row)
    }
}

impl BackupRow {
    /// Whether the backup exists for users.
    pub(in crate::cluster) fn is_visible(&self) -> bool {
        !matches!(self.state, BackupStateRow::Removed { .. })
    }

    /// The table as it was when the backup was requested.
    ///
    /// # Errors
    /// This release cannot parse the stored record.
    pub(in crate::cluster) fn record(&self) -> Result<TableRecord, ApiError> {
        serde_json::from_str(&self.table)
            .map_err(|error| ApiError::internal(format!("the row of a backup is damaged: {error}")))
    }

    pub(in crate::cluster) fn arn(&self, cluster: &ClusterRow) -> String {
        let table = table_arn(&cluster.region, &cluster.account_id, &self.table_name);
        TableJob::Backup.arn(&table, self.id.into())
    }

    pub(in crate::cluster) fn details(&self, cluster: &ClusterRow) -> BackupDetails {
        BackupDetails {
            backup_arn: self.arn(cluster),
            backup_name: self.name.clone(),
            backup_size_bytes: Some(self.size_bytes),
            backup_status: match self.state {
                BackupStateRow::Creating => BackupStatus::Creating,
                BackupStateRow::Available => BackupStatus::Available,
                BackupStateRow::Removed { .. } => BackupStatus::Deleted,
            },
            backup_type: match self.made_by {
                BackupMakerRow::User => BackupType::User,
                BackupMakerRow::System => BackupType::System,
            },
            backup_creation_date_time: seconds(self.id.millis),
            backup_expiry_date_time: self.expires_millis.map(seconds),
        }
    }

    /// The backup's entry in ListBackups.
    pub(in crate::cluster) fn summary(&self, cluster: &ClusterRow) -> BackupSummary {
        BackupSummary {
            table_name: self.table_name.clone(),
            table_id: table_uuid(self.table_id),
            table_arn: table_arn(&cluster.region, &cluster.account_id, &self.table_name),
            backup: self.details(cluster),
        }
    }

    /// The answer of DescribeBackup.
    ///
    /// # Errors
    /// As [`BackupRow::record`].
    pub(in crate::cluster) fn description(
        &self,
        cluster: &ClusterRow,
    ) -> Result<BackupDescription, ApiError> {
        let record = self.record()?;
        let settings = record.request().map_err(ApiError::internal)?.settings;
        let table = settings.describe(TableFacts {
            table_status: TableStatus::Active,
            creation_date_time: seconds(record.created_millis),
            table_id: record.table_id,
            table_arn: record.table_arn,
            table_size_bytes: self.size_bytes,
            item_count: self.item_count,
            latest_stream_label: None,
            indexes: Default::default(),
        });
        Ok(BackupDescription {
            backup_details: self.details(cluster),
            source_table_details: SourceTableDetails::of(&table),
            source_table_feature_details: match self.made_by {
                BackupMakerRow::User => {
                    SourceTableFeatureDetails::of(&table, record.time_to_live.as_deref())
                }
                BackupMakerRow::System => SourceTableFeatureDetails::default(),
            },
        })
    }
}

/// Returns the error for a backup that does not exist. If the backup failed, the message ends with the reason.
pub(in crate::cluster) fn no_backup(state: &CatalogState, arn: &str) -> ApiError {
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
pub(in crate::cluster) fn table_uuid(table_id: TableId) -> String {
    uuid_text(table_id.0)
}

pub(super) fn uuid_text(id: u128) -> String {
    uuid::Uuid::from_u128(id).to_string()
}
