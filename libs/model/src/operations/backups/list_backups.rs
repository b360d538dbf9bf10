//! ListBackups: answers the backups of one table or of all tables, the oldest first.

use serde::{Deserialize, Serialize};

use super::{BackupDetails, BackupType};
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::job_arn::{JobId, TableJob};
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::table::table_name_of;

/// Backups on one page.
const PAGE_MAX: usize = 100;

/// A request for a list of backups.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListBackupsRequest {
    /// Name or ARN of the table, which need not exist any more; absent for all tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_name: Option<String>,
    /// The most backups in the answer: 1 to 100; absent means 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// The first time at which a backup may have been requested: seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_range_lower_bound: Option<f64>,
    /// The time before which a backup must have been requested: seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_range_upper_bound: Option<f64>,
    /// The backup after which the page begins. It need not exist any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exclusive_start_backup_arn: Option<String>,
    /// Who made the backups.
    pub backup_type: BackupTypeFilter,
}

/// Who made the backups of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackupTypeFilter {
    /// Users.
    #[default]
    User,
    /// The service.
    System,
    /// AWS Backup.
    AwsBackup,
    /// Anybody.
    All,
}

/// A backup in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupSummary {
    /// The name of the table.
    pub table_name: String,
    /// The UUID of the table.
    pub table_id: String,
    /// ARN of the table.
    pub table_arn: String,
    /// The backup by itself.
    #[serde(flatten)]
    pub backup: BackupDetails,
}

/// One page of backups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListBackupsResponse {
    /// The backups, in the order in which they were requested.
    pub backup_summaries: Vec<BackupSummary>,
    /// The backup after which the next page begins; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_evaluated_backup_arn: Option<String>,
}

requests!(ListBackupsRequest);
answers!(ListBackupsResponse);

impl ListBackupsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ListBackupsRequest, ApiError> {
        let given = Given::parse(Operation::ListBackups, body)?;
        let request = ListBackupsRequest {
            table_name: given.owned("TableName"),
            limit: given.count("Limit"),
            time_range_lower_bound: given.fraction("TimeRangeLowerBound"),
            time_range_upper_bound: given.fraction("TimeRangeUpperBound"),
            exclusive_start_backup_arn: given
                .owned("ExclusiveStartBackupArn")
                .map(|arn| TableJob::Backup.check(arn))
                .transpose()?,
            backup_type: given.word("BackupType").unwrap_or_default(),
        };
        match (request.time_range_lower_bound, request.time_range_upper_bound) {
            (Some(lower), Some(upper)) if lower > upper => Err(ApiError::invalid_parameter(
                "Time range lower bound must be less than or equal to upper bound",
            )),
            _ => Ok(request),
        }
    }

    /// Picks the page that the request asks for out of all backups.
    pub fn page(&self, backups: impl IntoIterator<Item = BackupSummary>) -> ListBackupsResponse {
        let after = self.exclusive_start_backup_arn.as_deref().and_then(place);
        let mut found: Vec<BackupSummary> = backups
            .into_iter()
            .filter(|summary| self.selects(summary) && place(&summary.backup.backup_arn) > after)
            .collect();
        found.sort_by(|a, b| place(&a.backup.backup_arn).cmp(&place(&b.backup.backup_arn)));
        let limit = self.limit.unwrap_or(PAGE_MAX);
        let has_more = found.len() > limit;
        found.truncate(limit);
        let last = found.last().filter(|_| has_more);
        ListBackupsResponse {
            last_evaluated_backup_arn: last.map(|summary| summary.backup.backup_arn.clone()),
            backup_summaries: found,
        }
    }

    fn selects(&self, summary: &BackupSummary) -> bool {
        let requested = summary.backup.backup_creation_date_time;
        let is_of_type = match self.backup_type {
            BackupTypeFilter::User => summary.backup.backup_type == BackupType::User,
            BackupTypeFilter::System => summary.backup.backup_type == BackupType::System,
            BackupTypeFilter::AwsBackup => summary.backup.backup_type == BackupType::AwsBackup,
            BackupTypeFilter::All => true,
        };
        is_of_type
            && self.table_name.as_deref().is_none_or(|t| table_name_of(t) == summary.table_name)
            && self.time_range_lower_bound.is_none_or(|lower| requested >= lower)
            && self.time_range_upper_bound.is_none_or(|upper| requested < upper)
    }
}

/// The place of a backup in lists: its time, then its table.
fn place(backup_arn: &str) -> Option<(JobId, &str)> {
    TableJob::Backup.parse(backup_arn).map(|(table, id)| (id, table.table_name))
}
