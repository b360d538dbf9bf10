//! Reconciling a `ScheduledBackup`.

use std::sync::Arc;

use jiff::Timestamp;
use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};

use super::{
    Context, ReconcileError,
    database::Database,
    live, readable,
    report::{report, report_failure},
};
use crate::{
    crd::{Backup, ScheduledBackup, StorageCluster, Table, table::DEFAULT_STORAGE_CLUSTER},
    metrics::ScheduleLabels,
    names::SCHEDULE_LABEL,
    plan::{
        hibernation,
        scheduled_backup::{ScheduleObservation, plan},
    },
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<ScheduledBackup>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    reconcile_scheduled_backup(&readable(&object)?, &context).await
}

/// Makes the `Backup` objects of a run that is due, removes those that nothing keeps, and reports.
///
/// # Errors
///
/// Those of the API server.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call makes the same objects, as long as the status does not say that the run was made.
pub async fn reconcile_scheduled_backup(
    seen: &ScheduledBackup,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(schedule) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    if schedule.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let result = converge(&schedule, context).await;
    if let Err(error) = &result {
        let status = schedule.status.clone().unwrap_or_default();
        report_failure(&schedule, status, error, context).await;
    }
    result
}

async fn converge(schedule: &ScheduledBackup, context: &Context) -> Result<Action, ReconcileError> {
    let kubernetes = &context.kubernetes;
    let namespace = schedule.metadata.namespace.clone().unwrap_or_default();
    let name = schedule.metadata.name.clone().unwrap_or_default();
    let selector = format!("{SCHEDULE_LABEL}={name}");
    let cluster = schedule.spec.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER);
    let cluster = super::guests::cluster(cluster, &namespace, context).await?;
    let plan = plan(&ScheduleObservation {
        object: schedule.clone(),
        tables: kubernetes.list::<Table>(&namespace, None).await?,
        backups: kubernetes.list::<Backup>(&namespace, Some(&selector)).await?,
        has_cluster: cluster.is_some(),
        hibernation: cluster.as_ref().and_then(hibernation::of_dependent),
        keys_in_doubt_until: keys_in_doubt_until(cluster.as_ref(), context).await?,
        now: context.now(),
    });
    for backup in &plan.create {
        kubernetes.create_if_missing(backup).await?;
    }
    for backup in &plan.discard {
        kubernetes.discard_backup(backup).await?;
    }
    for event in &plan.events {
        kubernetes.publish(&schedule.object_ref(&()), event).await;
    }
    if let Some(time) = plan.last_good {
        let labels = ScheduleLabels { namespace, schedule: name };
        context.metrics.last_good_backups.get_or_create(&labels).set(time.as_second());
    }
    report(schedule, plan.status, &plan.health, context).await?;
    let again = plan.again.map_or(context.resync, |again| again.min(context.resync));
    Ok(context.again(Some(again)))
}

/// Asks an encrypted cluster which backups may lack their key. Without an answer, all of them may.
async fn keys_in_doubt_until(
    cluster: Option<&StorageCluster>,
    context: &Context,
) -> Result<Option<Timestamp>, ReconcileError> {
    let Some(cluster) = cluster.filter(|cluster| cluster.spec.encryption.is_some()) else {
        return Ok(None);
    };
    let view = match Database::connect(cluster, context).await? {
        Some(database) => database.admin(context).await?.cluster().await.ok(),
        None => None,
    };
    Ok(view.map_or(Some(Timestamp::MAX), |view| view.keys_in_doubt_until))
}
