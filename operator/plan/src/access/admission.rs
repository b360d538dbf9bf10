//! Decides which grants of the manifests are to be in force.
//!
//! A Table grants nothing before it has had a table, and a guest's identities stay within its quota.
//! Neither rule takes away a grant that is in force, so no edit of one Table locks out the application of another.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Entities, Entity, Kind,
    grants::{Grants, Level, layout},
};
use crate::{
    Health,
    crd::{Reason, StorageCluster, Table},
    guests::guest,
};

/// The namespace and the name of a service account.
type Account<'a> = (&'a str, &'a str);

/// The admitted grants.
pub(super) struct Admission<'a> {
    pub(super) accounts: BTreeMap<Account<'a>, Grants>,
    /// The Tables with a grant that is not admitted, and why.
    pub(super) held: Vec<(&'a Table, Health)>,
}

/// Returns the grants of `tables` that may be in force. The oldest Table comes first, so it gets what is left of a quota.
pub(super) fn admit<'a>(
    cluster: &'a StorageCluster,
    tables: &'a [Table],
    live: &Entities,
) -> Admission<'a> {
    let host = cluster.metadata.namespace.as_deref().unwrap_or_default();
    let asked = tables.iter().flat_map(|table| {
        let namespace = table.metadata.namespace.as_deref().unwrap_or(host);
        let grants = table.spec.grants().iter();
        grants.map(move |it| {
            (table, (namespace, it.service_account.as_str()), Level::named(&it.level))
        })
    });
    let mut in_force = BTreeMap::<Account<'a>, Grants>::new();
    for (table, account, level) in asked.clone() {
        in_force.entry(account).or_default().insert(table.spec.table_name.clone(), level);
    }
    // For each namespace, the service accounts that count towards its quota.
    let mut counted = BTreeMap::<&str, BTreeSet<&str>>::new();
    for ((namespace, name), grants) in &mut in_force {
        let role = Entity::of_account(host, namespace, name);
        *grants = match live.contains_key(&role) {
            true => layout(&role, grants, live, &cluster.spec).held,
            false => Grants::new(),
        };
        counted.entry(namespace).or_default().extend((!grants.is_empty()).then_some(name));
    }
    let mut objects = BTreeMap::<&str, usize>::new();
    let mut admission = Admission { accounts: BTreeMap::new(), held: Vec::new() };
    for (table, account @ (namespace, name), level) in asked {
        let counted = counted.entry(namespace).or_default();
        let quota = guest(cluster, namespace).and_then(|guest| guest.max_service_accounts);
        let used = counted.len()
            + *objects.entry(namespace).or_insert_with(|| live_objects(namespace, live));
        let is_full = |max: &i32| usize::try_from(*max).is_ok_and(|max| used >= max);
        let obstacle = match quota.filter(is_full).filter(|_| !counted.contains(name)) {
            _ if !has_had_table(table) => Some(without_table()),
            full => full.map(|max| over_quota(name, max)),
        };
        let table_name = &table.spec.table_name;
        let level = match obstacle {
            None => Some(level),
            Some(health) => {
                admission.held.push((table, health));
                in_force.get(&account).and_then(|grants| grants.get(table_name)).copied()
            }
        };
        if let Some(level) = level {
            counted.insert(name);
            admission.accounts.entry(account).or_default().insert(table_name.clone(), level);
        }
    }
    admission
}

/// Counts the identities that exist for the Triggers, Roles and AccessKeys of a guest.
pub(super) fn live_objects(namespace: &str, live: &Entities) -> usize {
    let identities = live.keys().filter(|entity| matches!(entity.kind, Kind::Role | Kind::User));
    identities.filter(|it| it.is_of_guest(namespace) && !it.is_of_service_account()).count()
}

fn has_had_table(table: &Table) -> bool {
    table.status.as_ref().is_some_and(|status| status.table_id.is_some())
}

fn without_table() -> Health {
    let message = "the grants wait for the table".to_owned();
    Health::Progressing { available: true, reason: Reason::Updating, message }
}

fn over_quota(account: &str, max: i32) -> Health {
    let message = format!(
        "{account} gets no grant, because this namespace has a quota of {max} identities (maxServiceAccounts)"
    );
    Health::Recoverable { available: true, reason: Reason::QuotaExceeded, message }
}
