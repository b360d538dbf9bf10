//! Which nodes should vote in which group. Pure.
//!
//! [`next_assignment`] gives one group other voters, for the first of these reasons that applies:
//!
//! 1. A voter leaves the cluster, or has been away for too long. Another node takes its place.
//! 2. A group has fewer than three voters, and there are nodes for more.
//! 3. Two voters stand in one rack, and another rack is free.
//! 4. Some nodes have more replicas than others.
//! 5. Some nodes are the preferred leaders of more groups than others.
//!
//! A voter is only ever exchanged for another one, so a group keeps its number of replicas. Only the second rule changes that number.
//! A node that does not answer keeps its replicas for a while, because it may just restart. It gets no new ones.
//!
//! The rules converge. Each of the first three reduces its own count of violations, and no later
//! rule raises it again. Replicas and leaderships move only to a node that has at least two fewer.

mod relief;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::CatalogState;
use stator_catalog::rows::{GroupRow, Row as _, group_key};
use stator_core::change::Change;
use stator_replication::{GroupId, NodeId};

use self::relief::{Ways, relief};

/// Voters of a group in a cluster of at least as many nodes. Three survive the loss of one.
const VOTERS: usize = 3;
/// A replica may move to a node that then gives another one away, because rack constraints
/// sometimes allow no direct move. The second step is always possible after the first, so this
/// converges. Longer paths might not.
const REPLICA_STEPS_MAX: usize = 2;

/// What the nodes report.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observed {
    /// The nodes that are ready, by id.
    pub(crate) nodes: BTreeMap<NodeId, ObservedNode>,
    /// The nodes that vote in each group, as its leader reports them.
    pub(crate) voters: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The nodes that have been away for too long. One that returns gets replicas like a new node.
    pub(crate) lost: BTreeSet<NodeId>,
}

/// The disk space and the replicas of a node that is ready.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObservedNode {
    /// Whether its disk has space for more.
    pub(crate) has_room: bool,
    /// Bytes of its disk that are free beyond the reserve, and bytes in use for each of its replicas. Zero if it has no disk.
    pub(crate) spare_bytes: u64,
    pub(crate) replica_bytes: u64,
    /// The groups of which it has a replica, or remains of one.
    pub(crate) holds: BTreeSet<GroupId>,
}

/// A group's new voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) group_id: GroupId,
    /// The first is the preferred leader.
    pub(crate) voters: Vec<NodeId>,
    /// Why, for the log.
    pub(crate) reason: &'static str,
}

impl Assignment {
    pub(crate) fn change(self) -> Change {
        let row = GroupRow { group_id: self.group_id, voters: self.voters };
        Change::of_rows(vec![(group_key(row.group_id), Some(row.encode()))], Vec::new())
    }
}

impl Observed {
    /// Returns the best case: all nodes but the `lost` ones are ready, and every group has the
    /// catalog's voters. If even that yields no assignment, the caller need not poll the nodes.
    pub(crate) fn at_best(state: &CatalogState, lost: BTreeSet<NodeId>) -> Self {
        let node = ObservedNode { has_room: true, ..ObservedNode::default() };
        let ready = state.nodes.keys().filter(|id| !lost.contains(id));
        let voters = |row: &GroupRow| (row.group_id, row.voters.iter().copied().collect());
        Self {
            nodes: ready.map(|id| (*id, node.clone())).collect(),
            voters: state.groups.values().map(voters).collect(),
            lost,
        }
    }

    /// Whether the group has the voters of the catalog.
    fn has_voters(&self, row: &GroupRow) -> bool {
        let wanted: BTreeSet<NodeId> = row.voters.iter().copied().collect();
        self.voters.get(&row.group_id) == Some(&wanted)
    }

    fn votes(&self, group_id: GroupId, node: NodeId) -> bool {
        self.voters.get(&group_id).is_some_and(|voters| voters.contains(&node))
    }

    fn is_ready(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }
}

/// Returns the next change of voters. `None` if none is needed, or while an earlier change is under
/// way.
pub(crate) fn next_assignment(state: &CatalogState, seen: &Observed) -> Option<Assignment> {
    let map = Map::new(state, seen);
    let is_replacing = state.replacements.values().any(|row| !row.is_finished);
    if is_replacing || !state.groups.values().all(|row| seen.has_voters(row)) {
        return map.call_off();
    }
    map.replace_leavers()
        .or_else(|| map.add_voters())
        .or_else(|| map.spread_over_racks())
        .or_else(|| map.spread_replicas())
        .or_else(|| map.spread_leaders())
}

/// The voters of a new group. `None` while a group is still to get its voters, or too few nodes are ready.
pub(crate) fn founders(state: &CatalogState, seen: &Observed) -> Option<Vec<NodeId>> {
    if !state.groups.values().all(|row| seen.has_voters(row)) {
        return None;
    }
    let (map, new) =
        (Map::new(state, seen), GroupRow { group_id: GroupId(u32::MAX), voters: Vec::new() });
    let mut voters = Vec::new();
    while voters.len() < VOTERS {
        voters.push(map.best(&new, &voters)?);
    }
    Some(voters)
}

/// Whether a leaving node has no replica left but that of the meta group, which every node follows.
/// An unreachable node need not confirm this, because the groups have continued without it.
pub(crate) fn has_left(state: &CatalogState, seen: &Observed, node: NodeId) -> bool {
    let is_out = |row: &GroupRow| !row.voters.contains(&node) && seen.has_voters(row);
    let holds = |node: &ObservedNode| node.holds.iter().any(|group| *group != GroupId::META);
    state.groups.values().all(is_out) && !seen.nodes.get(&node).is_some_and(holds)
}

/// The cluster, as the rules look at it.
struct Map<'a> {
    state: &'a CatalogState,
    seen: &'a Observed,
    /// The racks of the nodes that stay in the cluster and are not lost.
    racks: BTreeMap<NodeId, &'a str>,
    /// How many groups each of them votes in, by the catalog.
    replicas: BTreeMap<NodeId, usize>,
}

/// A way to give the place of one voter to another node.
struct Exchange {
    from: NodeId,
    to: NodeId,
    voters: Vec<NodeId>,
}

impl<'a> Map<'a> {
    fn new(state: &'a CatalogState, seen: &'a Observed) -> Self {
        let staying = state.nodes.values().filter(|node| !node.extras.is_leaving);
        let staying = staying.filter(|node| !seen.lost.contains(&node.node_id));
        let racks: BTreeMap<NodeId, &str> =
            staying.map(|node| (node.node_id, node.rack.as_str())).collect();
        let count =
            |node: &NodeId| state.groups.values().filter(|row| row.voters.contains(node)).count();
        let replicas = racks.keys().map(|node| (*node, count(node))).collect();
        Self { state, seen, racks, replicas }
    }

    /// Replaces an incoming voter that is not ready and is either lost or leaving. It may never
    /// return, and it blocks all other assignments. A ready node gets its replica first, and may
    /// already have it.
    fn call_off(&self) -> Option<Assignment> {
        self.state.groups.values().find_map(|row| {
            let present = self.seen.voters.get(&row.group_id)?;
            let is_lost = |node: &&NodeId| {
                !present.contains(node) && !self.stays(**node) && !self.seen.is_ready(**node)
            };
            let leaver = row.voters.iter().find(is_lost)?;
            self.replace(row, *leaver, "the target node of a new replica is unavailable")
        })
    }

    fn replace_leavers(&self) -> Option<Assignment> {
        self.state.groups.values().find_map(|row| {
            // The missing replica first.
            if let Some(lost) = row.voters.iter().find(|node| self.seen.lost.contains(node)) {
                return self.replace(
                    row,
                    *lost,
                    "a node with a replica has been unreachable for too long",
                );
            }
            let leaver = row.voters.iter().find(|node| !self.stays(**node))?;
            self.replace(row, *leaver, "a node with a replica is leaving the cluster")
        })
    }

    fn add_voters(&self) -> Option<Assignment> {
        let lacking = self.state.groups.values().filter(|row| row.voters.len() < VOTERS);
        lacking.into_iter().find_map(|row| {
            let mut voters = row.voters.clone();
            while voters.len() < VOTERS {
                voters.push(self.best(row, &voters)?);
            }
            let reason = "there are enough nodes for three replicas";
            Some(Assignment { group_id: row.group_id, voters, reason })
        })
    }

    fn spread_over_racks(&self) -> Option<Assignment> {
        let all: BTreeSet<&str> = self.racks.values().copied().collect();
        self.state.groups.values().find_map(|row| {
            let present = self.racks_of(&row.voters);
            if present >= all.len().min(row.voters.len()) {
                return None;
            }
            let better = self.exchanges(row).filter(|way| self.racks_of(&way.voters) > present);
            let best = better.min_by_key(|way| {
                (
                    Reverse(self.replicas.get(&way.from)),
                    self.replicas.get(&way.to),
                    way.from,
                    way.to,
                )
            })?;
            let reason = "another rack has no replica yet";
            Some(Assignment { group_id: row.group_id, voters: best.voters, reason })
        })
    }

    fn spread_replicas(&self) -> Option<Assignment> {
        if is_even(&self.replicas) {
            return None;
        }
        let mut ways = Ways::new();
        for row in self.state.groups.values() {
            let present = self.racks_of(&row.voters);
            for way in self.exchanges(row).filter(|way| self.racks_of(&way.voters) >= present) {
                let reason = "another node has fewer replicas";
                let step = Assignment { group_id: row.group_id, voters: way.voters, reason };
                ways.entry(way.from).or_default().entry(way.to).or_insert(step);
            }
        }
        relief(&self.replicas, ways, REPLICA_STEPS_MAX)
    }

    fn spread_leaders(&self) -> Option<Assignment> {
        let mut led: BTreeMap<NodeId, usize> = self.racks.keys().map(|node| (*node, 0)).collect();
        let first_of = |row: &GroupRow| row.voters.first().copied();
        for leader in self.state.groups.values().filter_map(first_of) {
            led.entry(leader).and_modify(|groups| *groups += 1);
        }
        if is_even(&led) {
            return None;
        }
        let mut ways = Ways::new();
        for row in self.state.groups.values() {
            let Some((leader, others)) = row.voters.split_first() else { continue };
            let can_lead = |node: &&NodeId| self.stays(**node) && self.seen.is_ready(**node);
            for next in others.iter().filter(can_lead) {
                let rest = row.voters.iter().filter(|voter| *voter != next);
                let voters = std::iter::once(next).chain(rest).copied().collect();
                let reason = "another node leads fewer groups";
                let step = Assignment { group_id: row.group_id, voters, reason };
                ways.entry(*leader).or_default().entry(*next).or_insert(step);
            }
        }
        relief(&led, ways, usize::MAX)
    }

    /// All ways to exchange one voter of a group. There are none while a voter is not ready, or in a cluster that is too small for three
    /// replicas: moving the only replica would gain nothing.
    fn exchanges(&self, row: &'a GroupRow) -> impl Iterator<Item = Exchange> {
        let may_move =
            row.voters.len() >= VOTERS && row.voters.iter().all(|node| self.seen.is_ready(*node));
        let comers =
            self.racks.keys().copied().filter(move |to| may_move && self.may_take(row, *to));
        comers.flat_map(move |to| {
            let exchange = move |from: &NodeId| Exchange {
                from: *from,
                to,
                voters: in_place_of(&row.voters, *from, to),
            };
            row.voters.iter().map(exchange)
        })
    }

    fn replace(&self, row: &GroupRow, leaver: NodeId, reason: &'static str) -> Option<Assignment> {
        let kept: Vec<NodeId> = row.voters.iter().copied().filter(|node| *node != leaver).collect();
        let comer = self.best(row, &kept)?;
        let voters = in_place_of(&row.voters, leaver, comer);
        Some(Assignment { group_id: row.group_id, voters, reason })
    }

    /// Picks the node to join `kept` in a group. Prefers a current voter, then another rack, then
    /// fewer replicas.
    fn best(&self, row: &GroupRow, kept: &[NodeId]) -> Option<NodeId> {
        let may_come = |node: &NodeId| !kept.contains(node) && self.may_take(row, *node);
        self.racks.keys().copied().filter(may_come).min_by_key(|node| {
            let racks = self.racks_of(&[kept, &[*node]].concat());
            let votes = self.seen.votes(row.group_id, *node);
            (Reverse(votes), Reverse(racks), self.replicas.get(node).copied(), *node)
        })
    }

    /// Whether `node` may get a new replica of the group. It may not while it holds remains of an
    /// earlier replica, and its cleanup relies on that. The meta group is exempt, because every
    /// node follows it.
    fn may_take(&self, row: &GroupRow, node: NodeId) -> bool {
        let holds = |seen: &ObservedNode| {
            seen.holds.contains(&row.group_id)
                && row.group_id != GroupId::META
                && !self.seen.votes(row.group_id, node)
        };
        // A full disk would stop the writes of all its groups, which is worse than a missing
        // replica. The group's size is unknown, so estimate it as the smallest mean replica size
        // among its voters. Unrelated files may inflate the larger means.
        let voters = row.voters.iter().filter_map(|voter| self.seen.nodes.get(voter));
        let needed = voters.map(|voter| voter.replica_bytes).min().unwrap_or(0);
        let is_rebuilt = row.voters.iter().any(|voter| self.seen.lost.contains(voter));
        let has_room =
            |seen: &ObservedNode| seen.has_room && (!is_rebuilt || seen.spare_bytes >= needed);
        let is_free = |seen: &ObservedNode| has_room(seen) && !holds(seen);
        !row.voters.contains(&node) && self.seen.nodes.get(&node).is_some_and(is_free)
    }

    fn stays(&self, node: NodeId) -> bool {
        self.racks.contains_key(&node)
    }

    fn racks_of(&self, voters: &[NodeId]) -> usize {
        voters.iter().filter_map(|node| self.racks.get(node)).collect::<BTreeSet<_>>().len()
    }
}

fn in_place_of(voters: &[NodeId], from: NodeId, to: NodeId) -> Vec<NodeId> {
    voters.iter().map(|voter| if *voter == from { to } else { *voter }).collect()
}

/// Whether no node has two more than another.
fn is_even(load: &BTreeMap<NodeId, usize>) -> bool {
    let (least, most) = (load.values().min(), load.values().max());
    most.copied().unwrap_or(0) <= least.copied().unwrap_or(0) + 1
}

#[cfg(test)]
mod tests;
