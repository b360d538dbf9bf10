//! The backup that a table with recovery leaves when it is deleted.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stator_backup_files::names;
use stator_backups::source::Source;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::BackupStateRow;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_model::operations::JobId;
use stator_types::Hlc;
use tokio::time::Instant;

use super::moments::switch_recovery_on;
use super::restored_as_of::read;
use stator_harness::{Surroundings, TestNodes, simulate, write};

#[test]
fn it_has_the_last_write_of_a_group_whose_stamps_are_ahead() {
    simulate(async {
        let surroundings = Surroundings { clocks_differ: false, ..Surroundings::default() };
        let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
        let nodes = TestNodes::start_in(surroundings, FormatLevel::BACKUPS, 1, upkeep).await;
        let table = nodes.create_table("orders").await;
        let (first, soon) = (&nodes.nodes[0], Instant::now() + Duration::from_secs(60));
        switch_recovery_on(&nodes, "orders").await;
        let has_copy = || {
            let state = first.cluster.catalog.current();
            let span = state.archives.get(&table.row.table_id).and_then(|row| row.open_span());
            span.is_some_and(|span| !span.copies.is_empty())
        };
        nodes.eventually("copied", has_copy).await;

        let put = write(&table, "last", Some(&[]));
        let group = table.partition_for(&put.key).unwrap().group_id;
        // As a restore of another table does, or a node whose clock is ahead.
        let ahead = Hlc((first.cluster.now_millis() + 4_000) << 16);
        first.archive.archived_through(group, ahead, soon).await.unwrap();
        first.items.write(&put, soon).await.unwrap();
        let body = Bytes::from(json!({"TableName": "orders"}).to_string());
        first.cluster.control(ControlOperation::DeleteTable, body, soon).await.unwrap();

        let backup = || first.cluster.catalog.current().backups.values().next().cloned();
        let is_complete = || backup().is_some_and(|row| row.state == BackupStateRow::Available);
        nodes.eventually("backed up", is_complete).await;
        let id = JobId::from(backup().unwrap().id).to_string();
        let source =
            Source::of_backup(nodes.store.folder(&names::backup(&id)).unwrap()).await.unwrap();
        assert_eq!(
            Vec::from_iter(read(&nodes, &table, &source).await.unwrap().into_keys()),
            ["last"]
        );
        nodes.stop().await;
    });
}
