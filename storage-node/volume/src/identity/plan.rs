//! The founding plan: which nodes there are, and which of them vote in which group.

use stator_formats::FormatLevel;
use stator_replication::rpc::NodeId;

use super::volume::{Founding, FoundingNode, VolumeIdentity};

/// Voters of a group in a larger cluster. Three survive the loss of one rack.
const VOTERS_MAX: usize = 3;

/// Founders have the ids 1, 2, 3, … in name order.
pub fn node_id_at(position: usize) -> NodeId {
    NodeId(position as u64 + 1)
}

/// The id under which a node reaches the peer at this position of its `--peers`, before it knows who that is. No node has such an id,
/// so only questions about bootstrap are answered there.
pub fn contact_at(position: usize) -> NodeId {
    NodeId(u64::MAX - position as u64)
}

/// The identity that `plan` gives to the node `name` in a cluster that begins with `level`; `None` where the plan does not
/// name it.
pub(super) fn identity_in(
    plan: &Founding,
    name: &str,
    level: FormatLevel,
) -> Option<VolumeIdentity> {
    let node = plan.nodes.iter().find(|node| node.name == name)?;
    Some(VolumeIdentity {
        name: node.name.clone(),
        node_id: node.node_id,
        incarnation: 1,
        founding: plan.clone(),
        complete: false,
        level,
    })
}

/// Returns the number of data groups of a new cluster without `--groups`: the fewest that give each node a replica.
pub(super) fn default_groups(nodes: usize) -> u32 {
    u32::try_from(nodes.div_ceil(VOTERS_MAX)).unwrap_or(u32::MAX)
}

/// The voters of the meta group and of `groups` data groups, the preferred leader first.
///
/// The nodes stand in a ring that takes one from each rack in turn, so that three neighbours stand in three racks where
/// there are that many. The data groups begin at even distances in the ring, so that few groups reach all nodes, and
/// many have their leaders on all of them.
pub(super) fn place_groups(nodes: &[FoundingNode], groups: u32) -> Vec<Vec<NodeId>> {
    let mut racks: Vec<&str> = nodes.iter().map(|node| node.rack.as_str()).collect();
    racks.sort_unstable();
    racks.dedup();
    let mut queues: Vec<Vec<NodeId>> = racks
        .iter()
        .map(|rack| nodes.iter().filter(|n| n.rack == *rack).map(|n| n.node_id).rev().collect())
        .collect();
    let mut ring = Vec::with_capacity(nodes.len());
    while ring.len() < nodes.len() {
        ring.extend(queues.iter_mut().filter_map(Vec::pop));
    }
    // The founder begins the meta group, so it is the first voter there.
    let founder = ring.iter().position(|id| *id == node_id_at(0)).unwrap_or(0);
    ring.rotate_left(founder);
    let voters_at = |start: usize| -> Vec<NodeId> {
        ring.iter()
            .cycle()
            .skip(start % ring.len().max(1))
            .take(ring.len().min(VOTERS_MAX))
            .copied()
            .collect()
    };
    let stride = ring.len().div_ceil(groups.max(1) as usize).min(VOTERS_MAX);
    (0..=groups as usize).map(|group| voters_at(group.saturating_sub(1) * stride)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_default_groups_reach_every_node_and_have_different_leaders() {
        for count in 1..=30 {
            let node =
                |id| FoundingNode { node_id: NodeId(id), name: String::new(), rack: String::new() };
            let nodes = Vec::from_iter((1..=count).map(node));
            let groups = place_groups(&nodes, default_groups(nodes.len())).split_off(1);
            assert_eq!(BTreeSet::from_iter(groups.concat()).len(), nodes.len());
            assert_eq!(BTreeSet::from_iter(groups.iter().map(|it| it[0])).len(), groups.len());
            assert_eq!(groups.len() as u64, count.div_ceil(3));
        }
    }

    #[test]
    fn six_nodes_in_three_racks_give_every_group_three_racks() {
        let nodes: Vec<FoundingNode> = (0..6)
            .map(|at| FoundingNode {
                node_id: NodeId(at + 1),
                name: format!("n{at}"),
                rack: format!("rack-{}", at / 2),
            })
            .collect();
        for voters in place_groups(&nodes, 12) {
            let racks: BTreeSet<&str> = voters
                .iter()
                .map(|id| nodes.iter().find(|n| n.node_id == *id).unwrap().rack.as_str())
                .collect();
            assert_eq!(racks.len(), 3, "{voters:?}");
        }
    }
}
