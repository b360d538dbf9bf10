//! A planned stop loses nothing of the archive, however the stops of the nodes are spread in time.
//!
//! Source: ADR 0092.
//!
//! Clients write new items through every node that runs, alone and in transactions. The nodes stop.
//! Then the table is read from the store as a restore of the cluster would read it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use parking_lot::Mutex;
use stator_backups::describe::table_uuid;
use stator_backups::restore_cluster::choice::{LATEST, common_moment};
use stator_backups::restore_cluster::inventory::find_tables;
use stator_backups::source::Source;
use stator_backups::stop::{Outlook, Shortfall};
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_transactions::{TransactAction, TransactWrite};
use stator_types::Hlc;
use tokio::time::{Instant, sleep};

use super::moments::{restorable, switch_recovery_on};
use super::restored_as_of::read;
use super::store_faults::contents;
use stator_harness::{Surroundings, TestNodes, simulate, write};

const SECOND: Duration = Duration::from_secs(1);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// When the three nodes get their signals, in milliseconds.
const TOGETHER: [u64; 3] = [0, 0, 0];
const ONE_AFTER_ANOTHER: [u64; 3] = [0, 3_000, 12_000];

struct Scene {
    nodes: TestNodes,
    table: Arc<Table>,
    /// The keys of each request, and whether it was acknowledged.
    requests: Mutex<Vec<(Vec<String>, bool)>>,
}

impl Scene {
    /// Returns as soon as the table's changes are recorded. Its first copy may be missing.
    async fn start(seed: u64, clocks_differ: bool) -> Self {
        let surroundings =
            Surroundings { heartbeat: SECOND / 4, clocks_differ, ..Surroundings::default() };
        let nodes =
            TestNodes::start_in(surroundings, FormatLevel::NEWEST, seed, Upkeep::default()).await;
        let table = nodes.create_table("orders").await;
        switch_recovery_on(&nodes, "orders").await;
        Self { nodes, table, requests: Mutex::default() }
    }

    /// Sleeps until the clocks are `seconds` past the next multiple of `period` seconds.
    async fn sleep_until(&self, seconds: u64, period: u64) {
        let past_millis = self.nodes.nodes[0].cluster.now_millis() % (period * 1_000);
        sleep(Duration::from_millis((period + seconds) * 1_000 - past_millis)).await;
    }

    /// Writes `count` new items in one request.
    async fn put(&self, node: &Database, count: usize) {
        let key = |_| format!("{:x}", self.nodes.random.next_u64());
        let keys: Vec<String> = (0..count).map(key).collect();
        let put = |key: &String| write(&self.table, key, Some(&[]));
        let deadline = Instant::now() + SECOND;
        let is_acknowledged = if let [key] = &keys[..] {
            node.items.write(&put(key), deadline).await.is_ok()
        } else {
            let action = |key| TransactAction { write: put(key), check_only: false };
            let all = TransactWrite { actions: keys.iter().map(action).collect(), token: None };
            node.transactions.transact_write(&all, deadline).await.is_ok()
        };
        self.requests.lock().push((keys, is_acknowledged));
    }

    /// Writes through a node until it exits. A real node drains its clients first, which is easier.
    async fn keep_writing(&self, node: &Database) {
        while !node.cluster.tasks.token().is_cancelled() {
            self.put(node, if self.nodes.random.below(2) == 0 { 1 } else { 3 }).await;
            sleep(Duration::from_millis(self.nodes.random.below(100))).await;
        }
    }

    /// Takes the steps of `Node::shutdown`.
    async fn stop(&self, node: &Database) -> Result<Outlook, Shortfall> {
        let outlook = node.backups.begin_stop().await;
        let completed = if outlook == Outlook::Continues {
            node.backups.end_stop();
            node.health.drain_leaders().await;
            Ok(())
        } else {
            node.backups.complete_archive(Instant::now() + UPLOAD_TIMEOUT).await
        };
        self.nodes.crash(&[node.cluster.node_id()]).await;
        completed.map(|()| outlook)
    }

    /// Stops all nodes under writes, in a random order. Returns what they say that the archive lacks.
    async fn stop_all(&self, delays_millis: [u64; 3]) -> Vec<Shortfall> {
        let mut order: Vec<&Arc<Database>> = self.nodes.nodes.iter().collect();
        order.rotate_left(usize::try_from(self.nodes.random.below(3)).unwrap());
        let stops = order.into_iter().zip(delays_millis).map(|(node, delay)| async move {
            sleep(SECOND + Duration::from_millis(delay)).await;
            self.stop(node).await.err()
        });
        let writers = self.nodes.nodes.iter().map(|node| self.keep_writing(node));
        let (said, _) = join(join_all(stops), join_all(writers)).await;
        said.into_iter().flatten().collect()
    }

    /// Returns the keys of the items that a restore of the cluster would bring back.
    async fn restored(&self) -> BTreeSet<String> {
        let store = &self.nodes.store;
        let found = find_tables(store, LATEST).await.unwrap().tables;
        let (table_id, cut) = (table_uuid(self.table.row.table_id), common_moment(found.values()));
        let Ok(source) = Source::of_archive(store, &table_id, Some(cut)).await else {
            return BTreeSet::new();
        };
        read(&self.nodes, &self.table, &source).await.unwrap().into_keys().collect()
    }

    /// Returns how many acknowledged requests a restore lacks. It must have no request in part.
    async fn count_lost(&self) -> usize {
        let restored = self.restored().await;
        let requests = self.requests.lock();
        assert!(requests.iter().any(|(_, is_acknowledged)| *is_acknowledged));
        let is_lost = |(keys, is_acknowledged): &&(Vec<String>, bool)| {
            let back = keys.iter().filter(|key| restored.contains(*key)).count();
            assert!(back == 0 || back == keys.len(), "a part of {keys:?} is restored");
            *is_acknowledged && back == 0
        };
        requests.iter().filter(is_lost).count()
    }

    /// Ends the history of a stopped cluster, and returns how many acknowledged requests are lost.
    async fn end(self) -> usize {
        // One node reads the files. Without a majority it cannot add any.
        self.nodes.restart(self.nodes.nodes[0].cluster.node_id()).await;
        let lost = self.count_lost().await;
        self.nodes.stop().await;
        lost
    }
}

/// Returns what the nodes say that the archive lacks, and how many acknowledged requests it lacks.
fn history(seed: u64, delays_millis: [u64; 3]) -> (Vec<Shortfall>, usize) {
    simulate(async move {
        let scene = Scene::start(seed, seed.is_multiple_of(2)).await;
        let said = scene.stop_all(delays_millis).await;
        (said, scene.end().await)
    })
}

fn check(seed: u64, delays_millis: [u64; 3]) {
    let (said, lost) = history(seed, delays_millis);
    assert!(said.is_empty() && lost == 0, "{seed} {delays_millis:?}: lost {lost}, said {said:?}");
}

#[test]
fn a_stopped_cluster_has_archived_every_acknowledged_write() {
    check(1, TOGETHER);
    check(2, ONE_AFTER_ANOTHER);
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_stopped_cluster_has_archived_every_write_whenever_its_nodes_get_their_signals() {
    for seed in 0..40 {
        let step = [3, 20, 70, 300, 1_500][usize::try_from(seed % 5).unwrap()];
        let second = step * (seed / 5 % 2);
        check(seed, [0, second, second + step * (seed / 10)]);
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn writes_after_the_last_upload_of_a_stop_are_noticed() {
    assert_caught(1, 2..6, |seed| {
        faults::set(Some(Fault::WritesNotPaused));
        let (said, lost) = history(seed, ONE_AFTER_ANOTHER);
        faults::set(None);
        assert!(lost == 0 || !said.is_empty(), "no node tells of the loss");
        lost > 0
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_stop_waits_for_the_store_until_its_deadline_and_then_says_what_it_lacks() {
    for returns in [true, false] {
        simulate(async move {
            let scene = Scene::start(1, false).await;
            restorable(&scene.nodes, &scene.table, Hlc::ZERO).await;
            scene.nodes.cut_store_off(true);
            scene.put(&scene.nodes.nodes[0], 20).await;
            // The recorders try again just after the signals, and then not before the deadline.
            sleep(60 * SECOND).await;
            scene.sleep_until(28, 30).await;
            let outage = async {
                sleep(5 * SECOND).await;
                scene.nodes.cut_store_off(!returns);
            };
            let (said, ()) = join(scene.stop_all(TOGETHER), outage).await;
            assert_eq!(said.is_empty(), returns, "{said:?}");
            assert_eq!(scene.end().await == 0, returns);
        });
    }
}

#[test]
fn the_stop_of_one_node_needs_no_store_and_pauses_no_write() {
    simulate(async {
        let scene = Scene::start(1, false).await;
        scene.nodes.cut_store_off(true);
        let [first, second, _] = &scene.nodes.nodes[..] else { panic!("not three nodes") };
        scene.put(second, 3).await;
        assert_eq!(scene.stop(first).await.unwrap(), Outlook::Continues);
        scene.put(second, 3).await;
        assert!(scene.requests.lock().iter().all(|(_, is_acknowledged)| *is_acknowledged));
        scene.nodes.stop().await;
    });
}

#[test]
fn a_write_wakes_the_recorders_of_idle_groups() {
    simulate(async {
        let scene = Scene::start(1, false).await;
        let (node, every) = (&scene.nodes.nodes[0], Upkeep::default().archive_every);
        // An idle recorder rests for three intervals, until a multiple of them.
        sleep(3 * every).await;
        scene.sleep_until(3, 3 * every.as_secs()).await;
        let idle = contents(&scene.nodes.store).await;
        sleep(3 * every).await;
        assert!(contents(&scene.nodes.store).await == idle, "an idle cluster writes nothing");
        scene.put(node, 1).await;
        sleep(every).await;
        assert_eq!(scene.count_lost().await, 0);
        scene.nodes.stop().await;
    });
}
