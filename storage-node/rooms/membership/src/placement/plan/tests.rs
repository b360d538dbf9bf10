use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use stator_catalog::rows::{NodeExtras, NodeRow, ReplacementRow};

use super::*;

/// A cluster in which every change takes effect at once.
#[derive(Debug, Clone, Default)]
struct Nodes {
    state: CatalogState,
}

impl Nodes {
    /// Nodes 1, 2, … in these racks, and the voters of groups 1, 2, ….
    fn new(racks: &[u8], groups: &[&[u64]]) -> Self {
        let mut nodes = Self::default();
        for (id, rack) in (1..).zip(racks) {
            nodes.join(NodeId(id), *rack);
        }
        let rows = (1..).zip(groups);
        let rows = rows.map(|(id, voters)| {
            (
                GroupId(id),
                GroupRow {
                    group_id: GroupId(id),
                    voters: voters.iter().copied().map(NodeId).collect(),
                },
            )
        });
        nodes.state.groups = Arc::new(rows.collect());
        nodes
    }

    fn join(&mut self, node_id: NodeId, rack: u8) {
        let row = NodeRow {
            node_id,
            name: format!("node-{node_id}"),
            incarnation: 1,
            rack: format!("rack-{rack}"),
            extras: NodeExtras::default(),
        };
        Arc::make_mut(&mut self.state.nodes).insert(node_id, row);
    }

    fn leave(&mut self, node_id: NodeId) {
        let nodes = Arc::make_mut(&mut self.state.nodes);
        nodes.get_mut(&node_id).unwrap().extras.is_leaving = true;
    }

    /// The racks of the nodes that stay.
    fn staying(&self) -> BTreeMap<NodeId, &str> {
        let staying = self.state.nodes.values().filter(|node| !node.extras.is_leaving);
        staying.map(|node| (node.node_id, node.rack.as_str())).collect()
    }

    fn voters(&self, group_id: GroupId) -> &[NodeId] {
        &self.state.groups[&group_id].voters
    }

    fn next(&self) -> Option<Assignment> {
        next_assignment(&self.state, &Observed::at_best(&self.state, BTreeSet::new()))
    }

    /// Takes an assignment over, and checks that it breaks no rule.
    fn take(&mut self, next: Assignment) {
        let staying = self.staying();
        let racks = |voters: &[NodeId]| {
            voters.iter().filter_map(|node| staying.get(node)).collect::<BTreeSet<_>>().len()
        };
        let before = self.voters(next.group_id);
        assert_ne!(before, next.voters, "{next:?}");
        let (old, new) = (set(before), set(&next.voters));
        assert_eq!(new.len(), next.voters.len(), "{next:?}");
        let mut comers = new.difference(&old);
        assert!(comers.clone().all(|node| staying.contains_key(node)), "{next:?}");
        if before.len() == next.voters.len() {
            let leaver = old.difference(&new).next();
            assert!(comers.by_ref().count() <= 1, "{next:?}");
            let is_free = leaver.is_none_or(|leaver| staying.contains_key(leaver));
            assert!(!is_free || racks(&next.voters) >= racks(before), "{before:?} {next:?}");
        } else {
            assert!(before.len() < 3 && next.voters.len() == 3 && old.is_subset(&new), "{next:?}");
        }
        let first = next.voters[0];
        assert!(staying.contains_key(&first) || before[0] == first, "{next:?}");
        let row = GroupRow { group_id: next.group_id, voters: next.voters };
        Arc::make_mut(&mut self.state.groups).insert(row.group_id, row);
    }

    /// Takes up to `steps_max` steps, and removes nodes that have left. Returns whether nothing was left to do.
    fn settle(&mut self, steps_max: usize) -> bool {
        let is_done = (0..=steps_max).any(|_| match self.next() {
            Some(next) => {
                self.take(next);
                false
            }
            None => true,
        });
        let groups = Arc::clone(&self.state.groups);
        let votes = |node: &NodeId| groups.values().any(|row| row.voters.contains(node));
        let nodes = Arc::make_mut(&mut self.state.nodes);
        nodes.retain(|id, node| !node.extras.is_leaving || votes(id));
        is_done
    }

    /// Checks that all is as good as the racks allow.
    fn check_settled(&self) {
        let staying = self.staying();
        assert_eq!(staying.len(), self.state.nodes.len(), "nobody leaves any more: {self:?}");
        let mut sizes = BTreeMap::<&str, usize>::new();
        for rack in staying.values() {
            *sizes.entry(rack).or_default() += 1;
        }
        let voter_count = if staying.len() < 3 { 1 } else { 3 };
        let mut replicas: BTreeMap<NodeId, usize> = staying.keys().map(|node| (*node, 0)).collect();
        let mut led = replicas.clone();
        for row in self.state.groups.values() {
            assert_eq!(set(&row.voters).len(), voter_count, "{row:?}");
            let racks: BTreeSet<&str> = row.voters.iter().map(|node| staying[node]).collect();
            assert_eq!(racks.len(), voter_count.min(sizes.len()), "{row:?} {staying:?}");
            row.voters.iter().for_each(|node| *replicas.get_mut(node).unwrap() += 1);
            *led.get_mut(&row.voters[0]).unwrap() += 1;
        }
        if voter_count == 1 {
            return;
        }
        assert!(is_even(&led), "{led:?} {self:?}");
        // In each group, a rack has as many voters as the others leave over. So a large rack cannot have more than its share.
        let can_be_even = match sizes.len() {
            1 => true,
            2 => sizes.values().all(|size| size * 3 >= staying.len()),
            _ => sizes.values().all(|size| size * 3 <= staying.len()),
        };
        assert!(!can_be_even || is_even(&replicas), "{replicas:?} {self:?}");
    }
}

fn assigned(group: u32, voters: [u64; 3]) -> (GroupId, Vec<NodeId>) {
    (GroupId(group), voters.map(NodeId).into())
}

fn set(nodes: &[NodeId]) -> BTreeSet<NodeId> {
    nodes.iter().copied().collect()
}

/// What happens to a cluster: a node joins in a rack, or one of its nodes begins to leave. Then the rules take some steps.
#[derive(Debug, Clone)]
enum Event {
    Join(u8, usize),
    Leave(prop::sample::Index, usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        (0..4_u8, 0..40_usize).prop_map(|(rack, steps)| Event::Join(rack, steps)),
        (any::<prop::sample::Index>(), 0..40_usize).prop_map(|(at, steps)| Event::Leave(at, steps)),
    ];
    prop::collection::vec(event, 0..8)
}

/// Racks of up to 12 nodes, and a seed for the voters of each group.
fn clusters() -> impl Strategy<Value = (Vec<u8>, Vec<prop::sample::Index>)> {
    let racks = (1..=4_u8).prop_flat_map(|racks| prop::collection::vec(0..racks, 1..=12));
    (racks, prop::collection::vec(any::<prop::sample::Index>(), 4..=24))
}

proptest! {
    #[test]
    fn nodes_come_and_go_and_the_rules_always_settle((racks, places) in clusters(), events in events()) {
        let count = racks.len();
        let voters = |at: &prop::sample::Index| -> Vec<u64> {
            let first = at.index(count * 2);
            let voter_count = if count >= 3 && first < count { 3 } else { 1 };
            (first..first + voter_count).map(|node| (node % count) as u64 + 1).collect()
        };
        let groups: Vec<Vec<u64>> = places.iter().map(voters).collect();
        let mut nodes = Nodes::new(&racks, &groups.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let mut next_id = count as u64 + 1;
        for event in events {
            match event {
                Event::Join(rack, steps) => {
                    nodes.join(NodeId(next_id), rack);
                    next_id += 1;
                    nodes.settle(steps);
                }
                Event::Leave(at, steps) => {
                    let staying: Vec<NodeId> = nodes.staying().into_keys().collect();
                    let voter_count = nodes.state.groups.values().map(|row| row.voters.len()).max();
                    if staying.len() > voter_count.unwrap_or(1).max(1) {
                        nodes.leave(*at.get(&staying));
                    }
                    nodes.settle(steps);
                }
            }
        }
        let steps_max = 5 * nodes.state.groups.len();
        prop_assert!(nodes.settle(steps_max), "not settled after {steps_max} steps: {nodes:?}");
        nodes.check_settled();
    }
}

#[test]
fn a_new_cluster_stays_as_it_was_founded() {
    let founded: &[&[u64]] = &[&[1, 2, 3], &[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    assert_eq!(Nodes::new(&[0, 1, 2], founded).next(), None);
    let founded: &[&[u64]] = &[&[1, 2], &[1, 2], &[2, 1], &[1, 2], &[2, 1]];
    assert_eq!(Nodes::new(&[0, 1], founded).next(), None);
    assert_eq!(Nodes::new(&[0], &[&[1], &[1]]).next(), None);
}

#[test]
fn a_single_node_gets_company_only_when_there_are_three() {
    let mut nodes = Nodes::new(&[0, 0], &[&[1], &[1]]);
    assert_eq!(nodes.next(), None, "two copies would be lost with either node");
    nodes.join(NodeId(3), 0);
    let reason = "there are enough nodes for three replicas";
    assert_eq!(
        nodes.next(),
        Some(Assignment {
            group_id: GroupId(1),
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            reason
        })
    );
}

#[test]
fn the_only_other_node_takes_everything_over() {
    let mut nodes = Nodes::new(&[0, 0], &[&[1], &[1]]);
    nodes.leave(NodeId(1));
    assert!(nodes.settle(2));
    assert_eq!([nodes.voters(GroupId(1)), nodes.voters(GroupId(2))], [[NodeId(2)], [NodeId(2)]]);
}

/// Five nodes, of which the last has just joined.
fn five(seen: impl FnOnce(&mut Observed)) -> Option<Assignment> {
    let groups: &[&[u64]] = &[&[1, 2, 3], &[2, 3, 4], &[3, 4, 1], &[4, 1, 2]];
    let nodes = Nodes::new(&[0, 1, 2, 3, 4], groups);
    let mut observed = Observed::at_best(&nodes.state, BTreeSet::new());
    seen(&mut observed);
    next_assignment(&nodes.state, &observed)
}

#[test]
fn a_node_takes_replicas_only_if_it_can() {
    let moved = |next: Option<Assignment>| next.map(|next| (next.group_id, next.voters));
    assert_eq!(moved(five(|_| ())), Some(assigned(1, [5, 2, 3])));
    assert_eq!(five(|seen| drop(seen.nodes.remove(&NodeId(5)))), None, "it is not ready");
    assert_eq!(five(|seen| seen.nodes.get_mut(&NodeId(5)).unwrap().has_space = false), None);
    // It still removes an earlier replica of group 1.
    let remains =
        |seen: &mut Observed| seen.nodes.get_mut(&NodeId(5)).unwrap().holds.extend([GroupId(1)]);
    assert_eq!(moved(five(remains)), Some(assigned(3, [3, 4, 5])));
}

#[test]
fn any_node_may_vote_in_the_meta_group_because_all_follow_it() {
    let mut nodes = Nodes::new(&[0, 0, 0], &[]);
    nodes.state.groups =
        Arc::new([(GroupId(0), GroupRow { group_id: GroupId(0), voters: vec![NodeId(1)] })].into());
    let mut seen = Observed::at_best(&nodes.state, BTreeSet::new());
    seen.nodes.values_mut().for_each(|node| node.holds.extend([GroupId(0)]));
    let next = next_assignment(&nodes.state, &seen).unwrap();
    assert_eq!((next.group_id, next.voters), assigned(0, [1, 2, 3]));
}

#[test]
fn a_node_that_restarts_keeps_its_replicas() {
    let away = |node: NodeId| five(move |seen| drop(seen.nodes.remove(&node)));
    // Only group 2 is without node 1, and gives a replica of another node away.
    let next = away(NodeId(1)).unwrap();
    assert_eq!((next.group_id, next.voters), assigned(2, [5, 3, 4]));
}

#[test]
fn nothing_moves_while_a_group_has_no_leader_or_a_node_is_replaced() {
    assert_eq!(five(|seen| drop(seen.voters.remove(&GroupId(3)))), None, "it has no leader");
    let mut nodes = Nodes::new(&[0, 0, 0], &[&[1]]);
    assert!(nodes.next().is_some());
    let row = ReplacementRow {
        name: "node-2".to_owned(),
        node_id: NodeId(2),
        token: 0,
        replaced: vec![NodeId(9)],
        is_finished: false,
    };
    nodes.state.replacements = Arc::new([(row.name.clone(), row)].into());
    assert_eq!(nodes.next(), None);
}

#[test]
fn a_node_that_dies_on_its_way_into_a_group_can_be_removed() {
    // Node 4 should take the place of node 3, and never came.
    let mut nodes = Nodes::new(&[0, 0, 0, 0], &[&[1, 2, 4], &[1, 2, 3]]);
    let mut seen = Observed::at_best(&nodes.state, BTreeSet::new());
    let four = seen.nodes.remove(&NodeId(4)).unwrap();
    seen.nodes.get_mut(&NodeId(3)).unwrap().holds.extend([GroupId(1), GroupId(2)]);
    seen.voters.insert(GroupId(1), set(&[NodeId(1), NodeId(2), NodeId(3)]));
    assert_eq!(next_assignment(&nodes.state, &seen), None, "it may just restart");
    nodes.leave(NodeId(4));
    let next = next_assignment(&nodes.state, &seen).unwrap();
    assert_eq!((next.group_id, next.voters), assigned(1, [1, 2, 3]), "node 3 still has its copy");
    seen.nodes.insert(NodeId(4), four);
    assert_eq!(next_assignment(&nodes.state, &seen), None, "it may get its vote at any moment");
}

#[test]
fn a_leaving_node_is_replaced_by_one_in_its_rack() {
    let mut nodes = Nodes::new(&[0, 1, 2, 0, 1], &[&[1, 2, 3], &[4, 5, 3]]);
    nodes.leave(NodeId(2));
    let next = nodes.next().unwrap();
    assert_eq!((next.group_id, next.voters), assigned(1, [1, 5, 3]));
}

#[test]
fn copies_get_into_different_racks() {
    let nodes = Nodes::new(&[0, 0, 1, 2], &[&[1, 2, 3], &[1, 3, 4]]);
    let next = nodes.next().unwrap();
    assert_eq!((next.group_id, next.voters), assigned(1, [4, 2, 3]));
}

#[test]
fn a_node_has_left_when_no_group_needs_it_and_it_has_removed_its_replicas() {
    let mut nodes = Nodes::new(&[0, 0, 0, 0], &[&[1, 2, 3], &[1, 2, 4]]);
    nodes.leave(NodeId(4));
    let left = |nodes: &Nodes, seen: &Observed| has_left(&nodes.state, seen, NodeId(4));
    assert!(!left(&nodes, &Observed::at_best(&nodes.state, BTreeSet::new())));
    let next = nodes.next().unwrap();
    let mut before = Observed::at_best(&nodes.state, BTreeSet::new());
    before.nodes.get_mut(&NodeId(4)).unwrap().holds.extend([GroupId(0), GroupId(2)]);
    nodes.take(next);
    assert!(!left(&nodes, &before), "the group still has it");
    let mut after =
        Observed { nodes: before.nodes, ..Observed::at_best(&nodes.state, BTreeSet::new()) };
    assert!(!left(&nodes, &after), "it still has data");
    after.nodes.get_mut(&NodeId(4)).unwrap().holds.remove(&GroupId(2));
    assert!(left(&nodes, &after));
    after.nodes.remove(&NodeId(4));
    assert!(left(&nodes, &after), "it is dead");
}

#[test]
fn the_copies_of_a_lost_node_are_rebuilt_where_there_is_space() {
    let rebuilt = |spare_bytes: u64| {
        let next = five(|seen| {
            seen.nodes.remove(&NodeId(1));
            seen.lost.insert(NodeId(1));
            seen.nodes.values_mut().for_each(|node| node.replica_bytes = 100);
            seen.nodes.get_mut(&NodeId(5)).unwrap().spare_bytes = spare_bytes;
        });
        next.map(|next| (next.group_id, next.voters)).filter(|(group, _)| *group != GroupId(2))
    };
    assert_eq!(rebuilt(100), Some(assigned(1, [5, 2, 3])));
    assert_eq!(rebuilt(99), None, "only group 2 may move, which lacks no copy");
}

#[test]
fn with_three_nodes_a_lost_one_keeps_its_place() {
    let nodes = Nodes::new(&[0, 1, 2], &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    assert_eq!(
        next_assignment(&nodes.state, &Observed::at_best(&nodes.state, set(&[NodeId(3)]))),
        None
    );
}

#[test]
fn a_node_that_is_lost_on_its_way_into_a_group_holds_nothing_up() {
    let nodes = Nodes::new(&[0, 0, 0, 0], &[&[1, 2, 4], &[1, 2, 3]]);
    let mut seen = Observed::at_best(&nodes.state, set(&[NodeId(4)]));
    seen.voters.insert(GroupId(1), set(&[NodeId(1), NodeId(2), NodeId(3)]));
    let next = next_assignment(&nodes.state, &seen).unwrap();
    assert_eq!((next.group_id, next.voters), assigned(1, [1, 2, 3]));
}

/// `STATOR_PLACEMENT_NODES` sets the number of nodes.
#[test]
fn three_nodes_that_grow_into_a_large_cluster_balance_themselves() {
    let count = std::env::var("STATOR_PLACEMENT_NODES").map_or(18, |count| count.parse().unwrap());
    let founded: [&[u64]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    let groups: Vec<_> = founded.into_iter().cycle().take(2 * usize::from(count)).collect();
    let mut nodes = Nodes::new(&[0, 1, 2], &groups);
    (3..count).for_each(|at: u8| nodes.join(NodeId(u64::from(at) + 1), at % 3));
    let mut moves = 0;
    while let Some(next) = nodes.next() {
        moves += usize::from(set(&next.voters) != set(nodes.voters(next.group_id)));
        nodes.take(next);
        assert!(moves <= 3 * groups.len(), "a replica has moved twice");
    }
    nodes.check_settled();
    eprintln!("{count} nodes, {} groups: {moves} replicas moved", groups.len());
}

#[test]
fn groups_change_side_by_side_but_each_waits_for_its_last_change() {
    let mut nodes = Nodes::new(&[0, 1, 2, 0, 1, 2], &[[1, 2, 3].as_slice(); 12]);
    let mut seen = Observed::at_best(&nodes.state, BTreeSet::new());
    let first = assignments(&nodes.state, &seen);
    assert_eq!(first.len(), 3 * COPIES_PER_NODE, "three nodes receive");
    seen.leaders = nodes.state.groups.keys().map(|group| (*group, NodeId(1))).collect();
    assert_eq!(assignments(&nodes.state, &seen).len(), COPIES_PER_NODE, "one node sends");
    seen.leaders.clear();
    first.into_iter().for_each(|next| nodes.take(next));
    assert_eq!(assignments(&nodes.state, &seen), []);
    (7..=9).for_each(|id: u8| nodes.join(NodeId(id.into()), id % 3));
    let seen = Observed { voters: seen.voters, ..Observed::at_best(&nodes.state, BTreeSet::new()) };
    assert_eq!(assignments(&nodes.state, &seen).len(), 3, "three groups are not changing");
}

#[test]
fn a_group_keeps_its_voters_while_one_installs_a_snapshot() {
    let nodes = Nodes::new(&[0, 1, 2, 0, 1, 2], &[[1, 2, 3].as_slice(); 6]);
    let mut seen = Observed::at_best(&nodes.state, BTreeSet::new());
    let first = assignments(&nodes.state, &seen)[0].group_id;
    seen.stalled.insert((first, NodeId(2)));
    let next = assignments(&nodes.state, &seen);
    assert!(!next.is_empty() && next.iter().all(|next| next.group_id != first));
}

#[test]
fn a_replica_that_its_full_node_gives_up_leaves_and_returns_when_there_is_space() {
    let mut nodes = Nodes::new(&[1, 2, 3], &[&[3, 1, 2]]);
    let (group, full) = (GroupId(1), NodeId(3));
    let next = |nodes: &Nodes, change: &dyn Fn(&mut Observed)| {
        let mut seen = Observed::at_best(&nodes.state, BTreeSet::new());
        seen.nodes.get_mut(&full).unwrap().has_space = false;
        seen.given_up.insert((group, full));
        change(&mut seen);
        next_assignment(&nodes.state, &seen)
    };
    assert_eq!(next(&nodes, &|seen| seen.given_up.clear()), None);
    assert_eq!(next(&nodes, &|seen| drop(seen.nodes.remove(&NodeId(1)))), None);
    assert_eq!(next(&nodes, &|seen| seen.stalled.extend([(group, NodeId(2))])), None);
    let left = next(&nodes, &|_| {}).unwrap();
    assert_eq!(left.voters, [NodeId(1), NodeId(2)]);
    Arc::make_mut(&mut nodes.state.groups).insert(group, left.row());
    assert_eq!(next(&nodes, &|_| {}), None, "the node has no space yet");
    assert_eq!(nodes.next().unwrap().voters, [NodeId(1), NodeId(2), full]);
}
