//! Single things that can happen around a reshape, which a random history seldom meets.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use stator_catalog::Table;
use stator_catalog::message::{ControlOperation, WriteMessage, Written};
use stator_catalog::rows::IndexStatusRow;
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_engine::{Direction, Keyspace};
use stator_formats::FormatLevel;
use stator_group::stage::{Stage, stages_of};
use stator_group::state::partitions_of;
use stator_items::page::PageQuery;
use stator_items::write_message::to_message;
use stator_replication::{Epoch, GroupId, RequestId};
use stator_reshape::plan::Shape;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};
use tokio::time::{Instant, sleep};

use super::clients::{NAME, append, control, create, primary, scan, soon, source};
use stator_harness::{GROUPS, TestNodes, simulate};

/// A table with so many items under the partition key 0, and the place of their partition.
async fn filled(items: u64, has_stream: bool, upkeep: Upkeep) -> (TestNodes, Arc<Table>, usize) {
    let nodes = TestNodes::start_at(FormatLevel::RESHAPES, 1, upkeep).await;
    let table = create(&nodes, false, has_stream).await;
    let writes: Vec<_> = (0..items).map(|sk| append(&table, (0, sk), sk)).collect();
    for written in
        join_all(writes.iter().map(|write| nodes.nodes[0].items.write(write, soon()))).await
    {
        written.unwrap();
    }
    let holder = table.partition_for(&primary(&table, (0, 0))).unwrap();
    let at = table.row.partitions.iter().position(|row| row == holder).unwrap();
    (nodes, table, at)
}

fn away(table: &Table, at: usize) -> Shape {
    Shape::Move(GroupId(table.row.partitions[at].group_id.0 % 3 + 1))
}

fn rows(node: &Database, keyspace: Keyspace) -> usize {
    let all = std::ops::Bound::Unbounded;
    node.cluster.engine.scan(keyspace, all, all, Direction::Forward).count()
}

fn is_filling(node: &Database) -> bool {
    let stages = GROUPS
        .iter()
        .flat_map(|group| stages_of(&*node.cluster.engine.snapshot(), *group).unwrap());
    stages.into_iter().any(|(_, row)| matches!(row.stage, Stage::Filling { .. }))
}

#[test]
fn a_write_that_is_repeated_after_its_partition_has_moved_gets_its_first_answer() {
    simulate(async {
        let (nodes, table, at) = filled(1, false, Upkeep::default()).await;
        let partition = &table.row.partitions[at];
        let message = to_message(&append(&table, (0, 0), 7), &table, partition);
        let message = WriteMessage { request_id: RequestId(5), deadline_millis: 3_000, ..message };
        let leader = nodes.leader_of(partition.group_id).unwrap();
        let first = leader.items.write_for_router(message.clone()).await;
        nodes.reshape(NAME, at, away(&table, at)).await;
        let leader = nodes.leader_of(partition.group_id).unwrap();
        let repeated = Written::Repeated(first.unwrap().into_outcome().ok());
        assert_eq!(leader.items.write_for_router(message).await, Ok(repeated));
        assert_eq!(scan(&leader, source(&table, None)).await, [((0, 0), vec![0, 7])]);
        nodes.stop().await;
    });
}

#[test]
fn a_copy_is_given_up_and_removed_when_another_node_leads_its_source() {
    simulate(async {
        let (nodes, table, at) = filled(1_100, false, Upkeep::default()).await;
        let group = table.row.partitions[at].group_id;
        let leader = nodes.leader_of(group).unwrap();
        let leader = nodes.nodes.iter().position(|node| Arc::ptr_eq(node, &leader)).unwrap();
        nodes.begin_reshape(NAME, at, away(&table, at)).await;
        while !nodes.nodes.iter().any(|node| is_filling(node)) {
            sleep(Duration::from_millis(1)).await;
        }
        nodes.cut_off(leader, true);
        sleep(Duration::from_secs(3)).await;
        nodes.cut_off(leader, false);
        let is_clean = |node: &Arc<Database>| {
            let layout = &node.cluster.catalog.table(NAME).unwrap().row.extras.layout;
            layout.reshapes.is_empty()
                && layout.former.is_empty()
                && rows(node, Keyspace::Items) == 2_200
        };
        nodes.eventually("clean", || nodes.nodes.iter().all(is_clean)).await;
        assert_eq!(nodes.table(NAME).await.row.partitions, table.row.partitions);
        nodes.reshape(NAME, at, away(&table, at)).await;
        assert_eq!(scan(&nodes.nodes[1], source(&table, None)).await.len(), 1_100);
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_table_that_is_deleted_at_any_step_leaves_nothing() {
    simulate(async {
        let upkeep = Upkeep { stream_retention: Duration::from_secs(2), ..Upkeep::default() };
        for millis in [0, 40, 80, 120] {
            let (nodes, table, at) = filled(20, true, upkeep).await;
            nodes.reshape(NAME, at, away(&table, at)).await;
            nodes.begin_reshape(NAME, at, away(&*nodes.table(NAME).await, at)).await;
            sleep(Duration::from_millis(millis)).await;
            control(&nodes, ControlOperation::DeleteTable, json!({"TableName": NAME})).await;
            let is_empty = |node: &Arc<Database>| {
                let known = |group: &GroupId| {
                    partitions_of(&*node.cluster.engine.snapshot(), *group).unwrap().len()
                };
                let left = rows(node, Keyspace::Items) + rows(node, Keyspace::Changes);
                left + GROUPS.iter().map(known).sum::<usize>() == 0
            };
            nodes.eventually("empty", || nodes.nodes.iter().all(is_empty)).await;
            nodes.stop().await;
        }
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_index_that_is_added_at_any_step_gets_all_items() {
    simulate(async {
        for millis in [0, 40, 80, 120] {
            let (nodes, table, at) = filled(20, false, Upkeep::default()).await;
            nodes.begin_reshape(NAME, at, away(&table, at)).await;
            sleep(Duration::from_millis(millis)).await;
            let index = json!({
                "IndexName": "by-x",
                "KeySchema": [{"AttributeName": "x", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            });
            let body = json!({
                "TableName": NAME,
                "AttributeDefinitions": [{"AttributeName": "x", "AttributeType": "S"}],
                "GlobalSecondaryIndexUpdates": [{"Create": index}],
            });
            control(&nodes, ControlOperation::UpdateTable, body).await;
            let node = &nodes.nodes[0];
            nodes.table(NAME).await;
            let is_active = || {
                node.cluster.catalog.table(NAME).unwrap().row.global_indexes[1].status
                    == IndexStatusRow::Active
            };
            nodes.eventually("indexed", || is_active() && nodes.rests(NAME)).await;
            node.items.write(&append(&table, (0, 0), 1), soon()).await.unwrap();
            sleep(Duration::from_secs(1)).await;
            let table = nodes.table(NAME).await;
            assert_eq!(table.row.partitions[at].epoch, Epoch(2));
            assert_eq!(
                scan(node, source(&table, Some("by-x"))).await,
                scan(node, source(&table, None)).await
            );
            nodes.stop().await;
        }
    });
}

#[test]
fn a_page_that_is_short_of_time_ends_early_only_after_many_partitions() {
    simulate(async {
        let (nodes, table, _) = filled(0, false, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        for pk in 0..20 {
            node.items.write(&append(&table, (pk, 0), pk), soon()).await.unwrap();
        }
        let query = PageQuery { consistent: true, ..PageQuery::default() };
        let late_page = async || {
            let (table, deadline) =
                (nodes.table(NAME).await, Instant::now() + Duration::from_secs(1));
            node.items
                .scan(source(&table, None), (0, u64::MAX), None, &query, deadline)
                .await
                .unwrap()
        };
        let page = late_page().await;
        assert!(page.count == 20 && page.last_key.is_none(), "{page:?}");
        for _ in 0..8 {
            let middle = nodes.table(NAME).await.row.partitions[0].middle().unwrap();
            nodes.reshape(NAME, 0, Shape::Split(middle)).await;
        }
        let page = late_page().await;
        assert!((1..20).contains(&page.count) && page.last_key.is_some(), "{page:?}");
        nodes.stop().await;
    });
}

#[test]
fn a_stalled_page_ends_early_only_near_its_deadline() {
    simulate(async {
        let (nodes, table, _) = filled(100, false, Upkeep::default()).await;
        let node = &nodes.nodes[0];
        sleep(Duration::from_secs(1)).await;
        for (backward, stall_millis, is_whole) in
            [(false, 3_000, true), (true, 3_000, true), (false, 4_500, false)]
        {
            let query = PageQuery { backward, ..PageQuery::default() };
            let deadline = Instant::now() + Duration::from_secs(5);
            let mut page = Box::pin(node.items.scan(
                source(&table, None),
                (0, u64::MAX),
                None,
                &query,
                deadline,
            ));
            // The partition yields after 64 items.
            assert!(futures::FutureExt::now_or_never(&mut page).is_none());
            sleep(Duration::from_millis(stall_millis)).await;
            let page = page.await.unwrap();
            assert_eq!((page.count == 100, page.last_key.is_none()), (is_whole, is_whole));
        }
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_page_passes_many_empty_partitions_in_a_few_rounds() {
    simulate(async {
        let (nodes, table, _) = filled(0, false, Upkeep::default()).await;
        for _ in 0..40 {
            let middle = nodes.table(NAME).await.row.partitions[0].middle().unwrap();
            nodes.reshape(NAME, 0, Shape::Split(middle)).await;
        }
        let node = &nodes.nodes[0];
        for pk in 0..6 {
            node.items.write(&append(&table, (pk, 0), pk), soon()).await.unwrap();
        }
        // A round takes ten milliseconds of simulated time.
        let (table, started) = (nodes.table(NAME).await, Instant::now());
        assert_eq!(scan(node, source(&table, None)).await.len(), 6);
        assert!(started.elapsed() < Duration::from_millis(250), "{:?}", started.elapsed());
        nodes.stop().await;
    });
}

#[test]
fn a_transaction_that_is_sent_again_while_it_runs_gets_its_outcome() {
    simulate(async {
        let (nodes, table, _) = filled(0, false, Upkeep::default()).await;
        let action = |pk| TransactAction { write: append(&table, (pk, 0), 1), check_only: false };
        let token = Some(TransactionToken::new("token", b"the same"));
        let transaction = TransactWrite { actions: (0..8).map(action).collect(), token };
        let sent =
            nodes.nodes.iter().map(|node| node.transactions.transact_write(&transaction, soon()));
        let firsts =
            join_all(sent).await.into_iter().filter(|written| !written.as_ref().unwrap().replayed);
        assert_eq!(firsts.count(), 1);
        let lists = scan(&nodes.nodes[0], source(&table, None)).await;
        assert!(lists.into_iter().eq((0..8).map(|pk| ((pk, 0), vec![1]))));
        nodes.stop().await;
    });
}

#[test]
fn a_former_partition_goes_when_its_records_are_too_old() {
    simulate(async {
        let upkeep = Upkeep { stream_retention: Duration::from_secs(5), ..Upkeep::default() };
        let (nodes, table, at) = filled(3, true, upkeep).await;
        nodes.reshape(NAME, at, Shape::Split(table.row.partitions[at].middle().unwrap())).await;
        let node = &nodes.nodes[0];
        let shards = async || {
            node.streams
                .stream_shards(&node.streams.streams(Some(NAME))[0], soon())
                .await
                .unwrap()
                .len()
        };
        assert_eq!(shards().await, 6);
        let is_gone =
            || node.cluster.catalog.table(NAME).unwrap().row.extras.layout.former.is_empty();
        nodes.eventually("gone", is_gone).await;
        assert_eq!(shards().await, 5);
        nodes.stop().await;
    });
}
