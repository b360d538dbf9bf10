//! The operations for backups and restores.

use futures::future::BoxFuture;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use stator_model::operations::job_errors::BACKUP_FAILURE_SEPARATOR;

use super::{
    DynamoDbClient,
    description::{Changed, rfc3339},
    requests::{object, sse},
};
use crate::{
    plan::{backup::ServiceBackup, table_changes::ServiceTable},
    service::{BackupService, ServiceError},
};

/// Pages of ListBackups that are read, of up to 100 backups each. The operator asks for the backups of one table.
const PAGES_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Created {
    backup_details: Details,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Described {
    backup_description: Description,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Description {
    backup_details: Details,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Page {
    backup_summaries: Vec<Details>,
    last_evaluated_backup_arn: Option<String>,
}

/// `BackupDetails`, and `BackupSummary`, which has the same members.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Details {
    backup_arn: String,
    backup_name: String,
    backup_status: String,
    backup_type: Option<String>,
    backup_size_bytes: Option<i64>,
    backup_creation_date_time: Option<f64>,
    backup_expiry_date_time: Option<f64>,
}

impl From<Details> for ServiceBackup {
    fn from(details: Details) -> Self {
        Self {
            arn: details.backup_arn,
            status: details.backup_status,
            backup_type: details.backup_type,
            size_bytes: details.backup_size_bytes,
            creation_date_time: details.backup_creation_date_time.and_then(rfc3339),
            expiry_date_time: details.backup_expiry_date_time.and_then(rfc3339),
            failure: None,
        }
    }
}

impl DynamoDbClient {
    /// The backups of a table that have this `BackupType`, the oldest first.
    async fn list_backups(
        &self,
        table: &str,
        backup_type: &str,
        since: Option<Timestamp>,
    ) -> Result<Vec<Details>, ServiceError> {
        let mut found = Vec::new();
        let mut last = None;
        for _ in 0..PAGES_MAX {
            let request = list_request(table, backup_type, since, last.take());
            let page: Page = self.call("ListBackups", request).await?;
            found.extend(page.backup_summaries);
            last = page.last_evaluated_backup_arn;
            if last.is_none() {
                break;
            }
        }
        let age = |backup: &Details| backup.backup_creation_date_time.unwrap_or_default();
        found.sort_by(|left, right| age(left).total_cmp(&age(right)));
        Ok(found)
    }
}

impl BackupService for DynamoDbClient {
    fn create_backup<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<ServiceBackup, ServiceError>> {
        Box::pin(async move {
            let request = json!({"TableName": table, "BackupName": name});
            let created: Created = self.call("CreateBackup", request).await?;
            Ok(created.backup_details.into())
        })
    }

    fn describe_backup<'a>(
        &'a self,
        arn: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            match self.call::<Described>("DescribeBackup", json!({"BackupArn": arn})).await {
                Ok(answer) => Ok(Some(answer.backup_description.backup_details.into())),
                Err(ServiceError::Refused { code, message })
                    if code == "BackupNotFoundException" =>
                {
                    Ok(failed(arn, &message))
                }
                Err(error) => Err(error),
            }
        })
    }

    fn find_backups<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
        since: Timestamp,
    ) -> BoxFuture<'a, Result<Vec<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            let found = self.list_backups(table, "USER", Some(since)).await?.into_iter();
            Ok(found.filter(|backup| backup.backup_name == name).map(Details::into).collect())
        })
    }

    fn newest_backup<'a>(
        &'a self,
        table: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            let mut found = self.list_backups(table, "ALL", None).await?.into_iter();
            Ok(found.rfind(|backup| backup.backup_status != "DELETED").map(Details::into))
        })
    }

    fn delete_backup<'a>(&'a self, arn: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            match self.call::<Value>("DeleteBackup", json!({"BackupArn": arn})).await {
                Err(error) if error.is("BackupNotFoundException") => Ok(()),
                result => result.map(drop),
            }
        })
    }

    fn restore_backup<'a>(
        &'a self,
        arn: &'a str,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move {
            let request = with_key(json!({"BackupArn": arn, "TargetTableName": table}), key_name);
            let answer: Changed = self.call("RestoreTableFromBackup", request).await?;
            Ok(answer.table_description.into())
        })
    }

    fn restore_to_time<'a>(
        &'a self,
        source: &'a str,
        time: Option<Timestamp>,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move {
            let request = with_key(time_request(source, time, table), key_name);
            let answer: Changed = self.call("RestoreTableToPointInTime", request).await?;
            Ok(answer.table_description.into())
        })
    }
}

/// DynamoDB knows no failed backups. Our storage nodes say that there is none, and why.
fn failed(arn: &str, message: &str) -> Option<ServiceBackup> {
    let (_, why) = message.split_once(BACKUP_FAILURE_SEPARATOR)?;
    Some(ServiceBackup {
        arn: arn.to_owned(),
        status: "FAILED".to_owned(),
        failure: Some(why.to_owned()),
        ..ServiceBackup::default()
    })
}

/// Without a name, the restored table keeps the key of its source.
fn with_key(mut request: Value, key_name: Option<&str>) -> Value {
    if let (Some(members), Some(_)) = (request.as_object_mut(), key_name) {
        members.insert("SSESpecificationOverride".to_owned(), sse(key_name));
    }
    request
}

fn list_request(
    table: &str,
    backup_type: &str,
    since: Option<Timestamp>,
    after: Option<String>,
) -> Value {
    object([
        ("TableName", Some(json!(table))),
        ("BackupType", Some(json!(backup_type))),
        ("TimeRangeLowerBound", since.map(|since| json!(since.as_second()))),
        ("ExclusiveStartBackupArn", after.map(|arn| json!(arn))),
    ])
}

fn time_request(source: &str, time: Option<Timestamp>, table: &str) -> Value {
    object([
        ("SourceTableName", Some(json!(source))),
        ("TargetTableName", Some(json!(table))),
        ("RestoreDateTime", time.map(|time| json!(time.as_second()))),
        ("UseLatestRestorableTime", time.is_none().then_some(json!(true))),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_of_a_backup_is_read() {
        let answer: Described = serde_json::from_value(json!({"BackupDescription": {
            "BackupDetails": {
                "BackupArn": "arn", "BackupName": "nightly", "BackupStatus": "AVAILABLE", "BackupType": "USER",
                "BackupSizeBytes": 7, "BackupCreationDateTime": 1_700_000_000.25,
            },
            "SourceTableDetails": {"TableName": "orders"},
        }}))
        .unwrap();
        let backup = ServiceBackup::from(answer.backup_description.backup_details);
        assert_eq!((backup.arn.as_str(), backup.size_bytes), ("arn", Some(7)));
        assert_eq!(backup.creation_date_time.as_deref(), Some("2023-11-14T22:13:20Z"));
        assert_eq!(backup.expiry_date_time, None);
    }

    #[test]
    fn a_failed_backup_says_why() {
        let told = "Backup not found: arn. It could not be made: the bucket is full";
        let found = failed("arn", told).unwrap();
        assert_eq!(found.failure.as_deref(), Some("the bucket is full"));
        assert_eq!(failed("arn", "Backup not found: arn"), None);
    }

    #[test]
    fn a_restore_names_a_time_or_asks_for_the_latest() {
        let time = Timestamp::from_second(1_700_000_000).unwrap();
        assert_eq!(
            time_request("orders", Some(time), "copy"),
            json!({"SourceTableName": "orders", "TargetTableName": "copy", "RestoreDateTime": 1_700_000_000}),
        );
        assert_eq!(
            time_request("orders", None, "copy"),
            json!({"SourceTableName": "orders", "TargetTableName": "copy", "UseLatestRestorableTime": true}),
        );
    }
}
