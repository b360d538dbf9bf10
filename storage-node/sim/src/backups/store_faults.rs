//! Invariant 10: what the cluster reports as restorable restores, exactly.
//!
//! Source: ARCHITECTURE.md, "Invariants"; ADR 0036.
//!
//! A client writes to a table with recovery while something happens to the store or to all volumes. Afterwards each cluster that is
//! left restores every second and every backup that it offers. The model knows every version of every item from the cluster's own
//! engines. Each history in the store is also read without a cluster, and has to be that of one writer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use serde_json::json;
use stator_backup_files::BackupStore;
use stator_backup_files::manifest::{ClusterManifest, load};
use stator_backups::describe::table_uuid;
use stator_backups::retry::{Failure, JobError};
use stator_backups::source::Source;
use stator_backups::window::second_at;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::{BackupRow, BackupStateRow};
use stator_core::options::{StoreTiming, Upkeep};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_model::operations::BackupStatus;
use stator_tables::describe::seconds;
use tokio::time::{Instant, sleep};

use super::moments::switch_recovery_on;
use super::restored_as_of::{Restored, Versions, read, versions_of};
use stator_harness::{Surroundings, TestNodes, simulate, write};

const SOON: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);
const MISSING_FOR: Duration = Duration::from_secs(8);
pub(super) const DELETION_DELAY: Duration = Duration::from_secs(40);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// The store is an empty mount point for a moment.
    Unmounted,
    Emptied,
    /// The nodes see an empty store for long, and then the first one again.
    Swapped,
    StoreRolledBack,
    /// A gateway answers 404, which the client of the store reports as an outage.
    Outage,
    ChangesLost,
    AnyFileLost,
    /// The last file whose path contains this text loses its second half.
    Truncated(&'static str),
    VolumesRolledBack,
    /// A copy of the volumes starts while the original runs.
    CopyBeside,
    /// The copy starts first, and deletes a backup.
    CopyFirst,
}

const EVENTS: [Event; 10] = [
    Event::Unmounted,
    Event::Emptied,
    Event::Swapped,
    Event::StoreRolledBack,
    Event::Outage,
    Event::ChangesLost,
    Event::AnyFileLost,
    Event::VolumesRolledBack,
    Event::CopyBeside,
    Event::CopyFirst,
];

pub(super) async fn start(level: FormatLevel, seed: u64) -> TestNodes {
    let store = StoreTiming {
        deletion_delay: DELETION_DELAY,
        look_every: 10 * SECOND,
        missing_bucket: MISSING_FOR,
        ..StoreTiming::default()
    };
    let upkeep = Upkeep { archive_every: SECOND / 2, store, ..Upkeep::default() };
    let surroundings = Surroundings { heartbeat: SECOND / 4, ..Surroundings::default() };
    TestNodes::start_in(surroundings, level, seed, upkeep).await
}

pub(super) async fn control(
    nodes: &TestNodes,
    operation: ControlOperation,
    body: serde_json::Value,
) {
    let (body, soon) = (Bytes::from(body.to_string()), Instant::now() + SOON);
    while let Err(refusal) = nodes.nodes[0].cluster.control(operation, body.clone(), soon).await {
        assert!(Instant::now() < soon, "{refusal}");
        sleep(SECOND / 10).await;
    }
}

/// Makes a backup of `orders`, and waits for it.
pub(crate) async fn back_up(nodes: &TestNodes, name: &str) -> Arc<BackupRow> {
    control(
        nodes,
        ControlOperation::CreateBackup,
        json!({"TableName": "orders", "BackupName": name}),
    )
    .await;
    let made = || {
        let state = nodes.nodes[0].cluster.catalog.current();
        state
            .backups
            .values()
            .find(|row| row.name == name && row.state == BackupStateRow::Available)
            .cloned()
    };
    nodes.eventually("backed up", || made().is_some()).await;
    made().unwrap()
}

pub(super) async fn delete_backup(nodes: &TestNodes, row: &BackupRow) {
    let body = json!({"BackupArn": nodes.nodes[0].backups.backup_arn(row)});
    control(nodes, ControlOperation::DeleteBackup, body).await;
}

/// Has all files checked, and waits for that.
pub(super) async fn check(nodes: &TestNodes) {
    let (node, soon) = (&nodes.nodes[0], Instant::now() + SOON);
    loop {
        let requested = node.backups.check_backup_store(false, soon).await.ok();
        sleep(2 * SECOND).await;
        let status = node.backups.backup_store_status().await.unwrap();
        if requested.is_some() && status.checked_at_millis >= requested {
            return;
        }
        assert!(Instant::now() < soon, "not checked: {status:?}");
    }
}

pub(super) async fn write_for(nodes: &TestNodes, time: Duration) {
    let until = Instant::now() + time;
    while Instant::now() < until {
        let (node, value) = (&nodes.nodes[0], nodes.random.next_u64().to_string());
        let (table, key) =
            (node.cluster.catalog.table("orders").unwrap(), format!("k{}", nodes.random.below(12)));
        let texts = [("v", value.as_str())];
        let change = write(&table, &key, (nodes.random.below(5) > 0).then_some(&texts));
        // The model learns from the engines whether it took effect.
        let _outcome = node.items.write(&change, Instant::now() + SECOND).await;
        sleep(SECOND / 8).await;
    }
}

type Contents = BTreeMap<String, Bytes>;

pub(super) async fn contents(store: &BackupStore) -> Contents {
    let mut contents = Contents::new();
    for file in store.list("").await.unwrap() {
        contents.extend(store.get(&file.path).await.map(|body| (file.path, body)));
    }
    contents
}

/// Returns what the store had.
async fn replace(store: &BackupStore, new: &Contents) -> Contents {
    let old = contents(store).await;
    let gone = old.keys().filter(|path| !new.contains_key(*path));
    store.delete(&Vec::from_iter(gone.cloned())).await.unwrap();
    for (path, body) in new {
        store.put(path, body.clone()).await.unwrap();
    }
    old
}

/// Lets the event happen. Returns the clusters that are left, and the models of those that are gone.
async fn happen(
    event: Event,
    nodes: TestNodes,
    table: &Table,
    backup: &BackupRow,
) -> (Vec<TestNodes>, Vec<Versions>) {
    let store = nodes.store.clone();
    match event {
        Event::Unmounted | Event::Swapped => {
            let mounted = replace(&store, &Contents::new()).await;
            write_for(
                &nodes,
                if event == Event::Swapped { 2 * MISSING_FOR + 3 * SECOND } else { 3 * SECOND },
            )
            .await;
            replace(&store, &mounted).await;
        }
        Event::Emptied => drop(replace(&store, &Contents::new()).await),
        Event::StoreRolledBack => {
            let snapshot = contents(&store).await;
            join(write_for(&nodes, 3 * SECOND), back_up(&nodes, "undone")).await;
            replace(&store, &snapshot).await;
        }
        Event::Outage => {
            nodes.cut_store_off(true);
            let asked = nodes.nodes[0].backups.check_backup_store(false, Instant::now() + SOON);
            join(write_for(&nodes, 3 * SECOND), asked).await.1.unwrap();
            nodes.cut_store_off(false);
        }
        Event::ChangesLost | Event::AnyFileLost => {
            let mut paths = Vec::from_iter(contents(&store).await.into_keys());
            paths.retain(|path| match event {
                Event::ChangesLost => path.starts_with("tables/") && path.contains("/changes/"),
                _ => !path.starts_with("writers/"),
            });
            let lost = usize::try_from(nodes.random.below(paths.len() as u64)).unwrap();
            let lost = if event == Event::ChangesLost { paths.len() - 1 } else { lost };
            println!("lost: {}", paths[lost]);
            store.delete(&paths[lost..=lost]).await.unwrap();
        }
        Event::Truncated(part) => {
            let mut files = contents(&store).await.into_iter();
            let (path, body) = files.rfind(|(path, _)| path.contains(part)).unwrap();
            store.put(&path, body.slice(..body.len() / 2)).await.unwrap();
        }
        Event::VolumesRolledBack => {
            let snapshots = nodes.copy();
            write_for(&nodes, 4 * SECOND).await;
            let undone = versions_of(&nodes, table);
            nodes.stop().await;
            return (vec![snapshots.start_clone().await], vec![undone]);
        }
        Event::CopyBeside => {
            let (copy, ()) = join(nodes.copy().start_clone(), write_for(&nodes, 2 * SECOND)).await;
            delete_backup(&copy, backup).await;
            return (vec![nodes, copy], Vec::new());
        }
        Event::CopyFirst => {
            sleep(3 * SECOND).await;
            let (original, copy) = (nodes.copy(), nodes.copy());
            nodes.stop().await;
            let copy = copy.start_clone().await;
            join(write_for(&copy, 3 * SECOND), delete_backup(&copy, backup)).await;
            return (vec![original.start_clone().await, copy], Vec::new());
        }
    }
    (vec![nodes], Vec::new())
}

async fn violation(
    nodes: &TestNodes,
    table: &Table,
    versions: &Versions,
    source: Result<Source, JobError>,
) -> Option<String> {
    match source {
        Ok(source) => Restored { cut: source.cut, items: read(nodes, table, &source).await }
            .violation(versions),
        Err(obstacle) => Some(format!("{obstacle:?}")),
    }
}

/// Restores all seconds from `first` on that the cluster offers. Returns them, and adds what is wrong to `found`.
async fn restore_offered(
    nodes: &TestNodes,
    table: &Table,
    first: u64,
    found: &mut Vec<String>,
) -> Vec<u64> {
    let (node, versions) = (&nodes.nodes[0], versions_of(nodes, table));
    let mut offered = Vec::new();
    for second in first..node.cluster.now_millis() / 1_000 - 2 {
        let (time, present) =
            (seconds(second * 1_000), node.cluster.catalog.table("orders").unwrap());
        let window = node.backups.window_at(&present, Some(time)).await.ok().flatten();
        if window.is_some_and(|window| window.earliest <= Some(time) && Some(time) <= window.latest)
        {
            let source = node
                .backups
                .source_of_table(table.row.table_id, second_at(time), second_at(time))
                .await;
            found.extend(
                violation(nodes, table, &versions, source)
                    .await
                    .map(|what| format!("second {second}: {what}")),
            );
            offered.push(second);
        }
    }
    for row in node.cluster.catalog.current().backups.values().filter(|row| is_available(node, row))
    {
        let source = node.backups.source_of_backup(row.id).await;
        found.extend(
            violation(nodes, table, &versions, source)
                .await
                .map(|what| format!("backup {}: {what}", row.name)),
        );
    }
    offered
}

pub(super) fn is_available(node: &Database, row: &BackupRow) -> bool {
    let described = node.backups.describe_backup(&node.backups.backup_arn(row));
    described.is_ok_and(|backup| backup.backup_details.backup_status == BackupStatus::Available)
}

/// Reads the latest state of each history as `stator recover` would. It may refuse, but not mix writers.
async fn find_splices(nodes: &TestNodes, table: &Table, models: &[Versions]) -> Vec<String> {
    let mut histories = nodes.store.folders("").await.unwrap();
    histories.retain(|name| name.starts_with('.'));
    let mut found = Vec::new();
    for suffix in histories.into_iter().chain([String::new()]) {
        let id = table_uuid(table.row.table_id);
        let Ok(source) = Source::of_archive(&nodes.store.with_suffix(&suffix), &id, None).await
        else {
            continue;
        };
        let items: Result<_, Failure> = read(nodes, table, &source).await;
        let restored = Restored { cut: source.cut, items };
        if restored.items.is_ok() && models.iter().all(|model| restored.violation(model).is_some())
        {
            found.push(format!("the history {suffix:?} is that of no writer"));
        }
    }
    found
}

/// Seeds take turns in the event, then in the format level, then in whether partitions split and move.
async fn run(seed: u64, fault: Option<Fault>) -> Vec<String> {
    Box::pin(run_event(EVENTS[usize::try_from(seed).unwrap() % EVENTS.len()], seed, fault)).await
}

async fn run_event(event: Event, seed: u64, fault: Option<Fault>) -> Vec<String> {
    let turn = seed / EVENTS.len() as u64;
    let level = if turn.is_multiple_of(2) { FormatLevel::HISTORIES } else { FormatLevel::BACKUPS };
    println!("seed {seed}: {event:?} on level {level}");
    let nodes = start(level, seed).await;
    let table = nodes.create_table("orders").await;
    switch_recovery_on(&nodes, "orders").await;
    let first = nodes.nodes[0].cluster.now_millis() / 1_000;
    let ((), backup) = join(write_for(&nodes, 5 * SECOND), back_up(&nodes, "before")).await;
    for _ in 0..turn % 4 / 2 * 3 {
        join(write_for(&nodes, SECOND), nodes.reshape_at_random("orders")).await;
    }
    let early = first + 4;
    faults::set(fault);
    let (clusters, mut models) = happen(event, nodes, &table, &backup).await;
    let lacks_files = matches!(event, Event::Emptied | Event::Swapped | Event::StoreRolledBack);
    let go_on = async |nodes: &TestNodes| {
        write_for(nodes, if lacks_files { 2 * MISSING_FOR } else { 3 * SECOND }).await;
        check(nodes).await;
        write_for(nodes, 7 * SECOND).await;
    };
    futures::future::join_all(clusters.iter().map(go_on)).await;
    let mut found = Vec::new();
    let has_two_writers =
        matches!(event, Event::VolumesRolledBack | Event::CopyBeside | Event::CopyFirst);
    for (at, nodes) in clusters.iter().enumerate() {
        let node = &nodes.nodes[0];
        let late = node.cluster.now_millis() / 1_000 - 3;
        let offered = restore_offered(nodes, &table, first, &mut found).await;
        let status = node.backups.backup_store_status().await.unwrap();
        let mut expect = |holds: bool, what: &str| {
            found.extend(
                (!holds && fault.is_none())
                    .then(|| format!("cluster {at}: {what}: {offered:?}, {status:?}")),
            );
        };
        let is_stopped =
            status.problem.as_ref().is_some_and(|problem| problem.contains("raise-formats"));
        expect(
            offered.contains(&late)
                || (is_stopped && has_two_writers && level < FormatLevel::HISTORIES),
            "recovery has not resumed",
        );
        if matches!(event, Event::Unmounted | Event::Outage) {
            expect(
                offered
                    .iter()
                    .copied()
                    .filter(|second| (early..=late).contains(second))
                    .eq(early..=late),
                "a gap",
            );
            expect(status.warnings.is_empty() && is_available(node, &backup), "a false alarm");
        } else if matches!(event, Event::Truncated(_)) {
            let claim = load::<ClusterManifest>(&nodes.store, "cluster.json").await;
            expect(claim.is_ok(), "cluster.json is damaged");
        } else if event != Event::AnyFileLost
            && (level >= FormatLevel::HISTORIES || !has_two_writers)
        {
            expect(!status.warnings.is_empty(), "no warning");
        }
        let keeps_old_history =
            has_two_writers || (event == Event::Swapped && level >= FormatLevel::HISTORIES);
        if keeps_old_history {
            expect(offered.contains(&early), "the old history is not offered");
            expect(at > 0 || is_available(node, &backup), "the old backup is not offered");
        }
        models.push(versions_of(nodes, &table));
    }
    found.extend(find_splices(&clusters[0], &table, &models).await);
    faults::set(None);
    futures::future::join_all(clusters.into_iter().map(TestNodes::stop)).await;
    found
}

fn assert_holds(seeds: impl Iterator<Item = u64>) {
    let violations = seeds.map(|seed| (seed, simulate(run(seed, None))));
    let violations = Vec::from_iter(violations.filter(|(_, found)| !found.is_empty()));
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn one_history_keeps_the_invariants() {
    assert_holds(0..1);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn all_that_is_offered_restores_exactly() {
    assert_holds(seeds(0..10, 80));
}

#[test]
#[ignore = "cargo xtask test --long"]
fn level_2_offers_nothing_wrong_either() {
    assert_holds([11, 13, 17].into_iter());
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_truncated_manifest_leaves_nothing_wrong_on_offer() {
    for part in ["copy.json", "table.json", "backup.json", "groups/", "cluster.json"] {
        let found = simulate(run_event(Event::Truncated(part), 0, None));
        assert!(found.is_empty(), "{part}: {found:#?}");
    }
}

fn is_caught(fault: Fault, pinned: u64) {
    let seeds = (pinned % 10..).step_by(20).take(5);
    assert_caught(pinned, seeds, |seed| !simulate(run(seed, Some(fault))).is_empty());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_cluster_that_writes_into_the_history_of_another_is_caught() {
    is_caught(Fault::MarkersIgnored, 7);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_window_that_nobody_has_checked_is_caught() {
    is_caught(Fault::NothingChecked, 5);
}
