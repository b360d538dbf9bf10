use std::collections::BTreeMap;

use super::{body, text};
use crate::error::{ApiError, ErrorCode};
use crate::key::{KeyAttribute, KeySchema, ScalarType};
use crate::operations::*;
use crate::table::*;

const TABLE: &str = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
const ID: JobId = JobId { millis: 1_489_602_797_149, random: 0x73d8_d5bc };

fn backup(table_name: &str, millis: u64, random: u32) -> BackupSummary {
    let table_arn = table_arn("us-east-1", "000000000000", table_name);
    BackupSummary {
        table_name: table_name.to_owned(),
        table_id: "id".to_owned(),
        backup: BackupDetails {
            backup_arn: TableJob::Backup.arn(&table_arn, JobId { millis, random }),
            backup_name: "daily".to_owned(),
            backup_size_bytes: Some(7),
            backup_status: BackupStatus::Available,
            backup_type: BackupType::User,
            backup_creation_date_time: millis as f64 / 1_000.0,
            backup_expiry_date_time: None,
        },
        table_arn,
    }
}

#[test]
fn arns_are_read_back_and_have_one_spelling() {
    for job in [TableJob::Backup, TableJob::Export, TableJob::Import] {
        let arn = job.arn(TABLE, ID);
        assert!(arn.ends_with("/01489602797149-73d8d5bc"), "{arn}");
        let (table, id) = job.parse(&arn).unwrap();
        assert_eq!((table.table_name, id), ("orders", ID));
    }
    for id in [
        "",
        "-",
        "1489602797149-73d8d5bc",
        "001489602797149-73d8d5bc",
        "+1489602797149-73d8d5bc",
        "01489602797149-73D8D5BC",
        "01489602797149-73d8d5b",
        "01489602797149-73d8d5bc0",
        "01489602797149-+3d8d5bc",
        "99999999999999999999-73d8d5bc",
        "é1489602797149-73d8d5bc",
    ] {
        assert_eq!(JobId::parse(id), None, "{id}");
        assert_eq!(TableJob::Backup.parse(&format!("{TABLE}/backup/{id}")), None, "{id}");
    }
    let later = JobId { millis: 99_999_999_999_999, random: u32::MAX };
    assert_eq!(JobId::parse(&later.to_string()), Some(later));
    assert!(ID < later && ID.to_string() < later.to_string());
    for arn in [
        "",
        "/",
        TABLE,
        &TableJob::Export.arn(TABLE, ID),
        &format!("{TABLE}/index/a/backup/{ID}"),
        &format!("{TABLE}/backup/{ID}/"),
        &format!("orders/backup/{ID}"),
    ] {
        assert_eq!(TableJob::Backup.parse(arn), None, "{arn}");
    }
}

#[test]
fn requests_name_a_table_or_a_backup() {
    let create =
        CreateBackupRequest { table_name: "orders".to_owned(), backup_name: "daily".to_owned() };
    assert_eq!(CreateBackupRequest::parse(&create.to_json()), Ok(create));
    assert_eq!(
        text(CreateBackupRequest::parse(b"{}").unwrap_err()),
        "2 validation errors detected: Value null at 'tableName' failed to satisfy constraint: Member must \
         not be null; Value null at 'backupName' failed to satisfy constraint: Member must not be null"
    );
    let describe = DescribeBackupRequest { backup_arn: TableJob::Backup.arn(TABLE, ID) };
    assert_eq!(DescribeBackupRequest::parse(&describe.to_json()), Ok(describe));
    for arn in ["abc", TABLE, &TableJob::Import.arn(TABLE, ID)] {
        let request = body(&[&format!(r#""BackupArn":"{arn}""#)]);
        let refused = DeleteBackupRequest::parse(&request).unwrap_err();
        assert_eq!(text(refused), "Invalid Backup ARN", "{arn}");
    }
}

#[test]
fn a_backup_tells_what_its_table_was_like() {
    let key_schema = KeySchema {
        partition_key: KeyAttribute { name: "pk".to_owned(), scalar_type: ScalarType::S },
        sort_key: None,
    };
    let plain = TableSettings::on_demand("orders", key_schema.clone());
    let mut full = plain.clone();
    full.stream_view_type = Some(StreamViewType::NewImage);
    full.on_demand_throughput =
        Some(OnDemandThroughput { max_read_request_units: Some(9), max_write_request_units: None });
    full.global_secondary_indexes = vec![GlobalSecondaryIndex {
        index_name: "by-pk".to_owned(),
        key_schema: IndexKeySchema {
            partition_keys: vec![key_schema.partition_key],
            sort_keys: Vec::new(),
        },
        projection: Projection::KeysOnly,
        provisioned_throughput: None,
        on_demand_throughput: None,
        warm_throughput: None,
    }];
    let describe = |settings: &TableSettings, time_to_live| {
        let table = settings.describe(TableFacts {
            table_status: TableStatus::Active,
            creation_date_time: 1_700_000_000.25,
            table_id: "id".to_owned(),
            table_arn: TABLE.to_owned(),
            table_size_bytes: 1,
            item_count: 2,
            latest_stream_label: None,
            indexes: BTreeMap::new(),
        });
        let answer = DescribeBackupResponse {
            backup_description: BackupDescription {
                backup_details: backup("orders", ID.millis, ID.random).backup,
                source_table_details: SourceTableDetails::of(&table),
                source_table_feature_details: SourceTableFeatureDetails::of(&table, time_to_live),
            },
        };
        assert_eq!(DescribeBackupResponse::parse(&answer.to_json()), Ok(answer.clone()));
        String::from_utf8(answer.to_json()).unwrap()
    };
    assert_eq!(
        describe(&plain, None),
        format!(
            r#"{{"BackupDescription":{{"BackupDetails":{{"BackupArn":"{TABLE}/backup/01489602797149-73d8d5bc","#
        ) + r#""BackupName":"daily","BackupSizeBytes":7,"BackupStatus":"AVAILABLE","BackupType":"USER","#
            + r#""BackupCreationDateTime":1489602797.149},"SourceTableDetails":{"TableName":"orders","#
            + &format!(r#""TableId":"id","TableArn":"{TABLE}","TableSizeBytes":1,"#)
            + r#""KeySchema":[{"AttributeName":"pk","KeyType":"HASH"}],"#
            + r#""TableCreationDateTime":1700000000.25,"#
            + r#""ProvisionedThroughput":{"ReadCapacityUnits":0,"WriteCapacityUnits":0},"#
            + r#""ItemCount":2,"BillingMode":"PAY_PER_REQUEST"},"SourceTableFeatureDetails":{}}}"#
    );
    let full = describe(&full, Some("ttl"));
    for member in [
        r#""OnDemandThroughput":{"MaxReadRequestUnits":9}"#,
        r#""StreamDescription":{"StreamEnabled":true,"StreamViewType":"NEW_IMAGE"}"#,
        r#""TimeToLiveDescription":{"TimeToLiveStatus":"ENABLED","AttributeName":"ttl"}"#,
        r#""GlobalSecondaryIndexes":[{"IndexName":"by-pk","KeySchema":[{"AttributeName":"pk","KeyType":"HASH"}],"Projection":{"ProjectionType":"KEYS_ONLY"},"ProvisionedThroughput":{"ReadCapacityUnits":0,"WriteCapacityUnits":0}}]"#,
    ] {
        assert!(full.contains(member), "{member} in {full}");
    }
    assert_eq!(system_backup_name("orders"), "orders$DeletedTableBackup");
}

#[test]
fn lists_have_the_backups_that_were_asked_for_page_by_page() {
    let mut all = vec![
        backup("orders", 3_000, 0),
        backup("users", 2_000, 1),
        backup("orders", 1_000, 2),
        backup("orders", 2_000, 0),
    ];
    all[0].backup.backup_type = BackupType::System;
    let page = |parts: &[&str]| {
        let request = ListBackupsRequest::parse(&body(parts)).unwrap();
        assert_eq!(ListBackupsRequest::parse(&request.to_json()).as_ref(), Ok(&request));
        let answer = request.page(all.clone());
        assert_eq!(ListBackupsResponse::parse(&answer.to_json()), Ok(answer.clone()));
        let found = answer.backup_summaries.iter().map(|summary| {
            let seconds = summary.backup.backup_creation_date_time;
            format!("{}{seconds}", &summary.table_name[..1])
        });
        (found.collect::<Vec<_>>().join(" "), answer.last_evaluated_backup_arn)
    };
    let found = |parts: &[&str]| page(parts).0;
    assert_eq!(found(&[]), "o1 o2 u2");
    assert_eq!(found(&[r#""BackupType":"ALL""#]), "o1 o2 u2 o3");
    assert_eq!(found(&[r#""BackupType":"SYSTEM""#]), "o3");
    assert_eq!(found(&[&format!(r#""TableName":"{TABLE}""#)]), "o1 o2");
    assert_eq!(found(&[r#""TableName":"gone""#]), "");
    assert_eq!(found(&[r#""TimeRangeLowerBound":2"#]), "o2 u2");
    assert_eq!(found(&[r#""TimeRangeUpperBound":2"#]), "o1");
    let (first, last) = page(&[r#""Limit":2"#]);
    assert_eq!(first, "o1 o2");
    let start = format!(r#""ExclusiveStartBackupArn":"{}""#, last.unwrap());
    assert_eq!(page(&[&start, r#""Limit":1"#]), ("u2".to_owned(), None));
    // Such a backup has never been there.
    let start = backup("a-name", 1_500, 0).backup.backup_arn;
    assert_eq!(found(&[&format!(r#""ExclusiveStartBackupArn":"{start}""#)]), "o2 u2");
    let refused = |parts: &[&str]| text(ListBackupsRequest::parse(&body(parts)).unwrap_err());
    assert_eq!(
        refused(&[r#""TimeRangeLowerBound":2.5,"TimeRangeUpperBound":2"#]),
        "One or more parameter values were invalid: Time range lower bound must be less than or equal to \
         upper bound"
    );
    let start = format!(r#""ExclusiveStartBackupArn":"{TABLE}""#);
    assert_eq!(refused(&[&start]), "Invalid Backup ARN");
}

#[test]
fn the_errors_have_the_words_of_the_service() {
    use job_errors::*;
    let arn = "arn:backup";
    for (error, code, message) in [
        (
            backup_table_not_found("orders"),
            ErrorCode::TableNotFoundException,
            "Table not found: orders",
        ),
        (
            backups_being_enabled("orders"),
            ErrorCode::ContinuousBackupsUnavailableException,
            "Backups are being enabled for the table: orders. Please retry later",
        ),
        (backup_not_found(arn), ErrorCode::BackupNotFoundException, "Backup not found: arn:backup"),
        (
            backup_in_use(arn),
            ErrorCode::BackupInUseException,
            "Backup is being used to restore table: arn:backup",
        ),
        (
            system_backup_stays(arn, 1_791_501_393.9),
            ErrorCode::ValidationException,
            "Invalid Request: User is not allowed to delete the system backup with arn arn:backup. It will \
             automatically expire on 2026-10-08T23:16:33Z",
        ),
        (
            restored_table_exists("orders"),
            ErrorCode::TableAlreadyExistsException,
            "Table already exists: orders",
        ),
        (
            table_being_restored("orders", arn),
            ErrorCode::TableInUseException,
            "Table: orders is already being restored from backup: arn:backup",
        ),
        (
            export_conflict(),
            ErrorCode::ExportConflictException,
            "Export conflict: Duplicate request detected with conflicting parameters",
        ),
        (
            import_conflict(),
            ErrorCode::ImportConflictException,
            "Import conflict: Duplicate request detected with conflicting parameters",
        ),
        (
            bulk_put_mismatch(),
            ErrorCode::IdempotentParameterMismatchException,
            "Specified idempotent token was already used with different request parameters within the \
             idempotency window",
        ),
    ] {
        assert_eq!(error, ApiError::new(code, message));
    }
}
