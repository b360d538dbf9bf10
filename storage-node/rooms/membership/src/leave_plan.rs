//! Planning how a node leaves its cluster. Pure.
//!
//! The catalog first marks the node as leaving. `placement.rs` then reassigns its replicas, and
//! [`gone`] deletes its row once no group lists it. Until then the removal can be cancelled.

use serde::{Deserialize, Serialize};
use stator_admin_api::RemoveNodeResponse;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    LastChange, NodeExtras, NodeRow, ReplacementRow, node_key, replacement_key,
};
use stator_core::change::{Change, catalog_write};
use stator_engine::Keyspace;
use stator_formats::message::decode;
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_replication::{EngineWrite, NodeId};

/// With fewer nodes no group can have three voters, and so survive the loss of one.
const NODES_MIN: usize = 3;

/// What the leader of the meta group needs to know: the body of `ControlOperation::SetLeaving`. Nodes send it since format level 2.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaveOrder {
    pub(crate) name: String,
    /// Whether the node is to leave, or to stay after all.
    pub(crate) is_leaving: bool,
}

/// Sets or clears a node's leaving mark.
pub fn plan(body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
    let LeaveOrder { name, is_leaving } = decode(body).map_err(|problem| {
        ApiError::internal(format!("the request to remove a node cannot be read: {problem}"))
    })?;
    let level = state.formats.level;
    if level < FormatLevel::MEMBERS {
        return Err(needs_level("removing a node", FormatLevel::MEMBERS, level));
    }
    let Some(node) = state.nodes.values().find(|node| node.name == name) else {
        return Err(unknown(&name));
    };
    let response = RemoveNodeResponse { node_id: node.node_id.0, is_leaving };
    let answer = serde_json::to_vec(&response).unwrap_or_default().into();
    if node.extras.is_leaving == is_leaving {
        return Ok(Change { answer, ..Change::default() });
    }
    if is_leaving {
        may_leave(state, node)?;
    }
    let extras = NodeExtras { is_leaving, ..node.extras.clone() };
    let row = NodeRow { extras, ..node.clone() };
    let writes = vec![catalog_write(node_key(row.node_id), &row)];
    Ok(Change { writes, last_change: LastChange::All, answer })
}

/// The error for a name that has no node.
pub(crate) fn unknown(name: &str) -> ApiError {
    ApiError::validation(format!("This cluster has no node {name}"))
}

fn may_leave(state: &CatalogState, node: &NodeRow) -> Result<(), ApiError> {
    let name = &node.name;
    if state.replacements.get(name).is_some_and(|row| !row.is_finished) {
        return Err(ApiError::validation(format!(
            "{name} is being replaced, and does not have all its replicas yet. Remove it when that is done"
        )));
    }
    let stays = |other: &&NodeRow| !other.extras.is_leaving && other.node_id != node.node_id;
    let left = state.nodes.values().filter(stays).count();
    if left == 0 {
        return Err(ApiError::validation(format!(
            "{name} is the only remaining node, so no other node can take its replicas"
        )));
    }
    if left + 1 >= NODES_MIN && left < NODES_MIN {
        return Err(ApiError::validation(format!(
            "Without {name} only {left} nodes would stay, and {NODES_MIN} are needed so that data survives the loss of one. Add \
             another node first"
        )));
    }
    Ok(())
}

/// Returns the change that deletes the leaving node `node_id` once it has no replicas. Its id stays
/// on record, so its old volume can never rejoin. The change is empty if the removal was cancelled
/// or a group lists the node.
pub(crate) fn gone(state: &CatalogState, node_id: NodeId) -> Change {
    let is_wanted = state.groups.values().any(|group| group.voters.contains(&node_id));
    let leaving = state.nodes.get(&node_id).filter(|node| node.extras.is_leaving && !is_wanted);
    let Some(node) = leaving else { return Change::default() };
    let held = state.replacements.get(&node.name).cloned();
    let mut row = held.unwrap_or_else(|| ReplacementRow {
        name: node.name.clone(),
        node_id,
        token: 0,
        replaced: Vec::new(),
        is_finished: true,
    });
    row.replaced.push(node_id);
    let key = node_key(node_id);
    let writes = vec![
        EngineWrite { keyspace: Keyspace::Catalog, key, value: None },
        catalog_write(replacement_key(&row.name), &row),
    ];
    Change { writes, last_change: LastChange::All, ..Change::default() }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_catalog::rows::{FormatsRow, GroupRow};
    use stator_formats::message::encode;
    use stator_replication::GroupId;

    use super::super::join_plan::tests::{node, take, three_founders};
    use super::*;

    /// Three founders, and the nodes `d` and `e`, which vote nowhere.
    fn five_nodes() -> CatalogState {
        let mut state = three_founders();
        Arc::make_mut(&mut state.nodes)
            .extend([(NodeId(4), node(4, "d")), (NodeId(5), node(5, "e"))]);
        state
    }

    fn set(state: &mut CatalogState, name: &str, is_leaving: bool) -> Result<u64, String> {
        let order = LeaveOrder { name: name.to_owned(), is_leaving };
        let change = plan(&encode(&order), state).map_err(|refused| refused.message.unwrap())?;
        let answer: RemoveNodeResponse = serde_json::from_slice(&change.answer).unwrap();
        assert_eq!(answer.is_leaving, is_leaving);
        take(state, change);
        assert_eq!(state.nodes[&NodeId(answer.node_id)].extras.is_leaving, is_leaving);
        Ok(answer.node_id)
    }

    fn refuses(state: &mut CatalogState, name: &str, part: &str) {
        let refused = set(state, name, true).unwrap_err();
        assert!(refused.contains(part), "{refused}");
    }

    #[test]
    fn the_order_is_that_of_level_2() {
        let encode = |order: &LeaveOrder| encode(order).to_vec();
        stator_frozen::hold(2, "leave order", encode, |bytes| decode(bytes).ok());
    }

    #[test]
    fn a_node_leaves_and_may_stay_after_all() {
        let mut state = five_nodes();
        assert_eq!(set(&mut state, "d", true), Ok(4));
        assert_eq!(set(&mut state, "d", true), Ok(4));
        assert_eq!(set(&mut state, "d", false), Ok(4));
        refuses(&mut state, "x", "no node x");
    }

    #[test]
    fn three_nodes_stay_unless_there_were_fewer() {
        let mut state = five_nodes();
        set(&mut state, "a", true).unwrap();
        set(&mut state, "e", true).unwrap();
        refuses(&mut state, "d", "only 2 nodes would stay");
        state.nodes = Arc::new([(NodeId(1), node(1, "a")), (NodeId(4), node(4, "d"))].into());
        set(&mut state, "a", true).unwrap();
        refuses(&mut state, "d", "the only remaining node");
    }

    #[test]
    fn a_node_that_is_being_replaced_and_old_formats_are_refused() {
        let mut state = five_nodes();
        let row = ReplacementRow {
            name: "d".to_owned(),
            node_id: NodeId(4),
            token: 1,
            replaced: vec![NodeId(9)],
            is_finished: false,
        };
        state.replacements = Arc::new([("d".to_owned(), row)].into());
        refuses(&mut state, "d", "is being replaced");
        state.formats = FormatsRow::default();
        refuses(&mut state, "e", "stator raise-formats");
    }

    #[test]
    fn a_node_is_gone_only_when_it_leaves_and_no_group_wants_it() {
        let mut state = five_nodes();
        assert!(gone(&state, NodeId(4)).writes.is_empty(), "it is not to leave");
        set(&mut state, "d", true).unwrap();
        state.groups = Arc::new(
            [(
                GroupId(1),
                GroupRow { group_id: GroupId(1), voters: vec![NodeId(1), NodeId(2), NodeId(4)] },
            )]
            .into(),
        );
        assert!(gone(&state, NodeId(4)).writes.is_empty(), "a group wants it");
        state.groups = Arc::new(
            [(
                GroupId(1),
                GroupRow { group_id: GroupId(1), voters: vec![NodeId(1), NodeId(2), NodeId(3)] },
            )]
            .into(),
        );
        let change = gone(&state, NodeId(4));
        take(&mut state, change);
        assert!(!state.nodes.contains_key(&NodeId(4)));
        assert_eq!(state.replacements["d"].replaced, [NodeId(4)]);
        assert!(gone(&state, NodeId(4)).writes.is_empty());
    }
}
