//! Decides the next step when the spec asks for other storage nodes than there are.
//!
//! New nodes come first: their pods start, and they join the cluster by themselves. Then those that are too many leave, one after the
//! other. The cluster moves their copies away, and only when it does not list a node any more does the operator take away its pod and its
//! volume claim. A node begins to leave only while nothing else is going on (invariant 5).

mod report;

use std::time::Duration;

use stator_admin_api::NodeState;

use super::{
    rollout::RolloutStep,
    storage_cluster::{ClusterView, GroupView, NodeView, StorageObservation, due_restore},
};
use crate::{crd::storage_cluster::Resize, names::StorageNames, size::Size};

pub use self::report::{accepted, refused};
pub(super) use self::report::{copying, follow, pending, too_early, under_way};

/// A cluster of more nodes than one has at least so many, and each replica group has so many copies.
pub(super) const COPIES: usize = 3;
/// The format level that lets nodes come and go.
pub(super) const LEVEL: u8 = 2;
/// For so long a node counts as leaving although the cluster does not say so: the node that answers may not know yet.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// What the operator does next for another number of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResizeStep {
    /// Have the StatefulSets start the pods that are missing.
    Add,
    /// Ask the cluster to do without this node.
    Remove(String),
    /// Tell the cluster that this node stays after all.
    Keep(String),
    /// Take away the pod of a node that has left, or that never joined, and the volume claim of one that has left. If the spec wants the
    /// node, it starts anew.
    Clear(String),
}

/// Why the cluster keeps the nodes that it has.
enum Refusal {
    /// The spec asks for a size that no cluster can change to.
    Size(String),
    /// The cluster writes formats that do not know of nodes that come and go.
    Level(String),
}

pub(super) fn next(observed: &StorageObservation, rollout: &RolloutStep) -> Option<ResizeStep> {
    let change = Change::of(observed)?;
    let mut nodes = change.cluster.nodes.iter();
    if let Some(kept) = nodes.find(|node| node.is_leaving && change.is_wanted(&node.name)) {
        return Some(ResizeStep::Keep(kept.name.clone()));
    }
    if change.refusal().is_some() {
        return None;
    }
    if let Some(left) = change.left_too_soon() {
        let clear = || ResizeStep::Clear(left.to_owned());
        return change.unwell(Some(left)).is_none().then(clear);
    }
    if change.lacks_pods() {
        return Some(ResizeStep::Add);
    }
    let node = change.excess()?;
    if change.node(node).is_none() {
        return change.unwell(None).is_none().then(|| ResizeStep::Clear(node.to_owned()));
    }
    let is_free = change.leaving().is_none() && change.obstacle(node, rollout).is_none();
    is_free.then(|| ResizeStep::Remove(node.to_owned()))
}

/// The node that leaves the cluster now, until its pod is gone. No other may be disturbed meanwhile.
pub(super) fn leaving(observed: &StorageObservation) -> Option<String> {
    let change = Change::of(observed)?;
    let mut nodes = change.cluster.nodes.iter();
    let told = nodes.find(|node| node.is_leaving).map(|node| node.name.clone());
    let known = told.or_else(|| change.leaving().map(str::to_owned));
    known.or_else(|| change.left().map(str::to_owned))
}

/// The cluster as it is, beside the nodes that its spec asks for.
struct Change<'a> {
    observed: &'a StorageObservation,
    cluster: &'a ClusterView,
    names: StorageNames,
    /// The names of all nodes that the spec asks for.
    wanted: Vec<String>,
}

impl<'a> Change<'a> {
    /// Nothing while no node answers, before the cluster has formed, and for another cluster than the operator knows.
    fn of(observed: &'a StorageObservation) -> Option<Self> {
        let cluster = observed.cluster.as_ref().ok()?;
        let status = observed.object.status.as_ref();
        let known = status.and_then(|status| status.cluster_id.as_ref());
        let is_ours = !cluster.cluster_id.is_empty()
            && known.is_none_or(|known| *known == cluster.cluster_id)
            && due_restore(&observed.object).is_none();
        let names = StorageNames::of(&observed.object);
        let wanted = Size::of(&observed.object.spec).pods(&names);
        is_ours.then_some(Self { observed, cluster, names, wanted })
    }

    /// A node as the cluster lists it.
    fn node(&self, name: &str) -> Option<&'a NodeView> {
        self.cluster.nodes.iter().find(|node| node.name == name)
    }

    fn is_wanted(&self, name: &str) -> bool {
        self.wanted.iter().any(|wanted| wanted == name)
    }

    fn has_pod(&self, name: &str) -> bool {
        self.observed.present.iter().any(|present| present == name)
    }

    /// Whether the StatefulSets have fewer pods than the spec asks for.
    fn lacks_pods(&self) -> bool {
        self.wanted.iter().any(|name| !self.has_pod(name))
    }

    fn known(&self) -> Option<&'a Resize> {
        self.observed.object.status.as_ref()?.resize.as_ref()
    }

    /// The unwanted node that leaves now.
    fn leaving(&self) -> Option<&'a str> {
        let mut nodes = self.cluster.nodes.iter();
        let told = nodes.find(|node| node.is_leaving && !self.is_wanted(&node.name));
        let asked = || {
            let known = self.known()?;
            let node = self.node(known.leaving.as_ref()?)?;
            let is_new = report::age(known, self.observed.now) < GRACE_PERIOD;
            (is_new && !self.is_wanted(&node.name)).then_some(node)
        };
        told.or_else(asked).map(|node| node.name.as_str())
    }

    /// The node that has left, and whose pod and volume claim have yet to go.
    fn left(&self) -> Option<&'a str> {
        let name = self.known()?.leaving.as_deref()?;
        (self.node(name).is_none() && self.has_pod(name)).then_some(name)
    }

    /// The same, if the spec has asked for it again since. It needs another volume.
    fn left_too_soon(&self) -> Option<&'a str> {
        self.left().filter(|name| self.is_wanted(name))
    }

    /// The node that has to go next, the last of its rack: StatefulSets end their pods in this order. Nodes that are no members go first.
    /// A member may have no pod, if the spec changed while it joined.
    fn excess(&self) -> Option<&'a str> {
        let members = self.cluster.nodes.iter().map(|node| node.name.as_str());
        let all = self.observed.present.iter().map(String::as_str).chain(members);
        let too_many = all.filter(|name| !self.is_wanted(name) && self.is_last(name));
        too_many.max_by_key(|name| (self.node(name).is_none(), *name))
    }

    /// Whether this is a pod of ours, and none of its rack has a higher number.
    fn is_last(&self, name: &str) -> bool {
        let place = self.names.place(name);
        place.is_some_and(|(rack, ordinal)| {
            !self.has_pod(&self.names.pod(rack, ordinal.saturating_add(1)))
        })
    }

    fn refusal(&self) -> Option<Refusal> {
        let lacks_pods = self.lacks_pods();
        if !lacks_pods && self.excess().is_none() {
            return None;
        }
        let (members, wanted) = (self.cluster.nodes.len(), self.wanted.len());
        if wanted < COPIES && members >= COPIES {
            return Some(Refusal::Size(format!(
                "a cluster of three or more storage nodes keeps at least three, and spec.racks and spec.nodesPerRack ask for {wanted}"
            )));
        }
        if wanted < COPIES && lacks_pods {
            return Some(Refusal::Size(
                "a cluster of one storage node keeps that node, and grows to three or more: add racks, or raise \
                 spec.nodesPerRack"
                    .to_owned(),
            ));
        }
        let level = self.cluster.format_level;
        if level == 0 {
            return Some(Refusal::Level(
                "the storage nodes run a release that cannot add or remove nodes: update spec.image"
                    .to_owned(),
            ));
        }
        (level < LEVEL).then(|| {
            Refusal::Level(format!(
                "adding or removing storage nodes requires format level {LEVEL}, and this cluster is at level {level}. To raise it irreversibly, \
                 run `kubectl stator raise-formats --namespace={} --cluster={}`",
                self.names.namespace, self.names.cluster
            ))
        })
    }

    /// Says which wanted node beside `except` does not serve.
    fn unwell(&self, except: Option<&str>) -> Option<String> {
        let mut others = self.wanted.iter().filter(|name| Some(name.as_str()) != except);
        others.find_map(|name| {
            let pod = self.observed.pods.iter().find(|pod| pod.name == *name);
            match self.node(name) {
                None => Some(format!("{name} has not joined yet")),
                Some(node) if node.state != NodeState::Ready => {
                    Some(format!("{name} is {}", node.state))
                }
                Some(_) if pod.is_none_or(|pod| !pod.is_ready || pod.is_terminating) => {
                    Some(format!("pod {name} is not ready"))
                }
                Some(_) => None,
            }
        })
    }

    /// Why the member `node` cannot leave now. Its own trouble does not count, since its copies can be made from the others.
    fn obstacle(&self, node: &str, rollout: &RolloutStep) -> Option<String> {
        if let Some(unwell) = self.unwell(None) {
            return Some(unwell);
        }
        let status = self.observed.object.status.as_ref();
        let replaced = status.and_then(|status| status.replacement.as_ref());
        if let Some(other) = replaced.filter(|replaced| replaced.node != node) {
            return Some(format!("{} is being replaced", other.node));
        }
        let runs = self.observed.pods.iter().any(|pod| pod.name == node && pod.is_ready);
        if runs && *rollout != RolloutStep::Done {
            return Some("a rolling update is in progress".to_owned());
        }
        let groups = &self.cluster.groups;
        let is_short = |group: &GroupView| {
            group.leader.is_none() || group.behind.iter().any(|behind| behind != node)
        };
        let without_node = groups.iter().filter(|group| group.behind.iter().any(|b| b == node));
        let short = usize::try_from(self.cluster.under_replicated_groups).unwrap_or(usize::MAX);
        let lack = groups.iter().any(is_short) || short > without_node.count();
        lack.then(|| "some replica groups are under-replicated".to_owned())
    }

    /// How many copies the replica groups lack because the cluster had fewer nodes.
    fn missing_copies(&self) -> i64 {
        let copies = COPIES.min(self.wanted.len());
        let missing =
            self.cluster.groups.iter().map(|group| copies.saturating_sub(group.voters.len()));
        i64::try_from(missing.sum::<usize>()).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests;
