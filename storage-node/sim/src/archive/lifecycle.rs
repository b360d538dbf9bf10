//! Spans that begin, end and break, and copies.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use stator_archive::{CopyPartition, CopyProgress, PartitionCopy};
use stator_backup_files::manifest::{GroupManifest, PartitionMark, load};
use stator_backup_files::{ChangeFile, names};
use stator_catalog::Table;
use stator_catalog::rows::{CopyId, PartitionRow, TableStatusRow};
use stator_core::options::Upkeep;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_table::change_log::{ChangePosition, change_prefix};
use stator_table::keys::after_prefix;
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::contents::{Files, Line, merged, stored};
use super::write;
use stator_harness::{GROUPS, Surroundings, TestNodes, simulate};

const SOON: Duration = Duration::from_secs(30);

fn upkeep() -> Upkeep {
    Upkeep { archive_every: Duration::from_millis(200), ..Upkeep::default() }
}

/// Nodes for tests that mostly wait.
async fn start_quiet(seed: u64, upkeep: Upkeep) -> TestNodes {
    let heartbeat = Duration::from_millis(500);
    let surroundings = Surroundings { heartbeat, ..Surroundings::default() };
    TestNodes::start_in(surroundings, FormatLevel::FIRST, seed, upkeep).await
}

async fn put(nodes: &TestNodes, table: &Arc<Table>, key: u32, value: &str) {
    let write = write(table, &format!("k{key}"), Some(&[("v", value)]));
    nodes.nodes[0].items.write(&write, Instant::now() + SOON).await.unwrap();
}

fn now(nodes: &TestNodes) -> Hlc {
    Hlc(nodes.nodes[0].cluster.now_millis() << 16)
}

/// Records that wait on any node.
fn waiting(nodes: &TestNodes) -> usize {
    let (lower, upper) = (change_prefix(0), after_prefix(change_prefix(u64::MAX)));
    let (lower, upper) = (std::ops::Bound::Included(&*lower), std::ops::Bound::Excluded(&*upper));
    let scan = |engine: &dyn stator_engine::Engine| {
        engine.scan(Keyspace::Changes, lower, upper, Direction::Forward).count()
    };
    nodes.nodes.iter().map(|node| scan(&*node.cluster.engine)).sum()
}

fn log_indexes(nodes: &TestNodes) -> Vec<u64> {
    let applied =
        |group| *nodes.nodes[0].cluster.groups.get(group).unwrap().replica.applied().borrow();
    GROUPS.map(applied).to_vec()
}

#[test]
fn nothing_happens_without_an_archived_table() {
    simulate(async {
        // All that nodes do now and then happens while the test looks.
        let often = Duration::from_secs(5);
        let upkeep = Upkeep { expiry_scan: often, table_sizes: often, ..upkeep() };
        let nodes = start_quiet(1, upkeep).await;
        let table = nodes.create_table("orders").await;
        put(&nodes, &table, 1, "a").await;
        // Until then leaderships go to the nodes that are preferred.
        sleep(Duration::from_secs(30)).await;
        let before = log_indexes(&nodes);
        sleep(Duration::from_secs(20)).await;
        assert_eq!(log_indexes(&nodes), before);
        assert_eq!(nodes.store.list("groups").await.unwrap(), []);
        // Whoever asks gets an answer nevertheless.
        let now = now(&nodes);
        let through =
            nodes.nodes[0].archive.archived_through(GROUPS[0], now, Instant::now() + SOON).await;
        assert!(through.unwrap() >= now);
        nodes.stop().await;
    });
}

#[test]
fn an_archive_that_ends_leaves_nothing_behind() {
    simulate(async {
        let nodes = TestNodes::start(2, upkeep()).await;
        nodes.create_table("orders").await;
        let table = nodes.archive("orders", Some(5)).await;
        assert_eq!(table.row.status, TableStatusRow::Active);
        for key in 0..20 {
            put(&nodes, &table, key, "a").await;
        }
        let archived = nodes.nodes[1].archive.table_archived_through(
            &table,
            now(&nodes),
            Instant::now() + SOON,
        );
        assert!(!archived.await.unwrap().has_gap);
        nodes.eventually("empty", || waiting(&nodes) == 0).await;

        // Each span begins before every place, and the group's file names the last one.
        let table_id = uuid::Uuid::from_u128(table.row.table_id.0).to_string();
        for partition in &table.row.partitions {
            let folder = names::changes(&names::span(&table_id, 5), partition.partition_id.0);
            let files = nodes.store.list(&folder).await.unwrap();
            let files: Vec<ChangeFile> = files.iter().filter_map(ChangeFile::parse).collect();
            let reached = files.iter().fold(ChangePosition::default(), |reached, file| {
                assert!(file.after <= reached, "{reached:?} to {:?} is missing", file.after);
                reached.max(file.through)
            });
            let path = names::group(partition.group_id.0);
            let of_group: GroupManifest = load(&nodes.store, &path).await.unwrap();
            let mark = |mark: &&PartitionMark| mark.partition == partition.partition_id.0;
            let mark = of_group.partitions.iter().find(mark).unwrap();
            assert_eq!(mark.through, reached);
        }

        // What was not stored is removed when the archive ends.
        nodes.cut_store_off(true);
        for key in 0..20 {
            put(&nodes, &table, key, "b").await;
        }
        assert!(waiting(&nodes) > 0);
        let table = nodes.archive("orders", None).await;
        nodes.eventually("removed", || waiting(&nodes) == 0).await;
        put(&nodes, &table, 1, "c").await;
        assert_eq!(waiting(&nodes), 0);
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn too_many_changes_are_dropped_and_a_new_span_heals_the_archive() {
    simulate(async {
        let upkeep = Upkeep { archive_waiting_bytes_max: Some(20_000), ..upkeep() };
        let nodes = TestNodes::start(3, upkeep).await;
        nodes.create_table("orders").await;
        let table = nodes.archive("orders", Some(5)).await;
        put(&nodes, &table, 1, "first").await;
        let stored_until = now(&nodes);
        let deadline = || Instant::now() + SOON;
        nodes.nodes[0]
            .archive
            .table_archived_through(&table, stored_until, deadline())
            .await
            .unwrap();

        nodes.cut_store_off(true);
        let long = "x".repeat(1_000);
        for key in 0..200 {
            put(&nodes, &table, key, &long).await;
        }
        let has_gap = || async {
            let archived = nodes.nodes[1]
                .archive
                .table_archived_through(&table, Hlc::ZERO, deadline())
                .await
                .unwrap();
            assert!(archived.through >= stored_until, "what was in the store is still there");
            archived.has_gap
        };
        let until = deadline();
        while !has_gap().await {
            assert!(Instant::now() < until, "the changes wait for ever");
            sleep(Duration::from_millis(100)).await;
        }
        nodes.cut_store_off(false);
        sleep(Duration::from_secs(10)).await;
        assert!(has_gap().await, "a span does not come back");

        let table = nodes.archive("orders", Some(6)).await;
        put(&nodes, &table, 1, "second").await;
        let now = now(&nodes);
        let archived =
            nodes.nodes[2].archive.table_archived_through(&table, now, deadline()).await.unwrap();
        assert!(!archived.has_gap && archived.through >= now);
        nodes.eventually("empty", || waiting(&nodes) == 0).await;
        nodes.stop().await;
    });
}

async fn copied(nodes: &TestNodes, table: &Table, partition: &PartitionRow) -> PartitionCopy {
    let copy = CopyPartition {
        table: table.row.name.clone(),
        route: table.route(partition),
        folder: "copy".to_owned(),
        job: CopyId(7),
        holds: false,
        knows_period: false,
    };
    let until = Instant::now() + SOON * 4;
    loop {
        let asked = nodes.nodes[0].archive.copy_partition(&copy, Instant::now() + SOON / 6).await;
        match asked {
            Ok(CopyProgress::Done(copy)) => return copy,
            Ok(CopyProgress::Failed(reason)) => panic!("{reason}"),
            Ok(CopyProgress::Lost) => panic!("nothing was held"),
            Ok(CopyProgress::Running { .. }) | Err(_) => {}
        }
        assert!(Instant::now() < until, "the copy does not end");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Partitions are copied while clients write and the leader of one is cut off. With the changes, the copies give the table.
#[test]
fn copies_and_changes_give_the_table_at_any_later_stamp() {
    simulate(async {
        let nodes = TestNodes::start(4, upkeep()).await;
        let table = nodes.create_table("orders").await;
        for key in 0..60 {
            put(&nodes, &table, key, "before").await;
        }
        let table = nodes.archive("orders", Some(5)).await;
        let writes = async {
            for key in 30..90 {
                put(&nodes, &table, key, "meanwhile").await;
                let gone = write(&table, &format!("k{}", key - 30), None);
                nodes.nodes[1].items.write(&gone, Instant::now() + SOON).await.unwrap();
            }
        };
        let copies = async {
            nodes.cut_off(2, true);
            let mut copies = Vec::new();
            for partition in &table.row.partitions {
                copies.push((partition.partition_id, copied(&nodes, &table, partition).await));
                nodes.cut_off(2, false);
            }
            copies
        };
        let ((), copies) = join(writes, copies).await;
        let archived = nodes.nodes[0].archive.table_archived_through(
            &table,
            now(&nodes),
            Instant::now() + SOON,
        );
        let through = archived.await.unwrap().through;

        let files = Files::of(&nodes);
        let mut lines: Vec<Line> = files.changes().await.into_iter().collect();
        let changed = lines.len();
        for (partition, copy) in &copies {
            assert!(copy.period.began <= copy.period.ended && copy.period.ended <= through.0);
            let mut items = 0;
            for file in &copy.files {
                let of_file = files.lines(&format!("copy/{}", file.path), *partition).await;
                assert!(of_file.iter().all(|line| line.stamp <= copy.period.ended));
                items += of_file.len() as u64;
                lines.extend(of_file.iter().cloned());
            }
            assert_eq!(items, copy.items);
        }
        assert!(lines.len() > changed, "the copies have items");
        assert_eq!(merged(lines.iter(), through.0), stored(&nodes, &table));
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_copy_that_nobody_wants_is_removed() {
    simulate(async {
        let nodes = start_quiet(5, upkeep()).await;
        let table = nodes.create_table("orders").await;
        put(&nodes, &table, 1, "a").await;
        for partition in &table.row.partitions {
            copied(&nodes, &table, partition).await;
        }
        let files = nodes.store.list("copy").await.unwrap().len();
        assert_eq!(files, 1, "an empty partition has no file");
        // Another job begins and is given up, while the store is unavailable.
        nodes.cut_store_off(true);
        for partition in &table.row.partitions {
            let copy = CopyPartition {
                table: "orders".to_owned(),
                route: table.route(partition),
                folder: "other".to_owned(),
                job: CopyId(8),
                holds: false,
                knows_period: false,
            };
            let deadline = Instant::now() + SOON;
            let asked = nodes.nodes[0].archive.copy_partition(&copy, deadline).await.unwrap();
            assert!(!matches!(asked, CopyProgress::Failed(_)), "{asked:?}");
        }
        // A minute later nobody wants it any more.
        sleep(Duration::from_secs(70)).await;
        nodes.cut_store_off(false);
        // Who still made it would retry every five seconds.
        sleep(Duration::from_secs(15)).await;
        assert_eq!(nodes.store.list("other").await.unwrap(), []);
        assert_eq!(nodes.store.list("copy").await.unwrap().len(), files);
        nodes.stop().await;
    });
}
