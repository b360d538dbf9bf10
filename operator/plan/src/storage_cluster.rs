//! Decides how a `StorageCluster` stands, from its pods and from the state that the storage nodes report.

mod conclusion;
mod grace_period;
mod health;
mod observation;
mod store;

use std::time::Duration;

use stator_admin_api::NodeState;

use self::health::{damage, explain_refusal, health};
use super::{
    Health, Report,
    budget::{self, Budget, Excused},
    encryption,
    fence::{self, FenceStep},
    founding, hibernation, progress, replacement,
    resize::{self, ResizeStep},
    rollout::{self, RolloutStep},
    spread::Spread,
    tls,
};
use crate::{
    crd::{
        Reason, StorageCluster,
        backup_store::ClusterRestore,
        condition::{AVAILABLE, Progress, find},
        storage_cluster::{StorageClusterStatus, UnwellNode},
    },
    names::StorageNames,
    size::Size,
};

pub use self::conclusion::{Outcome, StorageReport, conclude, restore_events};
pub(super) use self::health::first;
pub use self::observation::{
    ClusterView, DiskView, GroupView, NodeView, PodView, RollbackView, StatefulSetView,
    StorageObservation,
};
pub(crate) use self::store::TABLES_MAX;
pub use self::store::{
    ReturningCluster, ReturningTable, accepted, due_restore, location, unfinished, was_restored,
    why_not_restored,
};

/// After this time a cluster that is changing is checked again.
pub const SOON: Duration = Duration::from_secs(1);

/// The next step, and the report about the object.
#[derive(Clone, Debug, PartialEq)]
pub struct StoragePlan {
    /// The next step of a rolling update.
    pub rollout: RolloutStep,
    /// Whether the disruption budget lets a pod be evicted.
    pub budget: Budget,
    /// The next change to a pod for a fence, if one is due.
    pub fence: Option<FenceStep>,
    /// The state from which the conditions follow.
    pub health: Health,
    /// The status without conditions.
    pub status: StorageClusterStatus,
    /// Whether the cluster is well enough for a restore, and has the key for one.
    pub may_restore: bool,
    /// The lost cluster that the storage nodes are to bring back now.
    pub restore: Option<ClusterRestore>,
    /// The node that the others are to replace now, because its volume is lost.
    pub replace: Option<String>,
    /// The next step towards the number of nodes that the spec asks for.
    pub resize: Option<ResizeStep>,
    /// When to check the object again. Absent: after the usual time.
    pub again: Option<Duration>,
}

impl StoragePlan {
    /// Whether the next step of a rolling update disturbs a node that serves.
    pub fn disturbs(&self) -> bool {
        matches!(self.rollout, RolloutStep::DrainLeaders { .. } | RolloutStep::EvictPod { .. })
    }

    /// Returns the report that holds if every step succeeds. [`conclude`] adds the outcomes.
    pub fn expected(&self) -> StorageReport {
        let (status, health) = (self.status.clone(), self.health.clone());
        Report { status, health, events: Vec::new(), again: self.again }
    }

    /// Returns the plan with its rolling update postponed. The time of waiting does not count towards the progress deadline.
    #[must_use]
    pub fn postponed(self, waiting: Health) -> Self {
        Self {
            rollout: RolloutStep::Wait(waiting.words().1.to_owned()),
            status: StorageClusterStatus { progress: None, ..self.status },
            health: waiting,
            again: Some(super::table::LATER),
            ..self
        }
    }

    /// Returns the plan that keeps the pods that run, because a new one might lack a Secret.
    #[must_use]
    pub fn held(self, reason: Reason, message: String) -> Self {
        let rollout = match self.rollout {
            // A pod that does not run may be waiting for a Secret that the template no longer names.
            step @ RolloutStep::DeletePod { .. } => step,
            _ => RolloutStep::Wait(message.clone()),
        };
        let health = match self.health {
            health @ (Health::Terminal { .. } | Health::Hibernated { .. }) => health,
            health => Health::Recoverable { available: health.is_available(), reason, message },
        };
        let again = Some(super::table::LATER);
        Self { rollout, health, may_restore: false, restore: None, resize: None, again, ..self }
    }
}

/// Returns the next steps for a `StorageCluster`, and its status.
pub fn plan(observed: &StorageObservation) -> StoragePlan {
    if hibernation::is_asked(&observed.object) {
        return hibernation::plan(observed);
    }
    let counted = budget::without_empty_nodes(observed);
    let cluster = counted.cluster.as_ref().map_err(String::as_str);
    let (leaving, fences) = (resize::leaving(observed), fence::plan(observed));
    let excused = Excused { leaving: leaving.as_deref(), fenced: &fences.nodes };
    let correction = founding::step(observed).filter(|_| fences.nodes.is_empty());
    let mut rollout = correction.clone().unwrap_or_else(|| {
        rollout::plan(&counted.sets, &counted.pods, &counted.present, excused, cluster)
    });
    if let Some(step) = &fences.step {
        rollout = RolloutStep::Wait(format!("the fence of pod {} is being changed", step.pod));
    }
    let unwell = unwell_nodes(observed, &fences.nodes);
    let health = match health(observed, &rollout, &unwell) {
        changed @ Health::Terminal { reason: Reason::ClusterIdentityChanged, .. } => changed,
        other => fences.health(observed, &unwell, other.is_available()).unwrap_or(other),
    };
    // Tables that return before the cluster has its key would be written in plain text first.
    let has_key = observed.object.spec.encryption.is_none()
        || encryption::condition(observed).as_ref().is_some_and(encryption::has_begun);
    let may_restore = health == Health::Synced && has_key;
    let restore = due_restore(&observed.object).filter(|_| may_restore).cloned();
    // One thing at a time.
    let is_free =
        fences.nodes.is_empty() && matches!(rollout, RolloutStep::Done | RolloutStep::Wait(_));
    let replace = replacement::due(observed).filter(|_| is_free).map(str::to_owned);
    let resize = (is_free && replace.is_none()).then(|| resize::next(observed, &rollout)).flatten();
    let coming = if matches!(resize, Some(ResizeStep::Add)) { absent(observed) } else { 0 };
    let budget = budget::plan(&counted, excused, coming);
    let mut status = StorageClusterStatus {
        drain_obstacle: budget.obstacle.clone(),
        fenced_nodes: fences.nodes,
        ..status(observed, unwell)
    };
    let has_own_progress = |reason: Reason| {
        [Reason::ReplacingNode, Reason::Recovering].contains(&reason)
            || (status.resize.is_some()
                && [Reason::RemovingNode, Reason::MakingCopies].contains(&reason))
    };
    let health = match &health {
        Health::Progressing { reason, .. } if has_own_progress(*reason) => health,
        Health::Progressing { reason, .. } => {
            let done = |pod: &&PodView| {
                pod.is_ready && !pod.is_terminating && !rollout::is_outdated(pod, &observed.sets)
            };
            let nodes = count(observed, &done);
            let progress = progress::follow(known_progress(observed), *reason, nodes, observed.now);
            let health = progress::judge(health, &progress, observed.now);
            status.progress = Some(progress);
            health
        }
        Health::Synced => {
            let trouble = hibernation::misspelt(&observed.object).or_else(|| damage(observed));
            trouble.unwrap_or_else(|| store::health(observed))
        }
        _ => health,
    };
    let mut health = grace_period::judge_outage(observed, health);
    explain_refusal(observed, &mut health);
    if let Some(RolloutStep::Wait(doubt)) = &correction {
        health.append(&format!("; {doubt}"));
    }
    let again = (health != Health::Synced || budget.obstacle.is_some()).then_some(SOON);
    let fence = fences.step;
    StoragePlan {
        status,
        rollout,
        budget,
        fence,
        health,
        may_restore,
        restore,
        replace,
        resize,
        again,
    }
}

/// Whether the storage nodes have ever reported a cluster id to this object.
pub fn has_formed(cluster: &StorageCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
}

/// The condition `Available`. `None` if the cluster is not expected to serve.
pub fn availability(cluster: &StorageCluster) -> Option<bool> {
    let available = find(&cluster.status.as_ref()?.conditions, AVAILABLE)?;
    (has_formed(cluster) && !hibernation::is_asked(cluster)).then(|| available.is_true())
}

/// The progress of the last pass, if it was towards the present spec and image.
fn known_progress(observed: &StorageObservation) -> Option<&Progress> {
    let before = observed.object.status.as_ref()?;
    let same_end = before.observed_generation == observed.object.metadata.generation
        && before.image.as_ref() == Some(&observed.image);
    before.progress.as_ref().filter(|_| same_end)
}

/// The names of all pods that the spec asks for.
fn wanted(observed: &StorageObservation) -> Vec<String> {
    Size::of(&observed.object.spec).pods(&StorageNames::of(&observed.object))
}

/// The number of pods that the spec asks for, and that no StatefulSet has yet.
fn absent(observed: &StorageObservation) -> usize {
    wanted(observed).iter().filter(|name| !observed.present.contains(name)).count()
}

/// The nodes that do not serve, without those that have to go.
fn unwell_nodes(observed: &StorageObservation, fenced: &[String]) -> Vec<UnwellNode> {
    let wanted = wanted(observed);
    let staying = observed.present.iter().filter(|name| wanted.contains(name));
    let unwell = staying.filter_map(|name| unwell_node(observed, name));
    let on_purpose = |node: UnwellNode| match fenced.contains(&node.name) {
        true => UnwellNode { state: "Fenced".to_owned(), reason: None, ..node },
        false => node,
    };
    unwell.map(on_purpose).collect()
}

fn unwell_node(observed: &StorageObservation, name: &str) -> Option<UnwellNode> {
    let unwell = |state: &str, reason: Option<String>| {
        Some(UnwellNode { name: name.to_owned(), state: state.to_owned(), reason })
    };
    let Some(pod) = observed.pods.iter().find(|pod| pod.name == name) else {
        return unwell("Missing", observed.refused.get(name).cloned());
    };
    let trouble = match (&pod.trouble, &observed.class_trouble) {
        (Some(why), Some(class)) if pod.is_unscheduled => Some(format!("{why}; {class}")),
        (trouble, _) => trouble.clone(),
    };
    let members = observed.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let said = members.chain(&observed.outsiders).find(|node| node.name == name);
    match said {
        // The peers know only that the node is silent. The kubelet knows why its container does not run.
        Some(node) if node.state != NodeState::Ready && !pod.is_running => {
            unwell(&node.state.to_string(), trouble.or_else(|| node.reason.clone()))
        }
        Some(node) if node.state != NodeState::Ready => {
            unwell(&node.state.to_string(), node.reason.clone().or(trouble))
        }
        _ if !pod.is_ready => unwell("NotReady", trouble),
        _ => None,
    }
}

fn count(observed: &StorageObservation, predicate: &dyn Fn(&&PodView) -> bool) -> i64 {
    i64::try_from(observed.pods.iter().filter(predicate).count()).unwrap_or(i64::MAX)
}

pub(super) fn status(
    observed: &StorageObservation,
    unwell_nodes: Vec<UnwellNode>,
) -> StorageClusterStatus {
    let known = observed.object.status.as_ref().and_then(|status| status.cluster_id.clone());
    let said = observed
        .cluster
        .as_ref()
        .ok()
        .map(|cluster| cluster.cluster_id.clone())
        .filter(|id| !id.is_empty());
    let cluster_id = known.or(said);
    let view = observed.cluster.as_ref().ok();
    let restore = observed.object.status.as_ref().and_then(|status| status.restore.clone());
    StorageClusterStatus {
        observed_generation: observed.object.metadata.generation,
        conditions: store::backups_degraded(observed)
            .into_iter()
            .chain(encryption::condition(observed))
            .chain(observed.spread.and_then(Spread::condition))
            .collect(),
        tls: tls::stage(&observed.object)
            .map(|stage| tls::status(stage, &StorageNames::of(&observed.object))),
        backup_location: cluster_id
            .as_ref()
            .and_then(|id| location(&observed.object, id, observed.cluster.as_ref().ok())),
        restore,
        lineage: observed.object.lineage().cloned(),
        replacement: replacement::follow(observed),
        resize: resize::follow(observed),
        cluster_id,
        nodes: i64::try_from(wanted(observed).len()).unwrap_or(i64::MAX),
        ready_nodes: count(observed, &|pod| pod.is_ready && !pod.is_terminating),
        updated_nodes: count(observed, &|pod| !rollout::is_outdated(pod, &observed.sets)),
        progress: None,
        image: Some(observed.image.clone()),
        endpoint: Some(observed.endpoint.clone()),
        unwell_nodes,
        disk_used_percent: view.and_then(ClusterView::disk_used_percent),
        archive_age: view.and_then(|view| view.archive_age).map(str::to_owned),
        enforced_prefixes: match view.filter(|view| !view.cluster_id.is_empty()) {
            Some(view) => view.table_prefixes.iter().map(|it| it.prefix.clone()).collect(),
            None => {
                observed.object.status.iter().flat_map(|it| it.enforced_prefixes.clone()).collect()
            }
        },
        unprotected_tables: view.and_then(|view| view.unprotected_tables.clone()),
        ..StorageClusterStatus::default()
    }
}

#[cfg(test)]
pub(crate) mod tests;
