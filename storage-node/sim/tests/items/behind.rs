//! A replica that is behind answers no reads, and keeps no deleted table (ADR 0093).

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use serde_json::json;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_group::state::retired_of;
use stator_harness::{GROUPS, Network, Surroundings, TestNodes, simulate, write};
use stator_items::page::{PageQuery, PageSource};
use stator_replication::planted::{self, Bug};
use stator_replication::{GroupHandle, GroupId, PieceStart, Sight};
use stator_table::keys::{borrowed, hash_range};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
/// The place of the node that falls behind.
const LATE: usize = 2;
/// So many keys reach every group.
const KEYS: u32 = 12;

struct Rig {
    nodes: TestNodes,
    /// Has the small items that the tests read.
    orders: Arc<Table>,
    /// Has the large items that keep the late node busy.
    ballast: Arc<Table>,
}

fn soon() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("key {number}")).collect()
}

impl Rig {
    async fn start() -> Self {
        let surroundings = Surroundings {
            has_real_timing: true,
            has_addresses: true,
            clocks_differ: false,
            ..Surroundings::default()
        };
        let level = FormatLevel::NEWEST;
        let nodes = TestNodes::start_in(surroundings, level, 1, Upkeep::default()).await;
        let orders = nodes.create_table("orders").await;
        let ballast = nodes.create_table("ballast").await;
        Self { nodes, orders, ballast }
    }

    fn late(&self) -> &Database {
        &self.nodes.nodes[LATE]
    }

    fn replica(&self, at: usize, group: GroupId) -> GroupHandle {
        self.nodes.nodes[at].cluster.replication.group(group).unwrap()
    }

    async fn put(&self, table: &Arc<Table>, key: &str, size_bytes: usize) {
        let put = write(table, key, Some(&[("v", &"v".repeat(size_bytes))]));
        self.nodes.nodes[1].items.write(&put, soon()).await.unwrap();
    }

    /// Cuts the late node off. It misses ballast that takes 20 s over a slow link, then all orders.
    async fn leave_behind(&self) {
        self.nodes.cut_off(LATE, true);
        for number in 0..100 {
            self.put(&self.ballast, &format!("missed {number}"), 50_000).await;
        }
        for key in keys() {
            self.put(&self.orders, &key, 10).await;
        }
        sleep(SECOND * 5).await;
    }

    /// Connects the late node by a slow link, and waits until it hears all leaders.
    async fn reconnect(&self) {
        self.nodes.set_network(&self.late().cluster.identity.name, Network::new(2, Some(2)));
        self.nodes.cut_off(LATE, false);
        let is_other = |leader| leader != self.late().cluster.node_id();
        let hears = |group: &GroupId| self.replica(LATE, *group).leader().is_some_and(is_other);
        self.nodes.eventually("following", || GROUPS.iter().all(hears)).await;
    }

    /// Returns how many orders GetItem, BatchGetItem and Scan find through the late node.
    async fn orders_found(&self) -> [u32; 3] {
        let items = &self.late().items;
        let keys = Vec::from_iter(keys().iter().map(|key| write(&self.orders, key, None).key));
        let singles = keys.iter().map(|key| items.get(&self.orders, key, false, soon()));
        let singles = join_all(singles).await.into_iter().filter_map(Result::unwrap).count();
        let batch = items.get_many(&self.orders, &keys, false, soon()).await.unwrap();
        let batch = batch.iter().flatten().count();
        let source = PageSource::of_table(&self.orders);
        let page = items.scan(source, (0, u64::MAX), None, &PageQuery::default(), soon()).await;
        [singles.try_into().unwrap(), batch.try_into().unwrap(), page.unwrap().count]
    }

    /// Returns how many items of `table` the engine of the late node has.
    fn rows_of(&self, table: &Table) -> usize {
        let range = hash_range(table.storage_id(), 0, u64::MAX);
        let (lower, upper) = borrowed(&range);
        self.late().cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward).count()
    }

    /// Returns what a replica shows the scrub at the entry that it has applied.
    async fn sight(&self, at: usize, group: GroupId) -> Sight {
        let replica = self.replica(at, group);
        let applied = *replica.applied().borrow();
        replica.piece_at(applied, PieceStart::default(), soon()).await.unwrap()
    }

    async fn wait_caught_up(&self) {
        let applied = |at, group| *self.replica(at, group).applied().borrow();
        let is_equal = |group: &GroupId| applied(LATE, *group) == applied(0, *group);
        self.nodes.eventually("caught up", || GROUPS.iter().all(is_equal)).await;
    }
}

/// Returns how many rounds of reads through the late node have missed an order while it caught up.
async fn stale_rounds() -> usize {
    let rig = Rig::start().await;
    rig.leave_behind().await;
    rig.reconnect().await;
    let mut rounds = Vec::new();
    while rig.rows_of(&rig.orders) < KEYS as usize {
        rounds.push(rig.orders_found().await);
        sleep(SECOND / 2).await;
    }
    assert!(rounds.len() > 5, "the node has caught up too soon");
    rig.wait_caught_up().await;
    // The replicas serve again by themselves.
    rig.nodes.cut_calls(LATE, 0, true);
    rig.nodes.cut_calls(LATE, 1, true);
    assert_eq!(rig.orders_found().await, [KEYS; 3]);
    rig.nodes.stop().await;
    rounds.into_iter().filter(|found| *found != [KEYS; 3]).count()
}

#[test]
fn other_replicas_answer_for_one_that_is_behind() {
    assert_eq!(simulate(stale_rounds()), 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_ignores_its_lag_is_caught() {
    planted::set(Some(Bug::LagIgnored));
    assert!(simulate(stale_rounds()) > 0);
}

#[test]
fn a_node_that_is_behind_answers_whichever_peers_it_loses() {
    simulate(async {
        let rig = Rig::start().await;
        rig.leave_behind().await;
        assert_eq!(rig.orders_found().await, [0; 3], "it knows of nothing that it lacks");
        rig.reconnect().await;
        let report = rig.late().status.node_report();
        assert!(GROUPS.iter().all(|group| report.stalled.contains(group)), "{:?}", report.stalled);

        // It hears a leader that it cannot call, so the other follower answers.
        let leader = usize::from(rig.replica(1, GROUPS[0]).leadership().is_some());
        rig.nodes.cut_calls(LATE, leader, true);
        assert_eq!(rig.orders_found().await, [KEYS; 3]);

        // The reads begin while it still waits for its leaders. Then it answers them itself.
        rig.nodes.cut_off(LATE, true);
        assert_eq!(rig.orders_found().await, [0; 3]);
        rig.nodes.stop().await;
    });
}

#[test]
fn a_replica_that_is_behind_serves_no_read_between_two_leaders() {
    simulate(async {
        let rig = Rig::start().await;
        rig.leave_behind().await;
        rig.reconnect().await;
        let group = GROUPS[0];
        let late = rig.late().cluster.groups.get(group).unwrap();
        let leader = usize::from(rig.replica(1, group).leadership().is_some());
        let successor = rig.nodes.nodes[1 - leader].cluster.node_id();
        // The successor then needs the vote of the late node.
        rig.nodes.cut_calls(1 - leader, leader, true);
        let leader = rig.replica(leader, group);
        let watch = async {
            let mut has_lacked_leader = false;
            while late.replica.leader() != Some(successor) {
                has_lacked_leader |= late.replica.leader().is_none();
                assert!(late.replica.is_behind() && !late.replica.is_readable());
                sleep(Duration::from_millis(1)).await;
            }
            has_lacked_leader
        };
        let (has_lacked_leader, _) = tokio::join!(watch, leader.transfer_leader(successor));
        assert!(has_lacked_leader, "the replica has not seen the election");
        rig.nodes.stop().await;
    });
}

#[test]
fn busy_replicas_keep_serving_also_after_a_handover() {
    simulate(async {
        let rig = Rig::start().await;
        // So far away, the first node often hears of a commit before it has the entry.
        rig.nodes.set_network(&rig.nodes.nodes[0].cluster.identity.name, Network::new(100, None));
        // A leader hears no leader, so its last message from one is old by then.
        sleep(SECOND * 2).await;
        let is_over = Cell::new(false);
        let writer = async |key: String| {
            // A put that changes nothing would take no simulated time.
            for size_bytes in (1..).take_while(|_| !is_over.get()) {
                rig.put(&rig.orders, &key, size_bytes).await;
            }
        };
        let drain = async {
            sleep(SECOND).await;
            assert!(rig.nodes.nodes[0].health.drain_leaders().await > 0);
            sleep(SECOND * 3 / 2).await;
            is_over.set(true);
        };
        let watch = async {
            let mut lagging = 0;
            while !is_over.get() {
                for node in &rig.nodes.nodes {
                    for local in node.cluster.groups.all().values() {
                        assert!(local.replica.is_readable(), "{:?}", local.replica.lag());
                        lagging += usize::from(!local.replica.lag().is_zero());
                    }
                }
                sleep(Duration::from_millis(1)).await;
            }
            lagging
        };
        let (_, (), lagging) =
            tokio::join!(join_all(keys().into_iter().map(&writer)), drain, watch);
        assert!(lagging > 100, "replicas have lacked entries only {lagging} times");
        rig.nodes.stop().await;
    });
}

/// Returns whether the late node has removed an item of a deleted table before its replica had
/// applied the deletion.
async fn drops_early() -> bool {
    let rig = Rig::start().await;
    rig.put(&rig.ballast, "early", 10).await;
    rig.wait_caught_up().await;
    let key = write(&rig.ballast, "early", None).key;
    let partition = rig.ballast.partition_for(&key).unwrap();
    let group = partition.group_id;
    let engine = Arc::clone(&rig.late().cluster.engine);
    let stored_key = rig.ballast.stored_key(partition, &key);
    let has_item = || engine.get(Keyspace::Items, &stored_key).unwrap().is_some();
    assert!(has_item());

    rig.leave_behind().await;
    let body = Bytes::from(json!({"TableName": "ballast"}).to_string());
    let first = &rig.nodes.nodes[0].cluster;
    first.control(ControlOperation::DeleteTable, body, soon()).await.unwrap();
    rig.reconnect().await;
    let is_closed = || !retired_of(&*engine.snapshot(), group).unwrap().is_empty();
    rig.nodes.eventually("removed or closed", || !has_item() || is_closed()).await;
    if is_closed() {
        rig.nodes.stop().await;
        return false;
    }
    assert_eq!(rig.sight(LATE, group).await, Sight::Missed, "the scrub would find damage");

    // The entries that it has missed write to the table again.
    rig.wait_caught_up().await;
    rig.nodes.eventually("removed again", || rig.rows_of(&rig.ballast) == 0).await;
    assert_eq!(rig.rows_of(&rig.orders), KEYS as usize);
    for group in GROUPS {
        let sight = rig.sight(LATE, group).await;
        assert!(matches!(sight, Sight::Seen(_)), "{sight:?}");
        assert_eq!(sight, rig.sight(0, group).await);
    }
    rig.nodes.stop().await;
    true
}

#[test]
fn a_replica_that_is_behind_drops_a_deleted_table_and_ends_equal_to_the_others() {
    assert!(simulate(drops_early()));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_waits_for_its_log_to_drop_a_table_is_caught() {
    planted::set(Some(Bug::LagIgnored));
    assert!(!simulate(drops_early()));
}
