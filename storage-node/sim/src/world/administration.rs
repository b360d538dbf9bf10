//! Invariant 13: the status is enough to run the cluster.
//!
//! A seed draws a row of mishaps. After each, an administrator does only what the findings say. The cluster must then serve, archive
//! its writes, and have every acknowledged one, unless a command has said first that writes may be lost.

use std::sync::Arc;
use std::time::Duration;

use stator_admin_api::{Action, ChooseStateRequest, Finding};
use stator_database::Database;
use stator_group::faults::{self, Fault};
use stator_kit::testing::assert_caught;
use tokio::time::{Instant, sleep};

use super::clocks::{MINUTE_MILLIS, YEAR_MILLIS};
use super::{NAMES, Outcome, SECOND, World, seeds};
use crate::backups::moments::switch_recovery_on;
use stator_harness::{EmptyProcess, Network, simulate};

/// The administrator needs this long to react, and as long again after each step.
const LOOK_EVERY: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
enum Mishap {
    Crash,
    Move,
    NewMachine,
    LostVolume,
    TwoLostVolumes,
    LostAndOldVolume,
    OldVolume,
    StrayCopy,
    OneClock,
    AllClocks,
    NoWayOut,
}

const MISHAPS: [Mishap; 11] = {
    use Mishap::*;
    [
        Crash,
        Move,
        NewMachine,
        LostVolume,
        TwoLostVolumes,
        LostAndOldVolume,
        OldVolume,
        StrayCopy,
        OneClock,
        AllClocks,
        NoWayOut,
    ]
};

struct Administrator {
    world: World,
    empty: Vec<EmptyProcess>,
    stray: Option<Arc<Database>>,
    /// The network that the machines have when nothing is wrong with it.
    network: Network,
    /// What has happened, for the message of a failure.
    diary: Vec<String>,
}

impl Administrator {
    async fn begin(seed: u64) -> Self {
        let world = World::begin(seed).await;
        switch_recovery_on(&world.nodes, "orders").await;
        world.put_expiring("session", SECOND * 86_400).await;
        world.acknowledged.borrow_mut().insert("session".to_owned());
        let network = Network::new(world.draw(&[0, 0, 100, 500]), world.draw(&[None, Some(2)]));
        world.set_networks(network);
        stator_backup_files::testing::delay_calls(Duration::from_millis(world.draw(&[0, 300])));
        Self { world, empty: Vec::new(), stray: None, network, diary: vec![format!("{network:?}")] }
    }

    async fn suffer(&mut self, mishap: Mishap) {
        let world = &self.world;
        let first = world.draw(&[0, 1, 2]);
        let (one, other) = (NAMES[first], NAMES[(first + 1) % 3]);
        self.diary.push(format!("{mishap:?} of {one}"));
        let old = world.nodes.snapshot(world.nodes.volume_of(other).unwrap());
        drop(world.serves(&[one]).await);
        sleep(SECOND * 5).await;
        let errors = [20_000, 4 * MINUTE_MILLIS, YEAR_MILLIS, -20_000, -YEAR_MILLIS];
        match mishap {
            Mishap::Crash => {
                world.stop_node(one).await;
                world.stop_node(other).await;
            }
            Mishap::Move => {
                world.stop_node(one).await;
                world.relocate(one);
                self.update_flags(one);
                self.world.start_node(one).await;
            }
            Mishap::NewMachine => {
                world.nodes.destroy(one).await;
                world.relocate(one);
                self.start_empty(one);
            }
            Mishap::LostVolume => world.nodes.destroy(one).await,
            Mishap::TwoLostVolumes => {
                world.nodes.destroy(one).await;
                world.nodes.destroy(other).await;
                world.stop_node(NAMES[(first + 2) % 3]).await;
                world.start_node(NAMES[(first + 2) % 3]).await;
            }
            Mishap::LostAndOldVolume => {
                world.nodes.destroy(one).await;
                world.nodes.roll_back(old).await;
            }
            Mishap::OldVolume => world.nodes.roll_back(old).await,
            Mishap::StrayCopy => {
                let place = world.stray_place(other, world.draw(&[false, true]));
                self.stray = Some(world.nodes.boot_elsewhere(old, place).await);
                world.stop_node(other).await;
            }
            Mishap::OneClock => world.nodes.set_clock(one, world.draw(&errors)),
            Mishap::AllClocks => {
                world.set_clocks(world.draw(&errors));
                sleep(SECOND * 15).await;
                drop(world.serves(&[one]).await);
                sleep(SECOND * 15).await;
                world.set_clocks(0);
            }
            Mishap::NoWayOut => {
                world.nodes.set_network(one, Network { drops_outgoing_calls: true, ..self.network })
            }
        }
    }

    /// Whoever starts a process gives it the present addresses of the others.
    fn update_flags(&self, name: &str) {
        let nodes = &self.world.nodes;
        let mut place = nodes.place_of(name);
        place.peers = NAMES.map(|name| (name.to_owned(), nodes.place_of(name).address)).into();
        nodes.set_place(name, place);
    }

    fn start_empty(&mut self, name: &str) {
        if !self.empty.iter().any(|process| process.name() == name) {
            self.update_flags(name);
            self.empty.push(self.world.nodes.start_empty(name));
        }
    }

    /// Lets time pass, in which processes restart or become members by themselves.
    async fn wait(&mut self, time: Duration) {
        for _ in 0..time.as_secs() {
            sleep(SECOND).await;
            for process in std::mem::take(&mut self.empty) {
                self.empty.extend(self.world.nodes.promote(process).await);
            }
            for node in self.world.nodes.running() {
                self.world.nodes.restart_if_asked(&node).await;
            }
        }
    }

    /// Follows the findings until the status has reported nothing twice. Timestamps in the future only end with time.
    async fn follow_findings(&mut self) -> Outcome {
        let (deadline, mut quiet) = (Instant::now() + TIMEOUT, 0);
        while quiet < 2 {
            self.wait(LOOK_EVERY).await;
            let asked = self.world.nodes.any_node().await;
            let mut problems = self.world.problems(&asked).await;
            problems.retain(|finding| !finding.what.contains("in the future"));
            quiet = if problems.is_empty() { quiet + 1 } else { 0 };
            if Instant::now() >= deadline {
                return Err(format!("these findings stay: {problems:?}"));
            }
            for finding in problems {
                self.act(&asked, finding).await;
            }
        }
        Ok(())
    }

    async fn act(&mut self, asked: &Database, finding: Finding) {
        let deadline = Instant::now() + SECOND * 10;
        let mut said = String::new();
        match &finding.action {
            Action::Start { nodes } => {
                for name in nodes {
                    match (self.world.nodes.named(name), self.world.nodes.volume_of(name)) {
                        (Some(_), _) => {}
                        (None, Some(_)) => self.world.start_node(name).await,
                        (None, None) => self.start_empty(name),
                    }
                }
            }
            Action::StopStranger { .. } => {
                if let Some(stray) = self.stray.take() {
                    self.world.nodes.stop_stray(stray).await;
                }
            }
            Action::ReplaceNode { node, address } => {
                said = format!(
                    "{:?}",
                    asked.membership.replace_node(node, address.as_deref(), deadline).await
                );
            }
            Action::ChooseState { discard } => {
                let choose = async |discard| {
                    asked.rollbacks.choose_state(&ChooseStateRequest { node: None, discard }).await
                };
                said = format!("{:?}", choose(false).await);
                if *discard && said.contains("would be lost") {
                    said = format!("{:?}", choose(true).await);
                }
            }
            Action::SynchronizeClocks | Action::TrustClock => self.world.set_clocks(0),
            Action::RepairNetwork => self.world.set_networks(self.network),
            _ => return,
        }
        self.diary.push(format!("{:?} {said}", finding.action));
    }

    /// The last volume has all writes here, because each mishap comes some seconds after them.
    async fn check(&mut self) -> Outcome {
        self.follow_findings().await?;
        self.world.serves(&NAMES).await
    }
}

async fn history(seed: u64, mishaps: Option<&[Mishap]>) -> Outcome {
    let mut administrator = Administrator::begin(seed).await;
    let drawn = [(); 3].map(|()| administrator.world.draw(&MISHAPS));
    let checked = async {
        for mishap in mishaps.unwrap_or(&drawn) {
            administrator.suffer(*mishap).await;
            administrator.check().await?;
        }
        administrator.world.is_whole().await?;
        administrator.world.latest_is_whole().await
    };
    let outcome = checked.await;
    let Administrator { world, stray, diary, .. } = administrator;
    if let Some(stray) = stray {
        world.nodes.stop_stray(stray).await;
    }
    world.nodes.stop().await;
    outcome.map_err(|problem| format!("{problem}; after {diary:?}"))
}

#[test]
fn the_findings_lead_to_a_whole_cluster_in_every_world() {
    let failed = seeds(2).filter_map(|seed| Some((seed, simulate(history(seed, None)).err()?)));
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_findings_lead_from_the_last_volume_to_a_whole_cluster() {
    simulate(history(0, Some(&[Mishap::TwoLostVolumes, Mishap::LostAndOldVolume]))).unwrap();
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn the_findings_lead_to_the_new_machine_of_a_dead_node() {
    simulate(history(0, Some(&[Mishap::NewMachine]))).unwrap();
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_status_that_hides_a_stuck_recovery_window_is_caught() {
    faults::set(Some(Fault::FutureIgnored));
    assert_caught(5, 0..20, |seed| simulate(history(seed, Some(&[Mishap::AllClocks]))).is_err());
}
