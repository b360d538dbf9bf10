//! Groups that were added end again when the cluster shrinks. Source: ADR 0033.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::transactions::{
    ActionMessage, Attempt, PrepareMessage, Prepared, RunMessage, TransactionRequest,
};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_catalog::rows::{
    FORMING_KEY, FormingRow, GroupRow, Row as _, TableRow, group_key, table_key,
};
use stator_core::change::Change;
use stator_core::options::{PartitionLimits, Upkeep};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_items::write::ItemWrite;
use stator_items::write_message::to_message;
use stator_replication::{GroupId, NodeId, RequestId};
use stator_reshape::plan::Shape;
use stator_transactions::running::Entered;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};
use tokio::time::{Instant, sleep};

use super::clients::{NAME, append, create, scan, soon, source};
use stator_harness::{TestNodes, ask_for_group, simulate};

/// One more than three nodes should have.
const SURPLUS: GroupId = GroupId(7);
const ITEMS: u64 = 12;

/// Four nodes and seven groups. The first partition of the table is in the last group.
async fn grown(has_stream: bool) -> (TestNodes, Arc<Table>) {
    let partitions = PartitionLimits { window: Duration::from_secs(2), ..Default::default() };
    let upkeep =
        Upkeep { partitions, stream_retention: Duration::from_secs(40), ..Upkeep::default() };
    let nodes = TestNodes::start_at(FormatLevel::RESHAPES, 3, upkeep).await;
    create(&nodes, false, has_stream).await;
    nodes.join("node-4", "rack-1").await;
    let deadline = soon();
    while !nodes.nodes[0].cluster.catalog.current().receiving_groups().any(|group| group == SURPLUS)
    {
        assert!(Instant::now() < deadline, "the cluster has not got its groups");
        if let Some(meta) = nodes.leader_of(GroupId::META) {
            let state = meta.cluster.catalog.current();
            if state.forming.is_none() && state.next_group_id() <= SURPLUS {
                ask_for_group(&meta, &state).await;
            }
        }
        sleep(Duration::from_millis(200)).await;
    }
    nodes.reshape(NAME, 0, Shape::Move(SURPLUS)).await;
    let table = nodes.table(NAME).await;
    (nodes, table)
}

/// Appends `number` to all items. The first one is in the group that ends, which so coordinates a transaction without a token.
fn transaction(table: &Arc<Table>, number: u64, token: Option<&str>) -> TransactWrite {
    let action = |pk| TransactAction { write: append(table, (pk, 0), number), check_only: false };
    let mut actions: Vec<_> = (0..ITEMS).map(action).collect();
    let group = |action: &TransactAction| table.partition_for(&action.write.key).unwrap().group_id;
    actions.sort_by_key(|action| std::cmp::Reverse(group(action)));
    assert_eq!(group(&actions[0]), SURPLUS);
    let token = token.map(|token| TransactionToken { token: token.to_owned(), fingerprint: 1 });
    TransactWrite { actions, token }
}

async fn shrink(nodes: &TestNodes) {
    nodes.nodes[0].membership.remove_node("node-4", soon()).await.unwrap();
    let state = || nodes.nodes[0].cluster.catalog.current();
    nodes.eventually("left", || state().nodes.len() == 3).await;
    let is_empty = || state().tables[NAME].all_partitions().all(|(_, row)| row.group_id != SURPLUS);
    nodes.eventually("emptied", is_empty).await;
}

fn is_gone(nodes: &TestNodes) -> bool {
    nodes.nodes.iter().all(|node| !node.cluster.replication.held_groups().contains(&SURPLUS))
}

fn message_of(write: &ItemWrite, table: &Table) -> ActionMessage {
    let partition = table.partition_for(&write.key).unwrap();
    ActionMessage { write: to_message(write, table, partition), check_only: false }
}

/// Locks the last item of the transaction, for an attempt that the group which ends coordinates.
async fn lock(nodes: &TestNodes, table: &Arc<Table>, attempt: Attempt) {
    let write = transaction(table, 99, None).actions.pop().unwrap().write;
    let partition = table.partition_for(&write.key).unwrap();
    let action = message_of(&write, table);
    let (group, coordinator) = (partition.group_id, SURPLUS.0);
    let message = PrepareMessage {
        group,
        attempt,
        coordinator: GroupId(coordinator),
        actions: vec![action],
        deadline_millis: 0,
    };
    let prepared = nodes.nodes[0].cluster.route(&message, soon()).await.unwrap();
    assert!(matches!(prepared, Prepared::Locked { .. }), "{prepared:?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_group_ends_when_a_node_has_left_and_requests_that_name_it_go_on() {
    simulate(async {
        let (nodes, old) = grown(false).await;
        let node = &nodes.nodes[0];
        let with_token = transaction(&old, 1, Some("first"));
        assert!(!node.transactions.transact_write(&with_token, soon()).await.unwrap().replayed);
        shrink(&nodes).await;
        nodes.eventually("ended", || is_gone(&nodes)).await;
        let groups = node.cluster.cluster_status().await.groups;
        assert!(groups.iter().map(|group| group.group_id).eq(0..SURPLUS.0), "{groups:?}");

        assert!(node.transactions.transact_write(&with_token, soon()).await.unwrap().replayed);
        // A message of its last leader comes late.
        lock(&nodes, &old, Attempt { record: 5, term: 1, number: 1 }).await;
        sleep(Duration::from_secs(3)).await;
        let without_token = transaction(&old, 2, None);
        node.transactions.transact_write(&without_token, soon()).await.unwrap();
        for action in transaction(&old, 3, None).actions {
            node.items.write(&action.write, soon()).await.unwrap();
        }
        let lists: BTreeSet<_> = scan(node, source(&old, None)).await.into_iter().collect();
        assert_eq!(lists, (0..ITEMS).map(|pk| ((pk, 0), vec![1, 2, 3])).collect());
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_group_stays_while_it_runs_a_transaction_and_a_node_that_was_away_removes_it_later() {
    simulate(async {
        let (nodes, table) = grown(false).await;
        // Whichever of them leads the group.
        let attempt = Attempt { record: 5, term: 1, number: 1 };
        let enter = |node: &Arc<Database>| {
            node.transactions.running.enter(SURPLUS, attempt, RequestId(1), 1)
        };
        let running: Vec<Entered> = nodes.nodes.iter().map(enter).collect();
        shrink(&nodes).await;
        nodes
            .eventually("vacated", || nodes.nodes[0].cluster.catalog.current().is_vacated(SURPLUS))
            .await;
        sleep(Duration::from_secs(3)).await;
        assert!(!nodes.nodes[0].cluster.catalog.current().has_ended(SURPLUS));
        nodes.nodes[0]
            .transactions
            .transact_write(&transaction(&table, 1, None), soon())
            .await
            .unwrap();
        // From a router that has to keep its coordinator, because an attempt had no answer.
        let actions = transaction(&table, 2, None).actions;
        let newest = nodes.table(NAME).await;
        let run = RunMessage {
            request_id: RequestId(6),
            record: 6,
            fingerprint: 0,
            coordinator: SURPLUS,
            actions: actions.iter().map(|action| message_of(&action.write, &newest)).collect(),
            deadline_millis: 5_000,
        };
        let (run, leader) =
            (DataRequest::Transaction(TransactionRequest::Run(run)), nodes.leader_of(SURPLUS));
        let answer =
            nodes.nodes[0].cluster.call(leader.unwrap().cluster.node_id(), &run, soon()).await;
        assert!(matches!(answer, Ok(DataAnswer::Refused(Refusal::StaleRoute))), "{answer:?}");

        let away = nodes.nodes[2].cluster.node_id();
        nodes.crash(&[away]).await;
        drop(running);
        nodes
            .eventually("ended", || nodes.nodes[0].cluster.catalog.current().has_ended(SURPLUS))
            .await;
        let back = nodes.restart(away).await;
        assert!(back.cluster.replication.held_groups().contains(&SURPLUS));
        nodes
            .eventually("removed", || !back.cluster.replication.held_groups().contains(&SURPLUS))
            .await;
        nodes.eventually("ready", || back.status.obstacle().is_none()).await;
        nodes.stop().await;
    });
}

/// Adds a group of which two founders do not exist, and writes `table` in the same change.
async fn form_in_vain(nodes: &TestNodes, group_id: GroupId, table: Option<TableRow>) {
    let founders = vec![NodeId(1), NodeId(8), NodeId(9)];
    let mut rows = vec![
        (group_key(group_id), Some(GroupRow { group_id, voters: founders.clone() }.encode())),
        (FORMING_KEY.into(), Some(FormingRow { group_id, founders }.encode())),
    ];
    rows.extend(table.map(|row| (table_key(&row.name), Some(row.encode()))));
    let meta = nodes.leader_of(GroupId::META).unwrap();
    let change = Change::of_rows(rows, Vec::new());
    meta.cluster
        .change_catalog(meta.cluster.request_id(), soon(), |_, _| Ok(change))
        .await
        .unwrap();
}

#[test]
fn a_new_group_is_not_given_up_while_a_table_has_a_partition_in_it() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::RESHAPES, 3, Upkeep::default()).await;
        let (mut row, group_id) = (nodes.create_table(NAME).await.row.clone(), 4);
        row.partitions[0].group_id = GroupId(group_id);
        form_in_vain(&nodes, GroupId(group_id), Some(row)).await;
        sleep(Duration::from_secs(30)).await;
        let state = nodes.nodes[0].cluster.catalog.current();
        assert!(state.groups.contains_key(&GroupId(group_id)) && state.ending.is_empty());
        nodes.stop().await;
    });
}

#[test]
fn a_new_group_that_gets_no_leader_without_its_missing_founders_is_given_up() {
    simulate(async {
        let nodes = TestNodes::start_at(FormatLevel::RESHAPES, 3, Upkeep::default()).await;
        let group_id = 4;
        form_in_vain(&nodes, GroupId(group_id), None).await;
        let is_given_up = || {
            let (first, group) = (&nodes.nodes[0], GroupId(group_id));
            let state = first.cluster.catalog.current();
            state.forming.is_none()
                && state.has_ended(group)
                && !first.cluster.replication.held_groups().contains(&group)
        };
        nodes.eventually("given up", is_given_up).await;
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_group_stays_while_a_stream_has_records_in_it() {
    simulate(async {
        let (nodes, table) = grown(true).await;
        nodes.nodes[0]
            .transactions
            .transact_write(&transaction(&table, 1, None), soon())
            .await
            .unwrap();
        shrink(&nodes).await;
        sleep(Duration::from_secs(10)).await;
        assert!(!nodes.nodes[0].cluster.catalog.current().is_vacated(SURPLUS));
        nodes.eventually("ended", || is_gone(&nodes)).await;
        nodes.stop().await;
    });
}
