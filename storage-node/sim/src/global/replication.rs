//! Conflicts, joining, leaving, and what a peer may not do.

use std::ops::Bound;

use serde_json::json;
use stator_admin_api::ReplicationChange;
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::global::Cursor;
use stator_engine::{Direction, Keyspace};
use stator_global::protocol::{Answer, Ask, Reply, Request, to_json};
use stator_global::soon;
use stator_model::value::AttributeValue;
use stator_table::WriteAction;
use tokio::time::sleep;

use super::world::{NAMES, PAST_SECONDS, SECOND, TABLE, World, holds_soon};
use stator_harness::{simulate, write};

#[test]
fn a_write_that_changes_nothing_locally_still_wins_and_nothing_travels_back() {
    simulate(async {
        let world = World::with_table(1, &[0, 0]).await;
        world.write(0, "same", Some("first")).await;
        assert!(world.reach(&[0, 1], &[("same", "first")]).await);
        sleep(SECOND).await;
        assert_eq!(*world.sent.lock(), [1, 0, 0]);
        world.isolate(1);
        world.write(1, "same", Some("second")).await;
        world.write(1, "absent", Some("second")).await;
        world.write(0, "same", Some("first")).await;
        world.write(0, "absent", None).await;
        world.heal();
        assert!(world.reach(&[0, 1], &[("same", "first")]).await);
        world.stop().await;
    });
}

/// The writes of one item wait for the first, and share a round. Each must see the tombstone that the one before it has left.
#[test]
fn writes_in_one_round_leave_an_item_or_a_tombstone_in_every_region() {
    simulate(async {
        let world = World::with_table(1, &[0, 0]).await;
        let (_, table) = world.table(0).await.unwrap();
        let group = table.partition_for(&write(&table, "hot", None).key).unwrap().group_id;
        let leader = world.region(0).leader_of(group).unwrap();
        let values: [Option<&[(&str, &str)]>; 6] =
            [Some(&[("v", "a")]), None, Some(&[("v", "b")]), None, None, Some(&[("v", "c")])];
        let writes = values.map(|texts| write(&table, "hot", texts));
        let written = writes.iter().map(|write| leader.items.write(write, soon()));
        futures::future::try_join_all(written).await.unwrap();
        assert!(world.reach(&[0, 1], &[("hot", "c")]).await);
        for at in world.all() {
            let (all, engine) = (Bound::Unbounded, &world.node(at).await.cluster.engine.clone());
            sleep(SECOND).await;
            assert_eq!(engine.scan(Keyspace::Items, all, all, Direction::Forward).count(), 1);
        }
        world.stop().await;
    });
}

#[test]
fn a_local_write_beats_what_it_has_seen_from_a_clock_that_is_ahead() {
    simulate(async {
        let world = World::with_table(2, &[0, 8_000]).await;
        world.write(1, "deleted", None).await;
        world.write(1, "put", Some("ahead")).await;
        assert!(holds_soon(async || world.rows(0).await.unwrap().len() == 2).await);
        for key in ["deleted", "put"] {
            world.write(0, key, Some("local")).await;
        }
        assert!(world.reach(&[0, 1], &[("deleted", "local"), ("put", "local")]).await);
        world.stop().await;
    });
}

#[test]
fn a_region_whose_clock_is_far_ahead_is_held_back_and_named() {
    simulate(async {
        let world = World::start(3, &[0, 3_600_000]).await;
        for at in world.all() {
            world.region(at).create_table(TABLE).await;
            world.join(at, false).await;
        }
        world.write(1, "future", Some("ahead")).await;
        world.await_problem(0, "the timestamps of b-1 are 3599 s ahead").await;
        sleep(3 * SECOND).await;
        assert_eq!(world.rows(0).await, Some(Vec::new()));
        world.stop().await;
    });
}

#[test]
fn an_expiry_loses_to_a_write_that_came_before_it_in_another_region() {
    simulate(async {
        let world = World::with_table(4, &[0, 0]).await;
        let (node, table) = world.table(0).await.unwrap();
        for key in ["renewed", "expired"] {
            let mut put = write(&table, key, Some(&[("v", "old")]));
            let WriteAction::Put(item) = &mut put.operation.action else { unreachable!() };
            item.insert("until".to_owned(), AttributeValue::N(PAST_SECONDS.into()));
            node.items.write(&put, soon()).await.unwrap();
        }
        assert!(world.reach(&[1], &[("expired", "old"), ("renewed", "old")]).await);
        world.isolate(1);
        world.write(1, "renewed", Some("new")).await;
        world
            .control(
                0,
                ControlOperation::UpdateTimeToLive,
                json!({"TimeToLiveSpecification": {"AttributeName": "until", "Enabled": true}}),
            )
            .await;
        assert!(world.reach(&[0], &[]).await);
        world.heal();
        assert!(world.reach(&[0, 1], &[("renewed", "new")]).await);
        world.stop().await;
    });
}

#[test]
fn tables_with_items_wait_for_each_other_and_for_a_merge_and_keep_their_data_when_detached() {
    simulate(async {
        let world = World::start(5, &[0, 0]).await;
        for at in world.all() {
            world.region(at).create_table(TABLE).await;
            for key in [NAMES[at], "both"] {
                world.write(at, key, Some(NAMES[at])).await;
            }
        }
        world.join(0, false).await;
        world.await_problem(0, "does not list this Region").await;
        world.join(1, false).await;
        world.await_problem(0, "both have items").await;
        assert_eq!(*world.sent.lock(), [0; 3]);
        world.join(1, true).await;
        let merged = [("a-1", "a-1"), ("b-1", "b-1"), ("both", "b-1")];
        assert!(world.reach(&[0, 1], &merged).await);
        world.change(1, ReplicationChange::Detach).await;
        world.write(1, "both", None).await;
        world.await_problem(0, "does not list this Region").await;
        assert!(world.reach(&[0], &merged).await);
        world.join(1, true).await;
        assert!(world.reach(&[0, 1], &merged[..2]).await);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_deleted_replica_leaves_its_last_writes_and_only_its_creator_deletes_it() {
    simulate(async {
        let world = World::with_table(6, &[0, 0, 0]).await;
        let refused = world.update_replica(1, "Delete", 2).await.unwrap_err();
        assert!(refused.to_string().contains("did not create it"), "{refused}");
        world.isolate(2);
        world.write(2, "last", Some("c")).await;
        world.update_replica(0, "Delete", 2).await.unwrap();
        world.heal();
        world.cut(1, 2);
        assert!(holds_soon(async || world.table(2).await.is_none()).await);
        assert!(world.reach(&[0, 1], &[("last", "c")]).await);
        assert_eq!(world.status(1).await.removed_regions, ["c-1"]);
        world.heal();
        world.update_replica(1, "Create", 2).await.unwrap();
        world.await_active().await;
        assert!(world.reach(&[2], &[("last", "c")]).await);
        world.stop().await;
    });
}

/// The asking Region checks first, but it cannot while the network is cut. So only the replica's own check is left.
#[test]
fn a_replica_refuses_a_deletion_if_it_is_protected_or_has_another_creator() {
    simulate(async {
        let world = World::with_table(7, &[0, 0, 0]).await;
        world
            .control(1, ControlOperation::UpdateTable, json!({"DeletionProtectionEnabled": true}))
            .await;
        for (asker, replica) in [(1, 2), (0, 1)] {
            world.cut(asker, replica);
            world.update_replica(asker, "Delete", replica).await.unwrap();
            world.heal();
            assert!(
                holds_soon(async || world
                    .status(0)
                    .await
                    .removed_regions
                    .contains(&NAMES[replica].to_owned()))
                .await
            );
            assert!(world.table(replica).await.unwrap().1.is_active());
        }
        world.stop().await;
    });
}

#[test]
fn a_peer_reads_no_table_that_does_not_list_it() {
    simulate(async {
        let world = World::start(8, &[0, 0]).await;
        let private = world.region(0).create_table("Private").await;
        world.region(0).create_table(TABLE).await;
        world.update_replica(0, "Create", 1).await.unwrap();
        world.await_active().await;
        let (node, table) = world.table(0).await.unwrap();
        let incarnation = table.row.global().unwrap().member("b-1").incarnation;
        let ask = async |caller, table: &str, state_digest, ask| {
            let request =
                to_json(&Request { table: table.to_owned(), incarnation, state_digest, ask });
            Answer::decode(&node.global.answer_region(caller, &request).await).unwrap().reply
        };
        assert!(matches!(ask("b-1", "Private", 0, Ask::Heads).await, Reply::NotShared));
        assert!(matches!(ask("c-1", TABLE, 0, Ask::Heads).await, Reply::NotShared));
        let cursors = vec![Cursor {
            partition_id: private.row.partitions[0].partition_id,
            ..Cursor::default()
        }];
        let mut reply = ask("b-1", TABLE, 0, Ask::State).await;
        while let Reply::State(state) = reply {
            reply = ask(
                "b-1",
                TABLE,
                state.digest,
                Ask::Changes {
                    cursors: cursors.clone(),
                    echoes: true,
                    waits: false,
                    size_bytes_max: None,
                    wants_receipt: false,
                },
            )
            .await;
        }
        assert!(matches!(reply, Reply::Trimmed), "{reply:?}");
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_empty_table_does_not_connect_two_that_have_items() {
    simulate(async {
        let world = World::start(9, &[0, 0, 0]).await;
        for at in [1, 2, 0] {
            world.region(at).create_table(TABLE).await;
            if at > 0 {
                world.write(at, NAMES[at], Some("own")).await;
            }
            world.join(at, false).await;
        }
        world.await_problem(0, "both have items").await;
        sleep(5 * SECOND).await;
        for at in world.all() {
            assert_eq!(world.items(at).await.unwrap().len(), 1);
        }
        world.stop().await;
    });
}
