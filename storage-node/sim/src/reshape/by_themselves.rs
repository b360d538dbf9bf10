//! Nodes that nobody tells what to split, move or merge.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::Cuts;
use stator_core::options::{PartitionLimits, Upkeep};
use stator_formats::FormatLevel;
use stator_items::page::PageQuery;
use stator_kit::rng::RandomSource as _;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use super::clients::{NAME, append, control, create, delete, query, scan, soon, source};
use stator_harness::{TestNodes, simulate};

async fn start(level: FormatLevel, size_bytes: u64, writes: u64, window_millis: u64) -> TestNodes {
    let window = Duration::from_millis(window_millis);
    let partitions = PartitionLimits { size_bytes, writes, window };
    let upkeep = Upkeep { partitions, table_sizes: Duration::from_secs(3), ..Upkeep::default() };
    TestNodes::start_at(level, 1, upkeep).await
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn large_partitions_split_and_merge_again_when_their_items_are_gone() {
    simulate(async {
        let nodes = start(FormatLevel::RESHAPES, 1_000, 1_000_000, 50).await;
        let (table, node) = (create(&nodes, true, false).await, &nodes.nodes[0]);
        let count = || node.cluster.catalog.table(NAME).unwrap().row.partitions.len();
        let writes: Vec<_> = (0..250).map(|pk| append(&table, (pk, 0), pk)).collect();
        join_all(writes.iter().map(|write| node.items.write(write, soon()))).await;
        nodes.eventually("split", || count() >= 8).await;
        assert_eq!(scan(node, source(&table, None)).await.len(), 250);
        nodes
            .eventually("counted", || node.cluster.sizes().of(table.row.storage_id).items == 250)
            .await;
        let writes: Vec<_> = (3..250).map(|pk| delete(&table, (pk, 0))).collect();
        join_all(writes.iter().map(|write| node.items.write(write, soon()))).await;
        nodes.eventually("merged", || count() == 4).await;
        assert_eq!(scan(node, source(&table, Some("by-x"))).await.len(), 3);
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_hot_partition_key_is_split_by_sort_key_unless_the_table_has_a_local_index() {
    simulate(async {
        for has_local in [false, true] {
            let nodes = start(FormatLevel::RESHAPES, 1 << 30, 20, 1_000).await;
            let (table, node) = (create(&nodes, has_local, false).await, &nodes.nodes[0]);
            let until = Instant::now() + Duration::from_secs(4);
            for sk in 0..40 {
                node.items.write(&append(&table, (0, sk), 0), soon()).await.unwrap();
            }
            let client = || async {
                while Instant::now() < until {
                    node.items
                        .write(&append(&table, (0, nodes.random.below(40)), 0), soon())
                        .await
                        .unwrap();
                }
            };
            join_all([client(), client()]).await;
            let partitions = &nodes.table(NAME).await.row.partitions;
            assert_eq!(partitions.iter().any(|row| row.cuts != Cuts::default()), !has_local);
            let some = PageQuery {
                consistent: true,
                backward: true,
                limit: Some(35),
                ..PageQuery::default()
            };
            let found = query(node, source(&table, None), 0, &some, soon()).await.unwrap();
            assert!(found.iter().map(|((_, sk), _)| *sk).eq((5..40).rev()), "{found:?}");
            nodes.stop().await;
        }
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn warm_throughput_makes_partitions_ahead_of_time_but_not_on_the_first_level() {
    simulate(async {
        for (level, partitions, groups) in
            [(FormatLevel::RESHAPES, 16, 3), (FormatLevel::FIRST, 4, 3)]
        {
            let nodes = start(level, 1 << 30, 1_000, 1_000).await;
            let (table, node) = (create(&nodes, false, false).await, &nodes.nodes[0]);
            for pk in 0..20 {
                node.items.write(&append(&table, (pk, 0), pk), soon()).await.unwrap();
            }
            let warm = json!({"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 16_000});
            control(
                &nodes,
                ControlOperation::UpdateTable,
                json!({"TableName": NAME, "WarmThroughput": warm}),
            )
            .await;
            let used = || {
                let all = &node.cluster.catalog.table(NAME).unwrap().row.partitions;
                (all.len(), all.iter().map(|row| row.group_id).collect::<BTreeSet<_>>().len())
            };
            nodes.eventually("spread", || used() == (partitions, groups)).await;
            sleep(Duration::from_secs(3)).await;
            let settled = node.cluster.catalog.current().version;
            sleep(Duration::from_secs(2)).await;
            assert_eq!(
                (used(), node.cluster.catalog.current().version),
                ((partitions, groups), settled)
            );
            assert!(nodes.leader_of(GroupId(u32::try_from(groups).unwrap())).is_some());
            assert_eq!(scan(node, source(&table, None)).await.len(), 20);
            nodes.stop().await;
        }
    });
}
