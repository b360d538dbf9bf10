//! Decides how a `StorageCluster` stands, from its pods and from the state that the storage nodes report.

mod patience;
mod store;

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use stator_admin_api::NodeState;

use super::{
    Health,
    budget::{self, Budget, Excused},
    encryption::{self, EncryptionView},
    fence::{self, FenceStep},
    founding::{self, FoundingView},
    hibernation, kube_nodes, progress,
    replacement::{self, StrandedPod},
    resize::{self, ResizeStep},
    rollout::{self, RolloutStep},
    spread::{self, Spread},
    tls,
};
use crate::{
    crd::{
        Reason, StorageCluster,
        backup_store::ClusterRestore,
        condition::{AVAILABLE, Progress, READY, find},
        storage_cluster::{StorageClusterStatus, UnwellNode},
    },
    names::StorageNames,
    size::Size,
};

pub use self::store::{
    ReturningCluster, ReturningTable, accepted, due_restore, location, unfinished, was_restored,
};

/// After this time a cluster that is changing is checked again.
pub const SOON: Duration = Duration::from_secs(1);

/// The parts of a StatefulSet that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSetView {
    /// The name of the rack whose pods the StatefulSet runs.
    pub rack: String,
    /// Whether its controller has seen the present spec, so that `update_revision` belongs to it.
    pub template_is_observed: bool,
    /// The revision that new pods get.
    pub update_revision: Option<String>,
}

/// The parts of a pod that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodView {
    /// Name of the pod and of the storage node.
    pub name: String,
    /// Differs when a pod of the same name is created again.
    pub uid: String,
    /// The name of the pod's rack.
    pub rack: String,
    /// The revision of the template that it was created from.
    pub revision: Option<String>,
    /// Its `Ready` condition.
    pub is_ready: bool,
    /// Whether its container runs, ready or not.
    pub is_running: bool,
    /// Whether the pod is being deleted.
    pub is_terminating: bool,
    /// Whether it was not assigned to a kube node yet.
    pub is_unscheduled: bool,
    /// The kube node that it was assigned to.
    pub kube_node: Option<String>,
    /// Whether the scheduling gate of a fence holds it.
    pub is_gated: bool,
    /// Why its container waits or has ended, or why the pod is not scheduled.
    pub trouble: Option<String>,
}

/// The state that the storage nodes report: the admin API's `ClusterStatus`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The id that the nodes generated when they formed the cluster.
    pub cluster_id: String,
    /// The members of the cluster, including those that do not answer.
    pub nodes: Vec<NodeView>,
    /// The replica groups.
    pub groups: Vec<GroupView>,
    /// Groups with a voter that lags or is away, or whose members are being changed.
    pub under_replicated_groups: u32,
    /// The level of the formats that the cluster writes.
    pub format_level: u8,
    /// Why the nodes cannot use the object store for backups.
    pub store_problem: Option<String>,
    /// URL of the folder that the cluster writes.
    pub store_location: Option<String>,
    /// The warnings of the storage nodes about backups and recovery windows. `None` while they are unknown.
    pub store_warnings: Option<Vec<String>>,
    /// The creation time of the newest backup that may lack its key. `Timestamp::MAX` while that is unknown.
    pub keys_in_doubt_until: Option<Timestamp>,
    /// The state of encryption at rest. `None` if the storage nodes are too old to report it.
    pub encryption: Option<EncryptionView>,
}

/// A storage node, as the cluster reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The name of the storage node and of its pod.
    pub name: String,
    /// Whether the node serves.
    pub state: NodeState,
    /// Why the node is in that state, if the cluster says so.
    pub reason: Option<String>,
    /// Whether it hands its copies to other nodes, and then leaves the cluster.
    pub is_leaving: bool,
    /// The number of replica groups that have a copy there.
    pub replicas: u32,
    /// The node's disk. `None` if the node has not reported it.
    pub disk: Option<DiskView>,
    /// What is damaged in its data and not repaired yet, and what the repair waits for.
    pub damage: Option<String>,
    /// Set while a rolled-back volume keeps the node from serving.
    pub rollback: Option<RollbackView>,
}

/// What a node waits for while a rolled-back volume keeps it from serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackView {
    /// The other nodes, to confirm or refill its volume.
    Waits,
    /// A person, to choose the state from which the cluster continues.
    NeedsChoice,
}

/// The disk of a storage node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskView {
    /// The size of the file system.
    pub size_bytes: u64,
    /// What is free beyond the node's reserve.
    pub usable_bytes: u64,
    /// Whether the node refuses writes that add data.
    pub is_short: bool,
}

/// A replica group, as the cluster reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// The node that leads it.
    pub leader: Option<String>,
    /// The names of its voters.
    pub voters: Vec<String>,
    /// Those of them that lag or are away.
    pub behind: Vec<String>,
}

/// Everything that the decision depends on.
#[derive(Clone, Debug)]
pub struct StorageObservation {
    /// The object that is reconciled.
    pub object: StorageCluster,
    /// The image in the present template.
    pub image: String,
    /// URL of the DynamoDB API.
    pub endpoint: String,
    /// The names of all pods that there are to be now. The spec may ask for others ([`resize`]).
    pub present: Vec<String>,
    /// Read after our writes.
    pub sets: Vec<StatefulSetView>,
    /// The storage pods that exist.
    pub pods: Vec<PodView>,
    /// What is wrong with the StorageClass. Read only while a pod is not scheduled.
    pub class_trouble: Option<String>,
    /// Advice if there are fewer zones than racks. Read only while a pod of a new cluster is not scheduled.
    pub zone_shortage: Option<String>,
    /// What `podAntiAffinityType: auto` means for this cluster.
    pub spread: Option<Spread>,
    /// Why the API server refuses to create pods, by their names.
    pub refused: BTreeMap<String, String>,
    /// The pods whose volumes may never come back. Read only while a pod is not scheduled.
    pub stranded: Vec<StrandedPod>,
    /// The kube nodes of pods that do not serve, if Kubernetes has given them up.
    pub lost_kube_nodes: Vec<String>,
    /// What is missing of the things that `spec.backup` names.
    pub store_trouble: Option<String>,
    /// The state that the storage nodes report, or why none of them answers.
    pub cluster: Result<ClusterView, String>,
    /// Whether the volumes have served before, perhaps for an object that was deleted since.
    pub has_served: bool,
    /// Read only until the cluster has formed.
    pub founding: FoundingView,
    /// What the pods say of themselves that run and are no members of the cluster.
    pub outsiders: Vec<NodeView>,
    /// The time of the observation.
    pub now: Timestamp,
}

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

    /// Postpones a rolling update. The time of waiting does not count towards the progress deadline.
    pub fn postpone(&mut self, waiting: Health) {
        self.rollout = RolloutStep::Wait(waiting.words().1.to_owned());
        (self.status.progress, self.again) = (None, Some(super::table::LATER));
        self.health = waiting;
    }

    /// Keeps the pods that run, because a new one might lack a Secret.
    pub fn hold(&mut self, reason: Reason, message: String) {
        // A pod that does not run may be waiting for a Secret that the template no longer names.
        if !matches!(self.rollout, RolloutStep::DeletePod { .. }) {
            self.rollout = RolloutStep::Wait(message.clone());
        }
        (self.restore, self.resize, self.again) = (None, None, Some(super::table::LATER));
        if !matches!(self.health, Health::Terminal { .. } | Health::Hibernated { .. }) {
            self.health =
                Health::Recoverable { available: self.health.is_available(), reason, message };
        }
    }
}

impl StorageObservation {
    /// Whether the pod of this node is ready, and is not stopping.
    pub(super) fn serves(&self, node: &str) -> bool {
        self.pods.iter().any(|pod| pod.name == node && pod.is_ready && !pod.is_terminating)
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
    let restore =
        due_restore(&observed.object).filter(|_| health == Health::Synced && has_key).cloned();
    // One thing at a time.
    let is_free =
        fences.nodes.is_empty() && matches!(rollout, RolloutStep::Done | RolloutStep::Wait(_));
    let replace = replacement::due(observed).filter(|_| is_free).map(str::to_owned);
    let resize = (is_free && replace.is_none()).then(|| resize::next(observed, &rollout)).flatten();
    let coming = match resize {
        Some(ResizeStep::Add) => {
            wanted(observed).iter().filter(|name| !observed.present.contains(name)).count()
        }
        _ => 0,
    };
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
    let mut health = patience::judge_outage(observed, health);
    explain_refusal(observed, &mut health);
    if let Some(RolloutStep::Wait(doubt)) = &correction {
        health.append(&format!("; {doubt}"));
    }
    let again = (health != Health::Synced || budget.obstacle.is_some()).then_some(SOON);
    let fence = fences.step;
    StoragePlan { status, rollout, budget, fence, health, restore, replace, resize, again }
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

/// Appends the first refusal of the API server or the scheduler. The message may be about another pod, which only waits for that one.
fn explain_refusal(observed: &StorageObservation, health: &mut Health) {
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

/// The progress of the last pass, if it was towards the present spec and image.
fn known_progress(observed: &StorageObservation) -> Option<&Progress> {
    let before = observed.object.status.as_ref()?;
    let same_end = before.observed_generation == observed.object.metadata.generation
        && before.image.as_ref() == Some(&observed.image);
    before.progress.as_ref().filter(|_| same_end)
}

fn health(observed: &StorageObservation, rollout: &RolloutStep, unwell: &[UnwellNode]) -> Health {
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
        None if patience::is_brief(observed, unwell, available) => {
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
fn damage(observed: &StorageObservation) -> Option<Health> {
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

pub(super) fn first(unwell: &[UnwellNode]) -> String {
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

/// The names of all pods that the spec asks for.
fn wanted(observed: &StorageObservation) -> Vec<String> {
    Size::of(&observed.object.spec).pods(&StorageNames::of(&observed.object))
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
        ..StorageClusterStatus::default()
    }
}

#[cfg(test)]
pub(crate) mod tests;
