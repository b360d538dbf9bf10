//! What hundreds of clients without a timeout see on the same few items, and what the status and the insights say (ADR 0066).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_harness::{GROUPS, TestNodes, simulate, write};
use stator_model::error::{ApiError, ErrorCode};
use stator_throughput::hot_keys::RuleKind;
use tokio::time::{Instant, sleep};

use super::call;

const TABLE: &str = "accounts";

fn count_in(account: usize) -> Value {
    json!({
        "TableName": TABLE,
        "Key": {"pk": {"S": account.to_string()}},
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    })
}

/// Repeats a request for ten seconds, and pauses after each error. Returns the errors of the second half.
async fn late_errors(node: &Arc<Database>, operation: &str, request: Value) -> Vec<ApiError> {
    let (began, mut errors) = (Instant::now(), Vec::new());
    while began.elapsed() < Duration::from_secs(10) {
        let is_late = began.elapsed() >= Duration::from_secs(5);
        if let Err(error) = call(node, operation, &request).await {
            errors.extend(is_late.then_some(error));
            sleep(Duration::from_millis(500)).await;
        }
    }
    errors
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn transactions_that_wait_for_locks_in_vain_are_throttled_and_reported() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let (table, node) = (nodes.create_table(TABLE).await, &nodes.nodes[0]);
        // Only transactions across groups take locks.
        let group_of = |account: &usize| {
            let key = write(&table, &account.to_string(), None).key;
            table.partition_for(&key).unwrap().group_id
        };
        let accounts = GROUPS.map(|group| (0..100).find(|it| group_of(it) == group).unwrap());
        let transfer = |client: usize| {
            let updates =
                [client, client + 1].map(|at| json!({"Update": count_in(accounts[at % 3])}));
            late_errors(node, "TransactWriteItems", json!({"TransactItems": updates}))
        };
        let status = async {
            sleep(Duration::from_secs(4)).await;
            node.throughput.admission.troubled_requests()
        };
        let (errors, troubled) = tokio::join!(join_all((0..240).map(transfer)), status);
        let errors = errors.concat();
        let count = |code| errors.iter().filter(|error| error.code == code).count();
        assert_eq!(count(ErrorCode::TransactionCanceledException), 0);
        assert!(count(ErrorCode::ThrottlingException) > 0);
        assert!(matches!(&troubled[..], [table] if table.refused > 0), "{troubled:?}");
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_insights_name_the_item_whose_writes_are_refused_for_overload() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        nodes.create_table(TABLE).await;
        let node = &nodes.nodes[0];
        let enable = json!({"TableName": TABLE, "ContributorInsightsAction": "ENABLE"});
        call(node, "UpdateContributorInsights", &enable).await.unwrap();
        let large = json!({"pk": {"S": "0"}, "text": {"S": "x".repeat(100_000)}});
        call(node, "PutItem", &json!({"TableName": TABLE, "Item": large})).await.unwrap();
        let clients = (0..400).map(|_| late_errors(node, "UpdateItem", count_in(0)));
        let errors = join_all(clients).await.concat();
        let is_overload = |error: &&ApiError| error.code == ErrorCode::ThrottlingException;
        let refusals = errors.iter().filter(is_overload).count();
        assert!(refusals > 0, "{:?}", errors.first());

        let table = node.cluster.catalog.table(TABLE).unwrap();
        let report = node.throughput.hot_keys.report(&table, None, 1).await.unwrap().unwrap();
        let throttled = report.rules.iter().find(|(kind, ..)| *kind == RuleKind::Pkt);
        let sums = Vec::from_iter(throttled.unwrap().2.iter().map(|key| key.sum));
        assert!(matches!(sums[..], [sum] if sum >= refusals as f64), "{sums:?} of {refusals}");
        nodes.stop().await;
    });
}
