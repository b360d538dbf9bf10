//! Regions that are away, lost, rolled back or copied. Each history that has a planted bug also runs with it.

use stator_admin_api::{LocalReplicaState, ReplicationChange};
use stator_global::soon;
use stator_group::faults;
use stator_group::faults::Fault;
use tokio::time::sleep;

use super::world::{SECOND, TABLE, World, holds_soon};
use stator_harness::{simulate, write};

pub(super) fn holds_only_without(fault: Fault, history: impl AsyncFn() -> bool) {
    assert!(simulate(history()));
    faults::set(Some(fault));
    assert!(!simulate(history()), "{fault:?} is not caught");
    faults::set(None);
}

pub(super) async fn await_collected(world: &World, at: usize) {
    let is_clean =
        async || world.rows(at).await.unwrap().iter().all(|row| row.attributes.is_some());
    assert!(holds_soon(is_clean).await, "the tombstones stay");
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_region_that_was_away_beyond_the_log_catches_up_and_keeps_what_it_wrote_alone() {
    holds_only_without(Fault::TrimmedChangesSkipped, async || {
        let world = World::with_table(1, &[0, 0]).await;
        world.write(0, "deleted", Some("old")).await;
        assert!(world.reach(&[1], &[("deleted", "old")]).await);
        world.isolate(1);
        world.write(0, "deleted", None).await;
        world.write(1, "alone", Some("b")).await;
        sleep(35 * SECOND).await;
        world.heal();
        let holds = world.reach(&[0, 1], &[("alone", "b")]).await;
        world.stop().await;
        holds
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn two_regions_converge_after_the_third_died_having_reached_only_one() {
    holds_only_without(Fault::NothingRelayed, async || {
        let world = World::with_table(2, &[0, 0, 0]).await;
        world.cut(1, 2);
        world.write(2, "last", Some("c")).await;
        assert!(world.reach(&[0], &[("last", "c")]).await);
        world.await_problem(2, "b-1 does not receive the changes of this Region").await;
        world.isolate(2);
        let holds = world.reach(&[1], &[("last", "c")]).await;
        world.stop().await;
        holds
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_region_from_a_snapshot_waits_for_the_command_gets_its_writes_back_and_revives_nothing() {
    holds_only_without(Fault::NothingPruned, async || {
        let world = World::with_table(3, &[0, 0]).await;
        for (at, key) in [(0, "of a"), (1, "of b")] {
            world.write(at, key, Some("old")).await;
        }
        assert!(world.reach(&[0, 1], &[("of a", "old"), ("of b", "old")]).await);
        let snapshot = world.region(1).copy();
        world.write(1, "sent", Some("b")).await;
        for key in ["of a", "of b"] {
            world.write(0, key, None).await;
        }
        await_collected(&world, 0).await;
        world.roll_back(1, snapshot).await;
        world.write(1, "alone", Some("b")).await;
        for at in [0, 1] {
            world.await_problem(at, "the table in b-1 was restored").await;
        }
        assert!(world.reach(&[0], &[("sent", "b")]).await);
        world.rejoin(1).await;
        let holds = world.reach(&[0, 1], &[("alone", "b"), ("sent", "b")]).await;
        world.stop().await;
        holds
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_rollback_of_a_second_is_recognised_by_the_cursor() {
    simulate(async {
        let world = World::with_table(4, &[0, 0]).await;
        let snapshot = world.region(1).copy();
        world.write(1, "key", Some("sent")).await;
        assert!(world.reach(&[0], &[("key", "sent")]).await);
        world.roll_back(1, snapshot).await;
        assert!(
            holds_soon(async || world.status(1).await.state == LocalReplicaState::Outdated).await
        );
        world.rejoin(1).await;
        assert!(world.reach(&[0, 1], &[("key", "sent")]).await);
        world.await_active().await;
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_region_is_removed_without_its_help_and_brings_its_own_writes_when_it_returns() {
    simulate(async {
        let world = World::with_table(5, &[0, 0]).await;
        world.write(0, "deleted", Some("old")).await;
        assert!(world.reach(&[1], &[("deleted", "old")]).await);
        // A rejoin keeps the items from just before the removal.
        sleep(20 * SECOND).await;
        world.isolate(1);
        world.write(1, "alone", Some("b")).await;
        world.change(0, ReplicationChange::Remove { region: "b-1".to_owned() }).await;
        world.write(0, "deleted", None).await;
        await_collected(&world, 0).await;
        world.heal();
        world.await_problem(1, "does not list this Region").await;
        world.join(0, false).await;
        world.await_problem(1, "stator replica rejoin").await;
        world.rejoin(1).await;
        assert!(world.reach(&[0, 1], &[("alone", "b")]).await, "{:#?}", world.statuses().await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_copy_of_a_cluster_sends_nothing_to_the_peers_of_its_original() {
    simulate(async {
        let world = World::with_table(6, &[0, 0]).await;
        let copy = world.region(1).copy().start_clone().await;
        world.connect(1, &copy);
        let put = write(&copy.table(TABLE).await, "copy", Some(&[("v", "copy")]));
        copy.nodes[0].items.write(&put, soon()).await.unwrap();
        let rejoin = ReplicationChange::Rejoin { regions: Vec::new(), keep_items: true };
        copy.nodes[0].global.change_replication(TABLE, rejoin).await.unwrap();
        sleep(10 * SECOND).await;
        world.write(1, "original", Some("b")).await;
        assert!(world.reach(&[0], &[("original", "b")]).await);
        world.await_active().await;
        copy.stop().await;
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_region_that_is_rolled_back_into_an_earlier_rejoin_is_outdated() {
    simulate(async {
        let world = World::with_table(8, &[0, 0]).await;
        world.write(0, "kept", Some("a")).await;
        assert!(world.reach(&[1], &[("kept", "a")]).await);
        world.isolate(1);
        world.rejoin(1).await;
        sleep(SECOND).await;
        let snapshot = world.region(1).copy();
        world.rejoin(1).await;
        world.heal();
        world.await_active().await;
        world.roll_back(1, snapshot).await;
        assert!(
            holds_soon(async || world.status(1).await.state == LocalReplicaState::Outdated).await
        );
        world.rejoin(1).await;
        world.await_active().await;
        assert!(world.reach(&[0, 1], &[("kept", "a")]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_rejoin_does_not_end_with_a_region_that_was_restored_too() {
    simulate(async {
        let world = World::with_table(7, &[0, 0, 0]).await;
        world.write(0, "deleted", Some("old")).await;
        assert!(world.reach(&[1, 2], &[("deleted", "old")]).await);
        let snapshots = [1, 2].map(|at| (at, world.region(at).copy()));
        world.write(0, "deleted", None).await;
        await_collected(&world, 0).await;
        world.all().for_each(|at| world.isolate(at));
        for (at, snapshot) in snapshots {
            world.roll_back(at, snapshot).await;
        }
        world.rejoin(1).await;
        world.heal();
        world.isolate(0);
        sleep(6 * SECOND).await;
        assert_eq!(world.status(1).await.state, LocalReplicaState::Rejoining);
        world.heal();
        world.await_problem(2, "the table in c-1 was restored").await;
        world.rejoin(2).await;
        world.await_active().await;
        assert!(world.reach(&[0, 1, 2], &[]).await);
        world.stop().await;
    });
}
