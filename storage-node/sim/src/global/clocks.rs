//! A Region with a wrong clock, or an outdated TTL setting, takes nothing from the others.

use stator_group::faults::Fault;
use tokio::time::sleep;

use super::returns::holds_only_without;
use super::world::{PAST_SECONDS, SECOND, World};
use stator_harness::simulate;

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_standby_whose_clock_was_ahead_gets_the_items_back_that_it_has_expired() {
    holds_only_without(Fault::ExpiriesTrusted, async || {
        let world = World::with_table(1, &[0, 0]).await;
        world.set_ttl(0, true).await;
        world.put_until(0, "session", world.in_an_hour(0).await).await.unwrap();
        assert!(world.reach(&[1], &[("session", "v")]).await);
        world.set_clock(1, 7_200_000).await;
        assert!(world.reach(&[1], &[]).await);
        world.set_clock(1, 0).await;
        world.await_active().await;
        let holds = world.reach(&[0, 1], &[("session", "v")]).await;
        world.stop().await;
        holds
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_expiry_under_an_outdated_setting_is_refused_and_a_later_deletion_still_wins() {
    simulate(async {
        let world = World::with_table(2, &[0, 0, 0]).await;
        for key in ["kept", "deleted"] {
            world.put_until(0, key, PAST_SECONDS).await.unwrap();
        }
        assert!(world.reach(&[1, 2], &[("deleted", "v"), ("kept", "v")]).await);
        world.isolate(1);
        world.isolate(2);
        world.set_ttl(1, true).await;
        assert!(world.reach(&[1], &[]).await);
        world.write(2, "deleted", None).await;
        // The later setting, which all Regions end with, is off.
        world.set_ttl(1, false).await;
        world.heal();
        world.isolate(2);
        assert!(world.reach(&[0, 1], &[("deleted", "v"), ("kept", "v")]).await);
        world.heal();
        assert!(world.reach(&[0, 1, 2], &[("kept", "v")]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn after_a_clock_is_corrected_its_regions_writes_lose_to_later_ones() {
    holds_only_without(Fault::VersionsFromTheFuture, async || {
        let world = World::with_table(3, &[0, 0]).await;
        world.set_clock(1, 20_000).await;
        world.write(0, "key", Some("received")).await;
        assert!(world.reach(&[1], &[("key", "received")]).await);
        world.set_clock(1, 0).await;
        world.isolate(1);
        world.write(1, "key", Some("earlier")).await;
        sleep(SECOND).await;
        world.write(0, "key", Some("later")).await;
        world.heal();
        sleep(20 * SECOND).await;
        let holds = world.reach(&[0, 1], &[("key", "later")]).await;
        world.stop().await;
        holds
    });
}

#[test]
fn a_write_under_a_wrong_clock_holds_nothing_up_after_the_correction() {
    simulate(async {
        let world = World::with_table(4, &[0, 0]).await;
        world.set_clock(1, 7_200_000).await;
        world.write(1, "key", Some("from the future")).await;
        world.await_problem(0, "correct the clock").await;
        world.set_clock(1, 0).await;
        assert!(world.reach(&[0], &[("key", "from the future")]).await);
        world.write(0, "key", Some("later")).await;
        assert!(world.reach(&[0, 1], &[("key", "later")]).await);
        world.stop().await;
    });
}

#[test]
fn a_table_that_has_joined_under_a_wrong_clock_is_told_to_rejoin() {
    simulate(async {
        let world = World::with_table(5, &[0, 0]).await;
        world.write(0, "key", Some("a")).await;
        world.set_clock(1, 7_200_000).await;
        world.rejoin(1).await;
        world.set_clock(1, 0).await;
        world.await_problem(0, "run `stator replica rejoin` there").await;
        world.rejoin(1).await;
        world.await_active().await;
        assert!(world.reach(&[0, 1], &[("key", "a")]).await);
        world.stop().await;
    });
}
