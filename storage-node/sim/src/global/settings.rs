//! Shared settings change only where a client has asked for that, or a rejoin has said so.

use serde_json::{Value, json};
use stator_catalog::message::ControlOperation;
use tokio::time::sleep;

use super::world::{NAMES, PAST_SECONDS, SECOND, TABLE, World, holds_soon};
use stator_harness::simulate;

fn units(read: u64, write: u64) -> Value {
    json!({"ReadCapacityUnits": read, "WriteCapacityUnits": write})
}

impl World {
    async fn provision(&self, at: usize) {
        let billing = json!({"BillingMode": "PROVISIONED", "ProvisionedThroughput": units(5, 5)});
        self.control(at, ControlOperation::UpdateTable, billing).await;
    }

    async fn change_index(&self, at: usize, update: Value, definitions: Value) {
        let is_at_rest =
            async || self.table(at).await.is_some_and(|(_, table)| table.row.is_at_rest());
        assert!(holds_soon(is_at_rest).await);
        let body =
            json!({"GlobalSecondaryIndexUpdates": [update], "AttributeDefinitions": definitions});
        self.control(at, ControlOperation::UpdateTable, body).await;
    }

    /// Adds an index to a provisioned table. `key` is an attribute with its type.
    async fn add_index(&self, at: usize, name: &str, (key, kind): (&str, &str)) {
        let index = json!({
            "IndexName": name,
            "KeySchema": [{"AttributeName": key, "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
            "ProvisionedThroughput": units(5, 5),
        });
        self.change_index(
            at,
            json!({"Create": index}),
            json!([{"AttributeName": key, "AttributeType": kind}]),
        )
        .await;
    }

    async fn await_indexes(&self, at: usize, expected: &[&str]) {
        let has_them = async || {
            let (_, table) = self.table(at).await.unwrap();
            let mut names =
                Vec::from_iter(table.row.global_indexes.iter().map(|index| index.name.as_str()));
            names.sort_unstable();
            names == expected && table.row.is_at_rest()
        };
        assert!(holds_soon(has_them).await, "{expected:?}: {:#}", self.described(at).await);
    }
}

#[test]
fn a_first_join_of_tables_with_different_settings_is_refused_with_the_difference() {
    simulate(async {
        let world = World::start(1, &[0, 0]).await;
        for at in world.all() {
            world.region(at).create_table(TABLE).await;
        }
        world.put_until(0, "kept", PAST_SECONDS).await.unwrap();
        world.set_ttl(1, true).await;
        for at in world.all() {
            world.join(at, false).await;
        }
        world
            .await_problem(0, "the shared settings differ: TTL is off in a-1 and on `until` in b-1")
            .await;
        sleep(5 * SECOND).await;
        world.set_ttl(1, false).await;
        assert!(world.reach(&[0, 1], &[("kept", "v")]).await);
        world.stop().await;
    });
}

#[test]
fn a_rejoin_drops_the_settings_that_the_members_never_had() {
    simulate(async {
        let world = World::with_table(2, &[0, 0]).await;
        world.put_until(0, "kept", PAST_SECONDS).await.unwrap();
        world.change(1, stator_admin_api::ReplicationChange::Detach).await;
        world.provision(1).await;
        world.add_index(1, "own", ("v", "S")).await;
        world.set_ttl(1, true).await;
        world.rejoin(1).await;
        world.await_active().await;
        world.await_indexes(1, &[]).await;
        for at in world.all() {
            let (_, table) = world.table(at).await.unwrap();
            assert!(
                table.row.billing.on_demand
                    && table.row.ttl.is_none()
                    && table.row.global_indexes.is_empty()
            );
        }
        assert!(world.reach(&[0, 1], &[("kept", "v")]).await);
        world.stop().await;
    });
}

#[test]
fn a_change_of_capacity_brings_no_deleted_index_back_and_reaches_one_that_stays() {
    simulate(async {
        let world = World::with_table(3, &[0, 0]).await;
        world.provision(0).await;
        for name in ["goes", "stays"] {
            world.add_index(0, name, ("v", "S")).await;
        }
        world.await_indexes(1, &["goes", "stays"]).await;
        world.isolate(1);
        world.change_index(0, json!({"Delete": {"IndexName": "goes"}}), Value::Null).await;
        sleep(SECOND).await;
        for name in ["goes", "stays"] {
            world
                .change_index(
                    1,
                    json!({"Update": {"IndexName": name, "ProvisionedThroughput": units(5, 9)}}),
                    Value::Null,
                )
                .await;
        }
        world.heal();
        world.await_active().await;
        for at in world.all() {
            world.await_indexes(at, &["stays"]).await;
            world
                .await_described(
                    at,
                    "/GlobalSecondaryIndexes/0/ProvisionedThroughput/WriteCapacityUnits",
                    json!(9),
                )
                .await;
        }
        world.stop().await;
    });
}

#[test]
fn an_index_that_does_not_fit_holds_up_no_other() {
    simulate(async {
        let world = World::with_table(4, &[0, 0]).await;
        world.provision(0).await;
        world.await_described(1, "/ProvisionedThroughput/WriteCapacityUnits", json!(5)).await;
        world.isolate(1);
        world.add_index(0, "as-number", ("g", "N")).await;
        world.add_index(1, "as-text", ("g", "S")).await;
        world.add_index(0, "later", ("v", "S")).await;
        world.heal();
        world.await_indexes(1, &["as-text", "later"]).await;
        world.await_problem(1, "index/as-number").await;
        world.stop().await;
    });
}

#[test]
fn a_new_replica_inherits_auto_scaling_and_gets_the_read_capacity_of_its_named_indexes() {
    simulate(async {
        let world = World::start(5, &[0, 0]).await;
        world.region(0).create_table(TABLE).await;
        world.provision(0).await;
        world.add_index(0, "by-v", ("v", "S")).await;
        world.await_indexes(0, &["by-v"]).await;
        let policy = json!({"TargetTrackingScalingPolicyConfiguration": {"TargetValue": 70.0}});
        let scaling = json!({"MinimumUnits": 5, "MaximumUnits": 40, "ScalingPolicyUpdate": policy});
        let (node, table) = world.table(0).await.unwrap();
        let body = json!({"ProvisionedWriteCapacityAutoScalingUpdate": scaling}).to_string();
        node.global.update_auto_scaling(&table, body.as_bytes()).await.unwrap();

        let create = |index: &str| {
            let indexes = json!([{"IndexName": index, "ProvisionedThroughputOverride": {"ReadCapacityUnits": 8}}]);
            world.update_replicas(0, json!({"ReplicaUpdates": [{"Create": {"RegionName": NAMES[1], "GlobalSecondaryIndexes": indexes}}]}))
        };
        assert!(
            create("unknown")
                .await
                .unwrap_err()
                .to_string()
                .contains("no global secondary index unknown")
        );
        create("by-v").await.unwrap();
        world.await_active().await;
        for (at, expected) in [(0, 5), (1, 8)] {
            let index = &world.described(at).await["GlobalSecondaryIndexes"][0];
            assert_eq!(index["ProvisionedThroughput"]["ReadCapacityUnits"], expected);
        }
        let (node, table) = world.table(1).await.unwrap();
        let described = node.global.describe_auto_scaling(&table).await.unwrap();
        let inherited = &described["TableAutoScalingDescription"]["Replicas"][0]["ReplicaProvisionedWriteCapacityAutoScalingSettings"];
        assert_eq!(inherited["MaximumUnits"], 40);
        assert_eq!(
            inherited["ScalingPolicies"][0]["TargetTrackingScalingPolicyConfiguration"]["TargetValue"],
            70.0
        );
        world.stop().await;
    });
}
