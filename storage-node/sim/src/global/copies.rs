//! A replica that lacks items, because it is new, restored or rolled back, harms no other Region.

use std::sync::Arc;

use serde_json::json;
use stator_admin_api::{LocalReplicaState, RejoinPreviewRequest, ReplicationChange};
use stator_formats::FormatLevel;
use stator_group::faults::Fault;
use stator_model::error::ErrorCode;
use tokio::time::sleep;

use super::returns::{await_collected, holds_only_without};
use super::world::{NAMES, SECOND, TABLE, World, holds_soon};
use stator_harness::{Network, simulate};

/// Two Regions, of which the first has a table with an item.
async fn with_item(level: FormatLevel, seed: u64) -> Arc<World> {
    let world = World::start_at(level, seed, &[0, 0]).await;
    world.region(0).create_table(TABLE).await;
    world.write(0, "account", Some("1000")).await;
    world
}

#[test]
fn a_replica_that_cannot_copy_stays_creating_and_takes_no_update() {
    for level in [FormatLevel::GLOBAL_TABLES, FormatLevel::NEWEST] {
        simulate(async {
            let world = with_item(level, 1).await;
            world.cut(1, 0);
            world.update_replica(0, "Create", 1).await.unwrap();
            world
                .await_described(
                    1,
                    "/Replicas/0/ReplicaStatusDescription",
                    json!("a-1 is unreachable: cut"),
                )
                .await;
            assert_eq!(world.described(1).await["TableStatus"], "CREATING");
            let refused = world.update_item(1, "account").await.unwrap_err();
            assert_eq!(refused.code, ErrorCode::ResourceNotFoundException);
            world.heal();
            world.await_described(1, "/TableStatus", json!("ACTIVE")).await;
            world.update_item(1, "account").await.unwrap();
            world.await_active().await;
            assert!(world.reach(&[0, 1], &[("account", "1000")]).await);
            world.stop().await;
        });
    }
}

#[test]
fn an_empty_table_that_joins_is_creating_until_it_has_all_items_also_if_its_source_is_removed() {
    simulate(async {
        let world = with_item(FormatLevel::NEWEST, 2).await;
        *world.network.lock() = Network::new(1_000, None);
        world.region(1).create_table(TABLE).await;
        for at in world.all() {
            world.join(at, false).await;
        }
        world.await_state(1, LocalReplicaState::Copying).await;
        world.change(1, ReplicationChange::Remove { region: NAMES[0].to_owned() }).await;
        sleep(10 * SECOND).await;
        assert_eq!(world.described(1).await["TableStatus"], "CREATING");
        assert!(
            world.status(1).await.problem.unwrap().contains("removed before the copy was complete")
        );
        for at in world.all() {
            world.join(at, false).await;
        }
        world.await_active().await;
        assert!(world.reach(&[1], &[("account", "1000")]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_restored_replica_refuses_updates_keeps_its_deletions_and_counts_before_it_rejoins() {
    simulate(async {
        let world = World::with_table(3, &[0, 0]).await;
        for key in ["pruned", "deleted there", "deleted here", "changed"] {
            world.write(0, key, Some("old")).await;
        }
        assert!(holds_soon(async || world.items(1).await.unwrap().len() == 4).await);
        let arn = world.back_up(1).await;
        world.write(0, "pruned", None).await;
        await_collected(&world, 0).await;
        world.isolate(1);
        world.restore(1, &arn).await;
        world.write(0, "deleted there", None).await;
        world.write(0, "changed", Some("new")).await;
        world.write(1, "deleted here", None).await;
        world.heal();
        let described = world.described(1).await;
        assert_eq!(
            [&described["TableStatus"], &described["Replicas"][0]["ReplicaStatus"]],
            ["UPDATING"; 2]
        );
        let refused = world.update_item(1, "pruned").await.unwrap_err();
        assert!(refused.to_string().contains("until it has rejoined"), "{refused}");

        let request = RejoinPreviewRequest { region: NAMES[0].to_owned(), from: None };
        let preview = world.node(1).await.global.preview_rejoin(TABLE, request).await.unwrap();
        assert_eq!(
            (preview.pruned, preview.deleted, preview.received, preview.sent, preview.next),
            (1, 1, 1, 1, None)
        );
        assert_eq!(world.items(1).await.unwrap().len(), 3);
        world.rejoin(1).await;
        assert!(world.reach(&[0, 1], &[("changed", "new")]).await);
        world.await_described(1, "/TableStatus", json!("ACTIVE")).await;
        world.stop().await;
    });
}

#[test]
fn a_restored_replica_becomes_an_ordinary_table_if_no_other_region_has_one() {
    simulate(async {
        let world = World::with_table(4, &[0, 0]).await;
        let arn = world.back_up(0).await;
        world.update_replica(0, "Delete", 1).await.unwrap();
        world.await_described(0, "/Replicas", json!([])).await;
        world.restore(0, &arn).await;
        world.await_described(0, "/TableStatus", json!("ACTIVE")).await;
        world.update_item(0, "new").await.unwrap();
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn regions_that_are_all_restored_end_with_the_union_of_their_backups() {
    holds_only_without(Fault::GapsIgnored, async || {
        let world = World::start(5, &[0, 0, 0]).await;
        for at in world.all() {
            world.region(at).create_table(TABLE).await;
            world.join(at, false).await;
        }
        world.await_active().await;
        let monday = [world.back_up(0).await, world.back_up(1).await];
        for at in [0, 1] {
            world.write(at, NAMES[at], Some("tuesday")).await;
        }
        let all = [("a-1", "tuesday"), ("b-1", "tuesday")];
        assert!(world.reach(&[2], &all).await);
        let wednesday = world.back_up(2).await;
        world.all().for_each(|at| world.isolate(at));
        for (at, arn) in monday.iter().chain([&wednesday]).enumerate() {
            world.restore(at, arn).await;
        }
        world.change(0, ReplicationChange::Rejoin { regions: Vec::new(), keep_items: true }).await;
        world.change(0, ReplicationChange::Remove { region: NAMES[2].to_owned() }).await;
        world.rejoin(1).await;
        world.heal();
        world.isolate(2);
        sleep(40 * SECOND).await;
        world.heal();
        world.join(0, false).await;
        world.rejoin(2).await;
        world.await_active().await;
        let holds = world.reach(&[0, 1, 2], &all).await;
        world.stop().await;
        holds
    });
}

#[test]
fn a_rejoin_revives_no_item_that_was_deleted_before_the_table_became_global() {
    simulate(async {
        let world = with_item(FormatLevel::NEWEST, 6).await;
        let arn = world.back_up(0).await;
        world.write(0, "account", None).await;
        world.region(1).create_table(TABLE).await;
        for at in world.all() {
            world.join(at, false).await;
        }
        world.await_active().await;
        world.isolate(0);
        world.restore(0, &arn).await;
        world.heal();
        world
            .change(
                0,
                ReplicationChange::Rejoin { regions: vec![NAMES[1].to_owned()], keep_items: false },
            )
            .await;
        world.await_active().await;
        assert!(world.reach(&[0, 1], &[]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn two_regions_add_the_same_third_one_at_once() {
    simulate(async {
        let world = World::start(7, &[0, 0, 0]).await;
        world.region(0).create_table(TABLE).await;
        world.update_replica(0, "Create", 1).await.unwrap();
        for at in [0, 1] {
            world.await_described(at, "/Replicas/0/ReplicaStatus", json!("ACTIVE")).await;
            world.await_described(at, "/TableStatus", json!("ACTIVE")).await;
        }
        *world.network.lock() = Network::new(600, None);
        let (one, other) = tokio::join!(
            world.update_replica(0, "Create", 2),
            world.update_replica(1, "Create", 2)
        );
        one.and(other).unwrap();
        world.await_active().await;
        world.write(2, "key", Some("c")).await;
        assert!(world.reach(&[0, 1], &[("key", "c")]).await);
        world.stop().await;
    });
}
