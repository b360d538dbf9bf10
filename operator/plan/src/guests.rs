//! Decides which other namespaces a storage cluster admits, and confines them to their own tables (ADR 0077).
//!
//! A guest owns the table names that start with its prefix. The operator acts for it with the cluster's own key, so it must check
//! every field that names something.

pub mod enforcement;
pub mod quota;

use super::{Health, access::GUEST_NAMESPACE_KEPT_BYTES};
use crate::{
    crd::{
        Backup, Reason, StorageCluster, Table, TableSpec,
        guest::{Guest, GuestStatus},
    },
    names::{LIST_TABLE, StorageNames},
};

/// The start of the names of the operator's own tables.
const RESERVED_PREFIX: &str = "stator-";

/// Why the operator does nothing for a `Table`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The table's name belongs to another namespace, or to the caches. The operator does not even describe the table.
    Name(String),
    /// A field would reach beyond the guest's own tables.
    Field(String),
}

/// The guests that the spec lists, and that the operator has admitted with their present prefixes.
pub fn admitted(cluster: &StorageCluster) -> impl Iterator<Item = &Guest> {
    let known = cluster.status.as_ref().map(|status| status.guests.as_slice()).unwrap_or_default();
    cluster.spec.guests.iter().filter(move |guest| known.contains(&status_of(guest, None)))
}

/// The entry that admits `namespace`, if any.
pub fn guest<'a>(cluster: &'a StorageCluster, namespace: &str) -> Option<&'a Guest> {
    admitted(cluster).find(|guest| guest.namespace == namespace)
}

/// The message about a cluster that does not exist for this object. A guest does not learn whether it exists for others.
pub fn not_found(reference: &str) -> String {
    match StorageNames::of_host(reference) {
        Some(_) => format!(
            "there is no StorageCluster {reference} that admits this namespace in spec.guests; for a cluster in this namespace, give only its name"
        ),
        None => format!("there is no StorageCluster {reference} in this namespace"),
    }
}

/// Whether [`admission`] has a guest to decide on, and so needs the names of the tables.
pub fn has_candidates(cluster: &StorageCluster) -> bool {
    admitted(cluster).count() < cluster.spec.guests.len()
}

/// Returns `status.guests`. `tables` are the names of all tables of the cluster, or why they are unknown.
///
/// An admitted guest stays, so a mistake in a new entry takes nothing from the others.
pub fn admission(cluster: &StorageCluster, tables: Result<&[String], &str>) -> Vec<GuestStatus> {
    let mut inside: Vec<&Guest> = admitted(cluster).collect();
    let mut all = Vec::new();
    for guest in &cluster.spec.guests {
        let is_new = !inside.contains(&guest);
        let problem = is_new.then(|| problem(guest, cluster, &inside, tables)).flatten();
        if is_new && problem.is_none() {
            inside.push(guest);
        }
        all.push(status_of(guest, problem));
    }
    all
}

/// The health of a cluster that is well otherwise.
pub fn health(guests: &[GuestStatus]) -> Health {
    let refused = guests.iter().find_map(|guest| Some((&guest.namespace, guest.problem.as_ref()?)));
    refused.map_or(Health::Synced, |(namespace, problem)| Health::Recoverable {
        available: true,
        reason: Reason::GuestRefused,
        message: format!("spec.guests: {namespace} is not admitted: {problem}"),
    })
}

fn status_of(guest: &Guest, problem: Option<String>) -> GuestStatus {
    GuestStatus {
        namespace: guest.namespace.clone(),
        table_prefix: guest.table_prefix.clone(),
        problem,
    }
}

fn problem(
    guest: &Guest,
    cluster: &StorageCluster,
    inside: &[&Guest],
    tables: Result<&[String], &str>,
) -> Option<String> {
    let prefix = guest.table_prefix.as_str();
    let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
    let role_part = |guest: &Guest| -> String {
        guest.namespace.chars().take(GUEST_NAMESPACE_KEPT_BYTES).collect()
    };
    if cluster.metadata.namespace.as_ref() == Some(&guest.namespace) {
        return Some("it is the cluster's own namespace".to_owned());
    }
    if overlaps(RESERVED_PREFIX) {
        return Some(format!(
            "tablePrefix overlaps {RESERVED_PREFIX}, which the operator's own tables have"
        ));
    }
    if let Some(other) = inside.iter().find(|other| overlaps(&other.table_prefix)) {
        return Some(format!("tablePrefix overlaps that of {}", other.namespace));
    }
    if let Some(other) = inside.iter().find(|other| role_part(other) == role_part(guest)) {
        return Some(format!(
            "its first {GUEST_NAMESPACE_KEPT_BYTES} characters are those of {}, so the names of their roles could collide",
            other.namespace
        ));
    }
    match tables {
        _ if guest.adopt_tables == Some(true) => None,
        Ok(tables) => tables.iter().find(|name| name.starts_with(prefix)).map(|name| {
            format!("tablePrefix covers the existing table {name}; choose another, or set adoptTables to give it such tables")
        }),
        Err(why) => Some(format!("the operator cannot check tablePrefix yet: {why}")),
    }
}

/// Why `table` may not be managed in `cluster`, which is its own namespace's or has admitted that namespace.
pub fn objection(table: &Table, cluster: &StorageCluster) -> Option<Objection> {
    let (spec, namespace) = (&table.spec, table.metadata.namespace.as_deref().unwrap_or_default());
    if spec.table_name == LIST_TABLE {
        return Some(Objection::Name("spec.tableName: the name belongs to the caches".to_owned()));
    }
    let Some(guest) = guest(cluster, namespace) else {
        let owner =
            admitted(cluster).find(|guest| spec.table_name.starts_with(&guest.table_prefix))?;
        let message = format!("spec.tableName: the name belongs to the guest {}", owner.namespace);
        return Some(Objection::Name(message));
    };
    if let Some(message) = foreign_name("spec.tableName", &spec.table_name, guest) {
        return Some(Objection::Name(message));
    }
    let restore = spec.stator.as_ref().and_then(|stator| stator.restore.as_ref());
    let source = restore.and_then(|restore| restore.source_table_name.as_ref());
    // The storage nodes find a backup only by an ARN that has its own table at this place.
    let backed_up = restore.and_then(|restore| restore.backup_arn.as_ref());
    let backed_up = backed_up.map(|arn| arn.split('/').nth(1).unwrap_or_default());
    source
        .and_then(|name| foreign_name("spec.stator.restore.sourceTableName", name, guest))
        .or_else(|| foreign_name("spec.stator.restore.backupARN", backed_up?, guest))
        .or_else(|| {
            forbidden_field(spec).map(|field| format!("spec.{field}: not allowed for a guest"))
        })
        .map(Objection::Field)
}

/// Why a guest may not name this table in `field`.
pub fn foreign_name(field: &str, table: &str, guest: &Guest) -> Option<String> {
    let prefix = &guest.table_prefix;
    (!table.starts_with(prefix))
        .then(|| format!("{field}: the tables of this namespace start with {prefix}"))
}

/// Whether a guest's Table may be restored from this `Backup` of its namespace.
///
/// The guest controls what a cluster of its own reports. So the location of a backup there could be any folder of the host's store.
pub fn may_restore(backup: &Backup, spec: &TableSpec, guest: &Guest) -> bool {
    let cluster = backup.stator_status().and_then(|status| status.storage_cluster.as_deref());
    cluster.is_none_or(|cluster| cluster == spec.storage_cluster())
        && super::backup::table_name(backup).starts_with(&guest.table_prefix)
}

/// The first field that names something of the host, or takes resources that no quota counts.
fn forbidden_field(spec: &TableSpec) -> Option<&'static str> {
    let restore = spec.stator.as_ref().and_then(|stator| stator.restore.as_ref());
    let mut indexes = spec.global_secondary_indexes.iter().flatten();
    let fields = [
        ("stator.restore.location", restore.is_some_and(|restore| restore.location.is_some())),
        (
            "sseSpecification.kmsMasterKeyID",
            spec.sse_specification.as_ref().is_some_and(|it| it.kms_master_key_id.is_some()),
        ),
        // With a policy, its pods could call UpdateTable or an export, past these checks.
        ("resourcePolicy", spec.resource_policy.as_ref().is_some_and(|text| !text.is_empty())),
        (
            "streamSpecification.resourcePolicy",
            spec.stream_policy().is_some_and(|text| !text.is_empty()),
        ),
        ("tableReplicas", spec.table_replicas.is_some()),
        ("warmThroughput", spec.warm_throughput.is_some()),
        (
            "globalSecondaryIndexes.warmThroughput",
            indexes.any(|index| index.warm_throughput.is_some()),
        ),
    ];
    fields.into_iter().find(|(_, is_set)| *is_set).map(|(field, _)| field)
}
