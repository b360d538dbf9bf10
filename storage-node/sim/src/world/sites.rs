//! One cluster over three distant sites does what docs/how-to/three-sites.md says.

use std::time::Duration;

use stator_harness::{Network, simulate};
use tokio::time::{Instant, sleep};

use super::{NAMES, SECOND, World};

const ROUND_TRIP_MILLIS: u64 = 80;
const ROUND_TRIP: Duration = Duration::from_millis(ROUND_TRIP_MILLIS);
/// So many keys reach every group.
const KEYS: usize = 30;

fn link() -> Network {
    Network::new(ROUND_TRIP_MILLIS, Some(100))
}

/// Returns a cluster whose nodes have measured their links.
async fn three_sites() -> World {
    let world = World::begin(1).await;
    world.set_networks(link());
    sleep(SECOND * 30).await;
    world
}

/// Returns the round trips since `began`, to the nearest whole number. The rest is the simulated time of disks and processors.
fn round_trips(began: Instant) -> u128 {
    (began.elapsed() + ROUND_TRIP / 2).as_millis() / ROUND_TRIP.as_millis()
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn every_site_reads_a_write_that_took_one_or_two_round_trips() {
    simulate(async {
        let world = three_sites().await;
        let mut writes = Vec::new();
        let mut reads = Vec::new();
        for writer in NAMES.iter().cycle().take(KEYS) {
            let began = Instant::now();
            let key = world.put(&world.node(writer), 1_000).await.unwrap();
            writes.push(round_trips(began));
            for reader in NAMES {
                let began = Instant::now();
                assert!(world.has(&world.node(reader), &key).await.unwrap());
                reads.push(round_trips(began));
            }
        }
        let ranges = [&writes, &reads].map(|counts| (counts.iter().min(), counts.iter().max()));
        // Simulated nodes have read leases.
        let expected = [(Some(&1), Some(&2)), (Some(&0), Some(&1))];
        assert_eq!(ranges, expected, "writes {writes:?}, reads {reads:?}");
        assert_eq!(world.problems(&world.node(NAMES[0])).await, []);
        world.nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn two_sites_go_on_without_the_third_and_it_catches_up() {
    simulate(async {
        let world = three_sites().await;
        world.serves(&NAMES).await.unwrap();
        let cut = Network { drops_incoming_calls: true, drops_outgoing_calls: true, ..link() };
        world.nodes.set_network(NAMES[2], cut);
        sleep(SECOND * 5).await;
        world.serves(&NAMES[..2]).await.unwrap();

        let key = world.put(&world.node(NAMES[0]), 100).await.unwrap();
        let alone = world.node(NAMES[2]);
        world.has(&alone, &key).await.expect_err("a strongly consistent read without a majority");
        world.put(&alone, 100).await.expect_err("a write without a majority");

        world.nodes.set_network(NAMES[2], link());
        world.catches_up(NAMES[0], SECOND * 30).await.unwrap();
        sleep(SECOND * 5).await;
        world.serves(&NAMES).await.unwrap();
        world.is_whole().await.unwrap();
        world.nodes.stop().await;
    });
}
