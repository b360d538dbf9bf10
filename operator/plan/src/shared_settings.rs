//! Keeps the operators of two Regions from undoing each other's settings.
//!
//! A setting that came from another Region stays until somebody edits it in the local manifest.

use std::collections::BTreeMap;

use serde_json::json;
use stator_admin_api::GlobalTableStatus;

use super::table_changes::{ServiceTable, next_change};
use crate::{
    crd::table::{
        GlobalSecondaryIndex, OnDemandThroughput, ProvisionedThroughput, StreamSpecification,
        TableSpec,
    },
    diff,
};

const BILLING: &str = "billing";
const TTL: &str = "ttl";
const INDEX_PREFIX: &str = "index/";

/// By the keys of [`GlobalTableStatus::settings_from`].
pub type Hashes = BTreeMap<String, String>;

/// Read capacity is not shared, so it does not count.
pub fn hashes(spec: &TableSpec) -> Hashes {
    let writes = |units: Option<&ProvisionedThroughput>, limits: Option<&OnDemandThroughput>| {
        (units.map(|units| units.write_capacity_units), write_limit(limits))
    };
    let billing = writes(spec.provisioned_throughput.as_ref(), spec.on_demand_throughput.as_ref());
    let of_table = [
        (BILLING.to_owned(), json!([spec.billing_mode, billing])),
        (TTL.to_owned(), json!(spec.time_to_live)),
    ];
    let of_indexes = spec.global_secondary_indexes.iter().flatten().map(|index| {
        let capacity =
            writes(index.provisioned_throughput.as_ref(), index.on_demand_throughput.as_ref());
        (format!("{INDEX_PREFIX}{}", index.index_name), json!(capacity))
    });
    let of_vectors = spec
        .vector_indexes
        .iter()
        .flatten()
        .map(|index| (format!("{INDEX_PREFIX}{}", index.index_name), json!(index)));
    of_indexes
        .chain(of_table)
        .chain(of_vectors)
        .map(|(key, value)| (key, diff::hash(&value)))
        .collect()
}

/// Changes `spec` to match the settings that must stay, and describes each difference. `applied` are the hashes of the manifest that the
/// operator last applied completely, and `current` those of the present one.
pub fn preserve(
    spec: &mut TableSpec,
    current: &Hashes,
    applied: Option<&Hashes>,
    table: &ServiceTable,
    global: &GlobalTableStatus,
) -> Vec<String> {
    let mut differences = Vec::new();
    for (key, region) in &global.settings_from {
        if applied.is_some_and(|applied| applied.get(key) != current.get(key)) {
            continue;
        }
        let before = spec.clone();
        let setting = if let Some(name) = key.strip_prefix(INDEX_PREFIX) {
            preserve_index(spec, name, table);
            format!("index {name}")
        } else if key == BILLING {
            spec.billing_mode.take_if(|mode| *mode != table.billing_mode);
            preserve_units(spec.provisioned_throughput.as_mut(), &table.provisioned_throughput);
            preserve_limit(spec.on_demand_throughput.as_mut(), table.on_demand_throughput.as_ref());
            "the billing mode or write capacity".to_owned()
        } else if key == TTL {
            let alone =
                TableSpec { time_to_live: spec.time_to_live.clone(), ..TableSpec::default() };
            spec.time_to_live.take_if(|_| next_change(&alone, table).is_some());
            "timeToLive".to_owned()
        } else {
            continue;
        };
        if *spec != before {
            differences.push(format!(
                "{setting} was last changed in {region}, and differs from this manifest"
            ));
        }
    }
    // The stream's policy is not shared, so it stays in the spec.
    let stream_specification =
        spec.stream_specification.as_mut().map(|stream| StreamSpecification {
            stream_enabled: stream.stream_enabled.take(),
            stream_view_type: stream.stream_view_type.take(),
            resource_policy: None,
        });
    spec.stream_specification.take_if(|stream| stream.resource_policy.is_none());
    let alone = TableSpec { stream_specification, ..TableSpec::default() };
    if next_change(&alone, table).is_some() {
        differences.push(
            "spec.streamSpecification: a table with replicas keeps its NEW_AND_OLD_IMAGES stream"
                .to_owned(),
        );
    }
    differences
}

fn preserve_index(spec: &mut TableSpec, name: &str, table: &ServiceTable) {
    if let Some(indexes) = &mut spec.vector_indexes {
        match table.vector_indexes.iter().find(|real| real.index.index_name == name) {
            None => indexes.retain(|index| index.index_name != name),
            Some(real) if indexes.iter().all(|index| index.index_name != name) => {
                indexes.push(real.index.clone())
            }
            Some(_) => {}
        }
    }
    let Some(indexes) = &mut spec.global_secondary_indexes else { return };
    let Some(real) = table.global_secondary_indexes.iter().find(|real| real.index_name == name)
    else {
        indexes.retain(|index| index.index_name != name);
        return;
    };
    if let Some(index) = indexes.iter_mut().find(|index| index.index_name == name) {
        preserve_units(index.provisioned_throughput.as_mut(), &real.provisioned_throughput);
        preserve_limit(index.on_demand_throughput.as_mut(), real.on_demand_throughput.as_ref());
    } else {
        indexes.push(GlobalSecondaryIndex {
            index_name: name.to_owned(),
            ..GlobalSecondaryIndex::default()
        });
    }
}

fn preserve_units(wanted: Option<&mut ProvisionedThroughput>, real: &ProvisionedThroughput) {
    // An on-demand table has zeros.
    if let Some(wanted) = wanted.filter(|_| real.write_capacity_units > 0) {
        wanted.write_capacity_units = real.write_capacity_units;
    }
}

fn preserve_limit(wanted: Option<&mut OnDemandThroughput>, real: Option<&OnDemandThroughput>) {
    if write_limit(wanted.as_deref()) != write_limit(real)
        && let Some(wanted) = wanted
    {
        wanted.max_write_request_units = Some(write_limit(real).unwrap_or(-1));
    }
}

fn write_limit(limits: Option<&OnDemandThroughput>) -> Option<i64> {
    limits?.max_write_request_units.filter(|units| *units >= 0)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::{
        table::{ServiceState, TableObservation, TableStep, plan, status, tests::converged},
        table_changes::{ServiceIndex, ServiceTimeToLive, TableChange},
        testing::orders_in_service,
    };

    fn edit(observed: &mut TableObservation, fields: Value) {
        let mut spec = json!(observed.table.spec);
        crate::json::extend(&mut spec, fields);
        observed.table.spec = serde_json::from_value(spec).unwrap();
    }

    fn capacity(reads: i64, writes: i64) -> Value {
        json!({"billingMode": "PROVISIONED", "provisionedThroughput": {"readCapacityUnits": reads, "writeCapacityUnits": writes}})
    }

    /// A table whose shared settings all came from Paris, and a manifest that manages only `fields`.
    fn replica(fields: Value) -> TableObservation {
        let index = ServiceIndex {
            index_name: "added".to_owned(),
            status: "ACTIVE".to_owned(),
            ..ServiceIndex::default()
        };
        let mut observed = converged();
        observed.service = ServiceState::Present(Box::new(ServiceTable {
            billing_mode: "PROVISIONED".to_owned(),
            provisioned_throughput: ProvisionedThroughput {
                read_capacity_units: 1,
                write_capacity_units: 9,
            },
            global_secondary_indexes: vec![index],
            time_to_live: Some(ServiceTimeToLive::default()),
            stream_view_type: Some("NEW_AND_OLD_IMAGES".to_owned()),
            ..orders_in_service()
        }));
        let from = ["billing", "ttl", "index/added", "index/deleted"]
            .map(|key| (key.to_owned(), "paris".to_owned()));
        observed.global =
            Some(GlobalTableStatus { settings_from: from.into(), ..GlobalTableStatus::default() });
        observed.table.spec.billing_mode = None;
        edit(&mut observed, fields);
        observed
    }

    /// Plans, and stores the status.
    fn reconcile(observed: &mut TableObservation) -> Option<TableChange> {
        let plan = plan(observed);
        observed.table.status = Some(status(&observed.table, &plan, jiff::Timestamp::UNIX_EPOCH));
        match plan.step {
            TableStep::Update { change, .. } => Some(change),
            _ => None,
        }
    }

    #[test]
    fn settings_of_another_region_and_the_stream_are_reported_and_stay() {
        let key = json!([{"attributeName": "orderId", "keyType": "HASH"}]);
        let deleted = json!({"indexName": "deleted", "keySchema": key, "projection": {"projectionType": "ALL"}});
        for (fields, named) in [
            (json!({"billingMode": "PAY_PER_REQUEST"}), "billing mode"),
            (capacity(1, 2), "write capacity was last changed in paris"),
            (json!({"timeToLive": {"enabled": true, "attributeName": "ends"}}), "timeToLive"),
            (json!({"globalSecondaryIndexes": []}), "index added"),
            (
                json!({"billingMode": "PAY_PER_REQUEST", "globalSecondaryIndexes": [deleted]}),
                "index deleted",
            ),
            (json!({"streamSpecification": {"streamEnabled": false}}), "streamSpecification"),
        ] {
            let mut observed = replica(fields);
            assert_eq!(reconcile(&mut observed), None, "{named}");
            let health = plan(&observed).health;
            assert!(
                matches!(health.words(), ("ManifestsDiffer", message) if message.contains(named)),
                "{named}: {health:?}"
            );
            observed.global = None;
            assert!(reconcile(&mut observed).is_some(), "{named}");
        }
        assert_eq!(plan(&replica(capacity(1, 9))).health.words().0, "Synced");
    }

    #[test]
    fn only_an_edit_of_the_setting_itself_overrides_another_region() {
        let units = |read_capacity_units, write_capacity_units| {
            Some(TableChange::ProvisionedThroughput(ProvisionedThroughput {
                read_capacity_units,
                write_capacity_units,
            }))
        };
        let mut observed = replica(capacity(1, 2));
        reconcile(&mut observed);
        edit(&mut observed, capacity(5, 2));
        assert_eq!(reconcile(&mut observed), units(5, 9));
        edit(&mut observed, capacity(5, 3));
        assert_eq!(reconcile(&mut observed), units(5, 3));
        assert_eq!(reconcile(&mut observed), units(5, 3), "the first call may have failed");
    }
}
