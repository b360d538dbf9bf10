//! Which nodes the cluster has: those of the catalog, or of the founding plan until the catalog has arrived.

use stator_catalog::CatalogState;
use stator_catalog::rows::{NodeExtras, NodeRow};
use stator_kit::task::boxed;
use stator_replication::{GroupId, NodeId};
use stator_volume::identity::{Founding, VolumeIdentity};

use super::Cluster;

impl Cluster {
    /// The nodes of the cluster, in name order.
    pub fn nodes(&self) -> Vec<NodeRow> {
        nodes(&self.catalog.current(), &self.identity.founding)
    }

    /// The other nodes of the cluster.
    pub fn other_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let others = self.nodes().into_iter().filter(|node| is_other(node, &self.identity));
        others.map(|node| node.node_id)
    }

    /// Whether the cluster has no other node now.
    pub fn is_alone(&self) -> bool {
        let (state, me) = (self.catalog.current(), &self.identity);
        if state.nodes.is_empty() {
            return self.other_nodes().next().is_none();
        }
        // Requests ask this, so it copies no row.
        !state.nodes.values().any(|node| is_other(node, me))
    }

    /// The number of nodes of the cluster, with this one.
    pub fn node_count(&self) -> u32 {
        u32::try_from(self.other_nodes().count()).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// Waits until the cluster has another node.
    ///
    /// # Cancel safety
    /// Nothing is lost by dropping the future.
    #[boxed]
    pub async fn has_company(&self) {
        let mut versions = self.catalog.versions();
        while self.is_alone() {
            if versions.changed().await.is_err() {
                // The node stops.
                std::future::pending::<()>().await;
            }
        }
    }

    /// The name of a node, also of one that was replaced.
    pub fn name_of(&self, node: NodeId) -> String {
        if node == self.node_id() {
            return self.identity.name.clone();
        }
        let name = name_of(&self.catalog.current(), &self.identity.founding, node);
        name.unwrap_or_else(|| format!("node {node}"))
    }

    /// The id of a node by its name.
    pub fn node_named(&self, name: &str) -> Option<NodeId> {
        let nodes = self.nodes();
        nodes.iter().find(|node| node.name == name).map(|node| node.node_id)
    }

    /// The voters of each group, in the order of the groups.
    pub fn voters_of_groups(&self) -> Vec<(GroupId, Vec<NodeId>)> {
        let state = self.catalog.current();
        if state.groups.is_empty() {
            let founding = (0_u32..).zip(&self.identity.founding.groups);
            return founding.map(|(id, voters)| (GroupId(id), voters.clone())).collect();
        }
        state.groups.values().map(|row| (row.group_id, row.voters.clone())).collect()
    }
}

fn nodes(state: &CatalogState, founding: &Founding) -> Vec<NodeRow> {
    if state.nodes.is_empty() {
        let founders = founding.nodes.iter().map(|founder| NodeRow {
            node_id: founder.node_id,
            name: founder.name.clone(),
            incarnation: 1,
            rack: founder.rack.clone(),
            extras: NodeExtras::default(),
        });
        return founders.collect();
    }
    let mut nodes: Vec<NodeRow> = state.nodes.values().cloned().collect();
    nodes.sort_by(|one, other| one.name.cmp(&other.name));
    nodes
}

/// Whether `node` is another one. The founding plan has the predecessor of a node that has replaced another one, and a node that is
/// alone may get another name.
fn is_other(node: &NodeRow, me: &VolumeIdentity) -> bool {
    node.name != me.name && node.node_id != me.node_id
}

fn name_of(state: &CatalogState, founding: &Founding, node: NodeId) -> Option<String> {
    if let Some(row) = state.nodes.get(&node) {
        return Some(row.name.clone());
    }
    let mut replacements = state.replacements.values();
    if let Some(row) = replacements.find(|row| row.replaced.contains(&node)) {
        return Some(row.name.clone());
    }
    let founder = founding.nodes.iter().find(|founder| founder.node_id == node)?;
    Some(founder.name.clone())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_catalog::rows::ReplacementRow;
    use stator_volume::identity::FoundingNode;

    use super::*;

    #[test]
    fn a_node_that_was_replaced_keeps_its_name_and_is_no_node_any_more() {
        let founder = |id: u64, name: &str| FoundingNode {
            node_id: NodeId(id),
            name: name.to_owned(),
            rack: "r".to_owned(),
        };
        let founding = Founding {
            cluster_id: 1,
            region: String::new(),
            account_id: String::new(),
            nodes: vec![founder(1, "a"), founder(2, "b")],
            groups: Vec::new(),
        };
        let ids = |state: &CatalogState| -> Vec<u64> {
            nodes(state, &founding).iter().map(|node| node.node_id.0).collect()
        };
        let mut state = CatalogState::default();
        assert_eq!(ids(&state), [1, 2], "those of the founding plan");
        let row = |id: u64, name: &str| NodeRow {
            node_id: NodeId(id),
            name: name.to_owned(),
            incarnation: 1,
            rack: "r".to_owned(),
            extras: NodeExtras::default(),
        };
        state.nodes = Arc::new([(NodeId(2), row(2, "b")), (NodeId(4), row(4, "a"))].into());
        let replacement = ReplacementRow {
            name: "a".to_owned(),
            node_id: NodeId(4),
            token: 0,
            replaced: vec![NodeId(1), NodeId(3)],
            is_finished: true,
        };
        state.replacements = Arc::new([("a".to_owned(), replacement)].into());
        assert_eq!(ids(&state), [4, 2], "by name");
        let names = [1, 2, 3, 4, 5].map(|id| name_of(&state, &founding, NodeId(id)));
        let names: Vec<_> = names.iter().map(|name| name.as_deref()).collect();
        assert_eq!(names, [Some("a"), Some("b"), Some("a"), Some("a"), None]);
    }
}
