//! Reconciling a `Trigger`.

use std::sync::Arc;

use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};

use super::{
    Context, ReconcileError, live, readable,
    report::{report, report_failure, report_typos},
    worker::{StateAccess, Workers},
};
use crate::{
    children::worker::trigger::{secrets, workload},
    crd::{StorageCluster, Table, Trigger, trigger::TriggerStatus},
    names::WorkerNames,
    observe::GetNamed as _,
    plan::{
        Health, blank,
        worker::{
            Observation,
            trigger::{ENTRY, plan, readable_table},
        },
    },
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<Trigger>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    Box::pin(reconcile_trigger(&readable(&object)?, &context)).await
}

/// Keeps the workers as the spec says, and copies their report into the status.
///
/// # Errors
///
/// Those of the API server. An error of the database becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_trigger(
    seen: &Trigger,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(trigger) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    report_typos(&trigger, &serde_json::json!(trigger.spec), context).await;
    let result = Box::pin(converge(&trigger, context)).await;
    if let Err(error) = &result {
        let mut status = plan(&trigger, &Health::Synced.into(), context.now()).status;
        status.conditions = trigger.status.clone().unwrap_or_default().conditions;
        report_failure(&trigger, status, error, context).await;
    }
    result
}

async fn converge(trigger: &Trigger, context: &Context) -> Result<Action, ReconcileError> {
    let workers = Workers { object: trigger, names: WorkerNames::of_trigger(trigger), context };
    // A Table that adopts a table has no spec at first.
    let tables = context.kubernetes.namespaced::<DeserializeGuard<Table>>(&workers.names.namespace);
    let table = tables.get_named(&trigger.spec.table).await?.and_then(|table| table.0.ok());
    let known = trigger.status.as_ref().and_then(|status| status.storage_cluster.clone());
    let cluster = table.as_ref().map(|table| table.spec.storage_cluster().to_owned()).or(known);
    let observed = if trigger.metadata.deletion_timestamp.is_some() {
        let state = match &cluster {
            Some(cluster) => workers.local_state(cluster).await?,
            None => StateAccess::Never(format!("Table {} is gone", trigger.spec.table)),
        };
        match Box::pin(workers.finalize(state)).await? {
            Some(health) => health.into(),
            None => return Ok(Action::await_change()),
        }
    } else {
        Box::pin(run(&workers, table.as_ref())).await?
    };
    let plan = plan(trigger, &observed, context.now());
    let status = TriggerStatus { storage_cluster: cluster, ..plan.status };
    report(trigger, status, &plan.health, context).await?;
    if let Some(event) = plan.event {
        context.kubernetes.publish(&trigger.object_ref(&()), &event).await;
    }
    Ok(workers.again(&plan.health))
}

async fn run(
    workers: &Workers<'_, Trigger>,
    table: Option<&Table>,
) -> Result<Observation, ReconcileError> {
    let trigger = workers.object;
    let admitted = workers.secrets(&secrets(trigger)).await?;
    match blank::check_trigger(trigger).and(admitted).and_then(|_| readable_table(trigger, table)) {
        Ok(Table { spec, .. }) => {
            let workload = |cluster: &StorageCluster| workload(trigger, &spec.table_name, cluster);
            Box::pin(workers.run(spec.storage_cluster(), workload, None, ENTRY)).await
        }
        Err(health) => workers.stop(health).await,
    }
}
