//! Finds the grant that a pod lacks.
//!
//! Such a pod either does not start, because a cluster gets its ConfigMap with its first grant, or is denied its role. Neither error
//! names the grant.

use std::collections::BTreeSet;

use kube::ResourceExt as _;

use super::{Entity, wanted::role_entity};
use crate::{
    crd::{Table, access::Role, table::DEFAULT_STORAGE_CLUSTER},
    names::{ROLE_ANNOTATION, StorageNames},
};

/// What a pod asks for by its annotations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The `StorageCluster`, as Tables name it.
    pub cluster: String,
    /// The pod's service account.
    pub account: String,
    /// The role that it will assume.
    pub role: Entity,
}

/// The objects of a namespace that can give a pod a role.
#[derive(Clone, Debug, Default)]
pub struct Grantors {
    /// All its `Table` objects.
    pub tables: Vec<Table>,
    /// All its `Role` objects.
    pub roles: Vec<Role>,
}

impl Grantors {
    /// Which grant is missing, and where to write it. `None` if the pod has one.
    pub fn missing_grant(&self, request: &Request) -> Option<String> {
        let Request { cluster, account, role } = request;
        let is_guest = StorageNames::of_host(cluster).is_some();
        let mut roles = self.roles.iter().filter(|role| {
            role.spec.stator.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER)
                == cluster
        });
        let lists_account = |role: &Role| role.spec.stator.service_accounts.contains(account);
        if *role == Entity::of_service_account(account)
            || (is_guest && role.is_of_service_account())
        {
            let mut note = self.missing_access(request)?;
            if let Some(role) = roles.find(|role| lists_account(role)) {
                let name = role.spec.name.clone().unwrap_or_else(|| role.name_any());
                note += &format!("; or annotate the pod with {ROLE_ANNOTATION}: {name}");
            }
            return Some(note);
        }
        let name = &role.name;
        let Some(found) = roles.find(|found| role_entity(found) == *role) else {
            return Some(format!(
                "{ROLE_ANNOTATION}: no Role has the IAM name {name} in StorageCluster {cluster}; \
                 create one with {account} in spec.stator.serviceAccounts"
            ));
        };
        // Only IAM can tell whom a trust policy admits.
        (found.spec.assume_role_policy_document.is_none() && !lists_account(found)).then(|| {
            format!(
                "service account {account} may not assume the role {name}: add it to spec.stator.serviceAccounts of Role {}",
                found.name_any()
            )
        })
    }

    fn missing_access(&self, Request { cluster, account, .. }: &Request) -> Option<String> {
        let tables = self.tables.iter().filter(|table| table.spec.storage_cluster() == cluster);
        let mut grants = tables.clone().flat_map(|table| table.spec.grants());
        if grants.any(|grant| grant.service_account == *account) {
            return None;
        }
        let Some(table) = tables.map(Table::name_any).min() else {
            let used: BTreeSet<_> =
                self.tables.iter().map(|table| table.spec.storage_cluster()).collect();
            let remedy = if used.is_empty() {
                format!(
                    "create one with {{serviceAccount: {account}, level: read}} in spec.stator.access"
                )
            } else {
                format!(
                    "check the pod's annotation, because the Tables of this namespace use {}",
                    Vec::from_iter(used).join(", ")
                )
            };
            return Some(format!("no Table uses StorageCluster {cluster}; {remedy}"));
        };
        Some(format!(
            "service account {account} has no grant in StorageCluster {cluster}: \
             add {{serviceAccount: {account}, level: read}} to spec.stator.access of a Table, such as {table}"
        ))
    }
}
