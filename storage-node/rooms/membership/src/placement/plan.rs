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
//! The last two rules count only data groups. The meta group is small, and every node follows it.
//!
//! A voter is exchanged for another one, so a group keeps its number of replicas. The exception is a paused replica that its full node
//! gives up (ADR 0065): it leaves at once, and the second rule adds a voter when a node has space.
//! A node that does not answer keeps its replicas for a while, because it may just restart. It gets no new ones.
//!
//! Several groups change at once. A node receives at most [`COPIES_PER_NODE`] replicas at a time, and sends as many.
//!
//! The rules converge. Each of the first three reduces its own count of violations, and no later
//! rule raises it again. Replicas and leaderships move only to a node that has at least two fewer.

mod relief;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::CatalogState;
use stator_catalog::rows::{GroupRow, Row as _, group_key};
use stator_core::change::Change;
use stator_replication::{GroupId, NodeId};
use stator_reshape::balance::NewGroup;

use self::relief::{Ways, relief};

/// Voters of a group in a cluster of at least as many nodes. Three survive the loss of one.
const VOTERS: usize = 3;
/// The most replicas that a node receives at a time, and the most that it sends. They share its budget for background work.
pub const COPIES_PER_NODE: usize = 3;
/// A replica may move to a node that then gives another one away, because rack constraints
/// sometimes allow no direct move. The second step is always possible after the first, so this
/// converges. Longer paths might not.
const REPLICA_STEPS_MAX: usize = 2;

/// What the nodes report.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// The nodes that are ready, by id.
    pub(crate) nodes: BTreeMap<NodeId, ObservedNode>,
    /// The nodes that vote in each group, as its leader reports them.
    pub voters: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The leader of each group, which sends its new replicas.
    pub leaders: BTreeMap<GroupId, NodeId>,
    /// The nodes that have been away for too long. One that returns gets replicas like a new node.
    pub(crate) lost: BTreeSet<NodeId>,
    /// The replicas that could not serve as leaders now.
    pub(crate) stalled: BTreeSet<(GroupId, NodeId)>,
    /// The paused replicas that their nodes want to remove.
    pub(crate) given_up: BTreeSet<(GroupId, NodeId)>,
}

/// The disk space and the replicas of a node that is ready.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObservedNode {
    /// Whether its disk has space for more.
    pub(crate) has_space: bool,
    /// Bytes of its disk that are free beyond the reserve, and bytes in use for each of its replicas. Zero if it has no disk.
    pub(crate) spare_bytes: u64,
    pub(crate) replica_bytes: u64,
    /// The groups of which it has a replica, or remains of one.
    pub(crate) holds: BTreeSet<GroupId>,
}

/// A group's new voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The group that changes.
    pub group_id: GroupId,
    /// The first is the preferred leader.
    pub voters: Vec<NodeId>,
    /// Why, for the log.
    pub(crate) reason: &'static str,
}

impl Assignment {
    fn row(&self) -> GroupRow {
        GroupRow { group_id: self.group_id, voters: self.voters.clone() }
    }

    /// Returns the change of the catalog that makes `all` these assignments.
    pub fn change(all: &[Self]) -> Change {
        let rows = all.iter().map(|next| (group_key(next.group_id), Some(next.row().encode())));
        Change::of_rows(rows.collect(), Vec::new())
    }
}

impl Observed {
    /// Returns the best case: all nodes but the `lost` ones are ready, and every group has the
    /// catalog's voters. If even that yields no assignment, the caller need not poll the nodes.
    pub fn at_best(state: &CatalogState, lost: BTreeSet<NodeId>) -> Self {
        let node = ObservedNode { has_space: true, ..ObservedNode::default() };
        let ready = state.nodes.keys().filter(|id| !lost.contains(id));
        let voters = |row: &GroupRow| (row.group_id, row.voters.iter().copied().collect());
        Self {
            nodes: ready.map(|id| (*id, node.clone())).collect(),
            voters: state.groups.values().map(voters).collect(),
            leaders: BTreeMap::new(),
            lost,
            stalled: BTreeSet::new(),
            given_up: BTreeSet::new(),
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

/// Returns the changes of voters that may begin now, at most one for each group.
pub fn assignments(state: &CatalogState, seen: &Observed) -> Vec<Assignment> {
    let (mut state, mut all) = (state.clone(), Vec::<Assignment>::new());
    while let Some(next) = next_assignment(&state, seen)
        .filter(|next| all.iter().all(|made| made.group_id != next.group_id))
    {
        Arc::make_mut(&mut state.groups).insert(next.group_id, next.row());
        all.push(next);
    }
    all
}

/// Returns the next change of voters. `None` if none is needed, or if it has to wait.
pub(crate) fn next_assignment(state: &CatalogState, seen: &Observed) -> Option<Assignment> {
    let map = Map::new(state, seen);
    let is_replacing = state.replacements.values().any(|row| !row.is_finished);
    if is_replacing || !state.groups.keys().all(|group| seen.voters.contains_key(group)) {
        return map.call_off();
    }
    map.call_off()
        .or_else(|| map.replace_leavers())
        .or_else(|| map.remove_given_up())
        .or_else(|| map.add_voters())
        .or_else(|| map.spread_over_racks())
        .or_else(|| map.move_replica())
        // These two take several steps, which they choose as if no node were busy.
        .or_else(|| {
            map.is_quiet().then(|| map.spread_replicas().or_else(|| map.spread_leaders()))?
        })
}

/// The voters of a new group. `None` while a group is still to get its voters, or too few nodes are ready.
pub fn founders(state: &CatalogState, seen: &Observed, new: NewGroup) -> Option<Vec<NodeId>> {
    if !state.groups.values().all(|row| seen.has_voters(row)) {
        return None;
    }
    let (map, row) =
        (Map::new(state, seen), GroupRow { group_id: GroupId(u32::MAX), voters: Vec::new() });
    let mut voters = Vec::new();
    match new {
        NewGroup::OnLightNodes => {
            while voters.len() < VOTERS {
                voters.push(map.best(&row, &voters)?);
            }
        }
        NewGroup::Beside(group) => voters.clone_from(&state.groups.get(&group)?.voters),
    }
    let led = map.led();
    voters.sort_by_key(|voter| led.get(voter));
    voters.iter().all(|voter| map.stays(*voter) && map.may_take(&row, *voter)).then_some(voters)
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
    /// How many data groups each of them votes in, by the catalog.
    replicas: BTreeMap<NodeId, usize>,
    /// The groups that have the catalog's voters, and whose leader may send another replica.
    free: Vec<&'a GroupRow>,
    /// How many replicas each node is receiving.
    receiving: BTreeMap<NodeId, usize>,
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
        let mut replicas: BTreeMap<NodeId, usize> = racks.keys().map(|node| (*node, 0)).collect();
        let (mut receiving, mut sending) = (BTreeMap::new(), BTreeMap::<NodeId, usize>::new());
        for (group, node) in state
            .groups
            .values()
            .flat_map(|row| row.voters.iter().map(|node| (row.group_id, *node)))
        {
            replicas.entry(node).and_modify(|count| *count += usize::from(group != GroupId::META));
            if !seen.votes(group, node) {
                *receiving.entry(node).or_default() += 1;
                seen.leaders
                    .get(&group)
                    .into_iter()
                    .for_each(|leader| *sending.entry(*leader).or_default() += 1);
            }
        }
        let may_send = |row: &GroupRow| {
            seen.leaders.get(&row.group_id).and_then(|leader| sending.get(leader))
                < Some(&COPIES_PER_NODE)
        };
        let free =
            state.groups.values().filter(|row| seen.has_voters(row) && may_send(row)).collect();
        Self { state, seen, racks, replicas, free, receiving }
    }

    /// Whether no group is changing.
    fn is_quiet(&self) -> bool {
        self.free.len() == self.state.groups.len()
    }

    /// Whether each node that `voters` adds to the group may receive another replica now.
    fn may_receive(&self, row: &GroupRow, voters: &[NodeId]) -> bool {
        voters.iter().all(|node| {
            row.voters.contains(node) || self.receiving.get(node) < Some(&COPIES_PER_NODE)
        })
    }

    /// Replaces an incoming voter that is not ready and is either lost or leaving. It may never
    /// return, and it blocks its group. A ready node gets its replica first, and may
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
        self.free.iter().find_map(|row| {
            // The missing replica first.
            let (leaver, reason) =
                match row.voters.iter().find(|node| self.seen.lost.contains(node)) {
                    Some(lost) => (lost, "a node with a replica has been unreachable for too long"),
                    None => (
                        row.voters.iter().find(|node| !self.stays(**node))?,
                        "a node with a replica is leaving the cluster",
                    ),
                };
            self.replace(row, *leaver, reason).filter(|next| self.may_receive(row, &next.voters))
        })
    }

    /// Removes a paused voter that its node gives up, if the other two serve and have space.
    fn remove_given_up(&self) -> Option<Assignment> {
        self.free.iter().filter(|row| row.voters.len() == VOTERS).find_map(|row| {
            let has =
                |replicas: &BTreeSet<_>, node: &NodeId| replicas.contains(&(row.group_id, *node));
            let leaver = row.voters.iter().find(|node| has(&self.seen.given_up, node))?;
            let voters = Vec::from_iter(row.voters.iter().copied().filter(|node| node != leaver));
            let serves = |node: &NodeId| {
                self.stays(*node)
                    && !has(&self.seen.stalled, node)
                    && self.seen.nodes.get(node).is_some_and(|seen| seen.has_space)
            };
            let reason = "a full node needs the space of its paused replica";
            voters.iter().all(serves).then_some(Assignment {
                group_id: row.group_id,
                voters,
                reason,
            })
        })
    }

    fn add_voters(&self) -> Option<Assignment> {
        let lacking = self.free.iter().filter(|row| row.voters.len() < VOTERS);
        lacking.into_iter().find_map(|row| {
            let mut voters = row.voters.clone();
            while voters.len() < VOTERS {
                voters.push(self.best(row, &voters)?);
            }
            let reason = "there are enough nodes for three replicas";
            self.may_receive(row, &voters).then_some(Assignment {
                group_id: row.group_id,
                voters,
                reason,
            })
        })
    }

    fn spread_over_racks(&self) -> Option<Assignment> {
        let all: BTreeSet<&str> = self.racks.values().copied().collect();
        self.free.iter().find_map(|row| {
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
            self.may_receive(row, &best.voters).then_some(Assignment {
                group_id: row.group_id,
                voters: best.voters,
                reason,
            })
        })
    }

    /// Moves a replica straight from a node with many to one with at least two fewer.
    fn move_replica(&self) -> Option<Assignment> {
        let mut light = Vec::from_iter(self.replicas.iter().map(|(node, count)| (*count, *node)));
        light.sort_unstable();
        let movable = self.free.iter().filter(|row| has_data(row) && self.may_move(row));
        let heavy = movable.flat_map(|row| {
            row.voters.iter().filter_map(|from| Some((*self.replicas.get(from)?, *from, *row)))
        });
        let mut heavy = Vec::from_iter(heavy);
        heavy.sort_by_key(|(count, from, _)| (Reverse(*count), *from));
        heavy.into_iter().find_map(|(count, from, row)| {
            let comers = light
                .iter()
                .take_while(|(fewer, _)| fewer + 2 <= count)
                .filter(|(_, to)| self.may_take(row, *to));
            let mut ways = comers.map(|(_, to)| in_place_of(&row.voters, from, *to));
            // If the best node is busy, the group waits. Another node might have to pass the replica on.
            let voters = ways.find(|voters| self.racks_of(voters) >= self.racks_of(&row.voters))?;
            let reason = "another node has fewer replicas";
            self.may_receive(row, &voters).then_some(Assignment {
                group_id: row.group_id,
                voters,
                reason,
            })
        })
    }

    /// Whether each voter could take over the leadership, which a move may need.
    fn may_move(&self, row: &GroupRow) -> bool {
        let serves = |node: &NodeId| {
            self.seen.is_ready(*node) && !self.seen.stalled.contains(&(row.group_id, *node))
        };
        row.voters.len() >= VOTERS && row.voters.iter().all(serves)
    }

    /// Moves a replica to a node that can pass another one on.
    fn spread_replicas(&self) -> Option<Assignment> {
        if is_even(&self.replicas) {
            return None;
        }
        let mut ways = Ways::new();
        for row in self.data_groups() {
            let present = self.racks_of(&row.voters);
            for way in self.exchanges(row).filter(|way| self.racks_of(&way.voters) >= present) {
                let reason = "another node has fewer replicas";
                let step = Assignment { group_id: row.group_id, voters: way.voters, reason };
                ways.entry(way.from).or_default().entry(way.to).or_insert(step);
            }
        }
        relief(&self.replicas, ways, REPLICA_STEPS_MAX)
    }

    fn data_groups(&self) -> impl Iterator<Item = &'a GroupRow> {
        self.state.groups.values().filter(|row| has_data(row))
    }

    /// Returns of how many data groups each node is the preferred leader.
    fn led(&self) -> BTreeMap<NodeId, usize> {
        let mut led: BTreeMap<NodeId, usize> = self.racks.keys().map(|node| (*node, 0)).collect();
        for leader in self.data_groups().filter_map(|row| row.voters.first()) {
            led.entry(*leader).and_modify(|groups| *groups += 1);
        }
        led
    }

    fn spread_leaders(&self) -> Option<Assignment> {
        let led = self.led();
        if is_even(&led) {
            return None;
        }
        let mut ways = Ways::new();
        for row in self.data_groups() {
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
        let may_move = self.may_move(row);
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
        let arriving = 1 + self.receiving.get(&node).copied().unwrap_or(0) as u64;
        let needed =
            voters.map(|voter| voter.replica_bytes).min().unwrap_or(0).saturating_mul(arriving);
        let is_rebuilt = row.voters.iter().any(|voter| self.seen.lost.contains(voter));
        let has_space = |seen: &ObservedNode| {
            seen.has_space && ((!is_rebuilt && arriving == 1) || seen.spare_bytes >= needed)
        };
        let is_free = |seen: &ObservedNode| has_space(seen) && !holds(seen);
        !row.voters.contains(&node) && self.seen.nodes.get(&node).is_some_and(is_free)
    }

    fn stays(&self, node: NodeId) -> bool {
        self.racks.contains_key(&node)
    }

    fn racks_of(&self, voters: &[NodeId]) -> usize {
        voters.iter().filter_map(|node| self.racks.get(node)).collect::<BTreeSet<_>>().len()
    }
}

fn has_data(row: &GroupRow) -> bool {
    row.group_id != GroupId::META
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
