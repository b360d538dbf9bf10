//! The two calls for the auto scaling of replicas.

use std::sync::Arc;

use serde_json::{Value, json};
use stator_catalog::message::ControlOperation;
use stator_database::Database;

use super::world::{NAMES, TABLE, World, holds_soon};
use stator_harness::simulate;

const READS: &str = "ReplicaProvisionedReadCapacityAutoScalingSettings";
const WRITES: &str = "ReplicaProvisionedWriteCapacityAutoScalingSettings";

async fn provisioned(seed: u64) -> Arc<World> {
    let world = World::with_table(seed, &[0, 0]).await;
    let units = json!({"ReadCapacityUnits": 5, "WriteCapacityUnits": 5});
    let billing = json!({"BillingMode": "PROVISIONED", "ProvisionedThroughput": units});
    world.control(0, ControlOperation::UpdateTable, billing).await;
    let has_followed =
        async || world.table(1).await.is_some_and(|(_, table)| !table.row.billing.on_demand);
    assert!(holds_soon(has_followed).await);
    world
}

fn writes(maximum: u64) -> Value {
    json!({"ProvisionedWriteCapacityAutoScalingUpdate": {"MinimumUnits": 1, "MaximumUnits": maximum}})
}

fn reads(region: &str, settings: &Value) -> Value {
    json!({"ReplicaUpdates": [{"RegionName": region, "ReplicaProvisionedReadCapacityAutoScalingUpdate": settings}]})
}

async fn update(node: &Database, body: &Value) -> Result<(), String> {
    let (table, body) = (node.cluster.catalog.table(TABLE).unwrap(), body.to_string());
    let outcome = node.global.update_auto_scaling(&table, body.as_bytes()).await;
    outcome.map_err(|error| error.to_string())
}

/// `MaximumUnits` of each Region, as the first one describes it.
async fn maxima(world: &World, member: &str) -> Vec<Option<u64>> {
    let (node, table) = world.table(0).await.unwrap();
    let described = node.global.describe_auto_scaling(&table).await.unwrap();
    let replicas = described["TableAutoScalingDescription"]["Replicas"].as_array().unwrap();
    replicas.iter().map(|replica| replica[member]["MaximumUnits"].as_u64()).collect()
}

#[test]
fn write_settings_reach_all_regions_and_read_settings_the_named_one() {
    simulate(async {
        let world = provisioned(1).await;
        for (maximum, node) in (10..).zip(world.region(0).running()) {
            update(&node, &writes(maximum)).await.unwrap();
            assert_eq!(maxima(&world, WRITES).await, [Some(maximum); 2]);
        }
        let node = world.node(0).await;
        let mut half_valid = writes(99);
        half_valid["ReplicaUpdates"] =
            reads(NAMES[1], &json!({"MinimumUnits": 1}))["ReplicaUpdates"].take();
        let refused = update(&node, &half_valid).await.unwrap_err();
        assert!(refused.contains("b-1 refuses its part: Maximum capacity must be"), "{refused}");
        assert_eq!(maxima(&world, WRITES).await, [Some(12); 2]);
        let bounds = json!({"MinimumUnits": 1, "MaximumUnits": 7});
        let unknown = update(&node, &reads(NAMES[2], &bounds)).await;
        assert!(unknown.unwrap_err().contains("no replica in c-1"));
        update(&node, &reads(NAMES[1], &bounds)).await.unwrap();
        assert_eq!(maxima(&world, READS).await, [None, Some(7)]);
        world.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn neither_a_cut_off_region_nor_a_copy_of_a_cluster_changes_the_settings_of_others() {
    simulate(async {
        let world = provisioned(2).await;
        let node = world.node(0).await;
        update(&node, &writes(10)).await.unwrap();

        world.isolate(1);
        let failure = update(&node, &writes(20)).await.unwrap_err();
        assert!(failure.contains("Nothing was changed: b-1 is unreachable"), "{failure}");
        assert_eq!(maxima(&world, WRITES).await, [Some(10), None]);
        world.heal();

        let copy = world.region(1).copy().start_clone().await;
        world.connect(1, &copy);
        copy.table(TABLE).await;
        let failure = update(&copy.nodes[0], &writes(30)).await.unwrap_err();
        assert!(failure.contains("has no such update"), "{failure}");
        assert!(failure.contains("Nothing was changed"), "{failure}");
        assert_eq!(maxima(&world, WRITES).await, [Some(10); 2]);
        copy.stop().await;
        world.stop().await;
    });
}
