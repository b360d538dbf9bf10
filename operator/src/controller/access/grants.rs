//! Hands the state of grants to the controllers of Tables, Triggers and Migrations, which alone write their status.

use std::collections::{BTreeMap, BTreeSet};

use kube::{ResourceExt as _, api::ObjectMeta};

use crate::{
    controller::{Context, report::Reported},
    crd::Table,
    names::StorageNames,
    plan::{Health, access::wanted::Objects},
};

/// What the last reconcile of a namespace has found.
#[derive(Default)]
pub(in crate::controller) struct Reports {
    /// Of Tables and of workers, by the uid and generation of their objects.
    health: BTreeMap<(Option<String>, Option<i64>), Health>,
    /// Kinds, namespaces and names of the other objects, to remove deleted ones from the metrics.
    others: BTreeSet<(&'static str, String, String)>,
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
        self.add_others(objects);
    }

    /// Notes the Roles, Policies and AccessKeys, so that the metrics forget each once it is deleted.
    pub(super) fn add_others(&mut self, objects: &Objects) {
        self.others.extend(objects.roles.iter().map(named));
        self.others.extend(objects.policies.iter().map(named));
        self.others.extend(objects.keys.iter().map(named));
    }
}

fn named<K: Reported>(object: &K) -> (&'static str, String, String) {
    (K::KIND, object.namespace().unwrap_or_default(), object.name_any())
}

pub(super) fn publish(namespace: &str, reports: Reports, context: &Context) {
    let mut all = context.access.lock();
    let before = all.remove(namespace).unwrap_or_default();
    for (kind, namespace, name) in before.others.difference(&reports.others) {
        context.forget(kind, namespace, name);
    }
    if !reports.health.is_empty() || !reports.others.is_empty() {
        all.insert(namespace.to_owned(), reports);
    }
}

/// Returns the namespaces whose last reconcile has reported about this `Role`, `Policy` or `AccessKey`.
pub(super) fn holders(kind: &str, namespace: &str, name: &str, context: &Context) -> Vec<String> {
    let is_it =
        |other: &(&str, String, String)| (other.0, &*other.1, &*other.2) == (kind, namespace, name);
    let all = context.access.lock();
    let holders = all.iter().filter(|(_, reports)| reports.others.iter().any(is_it));
    holders.map(|(holder, _)| holder.clone()).collect()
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

/// Returns how the grants of a Table stand. `None` until that is known for the present spec.
pub(in crate::controller) fn grants_health(table: &Table, context: &Context) -> Option<Health> {
    let namespace = table.namespace().unwrap_or_default();
    let home = StorageNames::referenced(table.spec.storage_cluster(), &namespace);
    role_health(&home.namespace, &table.metadata, context)
}
