//! Tests the election with a slow API server, and with faults at the worst moments.

use std::time::Duration;

use stator_dax_upstream::answer::CacheOutcome;
use tokio::time::{Instant, sleep};

use super::network::{Cut, Fault, Release};
use super::scenarios::SEEDS;
use super::{Mistake, NAMES, World, play};

const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(100);
/// Isolates a node from its peers and the lease. To the peers it looks paused, but clients still reach it: the harder case.
const ALONE: Fault = Fault { peers: Some(Cut::Hangs), lease: true };

impl World {
    pub(super) fn serves_hits(&self, name: &str) -> bool {
        let node = self.node(name);
        node.lives() && node.proxy.mode.may_hit(Instant::now())
    }

    /// Counts the steps until one of these nodes serves hits as the primary, up to 300.
    async fn steps_to_a_primary(&self, names: &[&str]) -> usize {
        let leads = |name: &&str| self.node(name).proxy.is_holder() && self.serves_hits(name);
        let mut steps = 0;
        while steps < 300 && !names.iter().any(leads) {
            sleep(STEP).await;
            steps += 1;
        }
        steps
    }

    /// Runs `steps` steps, and counts those at which some node serves no hits.
    async fn steps_without_hits(&self, steps: usize) -> usize {
        let mut without = 0;
        for _ in 0..steps {
            sleep(STEP).await;
            without += usize::from(!NAMES.iter().all(|name| self.serves_hits(name)));
        }
        without
    }

    /// Writes through `writer` for 20 s. Fails if a hit of `reader` is older than an acknowledged write.
    async fn writes_past(&self, writer: &str, reader: &str) -> Result<(), String> {
        let end = Instant::now() + SECOND * 20;
        let mut number = 1;
        while Instant::now() < end {
            number += 1;
            if self.node(writer).proxy.is_holder()
                && self.puts(writer, number).await
                && let Ok((seen, CacheOutcome::Hit)) = self.reads(reader).await
                && seen < Some(number)
            {
                return Err(format!("{reader} answers {seen:?} after {number} through {writer}"));
            }
            sleep(STEP * 2).await;
        }
        Ok(())
    }
}

/// Checks that a scenario keeps invariant 6, and that each planted bug makes it fail.
fn check(mistakes: &[Mistake], scene: impl AsyncFn(&World) -> Result<(), String>) {
    for seed in 0..8 {
        play(seed, None, &scene).unwrap();
    }
    for mistake in mistakes {
        let mut seeds = SEEDS;
        let caught = seeds.find_map(|seed| play(seed, Some(*mistake), &scene).err());
        println!("{mistake:?}: {caught:?}");
        assert!(caught.is_some(), "{mistake:?} was not caught");
    }
}

/// The median of a count over the seeds. Messages are lost in every run, and some runs have bad luck.
fn median(scene: impl AsyncFn(&World) -> Result<usize, String>) -> usize {
    let mut counts: Vec<_> = SEEDS.map(|seed| play(seed, None, &scene).unwrap()).collect();
    counts.sort_unstable();
    println!("{counts:?}");
    counts[counts.len() / 2]
}

#[test]
fn hits_go_on_with_a_second_for_each_call_and_through_a_stall_of_five() {
    let without = median(async |world| {
        world.all_hold_the_first().await?;
        world.network.api.set_latency(SECOND);
        let slow = world.steps_without_hits(100).await;
        sleep(world.one_of(&[0, 1, 2, 3, 4]) * SECOND).await;
        world.network.api.stall(SECOND * 5);
        Ok(slow + world.steps_without_hits(100).await)
    });
    // A replica's request for its lease is lost now and then.
    assert!(without < 20, "{without} of 200");
}

#[test]
fn an_idle_cluster_writes_the_lease_every_five_seconds() {
    let writes = median(async |world| {
        world.all_hold_the_first().await?;
        let before = world.network.api.writes();
        sleep(SECOND * 20).await;
        Ok(usize::try_from(world.network.api.writes() - before).unwrap())
    });
    assert!((3..=4).contains(&writes), "{writes}");
}

#[test]
fn a_replica_takes_over_within_three_seconds_also_with_a_second_for_each_call() {
    for (latency, most) in [(Duration::ZERO, 20), (SECOND, 30)] {
        let steps = median(async |world| {
            let (primary, others) = world.all_hold_the_first().await?;
            world.network.api.set_latency(latency);
            sleep(SECOND * 2).await;
            world.node(primary).kill().await;
            Ok(world.steps_to_a_primary(&others).await)
        });
        assert!(steps <= most, "{steps} with {latency:?}");
    }
}

#[test]
fn a_single_node_does_not_wait_out_its_lease_after_a_clean_stop() {
    let steps = median(async |world| {
        let (single, others) = world.all_hold_the_first().await?;
        for name in others {
            world.node(name).stop().await;
        }
        sleep(SECOND).await;
        world.node(single).stop().await;
        world.start(single, Release::Current);
        Ok(world.steps_to_a_primary(&[single]).await)
    });
    assert!(steps <= 20, "{steps}");
}

/// The lease still names the old primary when it ends its sessions. A replica that tried to rejoin it would drop its entries.
#[test]
fn a_replica_keeps_its_entries_when_the_primary_hands_over() {
    for latency in [Duration::ZERO, SECOND] {
        let warm = SEEDS.filter(|seed| {
            let scene = async |world: &World| {
                let (primary, others) = world.all_hold_the_first().await?;
                world.network.api.set_latency(latency);
                world.node(primary).retire();
                world.steps_to_a_primary(&others).await;
                let next = others.into_iter().find(|name| world.node(name).proxy.is_holder());
                Ok(world.reads(next.unwrap()).await == Ok((Some(1), CacheOutcome::Hit)))
            };
            play(*seed, None, scene).unwrap()
        });
        let warm = warm.count();
        assert!(warm >= 17, "{warm} of 20 with {latency:?}");
    }
}

#[test]
fn a_primary_that_stops_hands_over_directly() {
    let steps = median(async |world| {
        let (primary, others) = world.all_hold_the_first().await?;
        let node = world.node(primary);
        Ok(tokio::join!(node.stop(), world.steps_to_a_primary(&others)).1)
    });
    assert!(steps <= 2, "{steps} steps");
}

#[test]
fn a_handover_waits_for_the_lease_of_a_replica_that_is_cut_off() {
    check(&[Mistake::SilenceEndsALease], async |world| {
        let (primary, [cut, next]) = world.all_hold_the_first().await?;
        world.network.set_fault(cut, ALONE);
        let node = world.node(primary);
        let writes = async {
            world.steps_to_a_primary(&[next]).await;
            world.writes_past(next, cut).await
        };
        tokio::join!(node.stop(), writes).1
    });
}

/// The primary cannot take the replica off the list in time, so it pauses.
#[test]
fn entries_outlast_the_death_of_a_replica_while_the_api_server_is_slow() {
    let hits = median(async |world| {
        let (_, [dead, other]) = world.all_hold_the_first().await?;
        world.end_no_entry_by_age();
        world.network.api.set_latency(SECOND);
        world.node(dead).kill().await;
        let mut outcomes = Vec::new();
        for _ in 0..50 {
            outcomes.extend(world.reads(other).await.map(|(_, outcome)| outcome));
            sleep(STEP).await;
        }
        let hits = outcomes.iter().filter(|outcome| **outcome == CacheOutcome::Hit).count();
        Ok(if outcomes.contains(&CacheOutcome::Miss) { 0 } else { hits })
    });
    assert!(hits >= 35, "{hits} of 50");
}

#[test]
fn a_primary_that_is_cut_off_stops_before_a_replica_takes_over() {
    let mistakes = [Mistake::SilenceVouches, Mistake::UnknownWritesSucceed];
    check(&mistakes, async |world| {
        let (primary, [one, other]) = world.all_hold_the_first().await?;
        world.network.set_fault(primary, ALONE);
        world.steps_to_a_primary(&[one, other]).await;
        let next = if world.node(one).proxy.is_holder() { one } else { other };
        world.writes_past(next, primary).await
    });
}

/// Both nodes write the lease during the stall, and time out. Either write may take effect first when the stall ends.
#[test]
fn a_replica_that_is_cut_off_in_a_stall_and_its_primary_never_both_serve() {
    check(&[Mistake::SilenceVouches], async |world| {
        let (primary, [cut, _]) = world.all_hold_the_first().await?;
        world.network.set_fault(cut, Fault { peers: Some(Cut::Hangs), lease: false });
        sleep(STEP * world.one_of(&[0, 3, 6, 7])).await;
        world.network.api.stall(SECOND * world.one_of(&[2, 5]));
        if world.one_of(&[true, false]) {
            world.network.set_fault(primary, Fault { peers: None, lease: true });
        }
        match world.one_of(&[true, false]) {
            true => world.writes_past(cut, primary).await,
            false => world.writes_past(primary, cut).await,
        }
    });
}

#[test]
fn a_restarted_replica_does_not_take_over_on_the_promise_that_it_has_forgotten() {
    check(&[Mistake::NamesAreProcesses], async |world| {
        let (primary, [restarted, _]) = world.all_hold_the_first().await?;
        world.network.set_fault(primary, ALONE);
        world.node(restarted).kill().await;
        world.start(restarted, Release::Current);
        world.writes_past(restarted, primary).await
    });
}

#[test]
fn a_node_that_is_not_listed_waits_out_the_lease() {
    check(&[Mistake::NobodyWaitsOutTheLease], async |world| {
        let (primary, [cut, _]) = world.all_hold_the_first().await?;
        world.network.set_fault(cut, Fault { peers: Some(Cut::Hangs), lease: false });
        sleep(SECOND).await;
        world.network.set_fault(primary, Fault { peers: None, lease: true });
        world.writes_past(cut, primary).await
    });
}

#[test]
fn a_deleted_lease_is_not_taken_while_its_holder_may_serve() {
    check(&[Mistake::BlankLeasesAreFree], async |world| {
        let (primary, [cut, other]) = world.all_hold_the_first().await?;
        world.node(other).kill().await;
        world.network.set_fault(cut, Fault { peers: Some(Cut::Refuses), lease: false });
        sleep(SECOND * 2).await;
        world.network.set_fault(primary, Fault { peers: None, lease: true });
        world.network.api.delete(world.one_of(&[true, false]));
        world.writes_past(cut, primary).await
    });
}

/// That happens in a rolling update.
#[test]
fn hits_go_on_through_a_stall_after_a_replica_has_stopped() {
    let without = median(async |world| {
        let (primary, [stopped, _]) = world.all_hold_the_first().await?;
        world.node(stopped).stop().await;
        sleep(SECOND * 2).await;
        world.network.api.stall(SECOND * 5);
        let mut without = 0;
        for _ in 0..50 {
            sleep(STEP).await;
            without += usize::from(!world.serves_hits(primary));
        }
        Ok(without)
    });
    assert_eq!(without, 0);
}

#[test]
fn a_fixed_primary_waits_for_the_leases_of_the_process_before_it() {
    let steps = play(0, None, async |world| {
        for name in NAMES {
            world.network.set_fault(name, ALONE);
        }
        let cluster = world.node("a").proxy.mode.cluster().cloned().unwrap();
        tokio::select! {
            biased;
            () = cluster.accept_fixed("a".to_owned()) => Err("it has stopped".to_owned()),
            steps = world.steps_to_a_primary(&["a"]) => Ok(steps),
        }
    });
    assert!(matches!(steps, Ok(11 | 12)), "{steps:?}");
}
