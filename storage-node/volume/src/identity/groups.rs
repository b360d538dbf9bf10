//! The replica groups with which a volume begins.

use stator_replication::{GroupConfig, GroupId, NodeId};

use super::VolumeIdentity;

/// The groups with which the volume of this node begins: those in which its name votes by the founding plan, and the meta group,
/// which every node follows. So a node that replaces a founder has its groups, and one that joins has none of its own.
///
/// The members are those with which a group begins. A group that exists knows its own.
pub fn group_configs(identity: &VolumeIdentity) -> Vec<GroupConfig> {
    let founders = &identity.founding.nodes;
    let me = founders.iter().find(|founder| founder.name == identity.name);
    let votes = |voters: &[NodeId]| me.is_some_and(|me| voters.contains(&me.node_id));
    (0_u32..)
        .zip(&identity.founding.groups)
        .filter(|(id, voters)| *id == GroupId::META.0 || votes(voters))
        .map(|(id, voters)| {
            let all = founders.iter().map(|founder| founder.node_id);
            let others = all.filter(|node| id == GroupId::META.0 && !voters.contains(node));
            GroupConfig { id: GroupId(id), voters: voters.clone(), learners: others.collect() }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use stator_formats::FormatLevel;

    use super::*;
    use crate::identity::{Founding, FoundingNode};

    #[test]
    fn a_node_that_joins_begins_with_the_catalog_alone() {
        let founder = |node_id, name: &str| FoundingNode {
            node_id,
            name: name.to_owned(),
            rack: String::new(),
        };
        let groups = |name: &str, node_id| {
            let identity = VolumeIdentity {
                name: name.to_owned(),
                node_id,
                incarnation: 1,
                founding: Founding {
                    cluster_id: 1,
                    region: String::new(),
                    account_id: String::new(),
                    nodes: vec![
                        founder(NodeId(1), "a"),
                        founder(NodeId(2), "b"),
                        founder(NodeId(3), "c"),
                    ],
                    groups: vec![
                        vec![NodeId(1), NodeId(2)],
                        vec![NodeId(1), NodeId(2)],
                        vec![NodeId(2), NodeId(3)],
                    ],
                },
                complete: true,
                level: FormatLevel::NEWEST,
            };
            group_configs(&identity).iter().map(|group| group.id.0).collect::<Vec<_>>()
        };
        assert_eq!(groups("a", NodeId(1)), [0, 1]);
        assert_eq!(groups("c", NodeId(3)), [0, 2]);
        assert_eq!(groups("d", NodeId(4)), [0]);
        assert_eq!(groups("b", NodeId(5)), [0, 1, 2], "it has replaced a founder");
    }
}
