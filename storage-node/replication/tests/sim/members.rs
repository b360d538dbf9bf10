//! A group gets other members while messages are lost and clients write. Then one of its old members dies for ever.
//!
//! New members begin with an empty disk. At the end too few old members are left to have every acknowledged write, so it must have
//! reached the new ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use stator_storage_node_replication::{GroupMembers, NodeId};

use crate::client::{Client, History};
use crate::counter::Bug;
use crate::invariants::linearizable;
use crate::machine::{LEARNER, Machine};
use crate::network::host;
use crate::scenario::{NODES, check_counts, crash, simulation};
use crate::world::World;

const CLIENTS: u64 = 4;
const SEEDS: u64 = 3;
const NEW: NodeId = LEARNER;
const LOST_AT: Duration = Duration::from_secs(3);
const CHANGED_AT: Duration = Duration::from_secs(4);
/// Until then, two nodes after the other lose each other for a moment.
const CUTS_END: Duration = Duration::from_secs(8);
const CLIENTS_END: Duration = Duration::from_secs(13);

/// What happens to a group.
#[derive(Clone, Copy)]
struct Course {
    /// The voters with which it begins.
    first: &'static [u64],
    /// Loses its disk for ever, before the members change.
    lost: Option<NodeId>,
    /// The voters that it gets, if this node leads it.
    then: fn(NodeId) -> BTreeSet<NodeId>,
}

fn set<const N: usize>(nodes: [u64; N]) -> BTreeSet<NodeId> {
    nodes.map(NodeId).into()
}

/// Cuts two of the living nodes off from each other, and heals that again.
struct Cuts {
    random: StdRng,
    living: Vec<NodeId>,
    next: Duration,
    cut: Option<(NodeId, NodeId)>,
}

impl Cuts {
    fn act(&mut self, sim: &turmoil::Sim<'_>, now: Duration) {
        if now < self.next {
            return;
        }
        if let Some((one, other)) = self.cut.take() {
            sim.repair(host(one), host(other));
            self.next = now + Duration::from_millis(self.random.random_range(100..500));
        } else if now < CUTS_END {
            let first = self.random.random_range(0..self.living.len());
            let (one, other) = (self.living[first], self.living[(first + 1) % self.living.len()]);
            sim.partition(host(one), host(other));
            self.cut = Some((one, other));
            self.next = now + Duration::from_millis(self.random.random_range(100..700));
        }
    }
}

fn run(seed: u64, course: Course) -> Arc<World> {
    let machines = NODES.map(|node| Machine::new(node, Bug::None));
    let first: Vec<NodeId> = course.first.iter().copied().map(NodeId).collect();
    let world = World::with_members(seed, Bug::None, machines.into(), first.clone());
    let mut sim = simulation(seed);
    for machine in world.machines.values() {
        let (machine, world) = (machine.clone(), world.clone());
        sim.host(host(machine.id), move || machine.clone().run(world.clone()));
    }
    let history = Arc::new(Mutex::new(History::default()));
    for number in 0..CLIENTS {
        let (world, history) = (world.clone(), history.clone());
        let client = Client { number, world, history, until: CLIENTS_END, favourite: NODES[0] };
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
    let living = NODES.into_iter().filter(|node| Some(*node) != course.lost).collect();
    let random = StdRng::seed_from_u64(seed);
    let mut cuts = Cuts { random, living, next: LOST_AT, cut: None };
    let (mut is_changed, mut is_next_dead) = (false, false);
    loop {
        let now = sim.elapsed();
        if let Some(lost) = course.lost.filter(|_| now >= LOST_AT) {
            crash(&mut sim, &world, lost);
        }
        if now >= CHANGED_AT && !is_changed {
            is_changed = true;
            let leader = world.machines.values().find(|machine| machine.leads());
            let voters = (course.then)(leader.map_or(first[0], |leader| leader.id));
            world.trace(&format!("the group gets the voters {voters:?}"));
            world.has_members.store(false, Ordering::SeqCst);
            *world.members.lock() = GroupMembers { voters, learners: BTreeSet::new() };
        }
        cuts.act(&sim, now);
        let is_done = now > CUTS_END && world.has_members.load(Ordering::SeqCst);
        if is_done && cuts.cut.is_none() && !is_next_dead {
            is_next_dead = true;
            world.trace("the group has its new members, and an old one dies");
            let voters = world.members.lock().voters.clone();
            let stayed = first.iter().find(|node| voters.contains(node));
            crash(&mut sim, &world, *stayed.unwrap_or(&first[0]));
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
    if !is_next_dead {
        world.violation("the group never had its new members".to_owned());
    }
    if let Err(violation) = linearizable::check(&history.lock().operations) {
        world.violation(violation);
    }
    world
}

/// Runs some seeds, and checks each world at its end.
fn check(course: Course, and: impl Fn(&World, u64)) {
    for seed in 0..SEEDS {
        let world = run(seed, course);
        let violations = world.violations();
        let is_well = violations.is_empty();
        let trace = if is_well { Vec::new() } else { world.take_trace() };
        assert!(is_well, "{}\nseed {seed} broke:\n{}", trace.join("\n"), violations.join("\n"));
        and(&world, seed);
    }
}

#[test]
fn a_member_is_replaced_and_then_another_one_dies_without_a_lost_write() {
    let lost = Some(NodeId(3));
    check(Course { first: &[1, 2, 3], lost, then: |_| set([1, 2, 4]) }, |world, seed| {
        // The others have cut their logs.
        let snapshots = world.machines[&NEW].metrics.snapshots_installed();
        assert!(snapshots > 0, "seed {seed}: no snapshot");
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_group_of_one_grows_to_three_and_loses_its_first_member() {
    check(Course { first: &[1], lost: None, then: |_| set([1, 2, 3]) }, |_, _| ());
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_leader_leaves_its_group() {
    let then = |leader| {
        let mut voters = set([1, 2, 3, 4]);
        voters.remove(&leader);
        voters
    };
    check(Course { first: &[1, 2, 3], lost: None, then }, |_, _| ());
}

#[test]
#[ignore = "cargo xtask test --long"]
fn a_group_of_one_moves_to_another_node() {
    check(Course { first: &[1], lost: None, then: |_| set([2]) }, |_, _| ());
}
