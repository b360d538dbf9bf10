//! What the catalog believes about the `table.json` of an archive.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::cluster::handle::Upkeep;
use crate::cluster::message::ControlOperation;
use crate::cluster::testing::TestNodes;
use crate::formats::FormatLevel;

async fn set_recovery_days(nodes: &TestNodes, days: u32) {
    let recovery = json!({"PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": days});
    let body = json!({"TableName": "orders", "PointInTimeRecoverySpecification": recovery});
    let (body, soon) = (Bytes::from(body.to_string()), Instant::now() + Duration::from_secs(60));
    let operation = ControlOperation::UpdateContinuousBackups;
    // There is no recovery before the nodes know that they see the same store.
    while let Err(refusal) = nodes.nodes[0].control(operation, body.clone(), soon).await {
        assert!(Instant::now() < soon, "{refusal}");
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(5)).await;
}

/// A write that seems to fail may have happened. A partition would then move to a group that the file does not name, and a restore
/// would lack its last changes.
#[tokio::test(start_paused = true)]
async fn settings_that_change_back_are_written_again() {
    let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, Upkeep::default()).await;
    nodes.create_table("orders").await;
    let is_known = || {
        let catalog = &nodes.nodes[0].catalog;
        let table = catalog.table("orders").unwrap();
        table.row.extras.archive.is_some() && catalog.current().store_knows_groups(&table)
    };
    set_recovery_days(&nodes, 35).await;
    nodes.eventually("written", is_known).await;

    nodes.cut_store_off(true);
    set_recovery_days(&nodes, 7).await;
    set_recovery_days(&nodes, 35).await;
    assert!(!is_known(), "the catalog trusts a file that it has tried to replace");

    nodes.cut_store_off(false);
    nodes.eventually("written again", is_known).await;
    nodes.stop().await;
}
