//! A node that is cut off describes the tables that it knows, and denies no other.

use serde_json::json;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_harness::{TestNodes, simulate};
use stator_model::error::ErrorCode;

use super::call;

#[test]
fn a_node_without_the_newest_catalog_does_not_say_that_a_table_is_missing() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        let table = json!({
            "TableName": "known",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        call(node, "CreateTable", &table).await.unwrap();
        let describe = async |name: &str| {
            let described = call(node, "DescribeTable", &json!({"TableName": name})).await;
            described.err().map(|error| error.code)
        };
        assert_eq!(describe("other").await, Some(ErrorCode::ResourceNotFoundException));
        nodes.cut_off(0, true);
        assert_eq!(describe("known").await, None);
        assert_eq!(describe("other").await, Some(ErrorCode::InternalServerError));
        nodes.stop().await;
    });
}
