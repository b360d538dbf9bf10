//! Plans the replication of one table in one storage cluster, for a `GlobalTable` or for `tableReplicas`.
//!
//! The operator acts on changes of the manifest. So it never undoes a removal or a detach that a person ordered during an outage.

mod report;

use std::collections::BTreeSet;

use stator_admin_api::{
    GlobalTableStatus, LinkState, LocalReplicaState, Peer, REPLICATION_PORT, ReplicationChange,
    ReplicationStatus,
};

use super::{Health, table::READ_ONLY_ANNOTATION};
use crate::{
    crd::{Reason, StorageCluster, Table, replication::LocalReplicaStatus},
    names::StorageNames,
};

pub use self::report::{describe_replicas, event, holdup, recheck_after};

/// What a manifest asks for.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The name of the table in every Region.
    pub table_name: String,
    /// May include the local Region.
    pub regions: Vec<String>,
    /// Whether tables that both have items may join. For each key, the later write wins.
    pub merge: bool,
    /// Whether the operator only reports, and changes nothing.
    pub is_read_only: bool,
}

/// What to change in the replication of one table, and the report about it.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicationPlan {
    /// The changes to send to the storage nodes, in order.
    pub changes: Vec<ReplicationChange>,
    /// The Regions to pair with, if their clusters are in this namespace.
    pub pair: Vec<String>,
    /// Holds once all changes have succeeded, as does `health`.
    pub status: LocalReplicaStatus,
    /// The state from which the conditions follow.
    pub health: Health,
}

/// # Errors
///
/// Why these Regions cannot share a table.
pub fn region_names<'a>(
    names: impl Iterator<Item = Option<&'a str>>,
) -> Result<Vec<String>, String> {
    let mut regions = BTreeSet::new();
    for name in names {
        let name = name.filter(|name| !name.is_empty()).ok_or("each entry needs a regionName")?;
        if !regions.insert(name.to_owned()) {
            return Err(format!(
                "{name} is listed twice; each storage cluster needs its own Region name"
            ));
        }
    }
    Ok(regions.into_iter().collect())
}

/// Returns the changes that bring the `live` replication to `wanted`. `before` is the replica's last status.
pub fn plan(
    wanted: &Wanted,
    before: &LocalReplicaStatus,
    live: &ReplicationStatus,
) -> ReplicationPlan {
    let own = &before.region_name;
    let others: Vec<String> =
        wanted.regions.iter().filter(|region| *region != own).cloned().collect();
    let table = live.tables.iter().find(|table| table.name == wanted.table_name);
    let mut status = LocalReplicaStatus {
        peers: table.map(report::peers).unwrap_or_default(),
        ..before.clone()
    };
    let idle =
        |status, health| ReplicationPlan { changes: Vec::new(), pair: Vec::new(), status, health };
    let changes = match table {
        None if others.is_empty() => {
            let message = format!(
                "the manifest names no Region but the local one, {own}; each storage cluster needs its own Region name"
            );
            return idle(
                status,
                Health::Terminal { available: true, reason: Reason::SameRegion, message },
            );
        }
        // The table may have been restored. The storage nodes detect that, and wait for a rejoin.
        None => vec![ReplicationChange::Join { regions: others.clone(), merge: wanted.merge }],
        Some(table) => match changes(&others, wanted.merge, &before.applied_regions, table) {
            Some(changes) => changes,
            None => return idle(status, report::health(&others, table)),
        },
    };
    let health = match table {
        Some(table) if changes.is_empty() => report::health(&others, table),
        _ if wanted.is_read_only => {
            let message =
                format!("the replicas differ, and {READ_ONLY_ANNOTATION} forbids changing them");
            Health::Recoverable { available: true, reason: Reason::ReadOnly, message }
        }
        _ => Health::Progressing {
            available: true,
            reason: Reason::UpdatingReplicas,
            message: "the operator is changing the replicas".to_owned(),
        },
    };
    if wanted.is_read_only {
        return idle(status, health);
    }
    let is_paired = |region: &String| live.peers.iter().any(|peer| peer.region == *region);
    let was_paired = |region: &String| table.is_some() && before.paired_regions.contains(region);
    let pair = table
        .iter()
        .flat_map(|table| &table.replicas)
        .filter(|link| link.state != LinkState::Active)
        .map(|link| link.region.clone())
        .filter(|region| others.contains(region) && (is_paired(region) || !was_paired(region)))
        .collect();
    status.paired_regions =
        others.iter().filter(|region| is_paired(region) || was_paired(region)).cloned().collect();
    status.applied_regions = others;
    ReplicationPlan { changes, pair, status, health }
}

/// `None` while the replica's state allows no change.
fn changes(
    others: &[String],
    merge: bool,
    applied: &[String],
    table: &GlobalTableStatus,
) -> Option<Vec<ReplicationChange>> {
    let is_new = |region: &String| !applied.contains(region) && !has_replica(table, region);
    let mut regions: Vec<String> = others.iter().filter(|region| is_new(region)).cloned().collect();
    let mut changes = Vec::new();
    match table.state {
        LocalReplicaState::Replicating => {
            let dropped = applied
                .iter()
                .filter(|region| !others.contains(region) && has_replica(table, region));
            changes.extend(dropped.cloned().map(|region| ReplicationChange::Remove { region }));
        }
        LocalReplicaState::Detached if regions.is_empty() => (),
        // A detached table has forgotten its Regions.
        LocalReplicaState::Detached => {
            regions = others.to_vec();
            regions.retain(|region| is_new(region) || !table.removed_regions.contains(region));
        }
        _ => return None,
    }
    let keeps_a_replica = table.replicas.len() > changes.len();
    if !regions.is_empty() || (merge != table.merge && keeps_a_replica) {
        changes.push(ReplicationChange::Join { regions, merge });
    }
    Some(changes)
}

fn has_replica(table: &GlobalTableStatus, region: &str) -> bool {
    table.replicas.iter().any(|link| link.region == region)
}

/// Whether the table is a replica of a global table, and is neither detached nor leaving. A detach would cancel a deletion.
pub fn is_attached(table_name: &str, live: &ReplicationStatus) -> bool {
    live.tables.iter().any(|table| {
        table.name == table_name
            && !matches!(table.state, LocalReplicaState::Detached | LocalReplicaState::Leaving)
    })
}

/// The clusters of a Region in which a `Table` declares this table, each with the oldest such object.
pub fn holders<'a>(
    table_name: &str,
    region: &str,
    clusters: &'a [StorageCluster],
    tables: &'a [Table],
) -> Vec<(&'a StorageCluster, &'a Table)> {
    let in_region = clusters.iter().filter(|cluster| cluster.spec.region == region);
    in_region
        .filter_map(|cluster| {
            let declared = tables.iter().filter(|table| {
                table.spec.table_name == table_name
                    && cluster.metadata.name.as_deref() == Some(table.spec.storage_cluster())
            });
            Some((cluster, declared.min_by_key(|table| super::creation_order(&table.metadata))?))
        })
        .collect()
}

/// The peer to add for a cluster of the same namespace, if any. A peer with another address is a person's, and stays.
pub fn pairing(identity: Peer, names: &StorageNames, known: &[Peer]) -> Option<Peer> {
    let address = format!("{}.{}.svc:{REPLICATION_PORT}", names.replication(), names.namespace);
    let peer = Peer { address, ..identity };
    let held = known.iter().find(|held| held.region == peer.region);
    held.is_none_or(|held| held.address == peer.address && *held != peer).then_some(peer)
}

#[cfg(test)]
mod tests;
