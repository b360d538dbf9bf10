//! Decides which prefixes and quotas the storage nodes enforce for the calls of guests (ADR 0077).

use stator_admin_api::TablePrefix;

use crate::{
    Health,
    crd::{
        Reason, StorageCluster,
        guest::{Guest, GuestStatus},
    },
    diff::quantity,
    storage_cluster::ClusterView,
};

/// The format level from which storage nodes enforce table prefixes, and take a key for sessions.
const LEVEL: u8 = 5;

/// What the storage nodes are to be given now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Enforcement {
    /// Whether they get the key of session tokens, which lets the guests' sessions outlive the cluster.
    pub pins_session_key: bool,
    /// The new list of table prefixes. `None` if the nodes' list is correct.
    pub prefixes: Option<Vec<TablePrefix>>,
}

/// Returns what the nodes lack. `statuses` say which guests are admitted now.
///
/// The nodes do not report their key. So they get it with each change of the prefixes, and in each reconcile of a settled cluster.
pub fn plan(
    cluster: &StorageCluster,
    statuses: &[GuestStatus],
    view: &ClusterView,
    is_settled: bool,
) -> Enforcement {
    if view.format_level < LEVEL {
        return Enforcement::default();
    }
    let is_admitted = |guest: &&Guest| statuses.contains(&super::status_of(guest, None));
    let mut wanted = Vec::from_iter(cluster.spec.guests.iter().filter(is_admitted).map(prefix_of));
    wanted.sort_by(|one, other| one.prefix.cmp(&other.prefix));
    let differs = wanted != view.table_prefixes;
    Enforcement {
        pins_session_key: !wanted.is_empty() && (differs || is_settled),
        prefixes: differs.then_some(wanted),
    }
}

/// Returns the health of a cluster whose format level cannot enforce a quota of its spec.
pub fn unenforced(cluster: &StorageCluster, view: &ClusterView) -> Option<Health> {
    let guest = cluster.spec.guests.iter().find(|guest| guest.max_size.is_some())?;
    let message = format!(
        "spec.guests: maxSize of {} has no effect before format level {LEVEL}; run `kubectl stator raise-formats`",
        guest.namespace
    );
    let health = Health::Recoverable { available: true, reason: Reason::Refused, message };
    (view.format_level < LEVEL).then_some(health)
}

/// Whether the storage nodes enforce the quotas of `guest`, so that it may create and change tables through their API.
pub fn is_enforced(cluster: &StorageCluster, guest: &Guest) -> bool {
    cluster.status.as_ref().is_some_and(|it| it.enforced_prefixes.contains(&guest.table_prefix))
}

fn prefix_of(guest: &Guest) -> TablePrefix {
    // The schema admits only quantities, so only one that is too large cannot be read.
    let bytes = |size: &str| quantity(size).and_then(|milli| u64::try_from(milli / 1_000).ok());
    TablePrefix {
        prefix: guest.table_prefix.clone(),
        max_tables: guest.max_tables.map(|max| max.unsigned_abs().into()),
        max_capacity_units: guest.max_capacity_units.map(i64::unsigned_abs),
        max_size_bytes: guest.max_size.as_deref().and_then(bytes),
    }
}
