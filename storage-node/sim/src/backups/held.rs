//! Backups for which changes are recorded only until the leaders hold all items: what ends when, and what happens if a leader goes.
//!
//! The histories of [`restored_as_of`](super::restored_as_of) have such backups, too, with removals and transactions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use serde_json::json;
use stator_backup_files::names;
use stator_backups::source::Source;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{BackupRow, BackupStateRow, RecordingRow};
use stator_core::options::Upkeep;
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_model::operations::JobId;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use super::restored_as_of::{as_of, read, versions_of};
use stator_harness::{GROUPS, TestNodes, simulate, write};

const SOON: Duration = Duration::from_secs(60);
const KEYS: u32 = 60;
/// Copies that a node makes at the same time.
const COPIES_AT_ONCE: usize = 2;

struct Backup {
    nodes: TestNodes,
    table: Arc<Table>,
}

impl Backup {
    /// Begins to back a table up. When this returns, the leaders hold all items, and none is copied before [`Self::copy_items`].
    async fn begin(seed: u64) -> Self {
        let upkeep = Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() };
        let nodes = TestNodes::start_at(FormatLevel::BACKUPS, seed, upkeep).await;
        let table = nodes.create_table("orders").await;
        // A copy needs a permit after the items are held.
        nodes.nodes.iter().for_each(|node| {
            node.archive.copies.made.forget_permits(COPIES_AT_ONCE);
        });
        let begun = Self { nodes, table };
        begun.put_all("before").await;
        while let Err(refusal) = begun.control(ControlOperation::CreateBackup).await {
            // There are no backups before the nodes know that they see the same store.
            tracing::debug!(refusal);
            sleep(Duration::from_millis(100)).await;
        }
        // All nodes know the backup then.
        begun.nodes.table("orders").await;
        let until = Instant::now() + SOON;
        while begun.row().recording != RecordingRow::Over {
            assert!(Instant::now() < until, "{:?}", begun.row());
            // The backup gets some of these items.
            begun.put_all("meanwhile").await;
        }
        begun
    }

    fn copy_items(&self) {
        let nodes = self.nodes.nodes.iter();
        nodes.for_each(|node| node.archive.copies.made.add_permits(COPIES_AT_ONCE));
    }

    fn row(&self) -> BackupRow {
        let state = self.nodes.nodes[1].cluster.catalog.current();
        let row = state.backups.values().next().map(|row| (**row).clone());
        row.expect("there is a backup")
    }

    async fn control(&self, operation: ControlOperation) -> Result<Bytes, String> {
        let body = json!({"TableName": "orders", "BackupName": "nightly"}).to_string();
        let deadline = Instant::now() + SOON;
        let answer =
            self.nodes.nodes[1].cluster.control(operation, Bytes::from(body), deadline).await;
        answer.map_err(|refusal| refusal.to_string())
    }

    async fn put_all(&self, value: &str) {
        for key in 0..KEYS {
            let put = write(&self.table, &format!("k{key}"), Some(&[("v", value)]));
            self.nodes.nodes[1].items.write(&put, Instant::now() + SOON).await.unwrap();
        }
    }

    fn records(&self) -> usize {
        let written = self.nodes.written.lock();
        written.iter().filter(|(keyspace, ..)| *keyspace == Keyspace::Changes).count()
    }

    /// Waits until the backup is complete. Returns whether it has the table as it was at its moment.
    async fn is_right(&self, recording: RecordingRow) -> bool {
        let is_over = || self.row().state != BackupStateRow::Creating;
        self.nodes.eventually("over", is_over).await;
        let row = self.row();
        assert_eq!((&row.state, row.recording), (&BackupStateRow::Available, recording));
        let folder = names::backup(&JobId::from(row.id).to_string());
        let store = &self.nodes.store;
        let source = Source::of_backup(store.folder(&folder).unwrap()).await.unwrap();
        let files =
            source.partitions.iter().flat_map(|part| part.items.iter().chain(&part.changes));
        let found = store.list(&folder).await.unwrap().len();
        assert_eq!(found, files.count() + 1, "only the manifest lies beside the files");
        let expected = as_of(&versions_of(&self.nodes, &self.table), source.cut);
        assert_eq!(expected.len(), KEYS as usize);
        // Files with an item from after the moment are called damaged.
        read(&self.nodes, &self.table, &source).await.is_ok_and(|items| items == expected)
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn no_changes_are_recorded_while_held_items_are_copied() {
    simulate(async {
        let backup = Backup::begin(1).await;
        let ends = || {
            backup.nodes.nodes.iter().all(|node| {
                let table = node.cluster.catalog.table("orders").unwrap();
                table.row.extras.archive.is_none() && table.row.readers_settled
            })
        };
        backup.nodes.eventually("archived no more", ends).await;
        let before = backup.records();
        backup.put_all("later").await;
        assert_eq!(backup.records(), before);
        // Another leader of the meta group would find the backup like this.
        let (meta, id) = (backup.nodes.leader_of(GroupId::META).unwrap(), backup.row().id);
        let copy = async {
            sleep(Duration::from_secs(1)).await;
            backup.copy_items();
        };
        join(async { meta.backups.make_backup(id).await.unwrap() }, copy).await;
        assert!(backup.is_right(RecordingRow::Over).await);
        backup.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_leader_that_does_not_hold_the_items_is_caught() {
    simulate(async {
        faults::set(Some(Fault::NothingHeld));
        let backup = Backup::begin(3).await;
        backup.put_all("later").await;
        backup.copy_items();
        assert!(!backup.is_right(RecordingRow::Over).await);
        backup.nodes.stop().await;
    });
}

/// The leader of a partition is gone, and with it the items that it held. In the meantime the table was deleted, and the backup is all that
/// is left of it.
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_backup_whose_items_are_held_no_more_begins_anew_although_its_table_is_deleted() {
    simulate(async {
        let backup = Backup::begin(2).await;
        backup.put_all("later").await;
        backup.control(ControlOperation::DeleteTable).await.unwrap();
        let leaders = GROUPS.map(|group| backup.nodes.leader_of(group).unwrap().cluster.node_id());
        // The test asks the second node.
        let victim = [0, 2]
            .into_iter()
            .find(|at| leaders.contains(&backup.nodes.nodes[*at].cluster.node_id()));
        backup.nodes.cut_off(victim.unwrap(), true);
        sleep(Duration::from_secs(10)).await;
        backup.nodes.cut_off(victim.unwrap(), false);
        backup.copy_items();
        assert!(backup.is_right(RecordingRow::Throughout).await);
        let is_gone = || backup.nodes.nodes[1].cluster.catalog.table("orders").is_none();
        backup.nodes.eventually("deleted", is_gone).await;
        backup.nodes.stop().await;
    });
}
