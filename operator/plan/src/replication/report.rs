//! Turns the storage nodes' view of a global table into status, health and Events.

use std::time::Duration;

use stator_admin_api::{
    GlobalTableStatus, LinkCause, LinkState, LocalReplicaState, ReplicaLinkStatus,
    ReplicationChange,
};

use super::has_replica;
use crate::{
    EventDraft, Health,
    crd::{
        Reason,
        replication::{LocalReplicaStatus, PeerStatus},
        table::ReplicaDescription,
    },
    table::LATER,
};

/// Twice the interval at which an idle Region answers.
const RECENT_CONTACT_SECONDS: i64 = 10;

pub(super) fn peers(table: &GlobalTableStatus) -> Vec<PeerStatus> {
    let peer = |link: &ReplicaLinkStatus| PeerStatus {
        region_name: link.region.clone(),
        state: format!("{:?}", link.state),
        lag_seconds: link.lag_seconds.map(rounded),
        last_contact_seconds: link
            .last_contact_seconds
            .map(rounded)
            .map(|seconds| if seconds < RECENT_CONTACT_SECONDS { 0 } else { seconds }),
        problem: link.problem.clone(),
    };
    table.replicas.iter().map(peer).collect()
}

/// Exact values would change the status in every reconcile, and each change triggers another one.
fn rounded(seconds: f64) -> i64 {
    let whole = Duration::try_from_secs_f64(seconds).unwrap_or_default().as_secs();
    let unit = 10_u64.pow(whole.checked_ilog10().unwrap_or_default());
    i64::try_from(whole - whole % unit).unwrap_or(i64::MAX)
}

pub(super) fn health(others: &[String], table: &GlobalTableStatus) -> Health {
    let name = &table.name;
    let rejoin = format!("`stator replica rejoin {name}`");
    let local = match table.state {
        LocalReplicaState::Replicating => Health::Synced,
        LocalReplicaState::Copying | LocalReplicaState::Leaving if table.problem.is_some() => {
            let reason = if table.state == LocalReplicaState::Leaving {
                Reason::WritesNotReplicated
            } else {
                Reason::ReplicationStopped
            };
            degraded(reason, table.problem.clone().unwrap_or_default())
        }
        LocalReplicaState::Copying => {
            progressing(Reason::Synchronizing, "the replica is copying its items".to_owned())
        }
        LocalReplicaState::Leaving => progressing(
            Reason::Leaving,
            "the replica hands its last writes to the other Regions".to_owned(),
        ),
        LocalReplicaState::Rejoining => {
            progressing(Reason::Rejoining, "the replica is rejoining".to_owned())
        }
        LocalReplicaState::Detached if others.is_empty() => Health::Synced,
        LocalReplicaState::Detached => degraded(
            Reason::Detached,
            format!("somebody detached the replica; to bring it back, run {rejoin}"),
        ),
        LocalReplicaState::Outdated => degraded(
            Reason::ReplicationStopped,
            format!("the replica was restored or rolled back; run {rejoin}"),
        ),
        LocalReplicaState::Cloned => degraded(
            Reason::ReplicationStopped,
            format!("the cluster is a copy of another one; run `stator replica detach {name}`"),
        ),
        LocalReplicaState::Unknown => degraded(
            Reason::ReplicationStopped,
            "the replica has a state of a later release; upgrade the operator".to_owned(),
        ),
    };
    let removed = others.iter().filter(|region| !has_replica(table, region)).map(|region| {
        degraded(Reason::RegionRemoved, format!("{region} was removed from the table; remove it from the manifest, or run `stator replica join {name} {region}`"))
    });
    let unlisted =
        table.replicas.iter().filter(|link| !others.contains(&link.region)).map(|link| {
            degraded(
                Reason::ManifestsDiffer,
                format!(
                    "the table also has a replica in {}, which this manifest does not list",
                    link.region
                ),
            )
        });
    table.replicas.iter().map(link_health).chain(removed).chain(unlisted).fold(local, Health::worse)
}

/// Returns the health of a table that is not ACTIVE, if its replication holds that up until somebody acts.
pub fn holdup(table: &GlobalTableStatus, available: bool) -> Option<Health> {
    use LocalReplicaState::{Copying, Leaving, Outdated};
    let regions = Vec::from_iter(table.replicas.iter().map(|link| link.region.clone()));
    let (reason, message) = match (table.state, &table.problem, health(&regions, table)) {
        (Leaving, Some(problem), _) => (Reason::WritesNotReplicated, problem.clone()),
        (Copying | Leaving | Outdated, _, Health::Recoverable { reason, message, .. }) => {
            (reason, message)
        }
        _ => return None,
    };
    Some(Health::Recoverable { available, reason, message })
}

fn link_health(link: &ReplicaLinkStatus) -> Health {
    let message = |otherwise: &str| {
        format!(
            "replication from {}: {}",
            link.region,
            link.problem.as_deref().unwrap_or(otherwise)
        )
    };
    match link.state {
        LinkState::Active if link.problem.is_none() => Health::Synced,
        LinkState::Active if link.cause == Some(LinkCause::NotReceived) => {
            degraded(Reason::WritesNotReplicated, link.problem.clone().unwrap_or_default())
        }
        LinkState::Active => degraded(Reason::ManifestsDiffer, message("settings differ")),
        LinkState::Stopped if link.cause == Some(LinkCause::SettingsDiffer) => {
            degraded(Reason::ManifestsDiffer, message("settings differ"))
        }
        LinkState::CatchingUp => {
            progressing(Reason::Synchronizing, message("working through a backlog"))
        }
        LinkState::Creating => progressing(Reason::Synchronizing, message("copying items")),
        LinkState::Repairing => progressing(Reason::Synchronizing, message("comparing items")),
        LinkState::WaitingForPeer | LinkState::Unknown => {
            progressing(Reason::WaitingForPeer, message("no answer yet"))
        }
        LinkState::Unreachable => degraded(Reason::PeerUnreachable, message("no answer")),
        LinkState::Stopped => {
            let field = "(if this asks for a merge: its field is spec.stator.merge, and it can revive deleted items)";
            degraded(Reason::ReplicationStopped, format!("{} {field}", message("stopped")))
        }
    }
}

fn progressing(reason: Reason, message: String) -> Health {
    Health::Progressing { available: true, reason, message }
}

fn degraded(reason: Reason, message: String) -> Health {
    Health::Recoverable { available: true, reason, message }
}

/// No watch sees a change of the replication, so an unsettled object polls.
pub fn recheck_after(health: &Health) -> Option<Duration> {
    matches!(health, Health::Progressing { .. } | Health::Recoverable { .. }).then_some(LATER)
}

/// For a change that has succeeded in the Region `own`.
pub fn event(change: &ReplicationChange, own: &str) -> EventDraft {
    match change {
        ReplicationChange::Join { regions, merge } if regions.is_empty() => {
            EventDraft::normal("Updated", format!("merge is now {merge} in {own}"))
        }
        ReplicationChange::Join { regions, .. } | ReplicationChange::Rejoin { regions, .. } => {
            EventDraft::normal(
                "ReplicaAdded",
                format!("{own} offers the table to {}", regions.join(", ")),
            )
        }
        ReplicationChange::Remove { region } => EventDraft::normal(
            "ReplicaRemoved",
            format!("{own} no longer replicates with {region}, which keeps its items"),
        ),
        ReplicationChange::Detach | ReplicationChange::Force => EventDraft::normal(
            "ReplicaDetached",
            format!("replication has ended in {own}; all Regions keep their items"),
        ),
    }
}

/// ACK's `status.replicas`.
pub fn describe_replicas(status: &LocalReplicaStatus) -> Vec<ReplicaDescription> {
    let describe = |peer: &PeerStatus| ReplicaDescription {
        region_name: Some(peer.region_name.clone()),
        replica_status: Some(String::from(match (peer.state.as_str(), peer.lag_seconds) {
            ("Active", _) if peer.problem.is_none() => "ACTIVE",
            ("Creating", _) | (_, None) => "CREATING",
            _ => "UPDATING",
        })),
        replica_status_description: peer.problem.clone(),
        ..ReplicaDescription::default()
    };
    status.peers.iter().map(describe).collect()
}
