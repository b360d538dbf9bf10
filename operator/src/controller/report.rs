//! Reporting: writes how an object stands into its status, counts it, and tells of a change by an Event.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Resource, ResourceExt as _,
    core::object::{HasSpec, HasStatus},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{Context, ReconcileError};
use crate::{
    crd::{
        Backup, DaxCluster, GlobalTable, Migration, ScheduledBackup, StorageCluster, Table,
        Trigger,
        access::{AccessKey, AccessStatus, Policy, Role},
        backup::BackupStatus,
        condition::{self, Condition},
        dax_cluster::DaxClusterStatus,
        global_table::GlobalTableStatus,
        migration::MigrationStatus,
        rest_gateway::{RestGateway, RestGatewayStatus},
        scheduled_backup::ScheduledBackupStatus,
        storage_cluster::StorageClusterStatus,
        table::TableStatus,
        trigger::TriggerStatus,
    },
    names::{NEWER_FIELDS_ANNOTATION, StorageNames},
    plan::{
        EventDraft, Health, pause_event, paused,
        pruning::{self, Finding},
        typos,
    },
};

/// A kind whose status this operator writes.
pub(super) trait Reported:
    HasStatus<Status: CommonStatus>
    + Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + HasSpec<Spec: Serialize>
{
    /// Its name in metrics and log lines.
    const KIND: &'static str;
    /// Whether ACK has this kind as well. Only then do its objects have ACK's conditions.
    const IS_IN_ACK: bool;

    /// The storage cluster in whose queue the object waits. `None`: it waits in that of its namespace.
    fn storage_cluster(&self) -> Option<&str> {
        None
    }
}

/// What the status of every kind has.
pub(super) trait CommonStatus: Clone + Default + PartialEq + Serialize {
    fn conditions(&self) -> &[Condition];
    fn conditions_mut(&mut self) -> &mut Vec<Condition>;
    fn generation_mut(&mut self) -> &mut Option<i64>;
}

macro_rules! reported {
    ($($kind:ident, $status:ty, $is_in_ack:literal $(, $method:item)?;)*) => {$(
        impl Reported for $kind {
            const KIND: &'static str = stringify!($kind);
            const IS_IN_ACK: bool = $is_in_ack;
            $($method)?
        }

        impl CommonStatus for $status {
            fn conditions(&self) -> &[Condition] {
                &self.conditions
            }

            fn conditions_mut(&mut self) -> &mut Vec<Condition> {
                &mut self.conditions
            }

            fn generation_mut(&mut self) -> &mut Option<i64> {
                &mut self.observed_generation
            }
        }
    )*};
}

reported! {
    Table, TableStatus, true, fn storage_cluster(&self) -> Option<&str> { Some(self.spec.storage_cluster()) };
    GlobalTable, GlobalTableStatus, true;
    Backup, BackupStatus, true;
    ScheduledBackup, ScheduledBackupStatus, false;
    StorageCluster, StorageClusterStatus, false;
    DaxCluster, DaxClusterStatus, false;
    Role, AccessStatus, true;
    Trigger, TriggerStatus, false;
    Migration, MigrationStatus, false;
    RestGateway, RestGatewayStatus, false;
}

impl Reported for Policy {
    const KIND: &'static str = "Policy";
    const IS_IN_ACK: bool = true;
}

impl Reported for AccessKey {
    const KIND: &'static str = "AccessKey";
    const IS_IN_ACK: bool = false;
}

/// Reports `health`, and counts the object as degraded while something is wrong with it. `status` comes without conditions.
pub(super) async fn report<K: Reported>(
    object: &K,
    status: K::Status,
    health: &Health,
    context: &Context,
) -> Result<(), ReconcileError> {
    let (status, events) = prepare(object, status, health, context);
    write(object, &status, &events, context).await?;
    if let Finding::Outdated(record) = check_pruning(object) {
        let annotation = (NEWER_FIELDS_ANNOTATION, record.as_deref());
        context.kubernetes.annotate(object, annotation).await?;
    }
    Ok(())
}

fn check_pruning<K: Reported>(object: &K) -> Finding {
    pruning::check(K::KIND, object.meta(), &json!(object.spec()))
}

/// Counts the object as [`report`] does, and returns whether that would write nothing.
pub(super) fn is_reported<K: Reported>(
    object: &K,
    status: K::Status,
    health: &Health,
    context: &Context,
) -> bool {
    let (status, events) = prepare(object, status, health, context);
    let is_recorded = !matches!(check_pruning(object), Finding::Outdated(_));
    is_recorded && events.is_empty() && object.status() == Some(&status)
}

/// Returns the whole status, and the Events about its changes.
fn prepare<K: Reported>(
    object: &K,
    mut status: K::Status,
    health: &Health,
    context: &Context,
) -> (K::Status, Vec<EventDraft>) {
    let before = known_conditions(object);
    let health = &context.with_grace(K::KIND, object.meta(), health, before);
    context.note_health(K::KIND, object.meta(), health);
    let mut conditions = health.conditions();
    if !K::IS_IN_ACK {
        conditions.retain(|condition| !condition.condition_type.starts_with("ACK."));
    }
    *status.generation_mut() = object.meta().generation;
    let backups = condition::find(status.conditions(), condition::BACKUPS_DEGRADED).cloned();
    let is_new = condition::find(before, condition::BACKUPS_DEGRADED).is_none();
    let of_backups =
        backups.as_ref().filter(|_| is_new).and_then(|backups| backups.message.as_deref());
    let of_backups =
        of_backups.map(|message| EventDraft::warning(condition::BACKUPS_DEGRADED, message));
    let mut events = Vec::from_iter(health.transition(before).or(of_backups));
    let loss = condition::find(status.conditions(), condition::DATA_LOST).cloned();
    if K::KIND == Table::KIND {
        context.note_loss(object.meta(), loss.is_some());
    }
    if K::KIND == StorageCluster::KIND {
        let names = StorageNames::new(&object.name_any(), &object.namespace().unwrap_or_default());
        context.note_cluster_loss(names, loss.is_some());
    }
    let known_loss =
        condition::find(before, condition::DATA_LOST).and_then(|it| it.message.as_ref());
    let new_loss =
        loss.as_ref().and_then(|it| it.message.as_ref()).filter(|it| Some(*it) != known_loss);
    events.extend(new_loss.map(|message| EventDraft::warning(condition::DATA_LOST, message)));
    conditions.extend(loss);
    conditions.extend(backups);
    if let Finding::Pruned(pruned) = check_pruning(object) {
        let is_new = condition::find(before, condition::FIELDS_PRUNED).is_none();
        let message = pruned.message.as_ref().filter(|_| is_new);
        events
            .extend(message.map(|message| EventDraft::warning(condition::FIELDS_PRUNED, message)));
        conditions.push(*pruned);
    }
    for kind in [condition::ENCRYPTED, condition::RECORDS_EXPIRED, condition::SPREAD_RELAXED] {
        conditions.extend(condition::find(status.conditions(), kind).cloned());
    }
    let generation = object.meta().generation;
    *status.conditions_mut() = condition::merge(before, conditions, generation, context.now());
    (status, events)
}

/// Warns of typos in the `spec` of an object with pods, once for each generation.
pub(super) async fn report_typos<K: Reported>(object: &K, spec: &Value, context: &Context) {
    let seen = object.status().cloned().and_then(|mut status| *status.generation_mut());
    if seen != object.meta().generation
        && let Some(event) = typos::warning(spec)
    {
        context.kubernetes.publish(&object.object_ref(&()), &event).await;
    }
}

/// Reports why a reconcile failed. `status` is the last one: whatever runs goes on running.
pub(super) async fn report_failure<K: Reported>(
    object: &K,
    status: K::Status,
    error: &ReconcileError,
    context: &Context,
) {
    let available = condition::find(status.conditions(), condition::AVAILABLE);
    let Some(health) = error.health(available.is_some_and(Condition::is_true)) else {
        return;
    };
    if let Err(error) = report(object, status, &health, context).await {
        tracing::warn!(%error, "cannot write the status");
    }
}

/// Reports that the object is paused. The rest of its status stays, and goes on naming the generation that it was written for.
pub(super) async fn report_pause<K: Reported>(
    object: &K,
    context: &Context,
) -> Result<(), ReconcileError> {
    let before = known_conditions(object);
    let mut status = object.status().cloned().unwrap_or_default();
    let generation = *status.generation_mut();
    *status.conditions_mut() = condition::merge(before, paused(before), generation, context.now());
    write(object, &status, pause_event(before).as_slice(), context).await
}

/// Writes a status before a step whose answer may get lost, so that the next operator knows of the step. The conditions stay. Returns
/// the object with this status.
pub(super) async fn note<K: Reported>(
    object: &K,
    mut status: K::Status,
    context: &Context,
) -> Result<K, ReconcileError> {
    *status.conditions_mut() = known_conditions(object).to_vec();
    context.kubernetes.report(object, object.status(), &status).await?;
    let mut noted = object.clone();
    *noted.status_mut() = Some(status);
    Ok(noted)
}

pub(super) fn known_conditions<K: Reported>(object: &K) -> &[Condition] {
    object.status().map(CommonStatus::conditions).unwrap_or_default()
}

/// Writes the status if it differs from the live one, and publishes the Events.
async fn write<K: Reported>(
    object: &K,
    status: &K::Status,
    events: &[EventDraft],
    context: &Context,
) -> Result<(), ReconcileError> {
    context.kubernetes.report(object, object.status(), status).await?;
    for event in events {
        context.kubernetes.publish(&object.object_ref(&()), event).await;
    }
    Ok(())
}
