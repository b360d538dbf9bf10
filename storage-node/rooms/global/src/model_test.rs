//! Explores every order of restores, removals, joins, deletions and cuts for three Regions, up to a number of events (ADR 0052).
//!
//! The model calls the pure decisions of this crate on real rows. Only the items and the calls are abstract ([`world_test`]). After each
//! event every Region writes, and days pass while the Regions exchange what one of three cuts allows. Two things must hold throughout:
//!
//! - An item that no client has deleted stays in some Region, unless a restore replaces its last holder.
//! - A replica that serves updates and sends its items has the item that is older than all backups.
//!
//! From every state, an administrator must be able to make all three Regions active and equal.

mod world_test;

use std::collections::BTreeSet;

use stator_catalog::life::Life;
use stator_catalog::rows::global::Departure;
use stator_group::faults::{self, Fault};

use self::world_test::{AdminCommand, Cut, Day, REGIONS, World};

/// What an exploration has seen.
#[derive(Default)]
struct Explored {
    /// The hashes of the states.
    states: BTreeSet<u128>,
    lives: BTreeSet<Life>,
}

/// Returns every event that can happen to the Region `at`.
fn commands(at: usize) -> [AdminCommand; 9] {
    let next = (at + 1) % REGIONS.len();
    [
        AdminCommand::Restore { at, day: Day::Monday, keeps_items: false },
        AdminCommand::Restore { at, day: Day::Wednesday, keeps_items: false },
        AdminCommand::Restore { at, day: Day::Monday, keeps_items: true },
        AdminCommand::RollBack { at, day: Day::Wednesday },
        AdminCommand::Remove { at: next, other: at },
        AdminCommand::Join { at },
        AdminCommand::Delete { at },
        AdminCommand::Create { at: next, other: at },
        AdminCommand::Disassociate { at },
    ]
}

/// Visits all states that `events` further events reach from `world`. The error has the events that lead to a violation.
fn explore(world: &World, events: usize, explored: &mut Explored) -> Result<(), String> {
    world.clone().repair()?;
    for at in (0..REGIONS.len()).filter(|_| events > 0) {
        for command in commands(at) {
            let mut commanded = world.clone();
            if !commanded.obey(command) {
                continue;
            }
            for cut in [Cut::None, Cut::Around(at), Cut::Around((at + 2) % REGIONS.len())] {
                let mut next = commanded.clone();
                let passed = next.pass_days(cut).and_then(|()| {
                    explored.lives.extend(next.lives());
                    let is_new = explored.states.insert(next.hash());
                    if is_new { explore(&next, events - 1, explored) } else { Ok(()) }
                });
                passed.map_err(|problem| format!("{command:?} with {cut:?}; {problem}"))?;
            }
        }
    }
    Ok(())
}

#[test]
fn no_order_of_events_loses_an_item_or_strands_a_region() {
    let events =
        std::env::var("STATOR_GLOBAL_MODEL_EVENTS").map_or(2, |text| text.parse().unwrap());
    let mut explored = Explored::default();
    explore(&World::established(), events, &mut explored)
        .unwrap_or_else(|problem| panic!("{problem}"));
    println!("{} states", explored.states.len());
    let leaving = [Departure::Deletion, Departure::Disassociation].map(Life::Leaving);
    let others = [
        Life::Copying,
        Life::Active,
        Life::Behind,
        Life::Outdated,
        Life::Rejoining,
        Life::Detached,
    ];
    assert_eq!(explored.lives, others.into_iter().chain(leaving).collect());
}

#[test]
fn the_model_finds_a_deletion_without_proof_and_a_replica_that_goes_without_draining() {
    for fault in [Fault::GapsIgnored, Fault::NothingDrained] {
        faults::set(Some(fault));
        let problem = explore(&World::established(), 2, &mut Explored::default()).unwrap_err();
        assert!(problem.contains("is lost"), "{fault:?}: {problem}");
    }
    faults::set(None);
}
