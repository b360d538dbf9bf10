//! The copy of a backup in the second object store.

use serde::{Deserialize, Serialize};

/// The answer of `GET /v1/backups/{id}/copy`: the copy of a backup in the second object store. The id is the end of the backup's ARN.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupCopyResponse {
    /// When the copy was complete: seconds since 1970. Absent while there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copied_date_time: Option<f64>,
    /// The folder of the complete copy, as a URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Why there is no copy yet. Absent while nothing is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
