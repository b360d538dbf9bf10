//! A table gets a key while clients write and partitions split and move.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_replication::GroupId;
use stator_reshape::plan::Shape;
use stator_table::ItemHeader;
use tokio::time::sleep;

use super::clients::{NAME, append, create, primary, scan, soon, source};
use stator_harness::{TestNodes, simulate};

/// All under one partition key.
const ITEMS: u64 = 90;

async fn filled(seed: u64) -> TestNodes {
    let nodes = TestNodes::start_at(FormatLevel::ENCRYPTION, seed, Upkeep::default()).await;
    let table = create(&nodes, true, true).await;
    let writes: Vec<_> = (0..ITEMS).map(|sk| append(&table, (0, sk), sk)).collect();
    for written in
        join_all(writes.iter().map(|write| nodes.nodes[0].items.write(write, soon()))).await
    {
        written.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    nodes
}

fn rows(node: &Database, keyspace: Keyspace) -> BTreeMap<Bytes, Bytes> {
    node.cluster.engine.scan(keyspace, Unbounded, Unbounded, Direction::Forward).flatten().collect()
}

fn headers(node: &Database) -> impl Iterator<Item = ItemHeader> {
    rows(node, Keyspace::Items).into_values().map(|value| ItemHeader::read(&value).unwrap())
}

fn is_swept(nodes: &TestNodes) -> bool {
    nodes.nodes[0].cluster.catalog.current().plain_tables() == 0
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_sweep_keeps_timestamps_and_records_no_change() {
    simulate(async {
        let mut nodes = filled(1).await;
        let observe = |node: &Database| {
            (Vec::from_iter(headers(node).map(|header| header.hlc)), rows(node, Keyspace::Changes))
        };
        let before = observe(&nodes.nodes[0]);
        assert_eq!(before.0.len() as u64, 3 * ITEMS);
        for at in 0..3 {
            nodes.restart_with_keys(at, &[[1; 32]]).await;
        }
        // After a crash the catalog is empty until the log is applied, and so has no plain table either.
        nodes.table(NAME).await;
        nodes.eventually("swept", || is_swept(&nodes)).await;
        sleep(Duration::from_secs(1)).await;
        for node in &nodes.nodes {
            assert!(headers(node).all(|header| header.is_encrypted));
            assert_eq!(observe(node), before);
            assert_eq!(rows(node, Keyspace::Items), rows(&nodes.nodes[0], Keyspace::Items));
        }
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_sweep_misses_and_loses_nothing_beside_writes_reshapes_and_a_new_leader() {
    simulate(async {
        let mut nodes = filled(2).await;
        for at in 0..3 {
            nodes.restart_with_keys(at, &[[1; 32]]).await;
        }
        let (table, node) = (nodes.table(NAME).await, &nodes.nodes[0]);
        let mut expected: BTreeMap<_, _> = (0..ITEMS).map(|sk| ((0, sk), vec![sk])).collect();
        let writing = async {
            for number in (0..).take_while(|_| !is_swept(&nodes)) {
                assert!(number < 2_000, "the sweep does not end");
                let key = (0, number % 12 * 7);
                node.items.write(&append(&table, key, number), soon()).await.unwrap();
                expected.get_mut(&key).unwrap().push(number);
                sleep(Duration::from_millis(100)).await;
            }
        };
        let deposing = async {
            nodes
                .eventually("begun", || {
                    headers(node).filter(|header| header.is_encrypted).count() > 40
                })
                .await;
            let holder = table.partition_for(&primary(&table, (0, 0))).unwrap();
            let at = table.row.partitions.iter().position(|row| row == holder).unwrap();
            nodes.reshape(NAME, at, Shape::Move(GroupId(holder.group_id.0 % 3 + 1))).await;
            nodes.reshape(NAME, at, Shape::Split(holder.middle().unwrap())).await;
            assert!(!is_swept(&nodes));
            nodes.leader_of(GroupId::META).unwrap().health.drain_leaders().await;
        };
        tokio::join!(writing, deposing);
        assert!(nodes.has_split_and_moved(NAME));
        nodes.eventually("encrypted", || headers(node).all(|header| header.is_encrypted)).await;
        sleep(Duration::from_secs(1)).await;
        let table = nodes.table(NAME).await;
        for index in [None, Some("by-g"), Some("by-x")] {
            assert_eq!(scan(node, source(&table, index)).await, Vec::from_iter(expected.clone()));
        }
        nodes.stop().await;
    });
}
