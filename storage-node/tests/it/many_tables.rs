//! Backups of many tables, and their recovery in a new cluster.
//!
//! `STATOR_RESTORED_TABLES=2000` with `--nocapture` shows how the times grow with the number of tables.

use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use crate::backups::{back_up, wait_active, wait_for_backup};
use crate::harness::{dev, eventually, pk};

/// With their backups or jobs, these tables make a catalog whose scans are paced.
const TABLES: usize = 60;
/// As long as `stator recover` waits.
const ANSWER_WITHIN: Duration = Duration::from_secs(30 * 60);

#[tokio::test]
#[ignore = "cargo xtask test --long"]
async fn all_tables_of_a_lost_cluster_return_with_their_items() {
    let count =
        std::env::var("STATOR_RESTORED_TABLES").map_or(TABLES, |text| text.parse().unwrap());
    let names: Vec<String> = (0..count).map(|number| format!("table-{number:04}")).collect();
    let (_lost_volume, mut lost, client) = dev().await;
    let started = Instant::now();
    for name in &names {
        client.create_table(lost.api, name).await;
        client.put_item(lost.api, name, &pk(name)).await;
    }
    println!("{count} tables created in {:.1?}", started.elapsed());

    let (started, mut backups) = (Instant::now(), Vec::new());
    for name in &names {
        backups.push(back_up(&client, lost.api, name).await);
    }
    for backup in &backups {
        wait_for_backup(&client, lost.api, backup).await;
    }
    println!("{count} tables backed up in {:.1?}", started.elapsed());
    let status = client.admin(lost.api, "GET", "/v1/cluster").await.unwrap();
    let order = json!({"location": status["backupStore"]["location"]});
    lost.kill();

    let (_volume, node, client) = dev().await;
    let knows_its_store = || async {
        let status = client.admin(node.api, "GET", "/v1/cluster").await.unwrap();
        status["backupStore"]["location"].is_string() && status["backupStore"]["problem"].is_null()
    };
    eventually("ready for restores", knows_its_store).await;
    let started = Instant::now();
    let (status, restored) =
        client.try_post_admin_within(node.api, "/v1/restore-cluster", &order, ANSWER_WITHIN).await;
    assert_eq!(status, 200, "{restored}");
    for name in &names {
        wait_active(&client, node.api, name).await;
    }
    println!("{count} tables restored in {:.1?}", started.elapsed());
    for name in &names {
        let found = client.call(node.api, "Scan", json!({"TableName": name})).await;
        assert_eq!(found["Items"], json!([pk(name)]));
    }
}
