//! What the next leader of the meta group makes of a backup that it finds.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{BackupRow, BackupStateRow, Row as _, backup_key};
use stator_core::change::Change;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate, write};

const SOON: Duration = Duration::from_secs(60);

#[test]
fn a_complete_backup_only_gets_its_row() {
    simulate(async {
        let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, 1, upkeep).await;
        let table = nodes.create_table("orders").await;
        let (first, soon) = (&nodes.nodes[0], Instant::now() + SOON);
        for key in ["a", "b", "c"] {
            first.items.write(&write(&table, key, Some(&[])), soon).await.unwrap();
        }
        let body = json!({"TableName": "orders", "BackupName": "nightly"});
        let create = || {
            let (operation, body) = (ControlOperation::CreateBackup, Bytes::from(body.to_string()));
            first.cluster.control(operation, body, soon)
        };
        // There are no backups before the nodes know that they see the same store.
        while let Err(refusal) = create().await {
            assert!(Instant::now() < soon, "{refusal}");
            sleep(Duration::from_millis(100)).await;
        }
        let meta = || nodes.leader_of(GroupId::META);
        let row =
            || meta()?.cluster.catalog.current().backups.values().next().map(|row| (**row).clone());
        let is_available = || row().is_some_and(|row| row.state == BackupStateRow::Available);
        nodes.eventually("backed up", is_available).await;
        let whole = row().unwrap();
        assert_eq!(whole.item_count, 3);

        // Now it could not be made once more.
        let body = Bytes::from(json!({"TableName": "orders"}).to_string());
        first.cluster.control(ControlOperation::DeleteTable, body, soon).await.unwrap();
        let is_deleted =
            || meta().is_some_and(|meta| meta.cluster.catalog.table("orders").is_none());
        nodes.eventually("deleted", is_deleted).await;
        // So it looks if the leader goes after it has written the manifest.
        let found = BackupRow { state: BackupStateRow::Creating, item_count: 0, ..whole.clone() };
        let rows = vec![(backup_key(found.id), Some(found.encode()))];
        let meta = meta().unwrap();
        meta.backups.change_for_backups(|_, _| Change::of_rows(rows, Vec::new())).await.unwrap();
        nodes.eventually("finished", || row().as_ref() != Some(&found)).await;
        assert_eq!(row(), Some(whole));
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_handover_does_not_pass_for_an_outage_of_the_store() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        for delay in 0..12 {
            sleep(Duration::from_secs(2)).await;
            let old = nodes.leader_of(GroupId::META).unwrap();
            let next = nodes.nodes.iter().find(|node| !node.cluster.leads_meta()).unwrap();
            let hand_over = async {
                sleep(Duration::from_millis(3 * delay)).await;
                let meta = old.cluster.local_group(GroupId::META).unwrap();
                meta.replica.transfer_leader(next.cluster.node_id()).await.unwrap();
            };
            let (permit, ()) = tokio::join!(next.archive.permit(Hlc::ZERO), hand_over);
            assert!(permit.is_ok(), "{delay}: {permit:?}");
        }
        nodes.stop().await;
    });
}
