//! One simulation: clients work while a leader is cut off, a node crashes, replies get lost and all nodes crash. A leader loses its
//! followers one by one while it has a lease. Each crash also takes a file. Then the faults end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use stator_kit::testing::assert_caught;
use stator_storage_node_replication::{NodeId, seed_randomness_of_this_thread};

use crate::client::{Client, History, KEYS, READERS, WANDERERS};
use crate::counter::{Ask, Bug};
use crate::invariants::linearizable;
use crate::machine::{LEARNER, Machine};
use crate::network::host;
use crate::world::World;

/// Three nodes that vote, and one that only follows.
pub(crate) const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), LEARNER];
const CLIENTS: u64 = 3;
/// Seeds of the normal run.
const SEEDS: u64 = 3;
/// When faults end, and when clients do.
const FAULTS_END: Duration = Duration::from_millis(14_800);
const CLIENTS_END: Duration = Duration::from_millis(16_500);

/// What a run has seen.
struct Report {
    trace: Vec<String>,
    violations: Vec<String>,
    increments: usize,
    compared: u64,
    compared_of_learner: u64,
    reads_by_lease: u64,
    reads_of_learner: u64,
    snapshots: u64,
    purged: bool,
}

/// A fault of the schedule, at a time.
#[derive(Clone, Debug)]
enum Fault {
    CutLeader,
    /// What the leader and the others send to each other arrives when this is healed.
    HoldLeader,
    /// One voter no longer hears the leader, which goes on with the other voter.
    EstrangeVoter,
    /// That other voter crashes and starts again at once, and the leader is alone. So the other two have to elect a new leader, and
    /// must not do it while the old one may still answer reads.
    RestartLastFollower,
    Heal,
    CrashOne(usize),
    CrashAll,
    Restart,
    DropReplies(u8),
    TransferLeader,
}

fn schedule(random: &mut StdRng) -> Vec<(Duration, Fault)> {
    let leader_fault = if random.random_bool(0.5) { Fault::CutLeader } else { Fault::HoldLeader };
    let mut jitter = |at: u64| Duration::from_millis(at + random.random_range(0..500));
    let mut faults = vec![
        (jitter(1000), Fault::DropReplies(60)),
        (jitter(1800), leader_fault),
        (jitter(4000), Fault::Heal),
        (jitter(4800), Fault::CrashOne(0)),
        // The node is away for so long that the others have purged the log that it needs. So it gets a snapshot.
        (jitter(8200), Fault::Restart),
        (jitter(8900), Fault::TransferLeader),
        (jitter(9500), Fault::CrashAll),
        (jitter(10_200), Fault::Restart),
        (jitter(11_400), Fault::EstrangeVoter),
        (jitter(12_700), Fault::RestartLastFollower),
        (jitter(14_000), Fault::Heal),
        (FAULTS_END, Fault::DropReplies(0)),
    ];
    let victim = random.random_range(0..NODES.len());
    for (_, fault) in &mut faults {
        if let Fault::CrashOne(node) = fault {
            *node = victim;
        }
    }
    faults
}

/// An empty simulation whose randomness follows from `seed`.
pub(crate) fn simulation<'a>(seed: u64) -> turmoil::Sim<'a> {
    seed_randomness_of_this_thread(seed);
    let mut builder = turmoil::Builder::new();
    builder
        .rng_seed(seed)
        .enable_random_order()
        .epoch(std::time::SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .simulation_duration(Duration::from_secs(120))
        .tick_duration(Duration::from_millis(2))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(8))
        .tcp_capacity(4096);
    builder.build()
}

fn run(seed: u64, bug: Bug) -> Report {
    let mut random = StdRng::seed_from_u64(seed);
    let world = World::new(seed, bug, NODES.map(|node| Machine::new(node, bug)).into());
    // A disk that lies may have no file to lose.
    world.loses_files.store(bug != Bug::LyingDisks, Ordering::SeqCst);
    let mut sim = simulation(seed);
    for machine in world.machines.values() {
        let (machine, world) = (machine.clone(), world.clone());
        sim.host(host(machine.id), move || machine.clone().run(world.clone()));
    }
    let history = Arc::new(Mutex::new(History::default()));
    let readers_and_wanderers = [READERS, READERS + 1, WANDERERS, WANDERERS + 1];
    for number in (0..CLIENTS).chain(readers_and_wanderers) {
        let client = Client {
            number,
            world: world.clone(),
            history: history.clone(),
            until: CLIENTS_END,
            favourite: NODES[0],
        };
        sim.client(format!("client-{number}"), async move {
            client.run().await;
            Ok(())
        });
    }
    let (checker, seen) = (world.clone(), history.clone());
    sim.client("checker", async move {
        tokio::time::sleep(CLIENTS_END + Duration::from_secs(2)).await;
        check_counts(checker, seen).await;
        Ok(())
    });

    let mut faults = schedule(&mut random).into_iter().peekable();
    loop {
        while let Some((_, fault)) = faults.next_if(|(at, _)| *at <= sim.elapsed()) {
            apply(&mut sim, &world, &fault);
        }
        match sim.step() {
            Ok(false) => {}
            Ok(true) => break,
            Err(error) => {
                world.violation(format!("the simulation ended: {error}"));
                break;
            }
        }
    }
    drop(sim);
    let history = history.lock();
    if let Err(violation) = linearizable::check(&history.operations) {
        world.violation(violation);
    }
    let machines = || world.machines.values();
    let (compared, compared_of_learner) = {
        let digests = world.digests.lock();
        (digests.compared, digests.compared_of_learner)
    };
    Report {
        trace: world.take_trace(),
        violations: world.violations(),
        increments: history.operations.iter().filter(|operation| operation.write).count(),
        compared,
        compared_of_learner,
        reads_by_lease: machines().map(|machine| machine.metrics.reads_by_lease()).sum(),
        reads_of_learner: world.machines[&LEARNER].metrics.reads_by_round(),
        snapshots: machines().map(|machine| machine.metrics.snapshots_installed()).sum(),
        purged: machines().any(|machine| {
            let extent = stator_storage_node_replication::inspect_log(&machine.disk);
            extent.is_ok_and(|groups| groups.values().any(|group| group.purged.is_some()))
        }),
    }
}

fn apply(sim: &mut turmoil::Sim<'_>, world: &World, fault: &Fault) {
    world.trace(&format!("{fault:?}"));
    let others = |node: NodeId| NODES.into_iter().filter(move |other| *other != node);
    let leader = world.machines.values().find(|machine| machine.leads());
    let leader = leader.map_or(NODES[0], |machine| machine.id);
    let followers: Vec<_> = others(leader).filter(|node| *node != LEARNER).collect();
    match fault {
        // Clients still reach the leader: it must not answer them with what it alone believes.
        Fault::CutLeader => {
            for other in others(leader) {
                sim.partition(host(leader), host(other));
            }
        }
        Fault::HoldLeader => {
            for other in others(leader) {
                sim.hold(host(leader), host(other));
            }
        }
        Fault::EstrangeVoter => sim.partition(host(leader), host(followers[0])),
        Fault::RestartLastFollower => {
            crash(sim, world, followers[1]);
            for other in others(leader) {
                sim.partition(host(leader), host(other));
            }
            sim.bounce(host(followers[1]));
        }
        Fault::Heal => {
            for node in NODES {
                for other in others(node) {
                    sim.release(host(node), host(other));
                }
            }
        }
        Fault::CrashOne(victim) => crash(sim, world, NODES[*victim]),
        Fault::CrashAll => {
            for node in NODES {
                crash(sim, world, node);
            }
        }
        Fault::Restart => {
            for node in NODES {
                if !sim.is_host_running(host(node)) {
                    sim.bounce(host(node));
                }
            }
        }
        Fault::DropReplies(share) => *world.dropped_replies.lock() = *share,
        Fault::TransferLeader => world.transfer.store(true, Ordering::SeqCst),
    }
}

pub(crate) fn crash(sim: &mut turmoil::Sim<'_>, world: &World, node: NodeId) {
    if !sim.is_host_running(host(node)) {
        return;
    }
    world.machines[&node].crash();
    // A machine without power sends nothing. This also makes a seed give the same trace each time. Tokio drops the tasks of a
    // runtime in an order that depends on how many tasks the whole process has started. For each connection that a dropped task
    // closes, the network would draw a random latency.
    let address = sim.lookup(host(node));
    let mut links = Vec::new();
    sim.links(|all| links.extend(all.map(|link| link.pair())));
    links.retain(|(one, other)| [one, other].contains(&&address));
    for (one, other) in &links {
        sim.partition(*one, *other);
    }
    sim.crash(host(node));
    for (one, other) in links {
        sim.repair(one, other);
    }
}

/// Every increment was answered, so each counter must be the number of increments that clients asked for.
pub(crate) async fn check_counts(world: Arc<World>, history: Arc<Mutex<History>>) {
    let mut client = Client {
        number: CLIENTS,
        world: world.clone(),
        history: history.clone(),
        until: Duration::ZERO,
        favourite: NODES[0],
    };
    for key in 0..KEYS {
        let value = client.until_answered(Ask::Read(key)).await;
        let history = history.lock();
        let writes = history.operations.iter().filter(|seen| seen.write && seen.key == key);
        let asked = writes.clone().count() as u64;
        let open = writes.filter(|seen| seen.returned.is_none()).count();
        if value != asked || open > 0 {
            world.violation(format!(
                "invariant 2: counter {key} is {value} after {asked} increments, {open} without answer"
            ));
        }
    }
}

fn seeds() -> Vec<u64> {
    stator_kit::testing::seeds(0..SEEDS, 40).collect()
}

#[test]
fn three_nodes_keep_their_promises_under_faults() {
    let (mut snapshots, mut compared, mut refusals) = (0, 0, 0);
    for seed in seeds() {
        let report = run(seed, Bug::None);
        println!(
            "seed {seed}: {} increments, {} reads by lease, {} states compared, {} snapshots installed",
            report.increments, report.reads_by_lease, report.compared, report.snapshots
        );
        if !report.violations.is_empty() {
            for line in &report.trace {
                println!("{line}");
            }
            panic!(
                "seed {seed} broke:\n{}\nagain: STATOR_SEEDS={seed}..{seed} cargo test -p stator-storage-node-replication --test sim \
                 three_nodes -- --nocapture",
                report.violations.join("\n")
            );
        }
        assert!(report.increments > 100, "seed {seed}: only {} increments", report.increments);
        assert!(report.reads_by_lease > 100, "seed {seed}: too few reads by lease");
        assert!(report.reads_of_learner > 0, "seed {seed}: the learner served no read");
        assert!(report.purged, "seed {seed}: no log was purged");
        assert!(
            report.compared_of_learner > 0,
            "seed {seed}: the node without a vote does not follow"
        );
        snapshots += report.snapshots;
        compared += report.compared;
        refusals += report.trace.iter().filter(|line| line.contains("refuses its volume")).count();
    }
    // The simulation proves little if the events that it is for never happened.
    assert!(snapshots > 0 || seeds().len() == 1, "no node caught up by snapshot");
    assert!(refusals > 0 || seeds().len() == 1, "no node lost a file that it needs");
    assert!(compared > 50, "only {compared} states were compared");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn one_seed_gives_one_trace() {
    let first = run(1, Bug::None).trace;
    let second = run(1, Bug::None).trace;
    for (line, (one, other)) in first.iter().zip(&second).enumerate() {
        assert_eq!(one, other, "line {line}");
    }
    assert_eq!(first.len(), second.len());
    assert!(first.len() > 100);
}

fn caught(bug: Bug, invariant: &str, pinned: u64) {
    assert_caught(pinned, 0..8, |seed| {
        run(seed, bug).violations.iter().any(|violation| violation.contains(invariant))
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn disks_that_lie_are_caught() {
    caught(Bug::LyingDisks, "invariant 1", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_read_without_a_majority_is_caught() {
    caught(Bug::ReadWithoutMajority, "invariant 2", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_follower_that_reads_without_the_read_index_is_caught() {
    caught(Bug::FollowerReadWithoutIndex, "invariant 2", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_lease_that_is_longer_than_that_of_the_followers_is_caught() {
    caught(Bug::LongLease, "invariant 2", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_votes_for_anybody_after_a_restart_is_caught() {
    caught(Bug::ForgottenPromise, "invariant 2", 1);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_retry_as_a_new_request_is_caught() {
    caught(Bug::RetryAsNewRequest, "invariant 2", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_differs_is_caught() {
    caught(Bug::ForgetfulEngine, "invariant 4", 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_log_without_a_watermark_is_caught() {
    caught(Bug::NoWatermark, "invariant 9", 1);
}
