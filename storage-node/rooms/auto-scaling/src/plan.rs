//! Turns the decisions of `stator_scaling` into changes of the catalog. Pure.

use serde_json::{Value, json};
use stator_catalog::CatalogState;
use stator_catalog::rows::auto_scaling::{former_target_key, target_key};
use stator_catalog::rows::{ClusterRow, CountersRow, IndexStatusRow, Row as _, TableStatusRow};
use stator_core::change::Change;
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_scaling::{Account, Capacity, Command, Context, Meter, Outcome, Provisioning, Resource};
use stator_tables::plan::Planner;

pub(super) fn check_level(state: &CatalogState) -> Result<(), ApiError> {
    if state.cluster.is_none() {
        return Err(ApiError::unavailable("The cluster is being initialized"));
    }
    let level = state.formats.level;
    match level >= FormatLevel::AUTO_SCALING {
        true => Ok(()),
        false => Err(needs_level("auto scaling", FormatLevel::AUTO_SCALING, level)),
    }
}

/// Plans the command in `body`. The answer is a `Result` in JSON, because DynamoDB lacks the error codes of Application Auto
/// Scaling.
pub fn command(
    planner: Planner<'_>,
    body: &[u8],
    state: &CatalogState,
    cluster: &ClusterRow,
) -> Result<Change, ApiError> {
    check_level(state)?;
    let command: Command = serde_json::from_slice(body)
        .map_err(|_| ApiError::internal("a change of auto scaling cannot be read"))?;
    let outcome = command.execute(Context {
        targets: &state.scalable_targets,
        former: &state.former_targets,
        provisioning: &|resource| provisioning(state, resource),
        account: Account { region: &cluster.region, id: &cluster.account_id },
        units_max: planner.quotas.table_units.unsigned_abs(),
        now_millis: planner.now_millis,
    });
    let mut rows = Vec::new();
    let answer = outcome.map(|Outcome { changes, former, response }| {
        for (id, target) in changes {
            rows.push((target_key(id), target.map(|target| target.encode())));
        }
        for (id, target) in former {
            rows.push((former_target_key(id), target.map(|target| target.encode())));
        }
        response
    });
    Ok(Change::of_rows(rows, json!(answer).to_string().into_bytes()))
}

/// Plans one scaling step for `resource`. Capacity changes by the plan of UpdateTable, so its quotas and the replicas of a global
/// table apply.
pub(super) fn step(
    planner: Planner<'_>,
    resource: &Resource,
    meter: Option<&Meter>,
    state: &CatalogState,
    counters: &mut CountersRow,
) -> Change {
    let Some(cluster) = state.cluster.as_deref() else { return Change::default() };
    let mut rows = Vec::new();
    let mut update = |capacity: Capacity| -> Result<(), String> {
        let body = update_table(resource, capacity).to_string();
        let change = planner
            .update(body.as_bytes(), state, cluster, counters)
            .map_err(|error| error.to_string())?;
        rows.extend(change.writes.into_iter().map(|write| (write.key, write.value)));
        Ok(())
    };
    let (targets, capacity) = (&state.scalable_targets, provisioning(state, resource).capacity());
    let changed = stator_scaling::step(
        resource,
        targets,
        capacity,
        meter,
        planner.quotas.table_units.unsigned_abs(),
        planner.now_millis,
        &mut update,
    );
    rows.extend(changed.iter().map(|target| (target_key(target.id()), Some(target.encode()))));
    Change::of_rows(rows, Vec::new())
}

/// Returns the capacity of a table or index, or why it cannot be scaled now.
pub(super) fn provisioning(state: &CatalogState, resource: &Resource) -> Provisioning {
    let Some(row) = state.tables.get(resource.table.as_str()).map(|table| &table.row) else {
        return Provisioning::Missing;
    };
    let mut is_ready = row.status == TableStatusRow::Active;
    let mut capacity = Capacity { read: row.billing.read_units, write: row.billing.write_units };
    if let Some(name) = &resource.index {
        let Some(index) = row.global_secondary_indexes().find(|index| index.name == *name) else {
            return Provisioning::Missing;
        };
        is_ready &= !matches!(index.status, IndexStatusRow::Creating | IndexStatusRow::Deleting);
        capacity = Capacity { read: index.billing.read_units, write: index.billing.write_units };
    }
    match (row.billing.on_demand, is_ready) {
        (true, _) => Provisioning::OnDemand,
        (false, false) => Provisioning::Busy,
        (false, true) => Provisioning::Ready(capacity),
    }
}

fn update_table(resource: &Resource, capacity: Capacity) -> Value {
    let units = json!({"ReadCapacityUnits": capacity.read, "WriteCapacityUnits": capacity.write});
    match &resource.index {
        None => json!({"TableName": resource.table, "ProvisionedThroughput": units}),
        Some(index) => json!({
            "TableName": resource.table,
            "GlobalSecondaryIndexUpdates": [{"Update": {"IndexName": index, "ProvisionedThroughput": units}}],
        }),
    }
}
