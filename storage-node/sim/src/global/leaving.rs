//! A replica that is deleted or disassociated loses no write.

use serde_json::{Value, json};
use stator_admin_api::{LocalReplicaState, ReplicationChange};
use stator_formats::FormatLevel;
use stator_group::faults::Fault;
use stator_model::error::ErrorCode;
use tokio::time::sleep;

use super::returns::holds_only_without;
use super::world::{NAMES, PAST_SECONDS, SECOND, TABLE, World, holds_soon};
use stator_harness::{Network, simulate};

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_is_deleted_under_writes_on_a_slow_network_hands_all_of_them_over() {
    holds_only_without(Fault::NothingDrained, async || {
        let world = World::with_table(1, &[0, 0]).await;
        *world.network.lock() = Network::new(600, Some(2));
        let writer = async {
            let mut count = 0;
            while world.put_until(1, &count.to_string(), PAST_SECONDS).await.is_ok() {
                count += 1;
            }
            count
        };
        let deleter = async {
            sleep(SECOND).await;
            world.cut(0, 1);
            sleep(SECOND).await;
            world.delete_table(1).await.unwrap();
            sleep(3 * SECOND).await;
            world.heal();
        };
        let (acknowledged, ()) = tokio::join!(writer, deleter);
        world.await_described(0, "/Replicas", json!([])).await;
        let holds = world.items(0).await.unwrap().len() >= acknowledged;
        world.stop().await;
        holds
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_replica_that_cannot_drain_stays_deleting_and_counts_its_writes_until_it_is_forced() {
    simulate(async {
        let world = World::with_table(2, &[0, 0]).await;
        world.write(1, "sent", Some("b")).await;
        sleep(12 * SECOND).await;
        world.isolate(1);
        for key in ["one", "two", "three"] {
            world.write(1, key, Some("b")).await;
        }
        // Its creator asks first, and does not give it up either.
        world.update_replica(0, "Delete", 1).await.unwrap();
        world.delete_table(1).await.unwrap();
        assert_eq!(
            world.put_until(1, "late", 0).await.unwrap_err().code,
            ErrorCode::ResourceNotFoundException
        );
        sleep(12 * SECOND).await;
        let status = world.status(1).await;
        assert_eq!((status.state, status.unsent_writes), (LocalReplicaState::Leaving, Some(3)));
        assert!(status.problem.unwrap().contains("Up to 3 writes are at stake"));
        assert_eq!(world.described(1).await["TableStatus"], "DELETING");
        assert_eq!(world.described(0).await["Replicas"][0]["ReplicaStatus"], "DELETING");
        world.change(1, ReplicationChange::Force).await;
        assert!(holds_soon(async || world.table(1).await.is_none()).await);
        world.stop().await;
    });
}

#[test]
fn a_detach_cancels_a_deletion_that_cannot_drain() {
    simulate(async {
        let world = World::with_table(3, &[0, 0]).await;
        world.isolate(1);
        world.write(1, "unsent", Some("b")).await;
        world.delete_table(1).await.unwrap();
        assert_eq!(
            world.delete_table(1).await.unwrap_err().code,
            ErrorCode::ResourceInUseException
        );
        world.change(1, ReplicationChange::Detach).await;
        world.update_item(1, "unsent").await.unwrap();
        assert!(world.reach(&[1], &[("unsent", "b")]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_disassociated_replica_hands_its_writes_to_all_regions_and_keeps_its_items() {
    simulate(async {
        let world = World::with_table(4, &[0, 0, 0]).await;
        let action = json!({"RegionName": NAMES[2], "DisassociationMode": "WAIT_FOR_REPLICATION"});
        let disassociate =
            || world.update_replicas(2, json!({"ReplicaUpdates": [{"Disassociate": action}]}));
        assert!(
            disassociate()
                .await
                .unwrap_err()
                .to_string()
                .contains("protected against disassociation")
        );
        world.update_replicas(2, json!({"DisassociationProtectionEnabled": false})).await.unwrap();
        assert_eq!(world.described(0).await["DisassociationProtectionEnabled"], true);
        world.cut(2, 1);
        assert!(disassociate().await.unwrap_err().to_string().contains("must be reachable"));
        world.heal();
        world.cut(1, 2);
        world.write(2, "last", Some("c")).await;
        disassociate().await.unwrap();
        sleep(3 * SECOND).await;
        assert_eq!(world.described(2).await["TableStatus"], "UPDATING");
        world.heal();
        world.await_state(2, LocalReplicaState::Detached).await;
        assert!(world.reach(&[0, 1, 2], &[("last", "c")]).await);
        assert_eq!(world.described(2).await["GlobalTableVersion"], Value::Null);
        for at in [0, 1] {
            assert_eq!(world.status(at).await.removed_regions, [NAMES[2]]);
        }
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_global_table_of_level_3_stores_nothing_new_until_the_raise_and_drains_afterwards() {
    simulate(async {
        let world = World::start_at(FormatLevel::GLOBAL_TABLES, 5, &[0, 0]).await;
        world.region(0).create_table(TABLE).await;
        world.update_replica(0, "Create", 1).await.unwrap();
        world.await_active().await;
        world.isolate(1);
        world.write(1, "unsent", Some("b")).await;
        sleep(10 * SECOND).await;
        let refused =
            world.update_replicas(1, json!({"DisassociationProtectionEnabled": false})).await;
        assert!(refused.unwrap_err().to_string().contains("Format level 4 is needed"));
        let (node, table) = world.table(1).await.unwrap();
        assert_eq!(table.row.global().unwrap().extras, Default::default());
        // The process of a node does this step.
        for node in world.region(1).running() {
            node.cluster.volume_was_raised(FormatLevel::REPLICA_LIFE);
        }
        node.formats.raise_formats(FormatLevel::REPLICA_LIFE, stator_global::soon()).await.unwrap();
        assert_eq!(node.cluster.format_level(), FormatLevel::REPLICA_LIFE);
        world.delete_table(1).await.unwrap();
        // The other Region stays at level 3.
        world.heal();
        assert!(holds_soon(async || world.table(1).await.is_none()).await);
        assert!(world.reach(&[0], &[("unsent", "b")]).await);
        world.stop().await;
    });
}

#[test]
fn a_late_request_does_not_create_a_deleted_replica_again() {
    simulate(async {
        let world = World::with_table(1, &[0, 0]).await;
        world.update_replica(0, "Delete", 1).await.unwrap();
        assert!(holds_soon(async || world.table(1).await.is_none()).await);
        let late = world.creations.lock()[0].clone();
        world.node(1).await.global.answer_region(NAMES[0], &late).await;
        sleep(SECOND / 10).await;
        assert!(world.table(1).await.is_none());
        world.stop().await;
    });
}
