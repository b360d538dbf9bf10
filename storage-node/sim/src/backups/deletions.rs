//! When files in the store and the data of deleted tables go, and what an idle cluster writes.

use std::time::Duration;

use serde_json::json;
use stator_backup_files::names;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{BackupRow, BackupStateRow, MirrorRow};
use stator_formats::FormatLevel;
use stator_model::operations::JobId;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::moments::switch_recovery_on;
use super::restored_as_of::read;
use super::store_faults::{
    DELETION_DELAY, back_up, check, contents, control, delete_backup, is_available, start,
    write_for,
};
use stator_harness::{TestNodes, simulate, write};

const SECOND: Duration = Duration::from_secs(1);

fn folder(row: &BackupRow) -> String {
    names::backup(&JobId::from(row.id).to_string())
}

async fn with_recovery() -> TestNodes {
    let nodes = start(FormatLevel::HISTORIES, 1).await;
    let table = nodes.create_table("orders").await;
    nodes.nodes[0]
        .items
        .write(&write(&table, "kept", Some(&[])), Instant::now() + 5 * SECOND)
        .await
        .unwrap();
    switch_recovery_on(&nodes, "orders").await;
    sleep(3 * SECOND).await;
    nodes
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn files_go_a_while_after_their_note_unless_another_writer_has_appeared() {
    simulate(async {
        let nodes = with_recovery().await;
        let has_files = async |row: &BackupRow| {
            nodes.store.get(&format!("{}/backup.json", folder(row))).await.is_ok()
        };
        let (first, second) = (back_up(&nodes, "first").await, back_up(&nodes, "second").await);
        delete_backup(&nodes, &first).await;
        sleep(DELETION_DELAY / 2).await;
        assert!(has_files(&first).await);
        let copy = nodes.copy();
        delete_backup(&nodes, &second).await;
        sleep(DELETION_DELAY / 2 + 2 * SECOND).await;
        assert!(nodes.store.list(&folder(&first)).await.unwrap().is_empty());
        assert!(has_files(&second).await);

        let copy = copy.start_clone().await;
        sleep(DELETION_DELAY).await;
        assert!(has_files(&second).await, "the copy still has this backup");
        assert!(is_available(&copy.nodes[0], &second));
        assert!(nodes.nodes[0].cluster.catalog.current().backups.is_empty());
        copy.stop().await;
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn copies_before_the_window_go_a_while_after_their_note() {
    simulate(async {
        let nodes = with_recovery().await;
        let node = &nodes.nodes[0];
        let id = node.cluster.catalog.table("orders").unwrap().row.table_id;
        let copies =
            || node.cluster.catalog.current().archives[&id].open_span().unwrap().copies.clone();
        write_for(&nodes, 2 * SECOND).await;
        sleep(SECOND).await;
        let old = Vec::from_iter(
            contents(&nodes.store)
                .await
                .into_keys()
                .filter(|path| path.starts_with("tables/") && path.ends_with(".gz")),
        );
        // The window begins again, as if recovery had been switched off and on at once.
        let meta = nodes.leader_of(stator_replication::GroupId::META).unwrap();
        let now = meta.cluster.now_millis() + 3_000;
        let table = meta.cluster.catalog.table("orders").unwrap();
        let changed = meta.cluster.change_table(&table.row, |_, table, _| {
            let mut row = table.row.clone();
            row.settings.point_in_time_recovery = Some((35, now));
            Some(row)
        });
        assert!(changed.await.unwrap());
        nodes
            .eventually("copied", || copies().last().is_some_and(|copy| copy.ended >> 16 >= now))
            .await;
        let newest = copies().pop().unwrap();
        let changed = meta.cluster.change_table(&table.row, |_, table, _| {
            let mut row = table.row.clone();
            row.settings.point_in_time_recovery = Some((35, (newest.ended >> 16) + 1));
            Some(row)
        });
        assert!(changed.await.unwrap());
        let left = async || {
            let stored = contents(&nodes.store).await;
            old.iter().filter(|path| stored.contains_key(*path)).count()
        };
        check(&nodes).await;
        check(&nodes).await;
        assert_eq!(left().await, old.len());
        sleep(DELETION_DELAY).await;
        check(&nodes).await;
        assert_eq!((left().await, &copies()[0]), (0, &newest));
        check(&nodes).await;
        assert_eq!(node.backups.backup_store_status().await.unwrap().warnings, [""; 0]);
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_deleted_table_gives_up_its_name_and_keeps_its_data_until_its_backup_is_verified() {
    simulate(async {
        let nodes = with_recovery().await;
        let (node, table) = (&nodes.nodes[0], nodes.table("orders").await);
        // The archive's copy is damaged in a way that no listing shows.
        let mut stored = contents(&nodes.store).await.into_iter();
        let (path, body) =
            stored.find(|(path, _)| path.contains("/items/") && path.ends_with(".gz")).unwrap();
        nodes.store.put(&path, vec![0; body.len()].into()).await.unwrap();
        nodes.cut_store_off(true);
        control(&nodes, ControlOperation::DeleteTable, json!({"TableName": "orders"})).await;
        nodes.eventually("free", || node.cluster.catalog.table("orders").is_none()).await;
        nodes.create_table("orders").await;
        sleep(20 * SECOND).await;
        let warnings = node.backups.backup_store_status().await.unwrap().warnings;
        assert!(
            warnings.iter().any(|text| text.contains("abandon-last-backup orders")),
            "{warnings:?}"
        );
        assert_eq!(node.cluster.catalog.current().tables.len(), 2);

        nodes.cut_store_off(false);
        nodes.eventually("removed", || node.cluster.catalog.current().tables.len() == 1).await;
        let last = node.cluster.catalog.current().backups.values().next().cloned().unwrap();
        assert_eq!((&last.state, last.table_name.as_str()), (&BackupStateRow::Available, "orders"));
        let source = node.backups.source_of_backup(last.id).await.unwrap();
        assert_eq!(
            Vec::from_iter(read(&nodes, &table, &source).await.unwrap().into_keys()),
            ["kept"]
        );
        nodes.stop().await;
    });
}

#[test]
fn an_abandoned_last_backup_lets_the_data_go() {
    simulate(async {
        let nodes = with_recovery().await;
        let (node, soon) = (&nodes.nodes[0], Instant::now() + 60 * SECOND);
        let refused =
            node.backups.abandon_last_backup("orders", soon).await.unwrap_err().to_string();
        assert!(refused.contains("No deleted table named orders"), "{refused}");
        nodes.cut_store_off(true);
        control(&nodes, ControlOperation::DeleteTable, json!({"TableName": "orders"})).await;
        node.backups.abandon_last_backup("orders", soon).await.unwrap();
        nodes.eventually("removed", || node.cluster.catalog.current().tables.is_empty()).await;
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_backup_counts_while_either_store_has_it_and_a_lost_copy_is_made_again() {
    simulate(async {
        let nodes = with_recovery().await;
        let (node, row) = (&nodes.nodes[0], back_up(&nodes, "first").await);
        let is_copied = || {
            matches!(
                node.cluster.catalog.current().backups[&row.id].mirror,
                MirrorRow::Complete { .. }
            )
        };
        nodes.eventually("copied", is_copied).await;
        nodes.second_store.delete_folder(&folder(&row)).await.unwrap();
        check(&nodes).await;
        assert!(!nodes.second_store.list(&folder(&row)).await.unwrap().is_empty());

        let files = contents(&nodes.store.folder(&folder(&row)).unwrap()).await;
        nodes.store.delete_folder(&format!("{}/items", folder(&row))).await.unwrap();
        check(&nodes).await;
        assert!(is_available(node, &row));
        let table = nodes.table("orders").await;
        assert_eq!(
            read(&nodes, &table, &node.backups.source_of_backup(row.id).await.unwrap())
                .await
                .unwrap()
                .len(),
            1
        );
        nodes.second_store.delete_folder(&folder(&row)).await.unwrap();
        check(&nodes).await;
        assert!(!is_available(node, &row));

        for (path, body) in files {
            nodes.store.put(&names::within(&folder(&row), &path), body).await.unwrap();
        }
        check(&nodes).await;
        assert!(is_available(node, &row));
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_idle_cluster_writes_nothing_and_its_window_advances() {
    simulate(async {
        let nodes = with_recovery().await;
        sleep(10 * SECOND).await;
        let (node, before) = (&nodes.nodes[0], contents(&nodes.store).await);
        sleep(30 * SECOND).await;
        let table = nodes.table("orders").await;
        let latest =
            node.backups.continuous_backups(&table).await.recovery.unwrap().latest.unwrap();
        assert!(latest > stator_tables::describe::seconds(node.cluster.now_millis() - 6_000));
        assert!(contents(&nodes.store).await == before);
        let window = node.backups.window_at(&table, Some(latest)).await.unwrap().unwrap();
        assert!(window.latest >= Some(latest));
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_window_of_an_idle_table_does_not_go_back_with_a_new_leader() {
    simulate(async {
        let nodes = with_recovery().await;
        sleep(30 * SECOND).await;
        let table = nodes.table("orders").await;
        let leader = |group| nodes.leader_of(group).map(|node| node.cluster.node_id());
        let mut groups = table.row.partitions.iter().map(|partition| partition.group_id);
        let group = groups.find(|group| leader(*group) != leader(GroupId::META)).unwrap();
        let reported_in = || {
            let local = nodes.leader_of(group)?.cluster.groups.get(group)?;
            let term = local.archive.reached.borrow().term;
            Some(term)
        };
        let through = async || {
            let (archive, deadline) = (&nodes.nodes[0].archive, Instant::now() + 10 * SECOND);
            archive.archive_progress(group, Hlc::ZERO, deadline).await.unwrap().through
        };
        let (before, term) = (through().await, reported_in());
        // Longer than the clocks differ.
        sleep(3 * SECOND).await;
        // The new leader's first round fails once.
        nodes.cut_store_off(true);
        let old = nodes.leader_of(group).unwrap();
        let ask = async {
            nodes.eventually("handed over", || reported_in() > term).await;
            nodes.cut_store_off(false);
            through().await
        };
        let (_drained, after) = tokio::join!(old.health.drain_leaders(), ask);
        assert!(after >= before);
        drop(old);
        nodes.stop().await;
    });
}
