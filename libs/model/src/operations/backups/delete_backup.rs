//! DeleteBackup: deletes a backup, and answers a last description of it.

use super::{DescribeBackupRequest, DescribeBackupResponse};

/// A request to delete a backup.
pub type DeleteBackupRequest = DescribeBackupRequest;

/// The answer to DeleteBackup. The status in it is `DELETED`.
pub type DeleteBackupResponse = DescribeBackupResponse;
