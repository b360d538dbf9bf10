//! Restores from files that need not belong to this cluster.

use serde::{Deserialize, Serialize};

use stator_model::error::ApiError;
use stator_model::operations::{JobId, RestoreTableFromBackupRequest, TableJob, TableOverrides};
use stator_model::table::{TableDescription, table_arn};

/// A request to make a table from files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreTableRequest {
    /// The folder of a backup, or of a table that was archived, as a URL: `s3://bucket/prefix/…`.
    pub location: String,
    /// The time to which the table returns: seconds since 1970. Absent for the latest one. A backup has only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_date_time: Option<f64>,
    /// The name of the new table.
    pub table_name: String,
    /// The settings in which the new table differs from the old one.
    #[serde(flatten)]
    pub overrides: TableOverrides,
}

/// The answer to a request to make a table from files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreTableResponse {
    /// The description of the new table, as in DynamoDB's API. Its status is CREATING.
    pub table_description: TableDescription,
}

impl RestoreTableRequest {
    /// Checks the name and the overrides by the rules of RestoreTableFromBackup.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn check(&self) -> Result<(), ApiError> {
        // Any backup will do: the rules do not look at it.
        let id = JobId { millis: 0, random: 0 };
        let request = RestoreTableFromBackupRequest {
            backup_arn: TableJob::Backup.arn(&table_arn("any", "000000000000", "any"), id),
            target_table_name: self.table_name.clone(),
            overrides: self.overrides.clone(),
        };
        RestoreTableFromBackupRequest::parse(&request.to_json()).map(|_| ())
    }
}

/// What can be restored from the folder of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoverableResponse {
    /// The tables, by their names. Several can have had the same.
    pub tables: Vec<RecoverableTable>,
    /// If the folder is a closed history: the URLs of the folders with the later states of its writers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub continued_in: Vec<String>,
    /// Sentences for the operator: about missing files, earlier recovery windows, and other histories of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A table that can be restored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoverableTable {
    /// The name that the table had.
    pub table_name: String,
    /// Its UUID.
    pub table_id: String,
    /// The earliest time to which it can return: seconds since 1970. Absent if it was not archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_restorable_date_time: Option<f64>,
    /// The latest time to which it can return: seconds since 1970. Absent if it was not archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_restorable_date_time: Option<f64>,
    /// The newest complete backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_backup: Option<RecoverableBackup>,
}

/// A backup that a table can be restored from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoverableBackup {
    /// ARN of the backup in the cluster that made it.
    pub backup_arn: String,
    /// The name of the backup.
    pub backup_name: String,
    /// When the backup was requested: seconds since 1970.
    pub backup_creation_date_time: f64,
    /// The folder of the backup, as a URL.
    pub location: String,
}

/// A request to restore all tables of a cluster, under their names and with all their settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreClusterRequest {
    /// The folder of the cluster, as a URL.
    pub location: String,
    /// The time to which all tables return: seconds since 1970. Absent for the latest one that they have in common.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_date_time: Option<f64>,
}

/// The answer to a request to restore all tables of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreClusterResponse {
    /// The tables, by their names.
    pub tables: Vec<RestoredTable>,
    /// If the folder is a closed history: the URLs of the folders with the later states of its writers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub continued_in: Vec<String>,
    /// Sentences for the operator: about missing files, earlier recovery windows, and other histories of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What becomes of one table when all are restored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoredTable {
    /// The name of the table.
    pub table_name: String,
    /// What the table is restored from.
    pub source: RestoreSource,
    /// The time to which the table returns: seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_date_time: Option<f64>,
    /// ARN of the backup, if the table is restored from one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_arn: Option<String>,
    /// Why the table is not restored. An error of the API has the form `Code: message`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// What a table is restored from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreSource {
    /// Nothing: the table is not restored.
    #[default]
    Nothing,
    /// Its archive, to the time that all tables have in common.
    Archive,
    /// Its newest backup, because it had no point-in-time recovery.
    Backup,
}

#[cfg(test)]
mod tests {
    use super::*;
    use stator_model::table::BillingMode;

    #[test]
    fn a_table_is_restored_with_the_overrides_of_the_api() {
        let text = r#"{"location":"s3://a/b","tableName":"orders","billingModeOverride":"PAY_PER_REQUEST",
            "onDemandThroughputOverride":{"MaxReadRequestUnits":7},"globalSecondaryIndexOverride":[]}"#;
        let request: RestoreTableRequest = serde_json::from_str(text).unwrap();
        assert_eq!(request.overrides.billing_mode_override, Some(BillingMode::PayPerRequest));
        assert_eq!(request.overrides.global_secondary_index_override, Some(Vec::new()));
        assert_eq!(request.check(), Ok(()));
        let written = serde_json::to_string(&request).unwrap();
        let expected: String = text.split_whitespace().collect();
        assert_eq!(written, expected);
        assert!(serde_json::from_str::<RestoreTableRequest>(r#"{"tableName":"orders"}"#).is_err());
    }

    #[test]
    fn the_new_name_is_checked_by_the_rules_of_the_api() {
        let request = RestoreTableRequest { table_name: "a!".to_owned(), ..Default::default() };
        let refused = request.check().unwrap_err().message.unwrap();
        assert!(refused.contains("'a!' at 'targetTableName'"), "{refused}");
    }

    #[test]
    fn tables_that_are_not_restored_say_why() {
        let table = RestoredTable {
            table_name: "orders".to_owned(),
            reason: Some("there is no complete backup".to_owned()),
            ..RestoredTable::default()
        };
        assert_eq!(
            serde_json::to_string(&RestoreClusterResponse {
                tables: vec![table],
                ..RestoreClusterResponse::default()
            })
            .unwrap(),
            r#"{"tables":[{"tableName":"orders","source":"Nothing","reason":"there is no complete backup"}]}"#
        );
    }
}
