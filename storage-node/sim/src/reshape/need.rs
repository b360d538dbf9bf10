//! Whole nodes whose groups follow need (ADR 0098), and whose tokens follow the data (ADR 0099).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{ActionMessage, RunMessage, TransactionRequest};
use stator_core::options::{PartitionLimits, Spread, Upkeep};
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_harness::{GROUPS, Surroundings, TestNodes, simulate, write};
use stator_items::write_message::to_message;
use stator_replication::{GroupId, RequestId};
use stator_reshape::plan::Shape;
use stator_transactions::{TransactAction, TransactWrite, TransactionToken};
use tokio::time::sleep;

use super::clients::{NAME, append, create, scan, soon, source};

const TOKENS: u64 = 12;

async fn start(level: FormatLevel, window: Duration) -> TestNodes {
    // Slow heartbeats let many minutes pass quickly.
    let heartbeat = Duration::from_secs(1);
    let surroundings =
        Surroundings { spread: Spread::AsNeeded, heartbeat, ..Surroundings::default() };
    let partitions = PartitionLimits { window, ..PartitionLimits::default() };
    TestNodes::start_in(surroundings, level, 1, Upkeep { partitions, ..Upkeep::default() }).await
}

fn used_groups(nodes: &TestNodes) -> BTreeSet<GroupId> {
    let table = nodes.nodes[0].cluster.catalog.table(NAME).unwrap();
    table.all_partitions().map(|(_, row)| row.group_id).collect()
}

/// Puts `number` into two items, with that number as its token.
fn transaction(table: &Arc<Table>, number: u64) -> TransactWrite {
    let number = number.to_string();
    let put = |pk| write(table, pk, Some(&[("number", &number)]));
    let actions = ["a", "b"].map(|pk| TransactAction { write: put(pk), check_only: false });
    TransactWrite { actions: actions.into(), token: Some(TransactionToken::new(&*number, b"")) }
}

/// Returns how many entries the leaders of the data groups have proposed.
fn entries(nodes: &TestNodes) -> u64 {
    let replicas = nodes.nodes.iter().flat_map(|node| GROUPS.map(|id| node.cluster.groups.get(id)));
    replicas.map(|local| local.unwrap().replica.work().entries).sum()
}

/// Runs a transaction for each token, and returns how many were replays.
async fn replays(nodes: &TestNodes, table: &Arc<Table>, tokens: std::ops::Range<u64>) -> u64 {
    let mut replays = 0;
    for number in tokens {
        let (node, request) = (nodes.any_node().await, transaction(table, number));
        let written = node.transactions.transact_write(&request, soon()).await.unwrap();
        replays += u64::from(written.replayed);
    }
    replays
}

/// Begins as a cluster of release 0.5 that has packed its table, uses some tokens, and raises the format level.
async fn raised() -> (TestNodes, Arc<Table>) {
    let nodes = start(FormatLevel::SHARED_ENTRIES, Duration::from_secs(300)).await;
    let table = nodes.create_table(NAME).await;
    assert_eq!(replays(&nodes, &table, 0..TOKENS).await, 0);
    nodes.nodes.iter().for_each(|node| node.cluster.volume_was_raised(FormatLevel::COORDINATORS));
    nodes.nodes[0].formats.raise_formats(FormatLevel::COORDINATORS, soon()).await.unwrap();
    let is_listed =
        || nodes.nodes.iter().all(|node| node.cluster.catalog.current().coordinators.is_some());
    nodes.eventually("listed", is_listed).await;
    (nodes, table)
}

#[test]
fn a_new_table_begins_in_one_group_with_its_indexes_and_returns_there() {
    simulate(async {
        let nodes = start(FormatLevel::NEWEST, Duration::from_secs(4)).await;
        let (table, node) = (create(&nodes, true, true).await, &nodes.nodes[0]);
        assert_eq!(used_groups(&nodes), [GROUPS[0]].into());
        for pk in 0..20 {
            node.items.write(&append(&table, (pk, 0), pk), soon()).await.unwrap();
        }
        nodes.reshape(NAME, 1, Shape::Move(GROUPS[2])).await;
        nodes.eventually("packed", || used_groups(&nodes).len() == 1 && nodes.rests(NAME)).await;
        assert_eq!(scan(node, source(&table, None)).await.len(), 20);
        nodes.stop().await;
    });
}

#[test]
fn the_command_packs_a_table_before_the_cluster_would() {
    simulate(async {
        let nodes = start(FormatLevel::NEWEST, Duration::from_secs(3_600)).await;
        create(&nodes, false, false).await;
        nodes.reshape(NAME, 1, Shape::Move(GROUPS[2])).await;
        sleep(Duration::from_secs(30)).await;
        let pack = async || nodes.nodes[1].reshape.pack_table(NAME, soon()).await.unwrap();
        let first = pack().await;
        assert_eq!((first.groups, first.is_complete), (vec![1, 3], false));
        sleep(Duration::from_secs(30)).await;
        let last = pack().await;
        assert_eq!((last.groups, last.is_complete), (vec![1], true));
        nodes.stop().await;
    });
}

async fn replays_after_a_change_of_coordinators() -> u64 {
    let (nodes, table) = raised().await;
    let replays = replays(&nodes, &table, 0..TOKENS).await;
    nodes.stop().await;
    replays
}

#[test]
fn a_new_coordinator_finds_the_tokens_of_the_former_one() {
    assert_eq!(simulate(replays_after_a_change_of_coordinators()), TOKENS);
    faults::set(Some(Fault::TokensNotRecalled));
    let replays = simulate(replays_after_a_change_of_coordinators());
    assert!(replays < TOKENS, "the planted bug is not caught");
}

/// A router with an old catalog sends a transaction to each former coordinator. Returns the answers.
async fn answers_to_a_stale_router() -> Vec<Result<(), Refusal>> {
    let (nodes, table) = raised().await;
    let mut answers = Vec::new();
    for (record, coordinator) in (1..).zip(GROUPS) {
        let write = write(&table, "a", Some(&[]));
        let write = to_message(&write, &table, table.partition_for(&write.key).unwrap());
        let run = TransactionRequest::Run(RunMessage {
            request_id: RequestId(100 + record),
            record,
            fingerprint: 0,
            coordinator,
            actions: vec![ActionMessage { write, check_only: false }],
            deadline_millis: 5_000,
        });
        let leader = nodes.leader_of(coordinator).unwrap();
        answers.push(leader.transactions.transaction_for_router(run).await.map(drop));
    }
    nodes.stop().await;
    answers
}

#[test]
fn a_former_coordinator_runs_no_new_transaction() {
    let stale = || Err(Refusal::StaleRoute);
    assert_eq!(simulate(answers_to_a_stale_router()), [Ok(()), stale(), stale()]);
    faults::set(Some(Fault::FenceIgnored));
    let answers = simulate(answers_to_a_stale_router());
    assert_eq!(answers, [Ok(()), Ok(()), Ok(())], "the planted bug is not caught");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_transaction_with_a_token_is_one_entry_once_the_former_records_have_expired() {
    simulate(async {
        let (nodes, table) = raised().await;
        let has_former = || nodes.nodes[0].cluster.catalog.current().keeps_tokens(GROUPS[1]);
        sleep(Duration::from_secs(600)).await;
        assert!(has_former());
        sleep(Duration::from_secs(90)).await;
        assert!(!has_former());
        let before = entries(&nodes);
        assert_eq!(replays(&nodes, &table, TOKENS..2 * TOKENS).await, 0);
        assert_eq!(entries(&nodes) - before, TOKENS);
        nodes.stop().await;
    });
}
