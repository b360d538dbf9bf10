//! Cases that random faults seldom bring about, and some that are not about old items.

use std::time::Duration;

use serde_json::json;
use stator_dax_cluster::election::LeaseRecord;
use stator_dax_codec::native::{AttributeList, SAME};
use stator_dax_upstream::answer::CacheOutcome;
use stator_model::Operation;
use tokio::time::{Instant, sleep};

use super::network::{Cut, Fault};
use super::upstream::{Version, item};
use super::{KEYS, Mistake, NAMES, World, play, version};

const KEY: &str = KEYS[0];
pub(super) const SEEDS: std::ops::Range<u64> = 0..20;

impl World {
    /// Writes a version of [`KEY`]. Returns whether the write was acknowledged.
    pub(super) async fn puts(&self, through: &str, number: u64) -> bool {
        let body = json!({"TableName": "orders", "Item": item(KEY, number)});
        let answered = self.call(&self.node(through), Operation::PutItem, body).await;
        answered.is_some_and(|(answer, _)| answer.status.is_success())
    }

    /// Reads [`KEY`]; an error if there is no answer.
    pub(super) async fn reads(&self, through: &str) -> Result<(Version, CacheOutcome), ()> {
        let body = json!({"TableName": "orders", "Key": {"pk": {"S": KEY}}});
        match self.call(&self.node(through), Operation::GetItem, body).await {
            Some((answer, body)) if answer.status.is_success() => {
                Ok((version(&body["Item"]), answer.outcome))
            }
            _ => Err(()),
        }
    }

    /// Waits until all nodes serve the first version of [`KEY`] from their caches, and the lease lists both replicas.
    /// Returns the primary and the replicas.
    pub(super) async fn all_hold_the_first(
        &self,
    ) -> Result<(&'static str, [&'static str; 2]), String> {
        while !self.puts(NAMES[0], 1).await {
            sleep(Duration::from_millis(100)).await;
        }
        for name in NAMES {
            while self.reads(name).await != Ok((Some(1), CacheOutcome::Hit)) {
                sleep(Duration::from_millis(100)).await;
            }
        }
        let is_listed = |record: LeaseRecord| record.roster.vouchers.len() == 2;
        while !self.network.api.record().is_some_and(is_listed) {
            sleep(Duration::from_millis(100)).await;
        }
        let holder = self.network.holder();
        match NAMES.map(|name| holder.as_deref() == Some(name)) {
            [true, ..] => Ok(("a", ["b", "c"])),
            [_, true, _] => Ok(("b", ["a", "c"])),
            [.., true] => Ok(("c", ["a", "b"])),
            _ => Err("nobody has the lease".to_owned()),
        }
    }
}

/// The client has no answer, and the primary has sent the write to nobody. The next primary was in sync, and keeps its
/// entries.
#[test]
fn what_was_there_before_a_lost_write_is_not_served_by_the_next_primary() {
    let lost = SEEDS.map(|seed| play(seed, None, a_write_is_lost_with_the_primary).unwrap());
    let lost = lost.filter(|lost| *lost).count();
    // If the answer was faster, the run proves nothing.
    assert!(lost > 5, "{lost}");
}

async fn a_write_is_lost_with_the_primary(world: &World) -> Result<bool, String> {
    let (primary, others) = world.all_hold_the_first().await?;
    let last = || world.upstream.history(KEY, |held| held.last().and_then(|held| held.0));
    let given_up = Instant::now() + Duration::from_secs(2);
    let kill = async {
        while last() != Some(2) && Instant::now() < given_up {
            sleep(Duration::from_millis(1)).await;
        }
        world.node(primary).kill().await;
    };
    let (acknowledged, ()) = tokio::join!(world.puts(others[0], 2), kill);
    if acknowledged || last() != Some(2) {
        return Ok(false);
    }
    for _ in 0..50 {
        for name in others {
            let read = world.reads(name).await;
            if read.is_ok_and(|(version, _)| version != Some(2)) {
                return Err(format!("{name} answers {read:?} after a lost write of 2"));
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(true)
}

/// The replica reaches the lease and may take over, but must not keep its entries.
#[test]
fn who_has_missed_a_write_takes_over_with_nothing() {
    for seed in SEEDS {
        play(seed, None, a_replica_that_was_cut_off_takes_over).unwrap();
    }
    // This found a version that always believed the list of replicas in sync.
    let mistake = Some(Mistake::EverybodyIsInSync);
    let mut seeds = SEEDS;
    let caught =
        seeds.find_map(|seed| play(seed, mistake, a_replica_that_was_cut_off_takes_over).err());
    println!("{caught:?}");
    assert!(caught.is_some(), "{mistake:?} was not caught");
}

async fn a_replica_that_was_cut_off_takes_over(world: &World) -> Result<(), String> {
    let (primary, [cut, other]) = world.all_hold_the_first().await?;
    let fault = Fault { peers: Some(Cut::Hangs), lease: false };
    world.network.set_fault(cut, fault);
    if !world.puts(primary, 2).await {
        return Ok(());
    }
    // The primary gives the lease back for a replica that dies before it takes it.
    world.node(primary).retire();
    sleep(Duration::from_millis(700)).await;
    world.node(other).kill().await;
    world.node(primary).kill().await;
    // Longer than the lease lasts.
    for _ in 0..200 {
        let read = world.reads(cut).await;
        if read.is_ok_and(|(version, _)| version != Some(2)) {
            return Err(format!("{cut} answers {read:?} and has missed 2"));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// The primary has read the items once, and sent them to the others, before anybody asks for them.
#[test]
fn what_a_transaction_has_written_is_held_by_all_again() {
    let held = SEEDS.map(|seed| play(seed, None, a_transaction_is_written).unwrap());
    let held = held.filter(|held| *held).count();
    // Readers fetch what the upstream did not answer, and what a lost message did not bring.
    assert!(held > 10, "{held}");
}

async fn a_transaction_is_written(world: &World) -> Result<bool, String> {
    let (_, others) = world.all_hold_the_first().await?;
    let put = json!({"Put": {"TableName": "orders", "Item": item(KEY, 2)}});
    let body = json!({"TransactItems": [put]});
    let node = world.node(others[0]);
    let answered = world.call(&node, Operation::TransactWriteItems, body).await;
    sleep(Duration::from_secs(1)).await;
    let mut held = answered.is_some_and(|(answer, _)| answer.status.is_success());
    for name in NAMES {
        held &= world.reads(name).await == Ok((Some(2), CacheOutcome::Hit));
    }
    Ok(held)
}

/// A client would read the attribute names of the other list.
#[test]
fn no_node_tells_of_a_list_whose_id_means_another_one_elsewhere() {
    let told = SEEDS.map(|seed| play(seed, None, a_second_list_has_the_same_id).unwrap());
    let told = told.filter(|told| *told).count();
    // A message is lost now and then, and only the checker would ever see such a pair.
    assert!(told < 3, "{told}");
}

async fn a_second_list_has_the_same_id(world: &World) -> Result<bool, String> {
    let [first, second] = SAME.map(|name| [AttributeList::new(vec![name.to_owned()])]);
    let shares = async |name, lists| {
        let node = world.node(name);
        node.proxy.mode.cluster().unwrap().share_lists(lists).await
    };
    if !shares(NAMES[0], &first).await {
        return Err("nobody knows another one".to_owned());
    }
    Ok(shares(NAMES[0], &second).await)
}

/// Its name does not resolve, and nobody can read in the lease that it is not the primary.
#[test]
fn a_node_that_has_said_goodbye_is_not_waited_for_without_the_lease() {
    let refused = SEEDS.map(|seed| play(seed, None, a_replica_is_removed).unwrap());
    let refused: Vec<_> = refused.collect();
    // If its goodbye was lost, all messages are.
    let few = refused.iter().filter(|refused| **refused < 5).count();
    assert!(few > 15, "{refused:?} of 20 each");
}

async fn a_replica_is_removed(world: &World) -> Result<usize, String> {
    let (primary, [removed, other]) = world.all_hold_the_first().await?;
    world.node(removed).stop().await;
    let gone = Fault { peers: Some(Cut::Nameless), lease: true };
    world.network.set_fault(removed, gone);
    sleep(Duration::from_secs(2)).await;
    for name in [primary, other] {
        world.network.set_fault(name, NO_LEASE);
    }
    sleep(Duration::from_secs(16)).await;
    let mut refused = 0;
    for number in 2..22 {
        let through = world.one_of(&[primary, other]);
        refused += usize::from(!world.puts(through, number).await);
    }
    Ok(refused)
}

/// A replica that reaches the primary, but is not reached by it, serves no hits, and nothing else suffers.
#[test]
fn a_replica_that_hears_nothing_does_not_hold_up_every_write() {
    for seed in SEEDS {
        let slow = play(seed, None, a_replica_is_deaf).unwrap();
        // Some messages are slow here, and some are lost.
        assert!(slow < 5, "seed {seed}: {slow} of 20");
    }
}

async fn a_replica_is_deaf(world: &World) -> Result<usize, String> {
    let (primary, [deaf, _]) = world.all_hold_the_first().await?;
    let leads = || world.network.holder().is_some_and(|name| name == primary);
    let fault = Fault { peers: Some(Cut::Deaf), lease: false };
    world.network.set_fault(deaf, fault);
    // The session ends with the first write that waits for it.
    world.puts(primary, 2).await;
    sleep(Duration::from_secs(2)).await;
    let mut slow = 0;
    for number in 3..23 {
        let started = Instant::now();
        world.puts(primary, number).await;
        // If the lease was lost by chance, another node waits.
        slow += usize::from(started.elapsed() > Duration::from_millis(900) && leads());
        sleep(Duration::from_millis(100)).await;
    }
    Ok(slow)
}

/// Then no node is the primary, and every write asks all nodes.
#[test]
fn without_the_lease_writes_are_slower_and_not_refused() {
    for seed in SEEDS {
        let refused = play(seed, None, async |world| {
            world.all_hold_the_first().await?;
            for name in NAMES {
                world.network.set_fault(name, NO_LEASE);
            }
            // A minute.
            sleep(Duration::from_secs(60)).await;
            let mut refused = 0;
            for number in 2..32 {
                let through = world.one_of(&NAMES);
                refused += usize::from(!world.puts(through, number).await);
            }
            Ok(refused)
        });
        // Here the upstream leaves some requests unanswered.
        let refused = refused.unwrap();
        assert!(refused < 6, "seed {seed}: {refused} of 30");
    }
}

const NO_LEASE: Fault = Fault { peers: None, lease: true };

/// Fails if `node` tells clients of `stopped` within the next three seconds.
async fn does_not_list(world: &World, node: &str, stopped: &str) -> Result<(), String> {
    let cluster = world.node(node).proxy.mode.cluster().cloned().unwrap();
    for _ in 0..300 {
        if cluster.members().iter().any(|member| member.name == stopped) {
            return Err(format!("{node} lists {stopped}, which has stopped"));
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// As in a rolling restart after a scale-down. The primary last received a list of members when it was a replica.
#[test]
fn a_primary_that_steps_down_lists_no_node_that_stopped_during_its_tenure() {
    for seed in SEEDS {
        play(seed, None, a_former_replica_steps_down).unwrap();
    }
}

async fn a_former_replica_steps_down(world: &World) -> Result<(), String> {
    let (first, [one, other]) = world.all_hold_the_first().await?;
    world.restart(first, Duration::from_secs(10)).await;
    let is_primary = world.network.holder().as_deref() == Some(one);
    let (primary, stopped) = if is_primary { (one, other) } else { (other, one) };
    world.node(stopped).stop().await;
    sleep(Duration::from_secs(10)).await;
    world.node(primary).retire();
    does_not_list(world, primary, stopped).await
}

#[test]
fn a_replica_that_is_cut_off_stops_listing_the_others() {
    for seed in SEEDS {
        play(seed, None, async |world| {
            let (_, [cut, stopped]) = world.all_hold_the_first().await?;
            world.network.set_fault(cut, Fault { peers: Some(Cut::Hangs), lease: true });
            world.node(stopped).stop().await;
            sleep(Duration::from_secs(4)).await;
            does_not_list(world, cut, stopped).await
        })
        .unwrap();
    }
}
