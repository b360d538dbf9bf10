use serde_json::{Value, from_value, json};

use super::*;
use crate::{
    json::extend,
    table::{ServiceState, TablePlan, TableStep, plan, tests::converged},
    table_changes::{ServiceIndex, TableChange},
    testing::orders_in_service,
};

const READS: Dimension = Dimension { index: None, capacity: Capacity::Read };

fn units(reads: i64, writes: i64) -> ProvisionedThroughput {
    ProvisionedThroughput { read_capacity_units: reads, write_capacity_units: writes }
}

fn scaled_reads() -> Value {
    json!({"autoScaling": {"reads": {"minimum": 5, "maximum": 100, "targetPercent": 70}}})
}

fn target(bounds: (i32, i32), own_percent: Option<i32>) -> ScalableTarget {
    ScalableTarget {
        dimension: READS,
        bounds,
        own_percent,
        has_other_policies: false,
        has_scheduled_actions: false,
    }
}

/// The manifest asks for 5 units of each kind, and the table has `reads` read units.
fn planned(fields: Value, reads: i64, targets: &[ScalableTarget]) -> TablePlan {
    let mut observed = converged();
    let mut spec = json!(observed.table.spec);
    extend(&mut spec, json!({"billingMode": "PROVISIONED", "provisionedThroughput": units(5, 5)}));
    extend(&mut spec, fields);
    observed.table.spec = from_value(spec).unwrap();
    observed.service = ServiceState::Present(Box::new(ServiceTable {
        billing_mode: "PROVISIONED".to_owned(),
        provisioned_throughput: units(reads, 5),
        scalable_targets: targets.to_vec(),
        ..orders_in_service()
    }));
    plan(&observed)
}

fn change(fields: Value, reads: i64, targets: &[ScalableTarget]) -> Option<TableChange> {
    match planned(fields, reads, targets).step {
        TableStep::Update { change, .. } => Some(change),
        _ => None,
    }
}

fn call(call: ScalingCall) -> Option<TableChange> {
    Some(TableChange::Scaling((READS, call)))
}

#[test]
fn a_target_is_registered_gets_its_policy_and_follows_the_manifest() {
    let register = call(ScalingCall::Register { minimum: 5, maximum: 100 });
    let put = call(ScalingCall::PutPolicy { percent: 70 });
    assert_eq!(change(scaled_reads(), 5, &[]), register);
    assert_eq!(change(scaled_reads(), 5, &[target((5, 100), None)]), put);
    assert_eq!(change(scaled_reads(), 5, &[target((5, 50), Some(70))]), register);
    assert_eq!(change(scaled_reads(), 5, &[target((5, 100), Some(50))]), put);
    let settled = planned(scaled_reads(), 80, &[target((5, 100), Some(70))]);
    assert_eq!((settled.step, settled.health.words().0), (TableStep::Report, "Synced"));
}

#[test]
fn only_the_operators_target_goes_with_the_field() {
    let own = target((5, 100), Some(70));
    let shared = ScalableTarget { has_scheduled_actions: true, ..own.clone() };
    assert_eq!(change(json!({}), 80, &[own]), call(ScalingCall::Deregister));
    assert_eq!(change(json!({}), 80, &[shared]), call(ScalingCall::DeletePolicy));
    assert_eq!(change(json!({}), 80, &[target((5, 100), None)]), None);
    assert_eq!(change(json!({}), 80, &[]), Some(TableChange::ProvisionedThroughput(units(5, 5))));
}

#[test]
fn numbers_and_bounds_that_others_move_stay() {
    let foreign = [ScalableTarget { has_other_policies: true, ..target((5, 100), None) }];
    assert_eq!(
        change(json!({"provisionedThroughput": units(5, 9)}), 80, &foreign),
        Some(TableChange::ProvisionedThroughput(units(80, 9)))
    );
    for targets in [foreign, [target((1, 9), None)]] {
        let plan = planned(scaled_reads(), 80, &targets);
        assert_eq!((plan.step, plan.health.words().0), (TableStep::Report, "ScalingConflict"));
    }
    let scheduled = ScalableTarget { has_scheduled_actions: true, ..target((50, 90), Some(70)) };
    assert_eq!(change(scaled_reads(), 80, &[scheduled]), None);
}

#[test]
fn an_index_is_scaled_by_itself() {
    let range = json!({"minimum": 1, "maximum": 9, "targetPercent": 50});
    let mut spec: TableSpec = from_value(json!({
        "tableName": "orders", "attributeDefinitions": [], "keySchema": [], "provisionedThroughput": units(1, 1),
        "globalSecondaryIndexes": [{"indexName": "byDay", "keySchema": [], "provisionedThroughput": units(1, 1)}],
        "autoScaling": {"globalSecondaryIndexes": [{"indexName": "byDay", "writes": range}]},
    }))
    .unwrap();
    let dimension = Dimension { index: Some("byDay".to_owned()), capacity: Capacity::Write };
    let table = ServiceTable {
        billing_mode: "PROVISIONED".to_owned(),
        provisioned_throughput: units(3, 3),
        global_secondary_indexes: vec![ServiceIndex {
            index_name: "byDay".to_owned(),
            provisioned_throughput: units(7, 7),
            ..ServiceIndex::default()
        }],
        scalable_targets: vec![ScalableTarget {
            dimension: dimension.clone(),
            ..target((1, 9), None)
        }],
        ..ServiceTable::default()
    };
    let put = (dimension, ScalingCall::PutPolicy { percent: 50 });
    assert_eq!(next_registration(&spec, &table), Some(put));
    preserve(&mut spec, &table);
    assert_eq!(spec.provisioned_throughput, Some(units(1, 1)));
    let index = spec.global_secondary_indexes.as_mut().unwrap().remove(0);
    assert_eq!(index.provisioned_throughput, Some(units(1, 7)));
    assert_eq!(violations(&spec), ["spec.autoScaling: byDay is not in globalSecondaryIndexes"]);
}

#[test]
fn an_on_demand_table_cannot_scale() {
    let mut fields = scaled_reads();
    extend(&mut fields, json!({"billingMode": "PAY_PER_REQUEST", "provisionedThroughput": null}));
    assert_eq!(planned(fields, 5, &[]).health.words().0, "InvalidSpec");
}
