//! RestoreTableFromBackup: makes a new table with what a backup holds.

use serde::{Deserialize, Serialize};

use super::TableOverrides;
use crate::error::ApiError;
use crate::json::write::Object;
use crate::operations::bodies::answers;
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::table::TableDescription;

/// A request to make a table from a backup.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreTableFromBackupRequest {
    /// ARN of the backup: see [`TableJob::Backup`].
    pub backup_arn: String,
    /// The name of the new table.
    pub target_table_name: String,
    /// The settings in which the new table differs from the old one.
    pub overrides: TableOverrides,
}

/// The answer to RestoreTableFromBackup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestoreTableFromBackupResponse {
    /// The description of the new table, whose status is CREATING and which has a `RestoreSummary`.
    pub table_description: TableDescription,
}

answers!(RestoreTableFromBackupResponse);

impl RestoreTableFromBackupRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<RestoreTableFromBackupRequest, ApiError> {
        let given = Given::parse(Operation::RestoreTableFromBackup, body)?;
        Ok(RestoreTableFromBackupRequest {
            backup_arn: TableJob::Backup.check(given.required_text("BackupArn"))?,
            target_table_name: given.required_text("TargetTableName"),
            overrides: TableOverrides::of(&given)?,
        })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        let mut object = Object::begin(&mut out);
        object.text("BackupArn", &self.backup_arn);
        object.text("TargetTableName", &self.target_table_name);
        self.overrides.write(&mut object);
        object.end();
        out
    }
}
