use super::{body, text};
use crate::error::{ApiError, ErrorCode};
use crate::key::{KeyAttribute, KeySchema, ScalarType};
use crate::operations::*;
use crate::table::*;

const BACKUP: &str = r#""BackupArn":"arn:aws:dynamodb:us-east-1:000000000000:table/orders/backup/01489602797149-73d8d5bc""#;
const TARGET: &str = r#""TargetTableName":"new""#;
const UNITS: &str =
    r#""ProvisionedThroughputOverride":{"ReadCapacityUnits":2,"WriteCapacityUnits":3}"#;
const LIMITS: &str = r#""OnDemandThroughputOverride":{"MaxWriteRequestUnits":4}"#;
const ON_DEMAND: &str = r#""BillingModeOverride":"PAY_PER_REQUEST""#;
const PROVISIONED: &str = r#""BillingModeOverride":"PROVISIONED""#;

fn attribute(name: &str) -> KeyAttribute {
    KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::S }
}

fn units(count: i64) -> Option<ProvisionedThroughput> {
    Some(ProvisionedThroughput { read_capacity_units: count, write_capacity_units: count })
}

/// A provisioned table with a global and a local index and everything else that a table can have.
fn source() -> TableSettings {
    let key_schema = KeySchema { partition_key: attribute("pk"), sort_key: Some(attribute("sk")) };
    let define = |name: &str| AttributeDefinition {
        attribute_name: name.to_owned(),
        attribute_type: ScalarType::S,
    };
    TableSettings {
        attribute_definitions: ["pk", "sk", "g", "l"].map(define).to_vec(),
        billing_mode: BillingMode::Provisioned,
        provisioned_throughput: units(5),
        warm_throughput: Some(WarmThroughput {
            read_units_per_second: Some(100),
            write_units_per_second: None,
        }),
        global_secondary_indexes: vec![GlobalSecondaryIndex {
            index_name: "global".to_owned(),
            key_schema: IndexKeySchema {
                partition_keys: vec![attribute("g")],
                sort_keys: Vec::new(),
            },
            projection: Projection::Include(vec!["b".to_owned(), "a".to_owned()]),
            provisioned_throughput: units(6),
            on_demand_throughput: None,
            warm_throughput: None,
        }],
        local_secondary_indexes: vec![LocalSecondaryIndex {
            index_name: "local".to_owned(),
            key_schema: IndexKeySchema {
                partition_keys: vec![attribute("pk")],
                sort_keys: vec![attribute("l")],
            },
            projection: Projection::All,
        }],
        stream_view_type: Some(StreamViewType::NewImage),
        sse_specification: Some(SseSpecification { enabled: true, kms_master_key_id: None }),
        table_class: TableClass::StandardInfrequentAccess,
        deletion_protection_enabled: true,
        ..TableSettings::on_demand("orders", key_schema)
    }
}

fn on_demand_source() -> TableSettings {
    let mut source = source();
    source.billing_mode = BillingMode::PayPerRequest;
    source.provisioned_throughput = None;
    source.on_demand_throughput =
        Some(OnDemandThroughput { max_read_request_units: Some(9), max_write_request_units: None });
    source.global_secondary_indexes[0].provisioned_throughput = None;
    source
}

/// A global index override with this name, attribute and further members.
fn global(name: &str, attribute: &str, more: &str) -> String {
    format!(
        r#"{{"IndexName":"{name}","KeySchema":[{{"AttributeName":"{attribute}","KeyType":"HASH"}}],
        "Projection":{{"ProjectionType":"INCLUDE","NonKeyAttributes":["a","b"]}}{more}}}"#
    )
}

fn restore(source: &TableSettings, parts: &[&str]) -> Result<TableSettings, ApiError> {
    let request =
        RestoreTableFromBackupRequest::parse(&body(&[&[BACKUP, TARGET][..], parts].concat()))?;
    assert_eq!(RestoreTableFromBackupRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    request.overrides.restore(source, &request.target_table_name)
}

#[test]
fn a_restored_table_keeps_keys_indexes_capacity_and_encryption() {
    let expected = TableSettings {
        table_name: "new".to_owned(),
        warm_throughput: None,
        stream_view_type: None,
        table_class: TableClass::Standard,
        deletion_protection_enabled: false,
        ..source()
    };
    assert_eq!(restore(&source(), &[]), Ok(expected));
    let on_demand = restore(&on_demand_source(), &[]).unwrap();
    assert_eq!(on_demand.on_demand_throughput, on_demand_source().on_demand_throughput);
}

#[test]
fn overrides_change_the_restored_table() {
    let provisioned = restore(&source(), &[UNITS]).unwrap();
    assert_eq!(provisioned.provisioned_throughput.unwrap().write_capacity_units, 3);
    assert_eq!(provisioned.global_secondary_indexes[0].provisioned_throughput, units(6));

    let on_demand = restore(&source(), &[ON_DEMAND, LIMITS]).unwrap();
    assert_eq!(on_demand.provisioned_throughput, None);
    assert_eq!(on_demand.on_demand_throughput.unwrap().max_write_request_units, Some(4));
    assert_eq!(on_demand.global_secondary_indexes[0].provisioned_throughput, None);

    let plain = restore(&source(), &[r#""SSESpecificationOverride":{"Enabled":false}"#]).unwrap();
    assert_eq!(plain.sse_specification, None);
    let key = r#""SSESpecificationOverride":{"Enabled":true,"SSEType":"KMS","KMSMasterKeyId":"k"}"#;
    let keyed = restore(&source(), &[key]).unwrap();
    assert_eq!(keyed.sse_specification.unwrap().kms_master_key_id.as_deref(), Some("k"));

    let none = [r#""GlobalSecondaryIndexOverride":[]"#, r#""LocalSecondaryIndexOverride":[]"#];
    let bare = restore(&source(), &none).unwrap();
    assert!(bare.global_secondary_indexes.is_empty() && bare.local_secondary_indexes.is_empty());
    let defined: Vec<&str> =
        bare.attribute_definitions.iter().map(|defined| &*defined.attribute_name).collect();
    assert_eq!(defined, ["pk", "sk"]);

    let more = r#","ProvisionedThroughput":{"ReadCapacityUnits":8,"WriteCapacityUnits":8}"#;
    let renamed = format!(r#""GlobalSecondaryIndexOverride":[{}]"#, global("renamed", "g", more));
    let renamed = restore(&source(), &[&renamed]).unwrap();
    let expected = GlobalSecondaryIndex {
        index_name: "renamed".to_owned(),
        provisioned_throughput: units(8),
        ..source().global_secondary_indexes.remove(0)
    };
    assert_eq!(renamed.global_secondary_indexes, [expected]);
    assert_eq!(renamed.local_secondary_indexes, source().local_secondary_indexes);
}

fn refused(source: &TableSettings, parts: &[&str]) -> String {
    text(restore(source, parts).unwrap_err())
}

#[test]
fn capacity_must_fit_the_billing_mode() {
    let (provisioned, on_demand) = (&source(), &on_demand_source());
    for (source, parts, message) in [
        (
            on_demand,
            vec![UNITS],
            "Cannot override ProvisionedThroughput unless BillingMode is PROVISIONED",
        ),
        (
            provisioned,
            vec![ON_DEMAND, UNITS],
            "Cannot override ProvisionedThroughput if BillingMode is overridden to PAY_PER_REQUEST",
        ),
        (
            on_demand,
            vec![PROVISIONED],
            "Must override ProvisionedThroughput if BillingMode is overridden to PROVISIONED",
        ),
        (
            on_demand,
            vec![PROVISIONED, UNITS],
            "Must specify provisioned throughput for index global",
        ),
        (
            provisioned,
            vec![LIMITS],
            "Cannot override MaxWriteRequestUnits for OnDemandThroughput unless BillingModeOverride is \
             PAY_PER_REQUEST",
        ),
        (
            on_demand,
            vec![r#""OnDemandThroughputOverride":{"MaxReadRequestUnits":0}"#],
            "Requested MaxReadRequestUnits for OnDemandThroughput is outside of valid range",
        ),
    ] {
        assert_eq!(refused(source, &parts), format!("Invalid Request: {message}"));
    }
    assert_eq!(
        refused(provisioned, &[r#""SSESpecificationOverride":{"KMSMasterKeyId":"k"}"#]),
        "One or more parameter values were invalid: SSEType KMS is required if KMSMasterKeyId is specified"
    );
}

#[test]
fn only_indexes_of_the_source_are_restored() {
    let (provisioned, on_demand) = (&source(), &on_demand_source());
    let indexes =
        |elements: &[&str]| format!(r#""GlobalSecondaryIndexOverride":[{}]"#, elements.join(","));
    let with_units = r#","ProvisionedThroughput":{"ReadCapacityUnits":8,"WriteCapacityUnits":8}"#;
    let with_limits = r#","OnDemandThroughput":{"MaxReadRequestUnits":8}"#;
    let plain = indexes(&[&global("global", "g", "")]);
    let capable = indexes(&[&global("global", "g", with_units)]);
    let limited = indexes(&[&global("global", "g", with_limits)]);
    let other = indexes(&[&global("other", "l", "")]);
    let element = global("global", "g", with_units);
    let twice = indexes(&[&element, &element]);
    let local = r#""LocalSecondaryIndexOverride":[{"IndexName":"local","KeySchema":[
        {"AttributeName":"pk","KeyType":"HASH"},{"AttributeName":"l","KeyType":"RANGE"}],
        "Projection":{"ProjectionType":"KEYS_ONLY"}}]"#;
    let missing = "does not match a secondary index that existed in the source table and cannot be created \
                   during the restore operation";
    for (source, parts, message) in [
        (
            provisioned,
            vec![&*plain],
            "Must specify provisioned throughput for index global".to_owned(),
        ),
        (
            provisioned,
            vec![ON_DEMAND, &capable],
            "Cannot override ProvisionedThroughput if BillingMode is overridden to PAY_PER_REQUEST for \
             index global"
                .to_owned(),
        ),
        (
            provisioned,
            vec![&*limited],
            "Cannot override MaxReadRequestUnits for OnDemandThroughput unless BillingModeOverride is \
             PAY_PER_REQUEST for index global"
                .to_owned(),
        ),
        (on_demand, vec![&*other], format!("Index other {missing}")),
        (provisioned, vec![&*twice], format!("Index global {missing}")),
        (provisioned, vec![local], format!("Index local {missing}")),
    ] {
        assert_eq!(refused(source, &parts), format!("Invalid Request: {message}"));
    }
    let warm = global("global", "g", r#","WarmThroughput":{"ReadUnitsPerSecond":1}"#);
    let refused = refused(provisioned, &[&indexes(&[&warm])]);
    assert!(refused.contains("WarmThroughput cannot be specified"), "{refused}");
}

fn to_time(parts: &[&str]) -> Result<RestoreTableToPointInTimeRequest, ApiError> {
    let request = RestoreTableToPointInTimeRequest::parse(&body(&[&[TARGET][..], parts].concat()))?;
    assert_eq!(RestoreTableToPointInTimeRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    Ok(request)
}

const LATEST: &str = r#""UseLatestRestorableTime":true"#;
const SOURCE: &str = r#""SourceTableName":"orders""#;

#[test]
fn a_restore_to_a_point_in_time_has_one_source_and_one_time() {
    let arn = r#""SourceTableArn":"arn:aws:dynamodb:us-east-1:000000000000:table/orders""#;
    assert_eq!(to_time(&[SOURCE, LATEST]).unwrap().source_table, "orders");
    assert!(to_time(&[arn, LATEST]).unwrap().source_table.starts_with("arn:"));
    let time = r#""RestoreDateTime":1700000000.5"#;
    let unset = r#""UseLatestRestorableTime":false"#;
    assert_eq!(to_time(&[SOURCE, time, unset]).unwrap().restore_date_time, Some(1_700_000_000.5));
    let refused = |parts: &[&str]| text(to_time(parts).unwrap_err());
    let wrong = "One or more parameter values were invalid: ";
    assert_eq!(
        refused(&[SOURCE, time, LATEST]),
        "Invalid Request: Both RestoreDateTime and UseLatestRestorableTime cannot be set for point-in-time \
         restore request. Please specify either RestoreDateTime time or UseLatestRestorableTime"
    );
    // The times come before the sources.
    let no_time = "Invalid Request: Either one of RestoreDateTime or UseLatestRestorableTime must be \
                   specified, but not both";
    assert_eq!(refused(&[]), no_time);
    assert_eq!(refused(&[SOURCE, unset]), no_time);
    assert_eq!(
        refused(&[LATEST]),
        "The parameter 'TableName' is required but was not present in the request"
    );
    assert_eq!(
        refused(&[SOURCE, arn, LATEST]),
        format!("{wrong}Must provide exactly one of: sourceTableArn, sourceTableName")
    );
    assert_eq!(
        refused(&[r#""SourceTableArn":"orders""#, LATEST]),
        format!("{wrong}ARNs must start with 'arn:': orders")
    );
    assert_eq!(
        refused(&[r#""SourceTableArn":"arn:aws:dynamodb:us-east-1:0:stream/a""#, LATEST]),
        format!("{wrong}sourceTableArn is not a valid ARN")
    );
}

#[test]
fn the_time_must_be_within_the_window() {
    let at = |time: f64| {
        let time = format!(r#""RestoreDateTime":{time}"#);
        to_time(&[SOURCE, &time]).unwrap()
    };
    let latest = to_time(&[SOURCE, LATEST]).unwrap();
    let window =
        |earliest, latest| Some(PointInTimeRecovery { period_in_days: 35, earliest, latest });
    let open = window(Some(1_791_414_993.0), Some(1_791_501_393.0));
    assert_eq!(latest.restore_time("orders", open), Ok(1_791_501_393.0));
    for time in [1_791_414_993.0, 1_791_500_000.25, 1_791_501_393.0] {
        assert_eq!(at(time).restore_time("orders", open), Ok(time));
    }
    let refused = |time: f64| at(time).restore_time("orders", open).unwrap_err();
    assert_eq!(
        refused(1_791_501_394.0),
        ApiError::new(
            ErrorCode::InvalidRestoreTimeException,
            "RestoreDateTime '2026-10-08T23:16:34Z' must be within EarliestRestorableDateTime \
             '2026-10-07T23:16:33Z' and LatestRestorableDateTime '2026-10-08T23:16:33Z' for table 'orders'"
        )
    );
    // Even times that no calendar has.
    for time in [-1.0, 0.0, 1e18, 1e300] {
        assert_eq!(refused(time).code, ErrorCode::InvalidRestoreTimeException);
    }
    for (recovery, message) in [
        (None, "Point in time recovery is not enabled for table 'orders'"),
        (
            window(None, None),
            "Point in time recovery is being enabled for table 'orders'. Please retry later",
        ),
    ] {
        let code = ErrorCode::PointInTimeRecoveryUnavailableException;
        assert_eq!(latest.restore_time("orders", recovery), Err(ApiError::new(code, message)));
    }
}
