use std::sync::Arc;

use stator_catalog::Table;
use stator_catalog::rows::TableRow;
use stator_catalog::sizes::Sizes;
use stator_formats::FormatLevel;
use stator_formats::message::encode;
use stator_replication::GroupId;
use stator_tables::unsupported::UnsupportedSettings;

use super::*;

const NOW: u64 = 1_700_000_000_000;

fn cluster() -> ClusterRow {
    ClusterRow {
        cluster_id: 1,
        region: "us-east-1".into(),
        account_id: "000000000000".into(),
        created_millis: 0,
    }
}

/// A catalog that takes over what was planned.
struct Catalog {
    state: CatalogState,
    counters: CountersRow,
    now_millis: u64,
}

impl Catalog {
    fn new() -> Self {
        let mut state =
            CatalogState { cluster: Some(Arc::new(cluster())), ..CatalogState::default() };
        state.formats.level = FormatLevel::BACKUPS;
        Self { state, counters: CountersRow::default(), now_millis: NOW }
    }

    fn run(&mut self, order: &TransferOrder) -> Result<serde_json::Value, ApiError> {
        let planner = Planner {
            quotas: stator_model::limits::Quotas::DEFAULT,
            cluster_id: 1,
            now_millis: self.now_millis,
            table_id: 42 << 96,
            groups: &[GroupId(1), GroupId(2), GroupId(3)],
            home: None,
            unsupported_settings: UnsupportedSettings::Refuse,
            is_alone: true,
            sizes: &Sizes::EMPTY,
            backups: Ok(()),
        };
        let (state, counters) = (&self.state, &mut self.counters);
        let change = plan_transfer(
            planner,
            &encode(order),
            state,
            state.cluster.as_ref().unwrap(),
            counters,
        )?;
        let answer = serde_json::from_slice(&change.answer).unwrap();
        self.take(change);
        Ok(answer)
    }

    fn take(&mut self, change: Change) {
        for write in change.writes {
            let value = write.value.unwrap();
            if write.key.starts_with(stator_catalog::rows::TRANSFER_PREFIX) {
                let row = TransferRow::decode(&value).unwrap();
                Arc::make_mut(&mut self.state.transfers).insert(row.id, Arc::new(row));
            } else {
                let table = Table::new(TableRow::decode(&value).unwrap(), &cluster());
                let name = Arc::from(table.row.name.as_str());
                Arc::make_mut(&mut self.state.tables).insert(name, Arc::new(table));
            }
        }
    }

    fn only(&self) -> TransferRow {
        assert_eq!(self.state.transfers.len(), 1);
        (**self.state.transfers.values().next().unwrap()).clone()
    }
}

fn import(table: &str, token: &str) -> TransferOrder {
    let request = format!(
        r#"{{"S3BucketSource":{{"S3Bucket":"abc"}},"InputFormat":"CSV","ClientToken":"{token}",
        "TableCreationParameters":{{"TableName":"{table}","BillingMode":"PAY_PER_REQUEST",
        "AttributeDefinitions":[{{"AttributeName":"pk","AttributeType":"S"}}],
        "KeySchema":[{{"AttributeName":"pk","KeyType":"HASH"}}]}}}}"#
    );
    TransferOrder::Import { request }
}

#[test]
fn an_order_is_that_of_level_2() {
    let encode = |order: &TransferOrder| encode(order).to_vec();
    stator_frozen::hold(2, "transfer order", encode, |bytes| decode(bytes).ok());
}

#[test]
fn a_token_makes_one_import_within_eight_hours() {
    let mut catalog = Catalog::new();
    let first = catalog.run(&import("orders", "a")).unwrap();
    assert_eq!(catalog.run(&import("orders", "a")).unwrap(), first);
    let conflict = catalog.run(&import("others", "a")).unwrap_err();
    assert_eq!(conflict.code, ErrorCode::ImportConflictException);
    let taken = catalog.run(&import("orders", "b")).unwrap_err();
    assert_eq!(taken.message.as_deref(), Some("Table already exists: orders"));
    catalog.now_millis += TOKEN_MILLIS;
    catalog.run(&import("others", "a")).unwrap();
    assert_eq!(catalog.state.transfers.len(), 2);
}

#[test]
fn the_table_of_an_import_is_active_when_it_has_ended_and_goes_if_it_was_in_vain() {
    for (keeps_table, expected) in
        [(true, TableStatusRow::Active), (false, TableStatusRow::Deleting)]
    {
        let mut catalog = Catalog::new();
        catalog.run(&import("orders", "a")).unwrap();
        let status = |catalog: &Catalog| catalog.state.tables["orders"].row.status;
        assert_eq!(status(&catalog), TableStatusRow::Creating);
        let row = catalog.only();
        let ended = TransferStateRow::Ended { at_millis: NOW, failure: None, was_cancelled: false };
        let change =
            ended_import(&catalog.state, &TransferRow { state: ended, ..row }, keeps_table);
        catalog.take(change);
        assert_eq!(status(&catalog), expected);
        assert!(catalog.only().has_ended());
    }
}

#[test]
fn a_bulk_put_is_cancelled_once() {
    let mut catalog = Catalog::new();
    catalog.run(&import("orders", "a")).unwrap();
    let row = catalog.only();
    catalog.take(ended_import(&catalog.state, &row, true));
    catalog.state.transfers = Arc::default();
    let request = r#"{"TableName":"orders","InputS3Configuration":{"S3Bucket":"abc","InputFormat":"ION"},"OutputS3Configuration":{"OutputType":["ERROR"],"S3Bucket":"abc"}}"#;
    let begun = catalog.run(&TransferOrder::BulkPut { request: request.to_owned() }).unwrap();
    let arn = begun["BulkOperationDescription"]["BulkOperationArn"].as_str().unwrap().to_owned();
    assert_eq!(begun["BulkOperationDescription"]["BulkOperationStatus"], "IN_PROGRESS");
    let cancel = TransferOrder::CancelBulkPut { arn: arn.clone() };
    for _ in 0..2 {
        let cancelled = catalog.run(&cancel).unwrap();
        assert_eq!(cancelled["BulkOperationStatus"], "CANCELLING");
    }
    let other = arn.replace("bulk-operation/0", "bulk-operation/1");
    let unknown = catalog.run(&TransferOrder::CancelBulkPut { arn: other }).unwrap_err();
    assert_eq!(unknown.code, ErrorCode::ResourceNotFoundException);
}
