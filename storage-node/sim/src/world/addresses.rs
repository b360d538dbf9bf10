//! Nodes that move, and copies that must not take their places.

use stator_admin_api::Action;
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_volume::identity::bootstrap::{Admission, Applicant};
use tokio::time::sleep;

use super::{NAMES, Outcome, SECOND, World};
use stator_harness::{Deployment, simulate};

impl World {
    /// Makes `name` start at a new address, which `--address` names.
    pub(super) fn relocate(&self, name: &str) {
        let place = self.nodes.place_of(name);
        let address = format!("new-{}", place.address);
        self.nodes.set_place(name, Deployment { address, is_advertised: true, ..place });
    }

    /// The place of a copy of `name` on another machine, with or without its own address in its flags.
    pub(super) fn stray_place(&self, name: &str, is_advertised: bool) -> Deployment {
        let (machine, address) = ("laptop".to_owned(), "laptop:7000".to_owned());
        Deployment { machine, address, is_advertised, ..self.nodes.place_of(name) }
    }
}

#[test]
fn a_node_moves_to_the_address_that_it_is_given_and_the_others_remember() {
    simulate(async {
        let world = World::begin(1).await;
        world.stop_node(NAMES[2]).await;
        world.relocate(NAMES[2]);
        world.start_node(NAMES[2]).await;
        world.catches_up(NAMES[0], SECOND * 15).await.unwrap();
        sleep(SECOND * 2).await;
        world.stop_node(NAMES[1]).await;
        world.stop_node(NAMES[0]).await;
        world.start_node(NAMES[0]).await;
        sleep(SECOND * 5).await;
        world.serves(&[NAMES[0], NAMES[2]]).await.unwrap();
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn all_nodes_move_twice_although_the_catalog_has_their_old_addresses() {
    simulate(async {
        let world = World::begin(1).await;
        for _ in 0..2 {
            for name in NAMES {
                world.stop_node(name).await;
                world.relocate(name);
            }
            let peers = NAMES.map(|name| (name.to_owned(), world.nodes.place_of(name).address));
            for name in NAMES {
                world.nodes.set_place(
                    name,
                    Deployment { peers: peers.clone().into(), ..world.nodes.place_of(name) },
                );
                world.start_node(name).await;
            }
            world.catches_up(NAMES[0], SECOND * 30).await.unwrap();
            world.serves(&NAMES).await.unwrap();
            let node = world.node(NAMES[0]);
            for (name, address) in &peers {
                let id = node.cluster.node_named(name).unwrap();
                node.membership.record_address(id, address).await.unwrap();
            }
            sleep(SECOND * 6).await;
        }
        world.nodes.stop().await;
    });
}

/// A copy of all volumes runs apart. Then one of its nodes starts with the flags of its original.
async fn a_forked_copy_calls() -> Outcome {
    let world = World::begin(1).await;
    let copy = World {
        nodes: world.nodes.copy().start_clone().await,
        table: world.table.clone(),
        next_key: 1_000.into(),
        acknowledged: Default::default(),
    };
    copy.serves(&NAMES).await?;
    world.serves(&NAMES).await?;
    sleep(SECOND * 3).await;
    let snapshot = copy.nodes.snapshot(copy.nodes.volume_of(NAMES[0]).unwrap());
    copy.nodes.stop().await;
    let stray = world.nodes.boot_elsewhere(snapshot, world.stray_place(NAMES[0], false)).await;
    sleep(SECOND * 10).await;
    world.serves(&NAMES).await?;
    let problems = world.problems(&world.node(NAMES[1])).await;
    let strangers = problems.iter().filter(|finding| finding.what.contains("on laptop"));
    let actions = Vec::from_iter(strangers.map(|finding| finding.action.clone()));
    assert_eq!(actions, [Action::StopStranger { node: NAMES[0].to_owned() }], "{problems:?}");
    world.nodes.stop_stray(stray).await;
    world.nodes.stop().await;
    Ok(())
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_stray_copy_convicts_nobody_and_is_named() {
    simulate(a_forked_copy_calls()).unwrap();
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_believes_strangers_is_caught() {
    faults::set(Some(Fault::StrangersBelieved));
    assert!(simulate(a_forked_copy_calls()).unwrap_err().contains(" through node-"));
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_old_snapshot_does_not_take_the_place_of_a_stopped_node() {
    for is_advertised in [false, true] {
        simulate(async {
            let world = World::begin(1).await;
            let snapshot = world.nodes.snapshot(world.nodes.volume_of(NAMES[2]).unwrap());
            world.serves(&NAMES).await.unwrap();
            sleep(SECOND * 3).await;
            let stray = world
                .nodes
                .boot_elsewhere(snapshot, world.stray_place(NAMES[2], is_advertised))
                .await;
            world.stop_node(NAMES[2]).await;
            sleep(SECOND * 40).await;
            assert!(!stray.rollbacks.guard.get().unwrap().restart.is_cancelled(), "it may refill");
            world.start_node(NAMES[2]).await;
            world.catches_up(NAMES[0], SECOND * 15).await.unwrap();
            world.nodes.stop_stray(stray).await;
            world.nodes.stop().await;
        });
    }
}

#[test]
fn a_late_application_of_an_ended_process_does_not_replace_its_successor() {
    simulate(async {
        let world = World::begin(1).await;
        let member = world.node(NAMES[0]);
        let joined = world.nodes.join("node-4", "rack-1").await.cluster.node_id();
        world.nodes.eventually("known", || member.cluster.node_named("node-4").is_some()).await;
        let late = Applicant {
            name: "node-4".to_owned(),
            rack: "rack-1".to_owned(),
            address: "node-4:7000".to_owned(),
            token: 1,
            region: member.cluster.region().to_owned(),
            account_id: member.cluster.account_id().to_owned(),
            newest_level: FormatLevel::NEWEST,
        };
        let admission = member.membership.admit_node(&late).await;
        assert!(matches!(admission, Admission::Later(_)), "{admission:?}");
        assert_eq!(member.cluster.node_named("node-4"), Some(joined));
        world.nodes.stop().await;
    });
}
