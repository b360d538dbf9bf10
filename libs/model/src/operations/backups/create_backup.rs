//! CreateBackup: begins a backup of a table.

use serde::{Deserialize, Serialize};

use super::BackupDetails;
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;

/// A request to back up a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateBackupRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The name of the backup. Several backups can have the same.
    pub backup_name: String,
}

/// The answer to CreateBackup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateBackupResponse {
    /// The new backup.
    pub backup_details: BackupDetails,
}

requests!(CreateBackupRequest);
answers!(CreateBackupResponse);

impl CreateBackupRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<CreateBackupRequest, ApiError> {
        let given = Given::parse(Operation::CreateBackup, body)?;
        Ok(CreateBackupRequest {
            table_name: given.required_text("TableName"),
            backup_name: given.required_text("BackupName"),
        })
    }
}
