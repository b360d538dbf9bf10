//! A node is away while clients write to the others all the time.
//!
//! After a moment, it catches up from the log. After a long time, it needs a snapshot, and the log goes on from there: the log
//! is not cut behind a snapshot that is on its way, and a transfer that breaks off goes on where it was.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_engine::{Engine as _, Keyspace, WriteBatch};
use stator_storage_node_replication::NodeId;

use crate::client::{Client, History};
use crate::counter::Bug;
use crate::invariants::replicas_are_equal::BALLAST;
use crate::machine::Machine;
use crate::network::host;
use crate::scenario::{NODES, crash, simulation};
use crate::world::World;

const CLIENTS: u64 = 12;
/// When the node crashes.
const GONE: Duration = Duration::from_secs(2);
/// How long the node may take to catch up after its return. The leader waits six seconds for the answer to a block that was
/// lost.
const CATCH_UP_MAX: Duration = Duration::from_secs(20);
/// More than clients write while the node is away for a moment, and less than while it is away for long.
const LOG_BYTES_MAX: u64 = 48 << 10;
/// Each row fills a block of the snapshot.
const BALLAST_ROWS: u8 = 16;
/// How long the node takes to write one block. All blocks together take longer than clients take to fill the log.
const BLOCK_TIME: Duration = Duration::from_millis(200);
/// The log writes whole sectors, at least one before each sync.
const SYNC_BYTES_MIN: u64 = 512;

/// How the node came back.
struct Return {
    /// How long it took the node to catch up.
    took: Duration,
    snapshots_sent: u64,
    snapshots_installed: u64,
    /// See [`Absence::logged_bytes`].
    logged_bytes: u64,
    violations: Vec<String>,
}

/// One absence of a node: when it goes, comes back and is cut off, and how far that has got.
struct Absence {
    victim: NodeId,
    returns_at: Duration,
    /// How long after the snapshot has begun to cut the node off from the others, if that is still to come.
    cut_after: Option<Duration>,
    heals_at: Option<Duration>,
    is_gone: bool,
    is_back: bool,
    /// The log index that the node has to reach next.
    goal: Option<u64>,
    /// How long it took the node to catch up after its return.
    took: Option<Duration>,
    /// When a leader began to send the snapshot, and how often it had synced its log by then.
    sending: Option<(Duration, u64)>,
    /// How much this leader wrote to its log until the node had installed the snapshot, at least.
    logged_bytes: u64,
}

impl Absence {
    fn new(away: Duration, cut_after: Option<Duration>) -> Self {
        Self {
            victim: NODES[2],
            returns_at: GONE + away,
            cut_after,
            heals_at: None,
            is_gone: false,
            is_back: false,
            goal: None,
            took: None,
            sending: None,
            logged_bytes: 0,
        }
    }

    /// When the run ends at the latest.
    fn until(&self) -> Duration {
        self.returns_at + CATCH_UP_MAX
    }

    /// The run goes on for a while after the node has caught up. In that time a second snapshot would show.
    fn is_over(&self, now: Duration) -> bool {
        let is_settled = |took| now > self.returns_at + took + Duration::from_secs(1);
        now >= self.until() || self.took.is_some_and(is_settled)
    }

    /// Crashes the node, starts it again, cuts it off and heals the cut, each at its time.
    fn act(&mut self, sim: &mut turmoil::Sim<'_>, world: &World, now: Duration) {
        let victim = self.victim;
        if !self.is_gone && now >= GONE {
            self.is_gone = true;
            crash(sim, world, victim);
        }
        if !self.is_back && now >= self.returns_at {
            self.is_back = true;
            sim.bounce(host(victim));
        }
        let sending_for = self.sending.map(|(since, _)| now.saturating_sub(since));
        if self.cut_after.take_if(|after| sending_for >= Some(*after)).is_some() {
            self.heals_at = Some(now + Duration::from_millis(300));
            for other in [NODES[0], NODES[1]] {
                sim.partition(host(victim), host(other));
            }
        }
        if self.heals_at.take_if(|heals| now >= *heals).is_some() {
            for other in [NODES[0], NODES[1]] {
                sim.repair(host(victim), host(other));
            }
        }
    }

    /// Notes when a leader begins to send the snapshot, and how much it writes to its log until the node has installed it.
    fn watch_snapshot(&mut self, world: &World, now: Duration) {
        let mut machines = world.machines.values();
        let Some(sender) = machines.find(|machine| machine.metrics.snapshots_sent() > 0) else {
            return;
        };
        let syncs = sender.metrics.fsyncs();
        let (_, syncs_before) = *self.sending.get_or_insert((now, syncs));
        if world.machines[&self.victim].metrics.snapshots_installed() == 0 {
            self.logged_bytes = syncs.saturating_sub(syncs_before) * SYNC_BYTES_MIN;
        }
    }

    /// Notes when the node has caught up. Writes go on, so the goal moves: once the node has reached it, the next goal is what
    /// the others have then.
    fn look(&mut self, world: &World, now: Duration) {
        if !self.is_back || self.took.is_some() {
            return;
        }
        let applied = |node: NodeId| world.machines[&node].applied();
        let others_have = || applied(NODES[0]).max(applied(NODES[1]));
        let goal = self.goal.get_or_insert_with(others_have);
        if applied(self.victim) >= *goal {
            if others_have() <= applied(self.victim) + 30 {
                self.took = Some(now.saturating_sub(self.returns_at));
            }
            *goal = others_have();
        }
    }
}

/// Machines whose engines have enough data for a snapshot of many blocks.
fn world_with_ballast(seed: u64) -> Arc<World> {
    let machines = NODES.map(|node| {
        let mut machine = Machine::new(node, Bug::None);
        machine.timing.log_bytes_max = LOG_BYTES_MAX;
        machine.block_time = BLOCK_TIME;
        machine
    });
    let world = World::new(seed, Bug::None, machines.into());
    for machine in world.machines.values() {
        let mut batch = WriteBatch::new();
        for row in 0..BALLAST_ROWS {
            batch.put(Keyspace::Items, vec![BALLAST, row], vec![row; 520 << 10]);
        }
        machine.engine.write(batch).unwrap();
        machine.engine.persist().unwrap();
    }
    world
}

/// Lets a node be away while clients write, and returns how it came back.
fn run(seed: u64, mut absence: Absence) -> Return {
    let world = world_with_ballast(seed);
    let mut sim = simulation(seed);
    for machine in world.machines.values() {
        let (machine, world) = (machine.clone(), world.clone());
        sim.host(host(machine.id), move || machine.clone().run(world.clone()));
    }
    let history = Arc::new(Mutex::new(History::default()));
    for number in 0..CLIENTS {
        let client = Client {
            number,
            world: world.clone(),
            history: history.clone(),
            until: absence.until(),
            favourite: NODES[0],
        };
        sim.client(format!("client-{number}"), async move {
            client.run().await;
            Ok(())
        });
    }
    while !absence.is_over(sim.elapsed()) {
        let now = sim.elapsed();
        absence.watch_snapshot(&world, now);
        absence.act(&mut sim, &world, now);
        absence.look(&world, now);
        if let Err(error) = sim.step() {
            world.violation(format!("the simulation ended: {error}"));
            break;
        }
    }
    drop(sim);
    let machines = || world.machines.values();
    Return {
        took: absence.took.unwrap_or(Duration::MAX),
        snapshots_sent: machines().map(|node| node.metrics.snapshots_sent()).sum(),
        snapshots_installed: machines().map(|node| node.metrics.snapshots_installed()).sum(),
        logged_bytes: absence.logged_bytes,
        violations: world.violations(),
    }
}

#[expect(clippy::print_stdout, reason = "the figures of the run")]
fn check(seed: u64, away: Duration, cut_after: Option<Duration>, snapshots: u64) {
    let returned = run(seed, Absence::new(away, cut_after));
    println!(
        "seed {seed}, away for {away:?}: caught up after {:?}, {} snapshots sent, {} installed, {} bytes logged meanwhile",
        returned.took, returned.snapshots_sent, returned.snapshots_installed, returned.logged_bytes
    );
    assert_eq!(returned.violations, Vec::<String>::new(), "seed {seed}");
    assert!(returned.took <= CATCH_UP_MAX, "seed {seed}: it never catches up");
    let seen = (returned.snapshots_sent, returned.snapshots_installed);
    assert_eq!(seen, (snapshots, snapshots), "seed {seed}");
    // The log may outgrow its limit for a member that gets a snapshot. This shows that it had to.
    let is_outgrown = returned.logged_bytes > LOG_BYTES_MAX;
    assert!(snapshots == 0 || is_outgrown, "seed {seed}: the log stayed within its limit");
}

#[test]
fn a_node_that_was_away_for_a_moment_catches_up_from_the_log() {
    check(1, Duration::from_millis(300), None, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_was_away_for_long_catches_up_with_one_snapshot_while_writes_go_on() {
    check(2, Duration::from_secs(4), None, 1);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_snapshot_that_breaks_off_goes_on_where_it_was() {
    // A few blocks have arrived by then, and most have not.
    let cut_after = BLOCK_TIME * 5;
    check(3, Duration::from_secs(4), Some(cut_after), 1);
}
