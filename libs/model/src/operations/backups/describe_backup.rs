//! DescribeBackup: answers the state of a backup, and what its table was like.

use serde::{Deserialize, Serialize};

use super::BackupDescription;
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;

/// A request for the description of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeBackupRequest {
    /// ARN of the backup: see [`TableJob::Backup`].
    pub backup_arn: String,
}

/// The answer to DescribeBackup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeBackupResponse {
    /// The description of the backup.
    pub backup_description: BackupDescription,
}

requests!(DescribeBackupRequest);
answers!(DescribeBackupResponse);

impl DescribeBackupRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<DescribeBackupRequest, ApiError> {
        let given = Given::parse(Operation::DescribeBackup, body)?;
        let backup_arn = TableJob::Backup.check(given.required_text("BackupArn"))?;
        Ok(DescribeBackupRequest { backup_arn })
    }
}
