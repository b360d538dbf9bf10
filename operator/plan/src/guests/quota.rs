//! A guest's quotas of tables and capacity.
//!
//! They count the tables in the database, so a table whose object was deleted still counts. A change that raises nothing is always
//! allowed, so that a guest can come back under a quota that was lowered.

use crate::{
    Health,
    crd::{
        Reason, TableSpec,
        guest::Guest,
        table::{OnDemandThroughput, ProvisionedThroughput},
    },
    table_changes::ServiceTable,
};

/// Read and write capacity units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Units {
    read: i64,
    write: i64,
}

impl Units {
    /// The units of a table and its global indexes. What has no maximum counts as nothing; only an adopted table can be so.
    pub fn of(table: &ServiceTable) -> Self {
        let own =
            Self::live(table, &table.provisioned_throughput, table.on_demand_throughput.as_ref());
        own.plus(Self::of_indexes(table))
    }

    /// Returns the sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            read: self.read.saturating_add(other.read),
            write: self.write.saturating_add(other.write),
        }
    }

    fn of_indexes(table: &ServiceTable) -> Self {
        let indexes = table.global_secondary_indexes.iter();
        indexes
            .map(|it| {
                Self::live(table, &it.provisioned_throughput, it.on_demand_throughput.as_ref())
            })
            .fold(Self::default(), Self::plus)
    }

    fn live(
        table: &ServiceTable,
        provisioned: &ProvisionedThroughput,
        on_demand: Option<&OnDemandThroughput>,
    ) -> Self {
        Self::bounded(&table.billing_mode, Some(provisioned), on_demand).unwrap_or_default()
    }

    /// `None` without a bound for both reads and writes.
    fn bounded(
        billing_mode: &str,
        provisioned: Option<&ProvisionedThroughput>,
        on_demand: Option<&OnDemandThroughput>,
    ) -> Option<Self> {
        let (read, write) = match billing_mode {
            "PAY_PER_REQUEST" => {
                (on_demand?.max_read_request_units?, on_demand?.max_write_request_units?)
            }
            _ => (provisioned?.read_capacity_units, provisioned?.write_capacity_units),
        };
        (read > 0 && write > 0).then_some(Self { read, write })
    }
}

/// Refuses a new table beside the `count` that the guest has.
pub fn of_tables(guest: &Guest, count: usize) -> Option<Health> {
    let max = guest.max_tables?;
    let message = format!(
        "this namespace has {count} tables, and its quota is {max}; a table stays when its Table is deleted, unless the deletion policy is delete"
    );
    (usize::try_from(max).is_ok_and(|max| count >= max)).then(|| exceeded(false, message))
}

/// Refuses `spec` if it raises the capacity of its table, `live`, beyond what the guest's `others` leave of `max`.
pub fn of_capacity(
    max: i64,
    spec: &TableSpec,
    live: Option<&ServiceTable>,
    others: Units,
) -> Option<Health> {
    let available = live.is_some();
    let wanted = match demand(spec, live) {
        Ok(wanted) => wanted,
        Err(problem) => {
            let message = format!("{problem}, because this namespace has a quota of capacity");
            return Some(Health::Terminal { available, reason: Reason::NotAllowed, message });
        }
    };
    let own = live.map(Units::of).unwrap_or_default();
    let total = others.plus(wanted);
    let is_over = (wanted.read > own.read && total.read > max)
        || (wanted.write > own.write && total.write > max);
    let message = format!(
        "the tables of this namespace would have {} read and {} write units, and its quota is {max} of each",
        total.read, total.write
    );
    is_over.then(|| exceeded(available, message))
}

/// The units of the table once it matches `spec`, or what the manifest lacks to tell them.
fn demand(spec: &TableSpec, live: Option<&ServiceTable>) -> Result<Units, String> {
    const UNBOUNDED: &str = "needs provisionedThroughput, or both maxima of onDemandThroughput";
    if spec.auto_scaling.is_some() {
        return Err("spec.autoScaling: is not allowed".to_owned());
    }
    let mode = spec.billing_mode.as_deref().ok_or("spec.billingMode: is required")?;
    let own = Units::bounded(
        mode,
        spec.provisioned_throughput.as_ref(),
        spec.on_demand_throughput.as_ref(),
    )
    .ok_or_else(|| format!("spec: {UNBOUNDED}"))?;
    let Some(indexes) = &spec.global_secondary_indexes else {
        // A restore brings indexes along, and a change of the billing mode takes their bounds away.
        let restores = spec.stator.as_ref().is_some_and(|stator| stator.restore.is_some());
        if restores || live.is_some_and(|live| !live.global_secondary_indexes.is_empty()) {
            return Err("spec.globalSecondaryIndexes: is required, even if it is empty".to_owned());
        }
        return Ok(own);
    };
    indexes.iter().try_fold(own, |sum, index| {
        Units::bounded(
            mode,
            index.provisioned_throughput.as_ref(),
            index.on_demand_throughput.as_ref(),
        )
        .map(|units| sum.plus(units))
        .ok_or_else(|| format!("spec.globalSecondaryIndexes: {} {UNBOUNDED}", index.index_name))
    })
}

fn exceeded(available: bool, message: String) -> Health {
    Health::Recoverable { available, reason: Reason::QuotaExceeded, message }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::testing::{orders, orders_in_service};

    #[test]
    fn only_bounded_capacity_within_the_quota_is_allowed() {
        let bound = |units: i64| json!({"maxReadRequestUnits": units, "maxWriteRequestUnits": 1});
        let index = |bound: Value| json!([{"indexName": "i", "keySchema": [], "onDemandThroughput": bound}]);
        let live = ServiceTable {
            on_demand_throughput: from_value(bound(50)).unwrap(),
            ..orders_in_service()
        };
        let (over, invalid) = (Some(Reason::QuotaExceeded), Some(Reason::NotAllowed));
        for (fields, live, expected) in [
            (json!({"onDemandThroughput": bound(40)}), None, None),
            (json!({"onDemandThroughput": bound(41)}), None, over),
            (json!({"onDemandThroughput": bound(45)}), Some(&live), None),
            (json!({"onDemandThroughput": bound(51)}), Some(&live), over),
            (
                json!({"onDemandThroughput": bound(30), "globalSecondaryIndexes": index(bound(11))}),
                None,
                over,
            ),
            (
                json!({"onDemandThroughput": bound(i64::MAX), "globalSecondaryIndexes": index(bound(i64::MAX))}),
                None,
                over,
            ),
            (
                json!({"onDemandThroughput": bound(1), "globalSecondaryIndexes": index(Value::Null)}),
                None,
                invalid,
            ),
            (json!({"onDemandThroughput": bound(-1)}), Some(&live), invalid),
            (json!({"onDemandThroughput": bound(1), "autoScaling": {}}), None, invalid),
            (
                json!({"onDemandThroughput": bound(1), "stator": {"restore": {"backup": "b"}}}),
                None,
                invalid,
            ),
            (json!({}), None, invalid),
        ] {
            let mut spec = json!(orders());
            spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            let others = Units { read: 60, write: 0 };
            let found = of_capacity(100, &from_value(spec).unwrap(), live, others);
            assert_eq!(found.map(|health| health.reason()), expected, "{fields}");
        }
    }
}
