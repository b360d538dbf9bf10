//! Single things that can happen between two attempts of a call.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use stator_catalog::Table;
use stator_catalog::message::WriteMessage;
use stator_catalog::message::finality::FinalizeMessage;
use stator_core::options::Upkeep;
use stator_core::routing::finality::{ClientWrite, EarlierAttempts, NamedCall, WriteError};
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_harness::{GROUPS, Surroundings, TestNodes, simulate, write};
use stator_model::error::{ApiError, ErrorCode};
use stator_replication::{GroupId, RequestId};
use stator_reshape::plan::Shape;
use stator_table::ReturnValues;
use tokio::time::{Instant, sleep};

use super::{NAME, add, attempt, count, lock, parsed, soon};

async fn begin(surroundings: Surroundings) -> (TestNodes, Arc<Table>) {
    let nodes = TestNodes::start_in(surroundings, FormatLevel::NEWEST, 1, Upkeep::default()).await;
    let table = nodes.create_table(NAME).await;
    (nodes, table)
}

/// Heartbeats are most of what idle nodes do, so a test that waits for minutes has few.
fn idle() -> Surroundings {
    Surroundings { heartbeat: Duration::from_secs(1), ..Surroundings::default() }
}

/// Returns the number of entries that `node` has applied in all data groups.
fn applied(node: &Database) -> u64 {
    let of = |group| *node.cluster.groups.get(group).unwrap().replica.applied().borrow();
    GROUPS.map(of).iter().sum()
}

/// Counts some items, splits a partition, moves a half twice, and retries all writes.
/// Returns the number of items that have counted twice.
async fn counted_twice_after_moves() -> usize {
    const ITEMS: usize = 2_000;
    let (nodes, table) = begin(Surroundings::default()).await;
    let send = async |node: &Database| {
        let table = nodes.table(NAME).await;
        let writes = Vec::from_iter((0..ITEMS).map(|pk| add(&table, &pk.to_string())));
        // A proxy may hold a first attempt, so the nodes must not rely on the SDK's counter.
        let named = (0..).zip(&writes);
        let sent = named.map(|(name, it)| node.items.write_for(attempt(name, false), it, soon()));
        join_all(sent).await.into_iter().filter(|it| !it.as_ref().unwrap().is_repeated).count()
    };
    assert_eq!(send(&nodes.nodes[0]).await, ITEMS);
    let first = &table.row.partitions[0];
    nodes.reshape(NAME, 0, Shape::Split(first.middle().unwrap())).await;
    for step in 0..2 {
        nodes.reshape(NAME, 1, Shape::Move(GroupId((first.group_id.0 + step) % 3 + 1))).await;
    }
    let twice = send(&nodes.nodes[1]).await;
    nodes.stop().await;
    twice
}

#[test]
fn a_retry_counts_once_after_its_item_has_moved() {
    assert_eq!(simulate(counted_twice_after_moves()), 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_move_without_the_requests_is_caught() {
    faults::set(Some(Fault::RequestsNotMoved));
    assert!(simulate(counted_twice_after_moves()) > 100);
}

#[test]
fn only_a_retry_logs_its_failed_condition_and_no_attempt_succeeds_afterwards() {
    simulate(async {
        let (nodes, table) = begin(Surroundings::default()).await;
        let node = &nodes.nodes[0];
        let take = async |name, is_retry| {
            let taken =
                node.items.write_for(attempt(name, is_retry), &lock(&table, "a"), soon()).await;
            sleep(Duration::from_millis(300)).await;
            taken.map(|it| it.is_repeated).map_err(|error| ApiError::from(error).code)
        };
        let failed = Err(ErrorCode::ConditionalCheckFailedException);
        assert_eq!(take(1, false).await, Ok(false));
        assert_eq!(take(1, true).await, Ok(true), "it does not fail on its own effect");
        let before = applied(node);
        assert_eq!(take(2, false).await, failed);
        assert_eq!(applied(node), before);
        for _ in 0..2 {
            assert_eq!(take(3, true).await, failed);
            assert_eq!(applied(node), before + 1);
        }
        node.items.write(&write(&table, "a", None), soon()).await.unwrap();
        assert_eq!(take(3, false).await, Err(ErrorCode::InternalServerError));
        assert_eq!(count(node, &table, "a").await, None);
        nodes.stop().await;
    });
}

/// A write whose condition fails just at its deadline, so that no time is left to log that.
struct FailsAtDeadline;

impl ClientWrite for FailsAtDeadline {
    type Output = ();

    async fn send(&mut self, _is_unknown: &mut bool, deadline: Instant) -> Result<(), ApiError> {
        tokio::time::sleep_until(deadline).await;
        Err(ApiError::conditional_check_failed(None))
    }

    fn unlogged((): &()) -> Option<Bytes> {
        None
    }

    fn finalizer(&self, outcome: Bytes) -> Option<FinalizeMessage> {
        let (group, request_id) = (GROUPS[0], RequestId(1));
        Some(FinalizeMessage { group, request_id, item: None, outcome, deadline_millis: 0 })
    }
}

#[test]
fn a_retry_whose_failed_condition_cannot_be_logged_is_unknown() {
    simulate(async {
        let (nodes, _) = begin(Surroundings::default()).await;
        for node in &nodes.nodes {
            let answer = async |earlier| {
                node.cluster.write_finally(&mut FailsAtDeadline, earlier, soon()).await
            };
            let first = answer(EarlierAttempts::None).await;
            assert!(matches!(first, Err(WriteError::Final(_))), "{first:?}");
            let retry = answer(EarlierAttempts::OfCaller).await;
            assert!(matches!(retry, Err(WriteError::Unknown(_))), "{retry:?}");
        }
        nodes.stop().await;
    });
}

#[test]
fn a_retry_that_needs_no_values_succeeds_when_the_outcome_is_gone() {
    simulate(async {
        let (nodes, table) = begin(idle()).await;
        let large = write(&table, "a", Some(&[("text", &"x".repeat(1_000))]));
        nodes.nodes[0].items.write(&large, soon()).await.unwrap();
        let return_values = ReturnValues::AllNew;
        let add = parsed(add(&table, "a"), |message| WriteMessage { return_values, ..message });
        let first = nodes.nodes[0].items.write_for(attempt(1, false), &add, soon()).await.unwrap();
        let again = nodes.nodes[1].items.write_for(attempt(1, true), &add, soon()).await.unwrap();
        assert!(again.is_repeated && again.outcome == first.outcome);
        // The nodes keep a large outcome for two minutes at most, and an idle group's ids for ten.
        sleep(Duration::from_secs(130)).await;
        let node = nodes.any_node().await;
        let with_values = node.items.write_for(attempt(1, true), &add, soon()).await;
        assert!(matches!(with_values, Err(WriteError::Unknown(_))), "{with_values:?}");
        let of_cache = attempt(1, true).map(|call| NamedCall { needs_values: false, ..call });
        assert!(node.items.write_for(of_cache, &add, soon()).await.unwrap().is_repeated);
        assert_eq!(count(&node, &table, "a").await, Some(1));
        nodes.stop().await;
    });
}

/// Invariant 14.
#[test]
#[ignore = "cargo xtask test --extended"]
fn an_idle_cluster_deletes_the_rows_of_its_requests() {
    simulate(async {
        let (nodes, table) = begin(idle()).await;
        for pk in 0..60 {
            nodes.nodes[0].items.write(&add(&table, &pk.to_string()), soon()).await.unwrap();
        }
        let rows = |node: &Arc<Database>| {
            // The keys of replication's rows have the group and then a tag.
            let (first, end) = (Bound::Included(&[1, 0, 0, 0, 1][..]), Bound::Excluded(&[2][..]));
            let all = node.cluster.engine.scan(Keyspace::System, first, end, Direction::Forward);
            all.filter(|row| row.as_ref().unwrap().0[5] == 2).count()
        };
        sleep(Duration::from_secs(120)).await;
        assert!(nodes.nodes.iter().all(|node| rows(node) >= 60));
        sleep(Duration::from_secs(540)).await;
        assert_eq!(Vec::from_iter(nodes.nodes.iter().map(rows)), [GROUPS.len(); 3]);
        nodes.stop().await;
    });
}
