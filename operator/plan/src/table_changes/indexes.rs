//! Compares the secondary indexes of a table with its manifest.
//!
//! When the manifest has a list of global indexes, the operator manages all of them, matched by name. It deletes an index that is
//! not in the list; its entries can be built again from the table. UpdateTable creates or deletes one index at a time, so the
//! planner waits while any index is being created or deleted.

use std::collections::BTreeSet;

use crate::crd::table::{
    GlobalSecondaryIndex, KeySchemaElement, OnDemandThroughput, Projection, ProvisionedThroughput,
    TableSpec, WarmThroughput,
};

use super::{ServiceTable, TableChange, bounds, key_text, raised};

/// A secondary index as DescribeTable shows it. A local index has no status and no throughput.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceIndex {
    /// The name by which the index is matched with the manifest.
    pub index_name: String,
    /// The index's partition key, and its sort key if there is one.
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index holds.
    pub projection: Projection,
    /// The `IndexArn`.
    pub arn: String,
    /// Number of entries, approximately.
    pub item_count: i64,
    /// Size, approximately.
    pub size_bytes: i64,
    /// Such as `CREATING` or `ACTIVE`; empty for a local index.
    pub status: String,
    /// Whether it is being filled from the table.
    pub backfilling: Option<bool>,
    /// Zeros for an on-demand table.
    pub provisioned_throughput: ProvisionedThroughput,
    /// Bounds of an on-demand table's index.
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The throughput that is available at once.
    pub warm_throughput: WarmThroughput,
}

/// Why no change can make the indexes of this table match the manifest.
pub(super) fn mismatch(spec: &TableSpec, table: &ServiceTable) -> Option<String> {
    for wanted in spec.global_secondary_indexes.iter().flatten() {
        let name = &wanted.index_name;
        let Some(real) = table
            .global_secondary_indexes
            .iter()
            .find(|index| index.index_name == *name && index.status != "DELETING")
        else {
            continue;
        };
        if let Some(difference) = difference(&wanted.key_schema, wanted.projection.as_ref(), real) {
            return Some(format!(
                "spec.globalSecondaryIndexes: {name} exists with {difference}; an index cannot be changed: remove it from \
                 the list, which must stay even if it is empty, wait until it is deleted, and add it again"
            ));
        }
    }
    let wanted = spec.local_secondary_indexes.as_ref()?;
    for index in wanted {
        let real =
            table.local_secondary_indexes.iter().find(|real| real.index_name == index.index_name);
        let problem = match real {
            None => Some("is not in the table, and cannot be added to it".to_owned()),
            Some(real) => difference(&index.key_schema, index.projection.as_ref(), real)
                .map(|difference| format!("exists with {difference}")),
        };
        if let Some(problem) = problem {
            return Some(format!("spec.localSecondaryIndexes: {} {problem}", index.index_name));
        }
    }
    let names: BTreeSet<&str> = wanted.iter().map(|index| index.index_name.as_str()).collect();
    table.local_secondary_indexes.iter().find(|real| !names.contains(real.index_name.as_str())).map(
        |real| {
            format!(
                "spec.localSecondaryIndexes: the table also has {}, and it cannot be removed",
                real.index_name
            )
        },
    )
}

fn difference(
    key: &[KeySchemaElement],
    projection: Option<&Projection>,
    real: &ServiceIndex,
) -> Option<String> {
    if key != real.key_schema {
        return Some(format!("another key: {}", key_text(&real.key_schema)));
    }
    let parts = |projection: &Projection| {
        let kind = projection.projection_type.clone();
        let names: BTreeSet<String> =
            projection.non_key_attributes.iter().flatten().cloned().collect();
        (kind, names)
    };
    let wanted = projection.map(parts)?;
    (wanted != parts(&real.projection)).then(|| "another projection".to_owned())
}

/// The index that is being created, changed or deleted.
pub(super) fn busy(table: &ServiceTable) -> Option<String> {
    let index = table.global_secondary_indexes.iter().find(|index| index.status != "ACTIVE")?;
    Some(match index.backfilling {
        Some(true) => format!("index {} is {} (backfilling)", index.index_name, index.status),
        _ => format!("index {} is {}", index.index_name, index.status),
    })
}

/// The next change of the global indexes.
pub(super) fn next_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let wanted = spec.global_secondary_indexes.as_ref()?;
    let by_name = |name: &str| wanted.iter().find(|index| index.index_name == name);
    for real in &table.global_secondary_indexes {
        let Some(index) = by_name(&real.index_name) else {
            return Some(TableChange::DeleteIndex(real.index_name.clone()));
        };
        if let Some(change) = throughput_change(index, real, table) {
            return Some(change);
        }
        if let Some(warm_throughput) = raised(index.warm_throughput, real.warm_throughput) {
            return Some(TableChange::IndexWarmThroughput {
                index_name: index.index_name.clone(),
                warm_throughput,
            });
        }
    }
    wanted
        .iter()
        .find(|index| {
            let has = |real: &ServiceIndex| real.index_name == index.index_name;
            !table.global_secondary_indexes.iter().any(has)
        })
        .map(|index| TableChange::CreateIndex {
            index: Box::new(index.clone()),
            attribute_definitions: spec.attribute_definitions.clone(),
        })
}

fn throughput_change(
    wanted: &GlobalSecondaryIndex,
    real: &ServiceIndex,
    table: &ServiceTable,
) -> Option<TableChange> {
    let is_provisioned = table.billing_mode == "PROVISIONED";
    let provisioned = wanted
        .provisioned_throughput
        .as_ref()
        .filter(|units| is_provisioned && **units != real.provisioned_throughput);
    let on_demand = wanted.on_demand_throughput.as_ref().filter(|units| {
        !is_provisioned && bounds(Some(units)) != bounds(real.on_demand_throughput.as_ref())
    });
    (provisioned.is_some() || on_demand.is_some()).then(|| TableChange::IndexThroughput {
        index_name: wanted.index_name.clone(),
        provisioned_throughput: provisioned.cloned(),
        on_demand_throughput: on_demand.cloned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::table::AttributeDefinition;
    use crate::table_changes::{mismatch, next_change};
    use crate::testing::{orders, orders_in_service};

    fn key(name: &str) -> Vec<KeySchemaElement> {
        vec![KeySchemaElement { attribute_name: name.to_owned(), key_type: "HASH".to_owned() }]
    }

    fn projection() -> Projection {
        Projection {
            projection_type: Some("INCLUDE".to_owned()),
            non_key_attributes: Some(vec!["b".to_owned(), "a".to_owned()]),
        }
    }

    fn wanted(name: &str) -> GlobalSecondaryIndex {
        GlobalSecondaryIndex {
            index_name: name.to_owned(),
            key_schema: key("status"),
            projection: Some(projection()),
            ..GlobalSecondaryIndex::default()
        }
    }

    fn real(name: &str) -> ServiceIndex {
        ServiceIndex {
            index_name: name.to_owned(),
            key_schema: key("status"),
            projection: Projection {
                non_key_attributes: Some(vec!["a".to_owned(), "b".to_owned()]),
                ..projection()
            },
            status: "ACTIVE".to_owned(),
            ..ServiceIndex::default()
        }
    }

    fn spec(indexes: Option<Vec<GlobalSecondaryIndex>>) -> TableSpec {
        let mut spec = orders();
        spec.attribute_definitions.push(AttributeDefinition {
            attribute_name: "status".to_owned(),
            attribute_type: "S".to_owned(),
        });
        spec.global_secondary_indexes = indexes;
        spec
    }

    fn table(indexes: Vec<ServiceIndex>) -> ServiceTable {
        ServiceTable { global_secondary_indexes: indexes, ..orders_in_service() }
    }

    #[test]
    fn an_index_of_the_manifest_is_made_and_one_that_left_it_is_deleted_one_at_a_time() {
        let spec = spec(Some(vec![wanted("one"), wanted("two")]));
        let made = |change: Option<TableChange>| match change {
            Some(TableChange::CreateIndex { index, .. }) => index.index_name,
            other => panic!("{other:?}"),
        };
        assert_eq!(made(next_change(&spec, &table(vec![]))), "one");
        assert_eq!(made(next_change(&spec, &table(vec![real("one")]))), "two");
        assert_eq!(
            next_change(&spec, &table(vec![real("old"), real("one")])),
            Some(TableChange::DeleteIndex("old".to_owned()))
        );
        assert_eq!(next_change(&spec, &table(vec![real("one"), real("two")])), None);
    }

    #[test]
    fn a_manifest_without_the_list_leaves_the_indexes_alone() {
        assert_eq!(next_change(&spec(None), &table(vec![real("old")])), None);
        let none_wanted = spec(Some(Vec::new()));
        assert_eq!(
            next_change(&none_wanted, &table(vec![real("old")])),
            Some(TableChange::DeleteIndex("old".to_owned()))
        );
    }

    #[test]
    fn an_index_with_another_key_or_projection_is_a_mismatch() {
        let spec = spec(Some(vec![wanted("one")]));
        assert_eq!(mismatch(&spec, &table(vec![real("one")])), None);
        let mut other = real("one");
        other.key_schema = key("customerId");
        let text = mismatch(&spec, &table(vec![other.clone()])).unwrap();
        assert!(text.starts_with("spec.globalSecondaryIndexes: one exists with another key"));
        other.status = "DELETING".to_owned();
        assert_eq!(mismatch(&spec, &table(vec![other])), None);
        let mut other = real("one");
        other.projection = Projection::default();
        assert!(mismatch(&spec, &table(vec![other])).is_some());
    }

    #[test]
    fn the_throughput_of_an_index_follows_the_manifest() {
        let units = |n| ProvisionedThroughput { read_capacity_units: n, write_capacity_units: n };
        let mut index = wanted("one");
        index.provisioned_throughput = Some(units(5));
        let spec = spec(Some(vec![index]));
        let mut have = real("one");
        have.provisioned_throughput = units(1);
        let mut table = table(vec![have]);
        assert_eq!(next_change(&spec, &table), None, "on demand");
        table.billing_mode = "PROVISIONED".to_owned();
        let mut spec = spec;
        spec.billing_mode = Some("PROVISIONED".to_owned());
        assert_eq!(
            next_change(&spec, &table),
            Some(TableChange::IndexThroughput {
                index_name: "one".to_owned(),
                provisioned_throughput: Some(units(5)),
                on_demand_throughput: None,
            })
        );
    }

    #[test]
    fn an_index_on_its_way_is_waited_for() {
        let mut index = real("one");
        assert_eq!(busy(&table(vec![index.clone()])), None);
        index.status = "CREATING".to_owned();
        index.backfilling = Some(true);
        assert_eq!(
            busy(&table(vec![index])).as_deref(),
            Some("index one is CREATING (backfilling)")
        );
    }
}
