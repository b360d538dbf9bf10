//! What clients and the status see while writes wait for compactions (ADR 0088).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use stator_admin_api::{DiskStatus, Stage};
use stator_core::disks::{PeerDisk, Survey};
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_harness::{TestNodes, simulate};
use stator_model::error::ApiError;
use tokio::time::{Instant, sleep};

use super::call;

/// Makes `node` believe that the disks of its peers are tight. It repeats this, because their real reports overwrite it.
async fn report_tight_peers(node: &Database) {
    let (size_bytes, reserved_bytes) = (1_000 << 20, 100 << 20);
    let disk = DiskStatus { size_bytes, free_bytes: 101 << 20, reserved_bytes, is_short: false };
    let tight = || PeerDisk { disk: disk.clone(), is_reclaiming: true, ..PeerDisk::default() };
    loop {
        let peers = node.cluster.other_nodes().map(|peer| (peer, tight())).collect();
        node.cluster.disks.set_survey(Survey { peers, ..Survey::default() });
        node.cluster.adapt_to_disk(&node.cluster.disks.own.status());
        sleep(Duration::from_millis(1)).await;
    }
}

/// Puts items of this size for 15 seconds. Returns the errors.
async fn put(node: &Arc<Database>, table: &str, size_bytes: usize) -> Vec<ApiError> {
    let (until, mut errors) = (Instant::now() + Duration::from_secs(15), Vec::new());
    while Instant::now() < until {
        // A put that changes nothing appends nothing.
        let text = format!("{:?}{}", until - Instant::now(), "x".repeat(size_bytes));
        let request = json!({"TableName": table, "Item": {"pk": {"S": "a"}, "text": {"S": text}}});
        errors.extend(call(node, "PutItem", &request).await.err());
        sleep(Duration::from_millis(200)).await;
    }
    errors
}

#[test]
fn a_tight_disk_throttles_the_table_that_writes_much_and_says_why() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let tables = [("busy", 200_000), ("quiet", 10)];
        for (table, _) in tables {
            nodes.create_table(table).await;
        }
        let node = &nodes.nodes[0];
        let clients = join_all(tables.map(|(table, size_bytes)| put(node, table, size_bytes)));
        let errors = tokio::select! {
            biased;
            _ = join_all(nodes.nodes.iter().map(|node| report_tight_peers(node))) => unreachable!(),
            errors = clients => errors,
        };
        assert!(errors[0].len() > 3 && errors[1].is_empty(), "{errors:?}");
        for error in &errors[0] {
            assert_eq!(error.throttling_reasons[0].reason, "TableWriteDiskSpaceExceeded");
        }
        let troubled = node.throughput.admission.troubled_requests();
        let [busy] = &troubled[..] else { panic!("{troubled:?}") };
        assert_eq!((&*busy.table, busy.slowest_stage), ("busy", Stage::Compaction));
        assert_eq!(busy.refused, errors[0].len() as u64);
        nodes.stop().await;
    });
}
