//! A batch of an import or a restore that arrives after its job has ended.

use std::time::Duration;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::message::load::{LoadMessage, LoadedItem};
use stator_catalog::rows::{LoadId, TableRow, TableStatusRow};
use stator_core::change::change_of;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_replication::GroupId;
use stator_table::keys::hash_prefix;
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate};

#[test]
fn a_batch_that_waits_until_clients_may_write_is_refused() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let (table, job) = (nodes.create_table("orders").await, LoadId(7));
        let (partition, soon) =
            (&table.row.partitions[0], Instant::now() + Duration::from_secs(60));
        let store = async |row: &TableRow| {
            let meta = &nodes.leader_of(GroupId::META).unwrap().cluster;
            meta.change_catalog(meta.request_id(), soon, |_, _| Ok(change_of(row, Vec::new())))
                .await
                .unwrap();
            sleep(Duration::from_millis(500)).await;
        };
        let mut loading = TableRow { status: TableStatusRow::Creating, ..table.row.clone() };
        loading.extras.loading = Some(job);
        store(&loading).await;

        let first = hash_prefix(table.storage_id(), partition.first_hash);
        let item = LoadedItem {
            key: Bytes::copy_from_slice(&first),
            size_bytes: 1,
            attributes: Bytes::new(),
            hlc: None,
            origin: None,
        };
        let (name, route) = (table.row.name.clone(), table.route(partition));
        let batch = LoadMessage { table: name, route, job, items: vec![item], deadline_millis: 0 };
        let leader = nodes.leader_of(partition.group_id).unwrap();
        assert!(leader.backups.load_as_leader(&batch, soon).await.unwrap().taken);

        let group = leader.cluster.local_group(partition.group_id).unwrap();
        let latch = group.latch(&first, soon).await.unwrap();
        let end_the_job = async {
            store(&table.row).await;
            drop(latch);
        };
        let (late, ()) = tokio::join!(leader.backups.load_as_leader(&batch, soon), end_the_job);
        assert!(matches!(late, Err(Refusal::StaleRoute)), "{late:?}");
        nodes.stop().await;
    });
}
