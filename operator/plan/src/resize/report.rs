//! What the status says of a change of the number of nodes.

use std::time::Duration;

use jiff::Timestamp;
use stator_admin_api::NodeState;

use super::{Change, Refusal, RolloutStep, StorageObservation};
use crate::{
    Health,
    crd::{
        Reason,
        storage_cluster::{Resize, UnwellNode},
    },
    names::StorageNames,
    replacement::new_volume,
    size::Size,
    storage_cluster::first,
};

/// After this time without one copy less to move or to make, somebody should look. A group with much data takes a while.
const DEADLINE: Duration = Duration::from_secs(3_600);

/// The health of a cluster that has not formed yet, and that was to have other nodes when it began. Its nodes wait for each other, and no
/// other node could join.
pub(crate) fn too_early(observed: &StorageObservation) -> Option<Health> {
    let has_formed = observed.has_served
        || observed.cluster.iter().any(|cluster| !cluster.cluster_id.is_empty());
    let names = StorageNames::of(&observed.object);
    let wanted = Size::of(&observed.object.spec).pods(&names);
    let (begun, cluster) = (&observed.present, &names.cluster);
    let is_same = wanted.len() == begun.len() && wanted.iter().all(|name| begun.contains(name));
    let message = || {
        format!(
            "the cluster waits for its {} initial storage nodes. To start with different nodes, delete this object, which has no \
             data yet, and apply it again: kubectl delete storagecluster {cluster} --namespace={}",
            begun.len(),
            names.namespace
        )
    };
    (!has_formed && !is_same).then(|| Health::Terminal {
        available: false,
        reason: Reason::ResizeRefused,
        message: message(),
    })
}

/// The health while a node leaves or new ones join. `unwell` are the wanted nodes that do not serve. If they are not all new, that is the
/// greater trouble.
pub(crate) fn under_way(
    observed: &StorageObservation,
    unwell: &[UnwellNode],
    available: bool,
) -> Option<Health> {
    let change = Change::of(observed)?;
    if let Some(node) = change.leaving() {
        let known = follow(observed)?;
        let message = format!(
            "storage node {node} leaves the cluster, which moves its replicas of {} replica groups to other nodes",
            known.copies
        );
        return Some(judged(&known, observed.now, available, Reason::RemovingNode, message));
    }
    let is_new = |name: &String| change.node(name).is_none();
    let new = change.wanted.iter().filter(|name| is_new(name)).count();
    if new == 0 || change.refusal().is_some() || !unwell.iter().all(|node| is_new(&node.name)) {
        return None;
    }
    let is_out = |node: &&UnwellNode| node.state == NodeState::NotVoting.to_string();
    if let Some(UnwellNode { name, reason, .. }) = unwell.iter().find(is_out)
        && change.left_too_soon().is_none()
    {
        let namespace = &change.names.namespace;
        let message = format!(
            "storage node {name} is not a member: {}. If its volume holds nothing that you need, let it join with an empty one: {}",
            reason.as_deref().unwrap_or("its volume is unusable"),
            new_volume(name, namespace)
        );
        return Some(Health::Recoverable { available, reason: Reason::VolumeLost, message });
    }
    let why = if unwell.is_empty() { "they are starting".to_owned() } else { first(unwell) };
    let message = format!("{new} storage nodes have yet to join the cluster: {why}");
    Some(Health::Progressing { available, reason: Reason::AddingNodes, message })
}

/// The health of a cluster that is well otherwise, but has other nodes than its spec asks for.
pub(crate) fn pending(
    observed: &StorageObservation,
    rollout: &RolloutStep,
    available: bool,
) -> Option<Health> {
    let change = Change::of(observed)?;
    match change.refusal() {
        Some(Refusal::Size(message)) => {
            return Some(Health::Terminal { available, reason: Reason::ResizeRefused, message });
        }
        Some(Refusal::Level(message)) => {
            return Some(Health::Recoverable { available, reason: Reason::ResizeWaits, message });
        }
        None => (),
    }
    let node = change.excess()?;
    let obstacle = match change.node(node) {
        Some(_) => change.obstacle(node, rollout),
        None => change.unwell(None),
    };
    let message = match obstacle {
        None => format!("storage node {node} has to leave the cluster"),
        Some(why) => {
            format!(
                "storage node {node} has to leave the cluster, but the removal waits because {why}"
            )
        }
    };
    Some(Health::Progressing { available, reason: Reason::RemovingNode, message })
}

/// The health while the replica groups of a cluster that has grown get all their copies.
pub(crate) fn copying(observed: &StorageObservation, available: bool) -> Option<Health> {
    let known = follow(observed).filter(|known| known.leaving.is_none())?;
    let message = format!(
        "the replica groups are growing to three replicas each, with {} still missing: until then the loss of a node may make some data unavailable",
        known.copies
    );
    Some(judged(&known, observed.now, available, Reason::MakingCopies, message))
}

/// What the status says of the change after this pass.
pub(crate) fn follow(observed: &StorageObservation) -> Option<Resize> {
    let before = observed.object.status.as_ref().and_then(|status| status.resize.as_ref());
    let Some(change) = Change::of(observed) else {
        return before.cloned();
    };
    if let Some(node) = change.leaving() {
        let copies = change.node(node).map(|node| i64::from(node.replicas));
        return Some(lower(before, Some(node), copies.unwrap_or_default(), observed.now));
    }
    if change.left().is_some() {
        return before.cloned();
    }
    let missing = change.missing_copies();
    let has_grown = missing > 0 && change.unwell(None).is_none();
    has_grown.then(|| lower(before, None, missing, observed.now))
}

/// Only a new lowest number is progress.
fn lower(before: Option<&Resize>, leaving: Option<&str>, copies: i64, now: Timestamp) -> Resize {
    match before {
        Some(before) if before.leaving.as_deref() == leaving && before.copies <= copies => {
            before.clone()
        }
        _ => Resize { leaving: leaving.map(str::to_owned), copies, since: format!("{now:.0}") },
    }
}

/// The status after the cluster has agreed to do without `node`.
pub fn accepted(observed: &StorageObservation, node: &str) -> Resize {
    let cluster = observed.cluster.as_ref().ok();
    let found = cluster.and_then(|cluster| cluster.nodes.iter().find(|found| found.name == node));
    let copies = found.map(|node| i64::from(node.replicas)).unwrap_or_default();
    lower(None, Some(node), copies, observed.now)
}

/// The health after the cluster has refused to do without `node`.
pub fn refused(node: &str, why: &str) -> Health {
    let message =
        format!("storage node {node} has to leave the cluster, but the cluster refuses: {why}");
    Health::Recoverable { available: true, reason: Reason::ResizeWaits, message }
}

fn judged(
    known: &Resize,
    now: Timestamp,
    available: bool,
    reason: Reason,
    message: String,
) -> Health {
    if age(known, now) < DEADLINE {
        return Health::Progressing { available, reason, message };
    }
    let message = format!("{message}. That has made no progress for an hour");
    Health::Recoverable { available, reason, message }
}

/// For how long the change has made no progress.
pub(super) fn age(known: &Resize, now: Timestamp) -> Duration {
    let since: Timestamp = known.since.parse().unwrap_or(now);
    Duration::try_from(now.duration_since(since)).unwrap_or_default()
}
