//! Auto scaling across the nodes of a cluster, also while nodes are silent or crash.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_scaling::{Call, Request};
use tokio::time::{Instant, sleep};

use stator_harness::{TestNodes, simulate, write};

const PERIOD: Duration = Duration::from_secs(2);

/// Three nodes with the table `orders`, which has `units` for writes.
async fn start(level: FormatLevel, units: u64) -> TestNodes {
    let nodes =
        TestNodes::start_at(level, 1, Upkeep { auto_scaling: PERIOD, ..Upkeep::default() }).await;
    let body = json!({
        "TableName": "orders",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": units},
    });
    let cluster = &nodes.nodes[0].cluster;
    cluster.control(ControlOperation::CreateTable, body.to_string().into(), soon()).await.unwrap();
    nodes.table("orders").await;
    nodes
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

async fn call(nodes: &TestNodes, operation: &str, mut body: Value) -> Result<Value, ApiError> {
    body["ServiceNamespace"] = json!("dynamodb");
    body["ResourceId"] = json!("table/orders");
    body["ScalableDimension"] = json!("dynamodb:table:WriteCapacityUnits");
    let scaler = &nodes.nodes[0].auto_scaler;
    let call =
        Call::parse(operation.parse().unwrap(), body.to_string().as_bytes(), scaler.account());
    match call.unwrap().request {
        Request::Command(command) => Ok(scaler.execute(&command, soon()).await?.unwrap()),
        Request::Query(query) => {
            scaler.cluster.barrier(soon()).await?;
            let state = scaler.cluster.catalog.current();
            Ok(query
                .answer(&state.scalable_targets, &state.former_targets, scaler.account())
                .unwrap())
        }
    }
}

async fn register(nodes: &TestNodes) -> Result<Value, ApiError> {
    call(nodes, "RegisterScalableTarget", json!({"MinCapacity": 2, "MaxCapacity": 500})).await
}

async fn track(nodes: &TestNodes) {
    register(nodes).await.unwrap();
    let configuration = json!({
        "TargetValue": 50,
        "PredefinedMetricSpecification": {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"},
    });
    let policy =
        json!({"PolicyName": "half", "TargetTrackingScalingPolicyConfiguration": configuration});
    call(nodes, "PutScalingPolicy", policy).await.unwrap();
}

fn units(nodes: &TestNodes) -> u64 {
    let leader = nodes.leader_of(GroupId::META).unwrap();
    leader.cluster.catalog.table("orders").unwrap().row.billing.write_units
}

#[test]
fn the_writes_of_all_nodes_scale_out() {
    simulate(async {
        let nodes = start(FormatLevel::AUTO_SCALING, 2).await;
        track(&nodes).await;
        let table = nodes.table("orders").await;
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        for number in 0..100 {
            pace.tick().await;
            let put = write(&table, &format!("k{number}"), Some(&[]));
            nodes.nodes[0].items.write(&put, soon()).await.unwrap();
        }
        let consumes = |node: &&Arc<stator_database::Database>| {
            node.auto_scaler.reading().totals.values().any(|units| *units > 0.0)
        };
        assert!(nodes.nodes.iter().filter(consumes).count() > 1);
        // Ten writes a second are half of 20 units.
        assert!((18..=23).contains(&units(&nodes)), "{}", units(&nodes));
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn nothing_scales_in_while_a_node_is_silent() {
    simulate(async {
        let nodes = start(FormatLevel::AUTO_SCALING, 100).await;
        track(&nodes).await;
        let follower = nodes.nodes.iter().position(|node| !node.cluster.leads_meta()).unwrap();
        nodes.cut_off(follower, true);
        sleep(25 * PERIOD).await;
        assert_eq!(units(&nodes), 100);
        nodes.cut_off(follower, false);
        let is_lowered = || nodes.leader_of(GroupId::META).is_some() && units(&nodes) == 2;
        nodes.eventually("scaled in", is_lowered).await;
        nodes.stop().await;
    });
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_action_fires_once_in_each_period_while_leaders_crash() {
    simulate(async {
        let mut nodes = start(FormatLevel::AUTO_SCALING, 2).await;
        register(&nodes).await.unwrap();
        let action = json!({"ScheduledActionName": "up", "Schedule": "rate(1 minute)", "ScalableTargetAction": {"MinCapacity": 9}});
        call(&nodes, "PutScheduledAction", action).await.unwrap();
        let until = Instant::now() + Duration::from_secs(75);
        while Instant::now() < until {
            nodes.eventually("led", || nodes.leader_of(GroupId::META).is_some()).await;
            let leader = nodes.leader_of(GroupId::META).unwrap().cluster.node_id();
            let at = nodes.nodes.iter().position(|node| node.cluster.node_id() == leader).unwrap();
            nodes.crash(&[leader]).await;
            nodes.nodes[at] = nodes.restart(leader).await;
            sleep(Duration::from_secs(6)).await;
        }
        let listed = call(&nodes, "DescribeScalingActivities", json!({})).await.unwrap();
        let activities = listed["ScalingActivities"].as_array().unwrap();
        let causes: Vec<_> = activities.iter().map(|activity| &activity["Cause"]).collect();
        let fired = "scheduled action name up was triggered";
        assert_eq!(causes, [fired, "minimum capacity was set to 9", fired]);
        assert_eq!(nodes.table("orders").await.row.billing.write_units, 9);
        nodes.stop().await;
    });
}

#[test]
fn nothing_is_stored_below_level_3() {
    simulate(async {
        let nodes = start(FormatLevel::BACKUPS, 2).await;
        let refused = register(&nodes).await.unwrap_err();
        assert!(refused.message.unwrap().contains("raise-formats"));
        let listed = call(&nodes, "DescribeScalableTargets", json!({})).await.unwrap();
        assert_eq!(listed, json!({"ScalableTargets": []}));
        nodes.stop().await;
    });
}
