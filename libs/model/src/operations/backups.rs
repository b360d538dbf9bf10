//! CreateBackup, DescribeBackup, ListBackups, DeleteBackup, RestoreTableFromBackup, RestoreTableToPointInTime.

mod create_backup;
mod delete_backup;
mod describe_backup;
mod description;
mod list_backups;
mod overrides;
mod restore_table_from_backup;
mod restore_table_to_point_in_time;

pub use create_backup::{CreateBackupRequest, CreateBackupResponse};
pub use delete_backup::{DeleteBackupRequest, DeleteBackupResponse};
pub use describe_backup::{DescribeBackupRequest, DescribeBackupResponse};
pub use description::{
    BackupDescription, BackupDetails, BackupStatus, BackupType, SourceTableDetails,
    SourceTableFeatureDetails, system_backup_name,
};
pub use list_backups::{BackupSummary, BackupTypeFilter, ListBackupsRequest, ListBackupsResponse};
pub use overrides::TableOverrides;
pub use restore_table_from_backup::{
    RestoreTableFromBackupRequest, RestoreTableFromBackupResponse,
};
pub use restore_table_to_point_in_time::{
    RestoreTableToPointInTimeRequest, RestoreTableToPointInTimeResponse,
};
