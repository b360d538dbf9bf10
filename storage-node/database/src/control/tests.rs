//! Plans of tables with indexes and settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_catalog::message::ControlOperation;
use stator_catalog::rows::prefixes::{PrefixRow, PrefixesRow};
use stator_catalog::rows::{
    ClusterRow, CountersRow, FormatsRow, IndexStatusRow, Row as _, TableRow, TableStatusRow,
};
use stator_catalog::sizes::Sizes;
use stator_catalog::{CatalogState, Table};
use stator_core::change::Change;
use stator_formats::FormatLevel;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::CreateTableResponse;
use stator_model::table::{IndexStatus, TableStatus};
use stator_replication::GroupId;
use stator_tables::plan::Planner;
use stator_tables::unsupported::UnsupportedSettings;

use crate::control::plan_operation;

const NOW: u64 = 1_700_000_000_000;
const CREATE: &str = r#"{"TableName":"orders","BillingMode":"PAY_PER_REQUEST",
    "AttributeDefinitions":[{"AttributeName":"pk","AttributeType":"S"},{"AttributeName":"sk","AttributeType":"N"},{"AttributeName":"a","AttributeType":"S"}],
    "KeySchema":[{"AttributeName":"pk","KeyType":"HASH"},{"AttributeName":"sk","KeyType":"RANGE"}],
    "LocalSecondaryIndexes":[{"IndexName":"local","KeySchema":[{"AttributeName":"pk","KeyType":"HASH"},{"AttributeName":"a","KeyType":"RANGE"}],"Projection":{"ProjectionType":"KEYS_ONLY"}}],
    "GlobalSecondaryIndexes":[{"IndexName":"global","KeySchema":[{"AttributeName":"a","KeyType":"HASH"}],"Projection":{"ProjectionType":"ALL"}}],
    "Tags":[{"Key":"team","Value":"x"}]}"#;
const ADD: &str = r#"{"TableName":"orders","AttributeDefinitions":[{"AttributeName":"b","AttributeType":"S"}],
    "GlobalSecondaryIndexUpdates":[{"Create":{"IndexName":"new","KeySchema":[{"AttributeName":"b","KeyType":"HASH"}],"Projection":{"ProjectionType":"ALL"}}}]}"#;
const REMOVE: &str =
    r#"{"TableName":"orders","GlobalSecondaryIndexUpdates":[{"Delete":{"IndexName":"new"}}]}"#;

struct Catalog {
    level: FormatLevel,
    counters: CountersRow,
    row: Option<TableRow>,
    unsupported_settings: UnsupportedSettings,
    prefixes: PrefixesRow,
}

impl Catalog {
    fn empty() -> Self {
        Self {
            counters: CountersRow { version: 7, ..CountersRow::default() },
            row: None,
            level: FormatLevel::FIRST,
            unsupported_settings: UnsupportedSettings::Store,
            prefixes: PrefixesRow::default(),
        }
    }

    fn with_table() -> Self {
        let mut catalog = Self::empty();
        catalog.run(ControlOperation::CreateTable, CREATE).unwrap();
        catalog
    }

    /// Plans an operation and takes its change over.
    fn run(&mut self, operation: ControlOperation, body: &str) -> Result<Vec<u8>, ApiError> {
        let cluster = Arc::new(ClusterRow {
            cluster_id: 1,
            region: "us-east-1".into(),
            account_id: "000000000000".into(),
            created_millis: 0,
        });
        let tables: BTreeMap<Arc<str>, Arc<Table>> = self
            .row
            .iter()
            .map(|row| {
                let table = Table::new(row.clone(), &cluster);
                (Arc::from(row.name.as_str()), Arc::new(table))
            })
            .collect();
        let state = CatalogState {
            version: self.counters.version,
            cluster: Some(cluster),
            formats: FormatsRow { level: self.level, demanded: self.level },
            tables: Arc::new(tables),
            prefixes: Arc::new(self.prefixes.clone()),
            ..Default::default()
        };
        let planner = Planner {
            quotas: stator_model::limits::Quotas::DEFAULT,
            cluster_id: 1,
            now_millis: NOW,
            table_id: 42,
            groups: &[GroupId(1), GroupId(2), GroupId(3)],
            home: None,
            unsupported_settings: self.unsupported_settings,
            is_alone: true,
            sizes: &Sizes::EMPTY,
            backups: Ok(()),
        };
        let Change { writes, answer, .. } =
            plan_operation(planner, operation, body.as_bytes(), &state, &mut self.counters)?;
        if let Some(write) = writes.first() {
            self.row = Some(TableRow::decode(write.value.as_ref().unwrap()).unwrap());
            self.counters.version += 1;
        }
        Ok(answer.to_vec())
    }

    fn row(&mut self) -> &mut TableRow {
        self.row.as_mut().unwrap()
    }

    /// What the leader of the meta group does once all partitions know their readers.
    fn settle(&mut self) {
        let row = self.row();
        row.readers_settled = true;
        row.status = TableStatusRow::Active;
    }
}

#[test]
fn a_new_table_has_its_indexes_at_once() {
    let mut catalog = Catalog::empty();
    let answer = catalog.run(ControlOperation::CreateTable, CREATE).unwrap();
    let described = CreateTableResponse::parse(&answer).unwrap().table_description;
    assert_eq!(described.table_status, TableStatus::Creating);
    assert_eq!(described.global_secondary_indexes[0].index_status, IndexStatus::Creating);
    let row = catalog.row();
    let ids = [row.storage_id, row.local_indexes[0].storage_id, row.global_indexes[0].storage_id];
    assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[0] != ids[2]);
    assert_eq!(row.global_indexes[0].status, IndexStatusRow::Active);
    assert_eq!(row.global_indexes[0].partitions.len(), row.partitions.len());
    assert_eq!(row.readers().indexes, [ids[2]]);
    assert_eq!((row.readers_version, row.readers_settled), (8, true));
    assert_eq!(row.tags["team"], "x");
    assert!(catalog.counters.next_storage_id > ids[2]);
}

#[test]
fn an_index_is_added_filled_and_removed_one_at_a_time() {
    let mut catalog = Catalog::with_table();
    let update = ControlOperation::UpdateTable;
    catalog.run(update, ADD).unwrap();
    let version = catalog.counters.version;
    let row = catalog.row();
    assert_eq!(row.status, TableStatusRow::Updating);
    assert_eq!(row.global_indexes[1].status, IndexStatusRow::Backfilling);
    assert_eq!((row.readers_version, row.readers_settled), (version, false));
    assert_eq!(row.readers().indexes.len(), 2);
    // Not while the partitions are being told.
    let in_use = catalog.run(update, REMOVE).unwrap_err();
    assert_eq!(in_use.code, ErrorCode::ResourceInUseException);
    catalog.settle();
    let delete = r#"{"TableName":"orders"}"#;
    let kept = catalog.run(ControlOperation::DeleteTable, delete);
    assert_eq!(kept.unwrap_err().code, ErrorCode::ResourceInUseException);
    let another = ADD.replace(r#""new""#, r#""other""#);
    let one = catalog.run(update, &another).unwrap_err();
    assert_eq!(one.code, ErrorCode::LimitExceededException);
    // The one that is being filled may go.
    catalog.run(update, REMOVE).unwrap();
    let row = catalog.row();
    assert_eq!(row.global_indexes[1].status, IndexStatusRow::Deleting);
    assert_eq!(row.readers().indexes.len(), 1);
    assert_eq!(row.attribute_definitions.len(), 3);
    catalog.settle();
    let one = catalog.run(update, ADD).unwrap_err();
    assert_eq!(one.code, ErrorCode::LimitExceededException);
}

#[test]
fn a_change_of_capacity_tells_no_partition() {
    let mut catalog = Catalog::with_table();
    let provision = r#"{"TableName":"orders","BillingMode":"PROVISIONED","ProvisionedThroughput":{"ReadCapacityUnits":5,"WriteCapacityUnits":5},
        "GlobalSecondaryIndexUpdates":[{"Update":{"IndexName":"global","ProvisionedThroughput":{"ReadCapacityUnits":2,"WriteCapacityUnits":3}}}]}"#;
    let answer = catalog.run(ControlOperation::UpdateTable, provision).unwrap();
    let described = CreateTableResponse::parse(&answer).unwrap().table_description;
    assert_eq!(described.table_status, TableStatus::Updating);
    assert_eq!(described.global_secondary_indexes[0].index_status, IndexStatus::Updating);
    let row = catalog.row();
    assert_eq!(row.status, TableStatusRow::Active);
    assert!(row.readers_settled);
    assert_eq!(row.global_indexes[0].billing.write_units, 3);
}

#[test]
fn serve_refuses_promises_and_keeps_nothing_of_them() {
    let mut catalog = Catalog::with_table();
    catalog.unsupported_settings = UnsupportedSettings::Refuse;
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    let before = catalog.row().clone();
    for (operation, body, member) in [
        (
            ControlOperation::UpdateContinuousBackups,
            r#"{"TableName":"orders","PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":true}}"#.to_owned(),
            "point-in-time recovery",
        ),
        (
            ControlOperation::PutResourcePolicy,
            serde_json::json!({
                "ResourceArn": arn,
                "Policy": r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#,
            })
            .to_string(),
            "Policy",
        ),
    ] {
        let refused = catalog.run(operation, &body).unwrap_err();
        assert!(refused.message.unwrap().contains(member));
        assert_eq!(*catalog.row(), before);
    }
}

#[test]
fn a_policy_that_dev_has_only_stored_takes_effect_when_it_is_set_again() {
    let mut catalog = Catalog::with_table();
    let policy = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#;
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    let body = serde_json::json!({"ResourceArn": arn, "Policy": policy}).to_string();
    let revision = catalog.run(ControlOperation::PutResourcePolicy, &body).unwrap();
    catalog.level = FormatLevel::ACCESS;
    assert_eq!(catalog.row().settings.enforced_policy(""), None);
    assert_eq!(catalog.run(ControlOperation::PutResourcePolicy, &body).unwrap(), revision);
    assert_eq!(catalog.row().settings.enforced_policy(""), Some(policy));
    catalog.run(ControlOperation::DeleteResourcePolicy, &body).unwrap();
    assert!(catalog.row().settings.resource_policies.is_empty());
}

#[test]
fn tags_are_merged_and_removed_by_arn() {
    let mut catalog = Catalog::with_table();
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/orders";
    let tag = format!(r#"{{"ResourceArn":"{arn}","Tags":[{{"Key":"a","Value":"b"}}]}}"#);
    let answer = catalog.run(ControlOperation::TagResource, &tag).unwrap();
    assert!(answer.is_empty());
    assert_eq!(catalog.row().tags.len(), 2);
    let untag = format!(r#"{{"ResourceArn":"{arn}","TagKeys":["team"]}}"#);
    catalog.run(ControlOperation::UntagResource, &untag).unwrap();
    assert_eq!(catalog.row().tags.keys().collect::<Vec<_>>(), ["a"]);
    for elsewhere in [
        tag.replace("us-east-1", "eu-west-1"),
        tag.replace("orders", "orders/stream/2000-01-01T00:00:00.000"),
    ] {
        let missing = catalog.run(ControlOperation::TagResource, &elsewhere);
        assert_eq!(missing.unwrap_err().code, ErrorCode::ResourceNotFoundException);
    }
}

#[test]
fn a_stream_has_tags_apart_from_its_table() {
    let mut catalog = Catalog::with_table();
    let enable = r#"{"TableName":"orders","StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}}"#;
    catalog.run(ControlOperation::UpdateTable, enable).unwrap();
    let label = "2023-11-14T22:13:20.000";
    let arn = format!("arn:aws:dynamodb:us-east-1:000000000000:table/orders/stream/{label}");
    let tag = format!(
        r#"{{"ResourceArn":"{arn}","Tags":[{{"Key":"a","Value":"b"}},{{"Key":"c","Value":""}}]}}"#
    );
    catalog.run(ControlOperation::TagResource, &tag).unwrap();
    let untag = format!(r#"{{"ResourceArn":"{arn}","TagKeys":["c"]}}"#);
    catalog.run(ControlOperation::UntagResource, &untag).unwrap();
    let row = catalog.row();
    assert_eq!(row.tags.keys().collect::<Vec<_>>(), ["team"]);
    assert_eq!(row.settings.stream_tags(label)["a"], "b");
    assert_eq!(row.settings.stream_tags(label).len(), 1);
    // The release 008d308 knows the row, and finds no policy under a name that no stream has.
    assert_eq!(row.settings.resource_policies.len(), 1);
    let untag = untag.replace(r#""c""#, r#""a""#);
    catalog.run(ControlOperation::UntagResource, &untag).unwrap();
    assert!(catalog.row().settings.resource_policies.is_empty());
}

/// A catalog in which `orders` exists with 60 units, under these quotas.
fn team(max_tables: Option<u64>, max_capacity_units: Option<u64>) -> Catalog {
    let mut catalog = Catalog::empty();
    let row = PrefixRow {
        prefix: "ord".to_owned(),
        max_tables,
        max_capacity_units,
        max_size_bytes: None,
    };
    catalog.prefixes.all.push(row);
    catalog.run(ControlOperation::CreateTable, &plain("orders", &units(60))).unwrap();
    catalog
}

fn units(most: i64) -> String {
    format!(r#","OnDemandThroughput":{{"MaxReadRequestUnits":1,"MaxWriteRequestUnits":{most}}}"#)
}

fn plain(name: &str, more: &str) -> String {
    format!(
        r#"{{"TableName":"{name}","BillingMode":"PAY_PER_REQUEST","KeySchema":[{{"AttributeName":"pk","KeyType":"HASH"}}],
        "AttributeDefinitions":[{{"AttributeName":"pk","AttributeType":"S"}}]{more}}}"#
    )
}

#[test]
fn a_team_creates_tables_only_within_its_quotas_and_without_foreign_settings() {
    use ErrorCode::{AccessDeniedException as Denied, LimitExceededException as Exceeded};
    let key = r#","SSESpecification":{"Enabled":true,"SSEType":"KMS","KMSMasterKeyId":"alias/a"}"#;
    let warm = r#","WarmThroughput":{"ReadUnitsPerSecond":20000,"WriteUnitsPerSecond":20000}"#;
    for (tables, capacity, request, expected) in [
        (Some(2), Some(100), plain("ordinal", &units(40)), None),
        (Some(1), None, plain("ordinal", ""), Some(Exceeded)),
        (Some(1), None, plain("orders", ""), Some(ErrorCode::ResourceInUseException)),
        (None, Some(100), plain("ordinal", &units(41)), Some(Exceeded)),
        (None, Some(100), plain("ordinal", ""), Some(ErrorCode::ValidationException)),
        (None, None, plain("ordinal", key), Some(Denied)),
        (None, None, plain("ordinal", warm), Some(Denied)),
    ] {
        let answer = team(tables, capacity).run(ControlOperation::CreateTeamTable, &request);
        assert_eq!(answer.err().map(|error| error.code), expected, "{request}");
    }
}

#[test]
fn a_team_above_its_quota_of_capacity_may_only_lower_it() {
    let update = |more: &str| format!(r#"{{"TableName":"orders"{more}}}"#);
    for (request, expected) in [
        (update(&units(55)), None),
        (update(r#","DeletionProtectionEnabled":true"#), None),
        (update(&units(61)), Some(ErrorCode::LimitExceededException)),
        (update(&units(-1)), Some(ErrorCode::ValidationException)),
        (ADD.to_owned(), Some(ErrorCode::ValidationException)),
    ] {
        let answer = team(None, Some(50)).run(ControlOperation::UpdateTeamTable, &request);
        assert_eq!(answer.err().map(|error| error.code), expected, "{request}");
    }
}
