//! A replica leaves a node and comes back, while another member lags and still takes the node for what it was.
//!
//! Nodes 1, 2 and 3 begin. Node 2 dies, and writes go on with the disks of 1 and 3. Then node 4 takes the place of 3, whose replica
//! ends. Both 2 and 3 start again, cut off from the others, and 3 is to have a replica again. Node 2 lacks acknowledged writes. By its
//! own log, it and node 3 are a majority. So everything depends on what 3 knows of its first replica.
//!
//! At the end, 3 is a member again in the place of 4, and node 1 dies. So 2 and 3 must have every acknowledged write.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use stator_storage_node_replication::testing::LossyDirectory;
use stator_storage_node_replication::{GroupMembers, LogDirectory as _, NodeId};

use crate::client::{Client, History, WANDERERS};
use crate::counter::{Bug, GROUP};
use crate::invariants::linearizable;
use crate::machine::{LEARNER, Machine};
use crate::network::host;
use crate::scenario::{NODES, check_counts, crash, simulation};
use crate::world::World;

const SEEDS: u64 = 3;
const STAYS: NodeId = NodeId(1);
const LAGS: NodeId = NodeId(2);
const RETURNS: NodeId = NodeId(3);
const COMES: NodeId = LEARNER;
const LAGS_FROM: Duration = Duration::from_secs(2);
/// How long clients write without node 2 before the replica moves.
const LAGS_FOR: Duration = Duration::from_secs(1);
/// Long enough for a node to stand for election, and to be elected if another one votes for it.
const APART_FOR: Duration = Duration::from_secs(4);
/// A step that takes longer does not end.
const STEP_MAX: Duration = Duration::from_secs(20);
const CLIENTS_END: Duration = Duration::from_secs(20);
/// The share of replies to clients that get lost, in 256ths.
const LOST_REPLIES: u8 = 20;

/// How far the run is.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
enum Step {
    Together,
    Lagging,
    /// Node 4 takes the place of 3.
    Moving,
    /// The replica of 3 ends.
    Ending,
    /// Nodes 2 and 3 are cut off from 1 and 4.
    Apart,
    /// Node 3 takes the place of 4.
    Returning,
    /// Node 1 is dead.
    Over,
}

struct Run {
    world: Arc<World>,
    step: Step,
    since: Duration,
}

impl Run {
    fn want(&self, voters: [NodeId; 3]) {
        *self.world.members.lock() = GroupMembers { voters: voters.into(), learners: [].into() };
        self.world.has_members.store(false, Ordering::SeqCst);
    }

    /// Does what comes next, if it is time.
    fn act(&mut self, sim: &mut turmoil::Sim<'_>, now: Duration) {
        let world = self.world.clone();
        let has_members = world.has_members.load(Ordering::SeqCst);
        let has_replica = |node| world.machines[&node].has_replica.load(Ordering::SeqCst);
        let elapsed = now.saturating_sub(self.since);
        let next = match self.step {
            Step::Together if now >= LAGS_FROM => {
                if !world.machines[&STAYS].leads() {
                    world.violation(format!("node {STAYS} does not lead"));
                }
                crash(sim, &world, LAGS);
                Step::Lagging
            }
            Step::Lagging if elapsed >= LAGS_FOR => {
                self.want([STAYS, LAGS, COMES]);
                Step::Moving
            }
            Step::Moving if has_members => {
                world.without_replica.lock().insert(RETURNS);
                Step::Ending
            }
            Step::Ending if !has_replica(RETURNS) => {
                crash(sim, &world, RETURNS);
                if world.bug == Bug::ForgottenFloor {
                    forget_floors(&world.machines[&RETURNS].disk);
                }
                set_apart(sim, true);
                world.without_replica.lock().remove(&RETURNS);
                sim.bounce(host(RETURNS));
                sim.bounce(host(LAGS));
                Step::Apart
            }
            Step::Apart if elapsed >= APART_FOR => {
                set_apart(sim, false);
                self.want([STAYS, LAGS, RETURNS]);
                Step::Returning
            }
            Step::Returning if has_members => {
                world.without_replica.lock().insert(COMES);
                crash(sim, &world, STAYS);
                Step::Over
            }
            _ => return,
        };
        world.trace(&format!("{next:?}"));
        (self.step, self.since) = (next, now);
    }
}

/// Cuts nodes 2 and 3 off from 1 and 4, or heals that.
fn set_apart(sim: &turmoil::Sim<'_>, is_apart: bool) {
    for one in [STAYS, COMES] {
        for other in [LAGS, RETURNS] {
            if is_apart {
                sim.partition(host(one), host(other));
            } else {
                sim.repair(host(one), host(other));
            }
        }
    }
}

/// Makes a log forget how far the group's ended replicas had been: it says term 0 and index 0 instead (`docs/internals/formats.md`, "Record").
fn forget_floors(disk: &LossyDirectory) {
    const HEADER: usize = 8;
    const BODY: usize = 21;
    let mut forgotten = 0;
    for name in disk.list().unwrap() {
        let contents = disk.contents(&name);
        for (at, record) in contents.windows(HEADER + BODY).enumerate() {
            let (header, body) = record.split_at(HEADER);
            let is_floor = header[..4] == (BODY as u32).to_be_bytes()
                && [6, 7].contains(&body[0])
                && body[1..5] == GROUP.0.to_be_bytes()
                && header[4..] == crc32c::crc32c(body).to_be_bytes();
            if is_floor {
                let mut empty = body.to_vec();
                empty[5..].fill(0);
                let checksum = crc32c::crc32c(&empty).to_be_bytes();
                disk.overwrite(&name, at + 4, &[&checksum[..], &empty].concat());
                forgotten += 1;
            }
        }
    }
    assert!(forgotten > 0, "the log has no floor");
}

/// Runs to `last`, or to the end of all clients.
fn run(seed: u64, bug: Bug, last: Step) -> Arc<World> {
    let machines = NODES.map(|node| Machine::new(node, bug));
    let first = vec![STAYS, LAGS, RETURNS];
    let world = World::with_members(seed, bug, machines.into(), first);
    *world.dropped_replies.lock() = LOST_REPLIES;
    let mut sim = simulation(seed);
    for machine in world.machines.values() {
        let (machine, world) = (machine.clone(), world.clone());
        sim.host(host(machine.id), move || machine.clone().run(world.clone()));
    }
    let history = Arc::new(Mutex::new(History::default()));
    // The first ones stay with a node that answers. The others ask any node, so they notice when two of them lead.
    for number in [0, 1, WANDERERS, WANDERERS + 1] {
        let (world, history) = (world.clone(), history.clone());
        let client = Client { number, world, history, until: CLIENTS_END, favourite: STAYS };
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
    let mut run = Run { world: world.clone(), step: Step::Together, since: Duration::ZERO };
    while run.step != last || last == Step::Over {
        let now = sim.elapsed();
        run.act(&mut sim, now);
        if now > CLIENTS_END + STEP_MAX {
            world.violation(format!("the run stands still: {:?}", run.step));
            break;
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
    if run.step != last {
        world.violation(format!("the run came only to {:?}", run.step));
    }
    if let Err(violation) = linearizable::check(&history.lock().operations) {
        world.violation(violation);
    }
    world
}

#[test]
fn a_replica_comes_back_and_no_write_is_lost() {
    for seed in 0..SEEDS {
        let world = run(seed, Bug::None, Step::Over);
        let violations = world.violations();
        if !violations.is_empty() {
            for line in world.take_trace() {
                println!("{line}");
            }
            panic!("seed {seed} broke:\n{}", violations.join("\n"));
        }
        let compared = world.digests.lock().compared;
        assert!(compared > 50, "seed {seed}: only {compared} states were compared");
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_forgets_how_far_its_log_had_been_is_caught() {
    let violations = run(0, Bug::ForgottenFloor, Step::Returning).violations();
    let is_caught = violations.iter().any(|violation| violation.contains("invariant 2"));
    assert!(is_caught, "{violations:?}");
    let as_it_is = run(0, Bug::None, Step::Returning).violations();
    assert_eq!(as_it_is, Vec::<String>::new());
}
