//! Hands the state of grants to the controllers of Tables, Triggers and Migrations, which alone write their status.

use std::collections::{BTreeMap, BTreeSet};

use kube::{ResourceExt as _, api::ObjectMeta};

use crate::{
    controller::{Context, report::Reported as _},
    crd::{
        Reason, Table,
        access::{AccessKey, Policy, Role},
        condition::{READY, find},
        table::TableStatus,
    },
    names::StorageNames,
    plan::{
        Health,
        access::wanted::Objects,
        table::{LATER, SOON, TablePlan},
    },
};

/// What the last reconcile of a namespace has found.
#[derive(Default)]
pub(in crate::controller) struct Reports {
    /// Of Tables and of workers, by the uid and generation of their objects.
    health: BTreeMap<(Option<String>, Option<i64>), Health>,
    /// Kinds and names of the other objects, to remove deleted ones from the metrics.
    others: BTreeSet<(&'static str, String)>,
}

impl Reports {
    /// Without `is_known`, IAM could not be read. That does not concern a Table that never had grants.
    pub(super) fn add(
        &mut self,
        objects: &Objects,
        is_known: bool,
        health: &dyn Fn(&ObjectMeta) -> Health,
    ) {
        let tables = objects.tables.iter().filter(|table| is_known || table.uses_grants());
        let tables = tables.map(|table| &table.metadata);
        for object in tables.chain(objects.workers.iter().map(|worker| &worker.object)) {
            self.health.insert((object.uid.clone(), object.generation), health(object));
        }
        self.others.extend(objects.roles.iter().map(|role| (Role::KIND, role.name_any())));
        self.others.extend(objects.policies.iter().map(|policy| (Policy::KIND, policy.name_any())));
        self.others.extend(objects.keys.iter().map(|key| (AccessKey::KIND, key.name_any())));
    }
}

pub(super) fn publish(namespace: &str, reports: Reports, context: &Context) {
    let mut all = context.access.lock();
    for (kind, name) in all.remove(namespace).unwrap_or_default().others.difference(&reports.others)
    {
        context.forget(kind, namespace, name);
    }
    if !reports.health.is_empty() || !reports.others.is_empty() {
        all.insert(namespace.to_owned(), reports);
    }
}

/// How the grants of a Table stand, or the role of an object's workers. `None` until it is known for the present spec.
///
/// `namespace` is that of the storage cluster.
pub(in crate::controller) fn role_health(
    namespace: &str,
    object: &ObjectMeta,
    context: &Context,
) -> Option<Health> {
    let all = context.access.lock();
    all.get(namespace)?.health.get(&(object.uid.clone(), object.generation)).cloned()
}

/// A Table is ready only when its grants and its revocations hold.
pub(in crate::controller) fn await_grants(
    table: &Table,
    plan: &mut TablePlan,
    status: &mut TableStatus,
    context: &Context,
) {
    let home = StorageNames::referenced(
        table.spec.storage_cluster(),
        &table.namespace().unwrap_or_default(),
    );
    let found = role_health(&home.namespace, &table.metadata, context);
    let is_pending =
        found.as_ref().map_or_else(|| table.uses_grants(), |found| *found != Health::Synced);
    status.stator.get_or_insert_default().has_grants =
        is_pending || !table.spec.grants().is_empty();
    if !is_pending || plan.health != Health::Synced {
        return;
    }
    let ready = table.status.as_ref().and_then(|status| find(&status.conditions, READY));
    let was_ready = ready.is_some_and(|ready| {
        ready.is_true() && ready.observed_generation == table.metadata.generation
    });
    (plan.health, plan.again) = match found {
        // The operator has just started.
        None if was_ready => return,
        Some(health) => {
            let (reason, message) =
                (health.reason(), format!("spec.stator.access: {}", health.words().1));
            match health {
                Health::Recoverable { .. } => {
                    (Health::Recoverable { available: true, reason, message }, Some(LATER))
                }
                _ if reason == Reason::WaitingForStorageCluster => {
                    (Health::Progressing { available: true, reason, message }, Some(LATER))
                }
                _ => (Health::Progressing { available: true, reason, message }, Some(SOON)),
            }
        }
        None => {
            let message = "spec.stator.access is being applied".to_owned();
            (Health::Progressing { available: true, reason: Reason::Updating, message }, Some(SOON))
        }
    };
}
