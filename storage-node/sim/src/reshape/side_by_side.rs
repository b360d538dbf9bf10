//! What format level 4 changes about reshapes: they run beside each other and beside backups, and survive a change of leader.

use std::ops::Bound::Unbounded;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_backups::describe::table_uuid;
use stator_backups::source::Source;
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_core::room::ArchiveLineage as _;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_replication::{Epoch, GroupId};
use stator_reshape::plan::Shape;
use stator_table::keys::epoch_of;
use tokio::time::sleep;

use super::clients::{NAME, append, create, delete, primary, scan, soon, source};
use crate::backups::moments::switch_recovery_on;
use crate::backups::restored_as_of::{as_of, read, versions_of};
use stator_harness::{TestNodes, simulate, write};

fn away(table: &Table, at: usize) -> Shape {
    Shape::Move(GroupId(table.row.partitions[at].group_id.0 % 3 + 1))
}

fn moved_items(node: &Database) -> usize {
    let rows = node.cluster.engine.scan(Keyspace::Items, Unbounded, Unbounded, Direction::Forward);
    rows.flatten().filter(|(key, _)| epoch_of(key) == 2).count()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_move_resumes_after_a_change_of_leader_with_the_writes_that_it_has_missed() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 1, Upkeep::default()).await;
        let table = create(&nodes, false, false).await;
        let writes = Vec::from_iter((0..2_200).map(|sk| append(&table, (0, sk), sk)));
        for some in writes.chunks(200) {
            assert!(
                join_all(some.iter().map(|write| nodes.nodes[0].items.write(write, soon())))
                    .await
                    .iter()
                    .all(Result::is_ok)
            );
        }
        let holder = table.partition_for(&primary(&table, (0, 0))).unwrap();
        let at = table.row.partitions.iter().position(|row| row == holder).unwrap();
        let leader = nodes.leader_of(holder.group_id).unwrap();
        let cut = nodes.nodes.iter().position(|node| Arc::ptr_eq(node, &leader)).unwrap();
        let others = [1, 2].map(|step| &nodes.nodes[(cut + step) % 3]);
        nodes.begin_reshape(NAME, at, away(&table, at)).await;
        while moved_items(others[0]) == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        let moves = leader.status.node_report().moves;
        assert!(
            matches!(&moves[..], [only] if only.copied_bytes > 0 && only.seconds_left.is_some()),
            "{moves:?}"
        );
        nodes.cut_off(cut, true);
        {
            // The next leader cannot go on before these writes, so only its comparison can find them.
            let groups = others.map(|node| node.cluster.groups.get(holder.group_id).unwrap());
            let _turns = join_all(groups.iter().map(|local| local.reshaping.lock())).await;
            for write in [delete(&table, (0, 0)), append(&table, (0, 1), 7)] {
                others[0].items.write(&write, soon()).await.unwrap();
            }
        }
        nodes.cut_off(cut, false);
        nodes.eventually("moved", || nodes.rests(NAME)).await;
        let table = nodes.table(NAME).await;
        assert_eq!(table.row.partitions[at].epoch, Epoch(2), "the first attempt has finished");
        let items = scan(others[0], source(&table, None)).await;
        assert_eq!((items.len(), &items[0]), (2_199, &((0, 1), vec![1, 7])));
        nodes
            .eventually("counted", || {
                others[0].cluster.sizes().of(table.storage_id()).items == 2_199
            })
            .await;
        nodes.stop().await;
    });
}

#[test]
fn a_copy_delays_only_the_partitions_that_it_is_copying_and_follows_the_others() {
    simulate(async {
        let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
        let nodes = TestNodes::start_at(FormatLevel::NEWEST, 2, upkeep).await;
        let table = nodes.create_table("orders").await;
        let halves = async |at: usize| {
            Shape::Split(nodes.table("orders").await.row.partitions[at].middle().unwrap())
        };
        for at in [3, 2, 1, 0, 0] {
            nodes.reshape("orders", at, halves(at).await).await;
        }
        let put_all = async |value| {
            for key in 0..100 {
                nodes.nodes[0]
                    .items
                    .write(&write(&table, &format!("k{key}"), Some(&[("v", value)])), soon())
                    .await
                    .unwrap();
            }
        };
        put_all("before").await;
        let permits = Vec::from_iter(
            nodes.nodes.iter().map(|node| node.archive.copies.made.try_acquire_many(2).unwrap()),
        );
        switch_recovery_on(&nodes, "orders").await;
        let meta = nodes.leader_of(GroupId::META).unwrap();
        nodes.eventually("copying", || meta.backups.partitions_being_copied().len() == 8).await;
        let (copied, before) =
            (meta.backups.partitions_being_copied(), nodes.table("orders").await);
        let waiting = before
            .row
            .partitions
            .iter()
            .position(|row| !copied.contains(&row.partition_id))
            .unwrap();
        nodes.reshape("orders", waiting, halves(waiting).await).await;
        nodes.begin_reshape("orders", 0, halves(0).await).await;
        nodes.begin_reshape("orders", waiting, away(&before, waiting)).await;
        let newest = || meta.cluster.catalog.table("orders").unwrap();
        nodes.eventually("moved", || newest().row.partitions[waiting].epoch == Epoch(2)).await;
        assert_eq!(newest().row.partitions[0], before.row.partitions[0], "it is being copied");

        drop(permits);
        nodes.eventually("split", || nodes.rests("orders")).await;
        sleep(Duration::from_secs(2)).await;
        let files =
            Source::of_archive(&nodes.store, &table_uuid(table.row.table_id), None).await.unwrap();
        let restored = read(&nodes, &table, &files).await.unwrap();
        assert_eq!((files.partitions.len(), restored.len()), (10, 100));
        assert_eq!(restored, as_of(&versions_of(&nodes, &table), files.cut));
        nodes.stop().await;
    });
}
