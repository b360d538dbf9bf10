//! Decides the health of a storage cluster, and names its cause.

use super::{
    ClusterView, GroupView, RollbackView, StorageObservation, due_restore, grace_period,
    has_formed, store,
};
use crate::{
    Health,
    crd::{
        Reason,
        condition::{READY, find},
        storage_cluster::UnwellNode,
    },
    hibernation, kube_nodes, replacement, resize,
    rollout::RolloutStep,
    spread,
};

pub(super) fn health(
    observed: &StorageObservation,
    rollout: &RolloutStep,
    unwell: &[UnwellNode],
) -> Health {
    let bootstrapped_before = has_formed(&observed.object);
    if let Some(health) = resize::too_early(observed).filter(|_| !bootstrapped_before) {
        return health;
    }
    let is_waking = hibernation::is_waking(&observed.object);
    let cluster = match &observed.cluster {
        Ok(cluster) => cluster,
        Err(_) if !bootstrapped_before || is_waking => {
            let reason = if bootstrapped_before { Reason::Waking } else { Reason::Starting };
            let message =
                format!("waiting for {} storage nodes: {}", observed.present.len(), first(unwell));
            return Health::Progressing { available: false, reason, message };
        }
        Err(why) => return silence(observed, why),
    };
    if let Some(other) = identity_changed(observed, cluster) {
        return Health::Terminal {
            available: true,
            reason: Reason::ClusterIdentityChanged,
            message: other,
        };
    }
    let leaderless = cluster.groups.iter().filter(|group| group.leader.is_none()).count();
    let available = !cluster.groups.is_empty()
        && leaderless == 0
        && observed.pods.iter().any(|pod| pod.is_ready);
    let first_things = rollback(observed, cluster, available)
        .or_else(|| replacement::health(observed, available))
        .or_else(|| resize::under_way(observed, unwell, available))
        .or_else(|| kube_nodes::health(observed, available));
    if let Some(health) = first_things {
        return health;
    }
    if *rollout != RolloutStep::Done && (bootstrapped_before || !cluster.cluster_id.is_empty()) {
        let message = match rollout {
            RolloutStep::Wait(why) => format!("rolling update: {why}"),
            RolloutStep::DrainLeaders { pod } => {
                format!("rolling update: leaders move away from {pod}")
            }
            RolloutStep::EvictPod { pod, .. } | RolloutStep::DeletePod { pod, .. } => {
                format!("rolling update: {pod} restarts")
            }
            RolloutStep::Done => String::new(),
        };
        // A cluster that has not served since its start has no outage.
        let start = under_way(observed)
            .filter(|step| !available && [Reason::Starting, Reason::Waking].contains(step));
        return Health::Progressing {
            available,
            reason: start.unwrap_or(Reason::RollingUpdate),
            message,
        };
    }
    let behind = cluster.groups.iter().filter(|group| lacks_a_copy(group, cluster)).count();
    let (trouble, message) = if !unwell.is_empty() {
        let groups =
            (leaderless > 0).then(|| format!("; {leaderless} replica groups have no leader"));
        (Reason::NodeNotReady, first(unwell) + &groups.unwrap_or_default())
    } else if leaderless > 0 {
        (Reason::NoLeader, format!("{leaderless} replica groups have no leader"))
    } else if behind > 0 {
        (Reason::UnderReplicated, format!("{behind} replica groups have a lagging replica"))
    } else {
        return resize::pending(observed, rollout, available)
            .or_else(|| resize::copying(observed, available))
            .unwrap_or(Health::Synced);
    };
    match under_way(observed) {
        Some(reason) => Health::Progressing { available, reason, message },
        None if !bootstrapped_before => {
            Health::Progressing { available, reason: Reason::Starting, message }
        }
        None if grace_period::is_brief(observed, unwell, available) => {
            Health::Progressing { available, reason: Reason::Recovering, message }
        }
        None => Health::Recoverable { available, reason: trouble, message },
    }
}

/// The health of a cluster that has formed, while none of its nodes answers.
fn silence(observed: &StorageObservation, why: &str) -> Health {
    let available = false;
    let cause = replacement::health(observed, available);
    if let Some(health) = cause.or_else(|| kube_nodes::health(observed, available)) {
        return health;
    }
    if observed.present.len() == 1 && under_way(observed) == Some(Reason::RollingUpdate) {
        let message = format!("rolling update: the only storage node restarts: {why}");
        return Health::Progressing { available, reason: Reason::RollingUpdate, message };
    }
    Health::Recoverable { available, reason: Reason::Unreachable, message: why.to_owned() }
}

fn rollback(
    observed: &StorageObservation,
    cluster: &ClusterView,
    available: bool,
) -> Option<Health> {
    let (node, rollback) = cluster.nodes.iter().find_map(|node| Some((node, node.rollback?)))?;
    let why = node.reason.as_deref().unwrap_or("a volume was rolled back");
    let mut message = format!("storage node {} neither votes nor serves: {why}", node.name);
    if rollback == RollbackView::NeedsChoice {
        let metadata = &observed.object.metadata;
        let [namespace, name] =
            [&metadata.namespace, &metadata.name].map(|text| text.as_deref().unwrap_or_default());
        message += &format!(
            ". Keep all volumes, and run: kubectl stator choose-state --namespace={namespace} --cluster={name}"
        );
    }
    Some(Health::Recoverable { available, reason: Reason::VolumeRolledBack, message })
}

/// A node with damaged data stays ready, and repairs itself if it can.
pub(super) fn damage(observed: &StorageObservation) -> Option<Health> {
    let message = observed.cluster.as_ref().ok()?.nodes.iter().find_map(|node| {
        Some(format!(
            "the data of storage node {} is damaged: {}",
            node.name,
            node.damage.as_ref()?
        ))
    })?;
    Some(Health::Recoverable { available: true, reason: Reason::DataDamaged, message })
}

/// Whether a copy of a group is away or outdated. While copies move from node to node, the group has them all.
fn lacks_a_copy(group: &GroupView, cluster: &ClusterView) -> bool {
    let is_member = |voter: &String| cluster.nodes.iter().any(|node| node.name == *voter);
    !group.behind.is_empty() || !group.voters.iter().all(is_member)
}

pub(crate) fn first(unwell: &[UnwellNode]) -> String {
    let Some(node) = unwell.first() else {
        return "no node answers yet".to_owned();
    };
    let why = node.reason.as_deref().map_or_else(String::new, |reason| format!(": {reason}"));
    let more =
        if unwell.len() > 1 { format!(" (and {} more)", unwell.len() - 1) } else { String::new() };
    format!("{} is {}{why}{more}", node.name, node.state)
}

/// The start or update that is not finished. While its last node is starting, that node is no problem.
fn under_way(observed: &StorageObservation) -> Option<Reason> {
    if hibernation::is_waking(&observed.object) {
        return Some(Reason::Waking);
    }
    let status = observed.object.status.as_ref()?;
    let before = match &status.progress {
        Some(progress) => progress.step.as_str(),
        // An older release has written this status, without progress.
        None => find(&status.conditions, READY)?.reason.as_deref()?,
    };
    [Reason::Starting, Reason::RollingUpdate, Reason::AddingNodes]
        .into_iter()
        .find(|reason| reason.as_str() == before)
}

/// The storage nodes generate the cluster's id. The operator copies it into the status, and reports when they show another one,
/// unless a lost cluster is to be brought back into that one.
fn identity_changed(observed: &StorageObservation, cluster: &ClusterView) -> Option<String> {
    let known = observed.object.status.as_ref()?.cluster_id.as_deref()?;
    let is_same = known == cluster.cluster_id || cluster.cluster_id.is_empty();
    if is_same || due_restore(&observed.object).is_some() {
        return None;
    }
    Some(format!(
        "the storage nodes belong to cluster {}, but belonged to {known} before: their volumes were replaced, and {}",
        cluster.cluster_id,
        store::way_back(&observed.object, known)
    ))
}

/// Appends the first refusal of the API server or the scheduler. The message may be about another pod, which only waits for that one.
pub(super) fn explain_refusal(observed: &StorageObservation, health: &mut Health) {
    let unscheduled = observed.pods.iter().filter(|pod| pod.is_unscheduled && !pod.is_gated);
    let unscheduled = unscheduled.filter_map(|pod| Some((&pod.name, pod.trouble.as_ref()?)));
    // These messages name the cause already, and may end with a command to copy.
    let is_terminal = matches!(health, Health::Terminal { .. });
    if is_terminal || !observed.stranded.is_empty() || !observed.lost_kube_nodes.is_empty() {
        return;
    }
    if let Some((pod, refusal)) = observed.refused.iter().chain(unscheduled).next()
        && !health.words().1.contains(refusal)
    {
        health.append(&format!("; {pod}: {refusal}"));
    }
    let spec = &observed.object.spec;
    let needs_zones = !observed.has_served && !spread::is_relaxed(spec, observed.spread);
    let of_zones = observed.zone_shortage.as_deref().filter(|_| needs_zones);
    for advice in of_zones.into_iter().chain(spread::advice(spec, observed.spread, &observed.pods))
    {
        health.append(&format!("; {advice}"));
    }
}
