//! Invariants 1 to 5, 7 and 9 in one history: clients write while nodes crash, lose their volumes or get old ones back, join and leave, groups begin and
//! end, and partitions split, move and merge. Leaders read by their leases.
//!
//! Source: ARCHITECTURE.md, "Invariants".

use std::time::Duration;

use futures::future::{join_all, join3};
use stator_core::options::{PartitionLimits, Upkeep};
use stator_group::faults;
use stator_group::faults::Fault;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_types::Hlc;
use tokio::time::Instant;

use super::clients::NAME;
use super::history::{History, level_of};
use crate::backups::moments::{check_moments, restorable, switch_recovery_on};
use stator_harness::churn::{Churn, Counts};
use stator_harness::{Guarding, Surroundings, TestNodes, assert_repeats, simulate};

/// More seeds follow until each of [`EVENTS`] has happened, because few histories have a rollback.
const SEEDS: u64 = 7;
const EVENTS: [&str; 6] =
    ["acknowledged writes", "reads by lease", "crashes", "joins", "moves", "rollbacks"];
const SEEDS_WITH_BUG: u64 = 48;
const CLIENTS: usize = 3;
const HISTORY: Duration = Duration::from_secs(12);
/// The longest pauses between two requests of a client, and between two reshapes.
const CLIENT_PAUSE: Duration = Duration::from_millis(150);
const RESHAPE_PAUSE: Duration = Duration::from_millis(600);

/// The bits of the seed choose: the table has recovery, a local index, a stream.
async fn run(seed: u64, fault: Option<Fault>) -> (Vec<String>, Counts) {
    let partitions = PartitionLimits { window: Duration::from_secs(2), ..Default::default() };
    let upkeep =
        Upkeep { archive_every: Duration::from_millis(500), partitions, ..Upkeep::default() };
    let surroundings = Surroundings { guarding: Guarding::On, ..Surroundings::default() };
    let nodes = TestNodes::start_in(surroundings, level_of(seed), seed, upkeep).await;
    let mut history = History::begin(nodes, seed).await;
    let mut first_moment = None;
    if seed & 1 != 0 {
        switch_recovery_on(&history.nodes, NAME).await;
        first_moment = Some(restorable(&history.nodes, &history.first_table, Hlc::ZERO).await);
    }
    // No crash takes the first items from a replica, so even eventually consistent reads find them.
    history.nodes.nodes.iter().for_each(|node| node.cluster.engine.persist().unwrap());
    history.until = Instant::now() + HISTORY;
    faults::set(fault);
    let clients = join_all((0..CLIENTS).map(|_| history.client(CLIENT_PAUSE)));
    let churn = Churn::new(&history.nodes).run(history.until);
    let (_, (), (mut counts, of_members)) =
        Box::pin(join3(clients, history.reshape(RESHAPE_PAUSE), churn)).await;
    faults::set(None);
    let mut violations = Vec::from_iter(of_members);
    if violations.is_empty() {
        history.nodes.nodes = history.nodes.running();
        violations = Box::pin(history.judge(None)).await;
        counts.extend(history.counts());
    }
    if let Some(first) = first_moment.filter(|_| violations.is_empty()) {
        let restored = check_moments(&history.nodes, &history.first_table, first).await;
        counts.insert("restored moments", restored.len() as u64);
        violations.extend(restored.into_iter().flatten());
    }
    history.nodes.stop().await;
    (violations, counts)
}

#[test]
fn one_history_keeps_the_invariants() {
    let (violations, _) = simulate(run(0, None));
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_invariants_hold_while_nodes_groups_and_partitions_come_and_go() {
    let wanted = seeds(0..SEEDS, 24);
    let mut all = Counts::new();
    for seed in wanted.start.. {
        if seed >= wanted.end {
            let missing = EVENTS.into_iter().find(|what| all.get(what) <= Some(&0));
            let Some(what) = missing.filter(|_| wanted.start == 0) else { break };
            assert!(seed < SEEDS_WITH_BUG, "no {what}: {all:?}");
        }
        println!("seed {seed}");
        let (violations, counts) = simulate(run(seed, None));
        assert!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
        counts.into_iter().for_each(|(what, count)| *all.entry(what).or_default() += count);
    }
    println!("{all:#?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_history_repeats_from_its_seed() {
    assert_repeats(|| simulate(run(3, None)));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_goes_before_its_group_has_let_it_go_is_caught() {
    let is_caught = |seed| {
        let (violations, _) = simulate(run(seed, Some(Fault::MembersNotAsked)));
        violations.iter().any(|violation| violation.contains("counts on a replica"))
    };
    assert_caught(2, (0..SEEDS_WITH_BUG).map(|number| number * 2), is_caught);
}
