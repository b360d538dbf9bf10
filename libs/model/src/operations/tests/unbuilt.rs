//! Operations on resources that this version cannot create: their errors are the service's, and lists are empty.

use super::text;
use crate::error::{ApiError, ErrorCode};
use crate::operations::{Operation, UnbuiltRequest};

const BACKUP: &str =
    "arn:aws:dynamodb:us-east-1:000000000000:table/abc/backup/01489602797149-73d8d5bc";

fn ask(operation: Operation, body: &str) -> Result<String, ApiError> {
    let answer = UnbuiltRequest::parse(operation, body.as_bytes())?.answer()?;
    Ok(String::from_utf8(answer).unwrap())
}

/// The only broken rule that the error reports.
fn broken(operation: Operation, body: &str) -> String {
    let message = text(ask(operation, body).unwrap_err());
    let rule = message.strip_prefix("1 validation error detected: Value ");
    rule.unwrap_or_else(|| panic!("{message}"))
        .replace("failed to satisfy constraint: Member must ", "")
}

#[test]
fn lists_are_empty() {
    for (operation, body, answer) in [
        (
            Operation::ListGlobalTables,
            r#"{"Limit":1000,"RegionName":null}"#,
            r#"{"GlobalTables":[]}"#,
        ),
        (
            Operation::DescribeKinesisStreamingDestination,
            r#"{"TableName":"arn:aws:dynamodb:us-east-1:000000000000:table/abc"}"#,
            r#"{"TableName":"abc","KinesisDataStreamDestinations":[]}"#,
        ),
    ] {
        assert_eq!(ask(operation, body).as_deref(), Ok(answer));
    }
}

#[test]
fn the_members_of_lists_have_bounds() {
    for (operation, body, rule) in [
        (
            Operation::ListBackups,
            r#"{"Limit":0}"#,
            "'0' at 'limit' have value greater than or equal to 1",
        ),
        (
            Operation::ListBackups,
            r#"{"Limit":101}"#,
            "'101' at 'limit' have value less than or equal to 100",
        ),
        (
            Operation::ListBackups,
            r#"{"BackupType":"X"}"#,
            "'X' at 'backupType' satisfy enum value set: [ALL, AWS_BACKUP, USER, SYSTEM]",
        ),
        (
            Operation::ListBackups,
            r#"{"ExclusiveStartBackupArn":"x"}"#,
            "'x' at 'exclusiveStartBackupArn' have length greater than or equal to 37",
        ),
        (
            Operation::ListExports,
            r#"{"MaxResults":26}"#,
            "'26' at 'maxResults' have value less than or equal to 25",
        ),
        (
            Operation::ListImports,
            r#"{"PageSize":0}"#,
            "'0' at 'pageSize' have value greater than or equal to 1",
        ),
        (
            Operation::ListGlobalTables,
            r#"{"Limit":0}"#,
            "'0' at 'limit' have value greater than or equal to 1",
        ),
        (
            Operation::ListGlobalTables,
            r#"{"ExclusiveStartGlobalTableName":"a"}"#,
            "'a' at 'exclusiveStartGlobalTableName' have length greater than or equal to 3",
        ),
    ] {
        assert_eq!(broken(operation, body), rule);
    }
    for (operation, body, message) in [
        (Operation::ListBackups, r#"{"Limit":"1"}"#, "STRING_VALUE cannot be converted to Integer"),
        (Operation::ListExports, r#"{"TableArn":1}"#, "NUMBER_VALUE cannot be converted to String"),
    ] {
        assert_eq!(ask(operation, body), Err(ApiError::serialization(message)));
    }
}

#[test]
fn what_is_named_is_not_there() {
    let global = "Global table not found: Global table with name: 'abc' does not exist.";
    for (operation, body, code, message) in [
        (
            Operation::DescribeGlobalTable,
            r#"{"GlobalTableName":"abc"}"#.to_owned(),
            ErrorCode::GlobalTableNotFoundException,
            global.to_owned(),
        ),
        (
            Operation::DescribeGlobalTableSettings,
            r#"{"GlobalTableName":"abc"}"#.to_owned(),
            ErrorCode::GlobalTableNotFoundException,
            "Global table with name: 'abc' does not exist.".to_owned(),
        ),
        (
            Operation::DescribeTableReplicaAutoScaling,
            r#"{"TableName":"abc"}"#.to_owned(),
            ErrorCode::ResourceNotFoundException,
            "Global table with name: 'abc' does not exist.".to_owned(),
        ),
    ] {
        assert_eq!(ask(operation, &body), Err(ApiError::new(code, message)));
    }
    let legacy = |operation, list| {
        let body = format!(r#"{{"GlobalTableName":"abc","{list}":[]}}"#);
        text(ask(operation, &body).unwrap_err())
    };
    let told = legacy(Operation::UpdateGlobalTable, "ReplicaUpdates");
    assert!(told.contains("global tables version 2017.11.29 is not supported"));
    assert_eq!(legacy(Operation::CreateGlobalTable, "ReplicationGroup"), told);
    assert_eq!(
        broken(Operation::DescribeGlobalTable, r#"{"GlobalTableName":"a"}"#),
        "'a' at 'globalTableName' have length greater than or equal to 3"
    );
}

#[test]
fn broken_rules_are_gathered_and_reach_into_structures() {
    assert_eq!(
        text(ask(Operation::RestoreTableFromBackup, "{}").unwrap_err()),
        "2 validation errors detected: Value null at 'backupArn' failed to satisfy constraint: \
         Member must not be null; Value null at 'targetTableName' failed to satisfy constraint: \
         Member must not be null"
    );
    let restore = |part: &str| {
        let body = format!(r#"{{"BackupArn":"{BACKUP}","TargetTableName":"new",{part}}}"#);
        broken(Operation::RestoreTableFromBackup, &body)
    };
    assert_eq!(
        restore(r#""ProvisionedThroughputOverride":{"ReadCapacityUnits":1}"#),
        "null at 'provisionedThroughputOverride.writeCapacityUnits' not be null"
    );
    let projection = r#""Projection":{"ProjectionType":"INCLUDE","NonKeyAttributes":["a",""]}"#;
    let key = r#""KeySchema":[{"AttributeName":"a","KeyType":"HASH"}]"#;
    assert_eq!(
        restore(&format!(
            r#""LocalSecondaryIndexOverride":[{{"IndexName":"abc",{projection},{key}}}]"#
        )),
        "'' at 'localSecondaryIndexOverride.1.member.projection.nonKeyAttributes.2.member' have \
         length greater than or equal to 1"
    );
    assert_eq!(
        restore(
            r#""GlobalSecondaryIndexOverride":[{"IndexName":"abc","Projection":{},"KeySchema":[]}]"#
        ),
        "'[]' at 'globalSecondaryIndexOverride.1.member.keySchema' have length greater than or \
         equal to 1"
    );
    for (element, message) in [
        ("1", "Unexpected value type in payload"),
        (
            "[]",
            "Unrecognized collection type class com.amazonaws.dynamodb.v20120810.GlobalSecondaryIndex",
        ),
    ] {
        let body = format!(r#"{{"GlobalSecondaryIndexOverride":[{element}]}}"#);
        assert_eq!(
            ask(Operation::RestoreTableFromBackup, &body),
            Err(ApiError::serialization(message))
        );
    }
}

#[test]
fn strings_have_their_forms() {
    let refused = |part: &str| {
        let body = format!(r#"{{"TableArn":"abc",{part}}}"#);
        broken(Operation::ExportTableToPointInTime, &body)
    };
    for bucket in ["a", "-ab", "ab.", "a/b"] {
        assert!(refused(&format!(r#""S3Bucket":"{bucket}""#)).contains("'s3Bucket' satisfy"));
    }
    assert!(refused(r#""S3Bucket":"a-b.c","S3BucketOwner":"1""#).contains("[0-9]{12}"));
    assert!(refused(r#""S3Bucket":"a-b.c","ClientToken":"a$""#).contains("'clientToken' satisfy"));
    let token = "0".repeat(113);
    let body = format!(r#"{{"NextToken":"{token}"}}"#);
    assert!(broken(Operation::ListImports, &body).contains("([0-9a-f]{16})+"));
}

#[test]
fn the_table_must_be_there() {
    let body =
        r#"{"TableName":"nopes","StreamArn":"arn:aws:kinesis:us-east-1:000000000000:stream/a"}"#;
    let operation = Operation::EnableKinesisStreamingDestination;
    let request = UnbuiltRequest::parse(operation, body.as_bytes()).unwrap();
    assert_eq!(request.table(), Some("nopes"));
    let message = request.answer().unwrap_err().message.unwrap();
    assert!(
        message.contains("not supported by this version. A trigger with a Kinesis"),
        "{message}"
    );
}
