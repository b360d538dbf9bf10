//! Planning the replacement of a node that has lost its volume. Pure.
//!
//! The new node takes over the name, and so the address, the rack and the place in every group. Only its id is new: an id never
//! votes with two different logs. `members.rs` then brings the groups to what the rows say.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_admin_api::ReplaceNodeResponse;
use stator_catalog::CatalogState;
use stator_catalog::rows::{
    CountersRow, GroupRow, NodeRow, ReplacementRow, Row as _, group_key, node_key, replacement_key,
};
use stator_core::change::Change;
use stator_formats::message::{decode, encode};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_replication::NodeId;

/// What the leader of the meta group needs to know: the body of `ControlOperation::ReplaceNode`. Nodes send it since format level
/// 2.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceOrder {
    /// The name of the node that has lost its volume.
    pub name: String,
    /// See [`ReplacementRow::token`].
    pub token: u128,
}

impl ReplaceOrder {
    /// Returns the body of an order that holds only while the node `lost` has the name. A late copy therefore cannot replace a
    /// later node of that name. Release 0.5 ignores the id, and sends none.
    pub fn body(&self, lost: NodeId) -> Bytes {
        encode(&(self, lost))
    }
}

/// Gives the name to a new node. An order for a process that has been admitted already changes nothing.
pub fn plan(
    body: &[u8],
    state: &CatalogState,
    counters: &mut CountersRow,
) -> Result<Change, ApiError> {
    let ReplaceOrder { name, token } = decode(body).map_err(|problem| {
        ApiError::internal(format!("the request to replace a node cannot be read: {problem}"))
    })?;
    let level = state.formats.level;
    if level < FormatLevel::REPLACEMENTS {
        return Err(needs_level("replacing a node", FormatLevel::REPLACEMENTS, level));
    }
    let Some(old) = state.nodes.values().find(|node| node.name == name) else {
        return Err(ApiError::validation(format!("This cluster has no node {name}")));
    };
    let before = state.replacements.get(&name);
    if before.is_some_and(|before| before.token == token) {
        return Ok(Change { answer: answer(old).into(), ..Change::default() });
    }
    if decode::<(ReplaceOrder, NodeId)>(body).is_ok_and(|(_, lost)| lost != old.node_id) {
        return Err(ApiError::validation(format!(
            "Another request has replaced {name} meanwhile. Check `stator status` before you ask again"
        )));
    }
    if let Some(other) =
        state.replacements.values().find(|row| !row.is_finished && row.name != name)
    {
        return Err(ApiError::validation(format!(
            "{} is still being replaced, and does not have all its replicas yet. Replace {name} when that is done",
            other.name
        )));
    }
    let new =
        NodeRow { node_id: counters.next_node_id, incarnation: old.incarnation + 1, ..old.clone() };
    counters.next_node_id.0 += 1;
    let mut replaced = before.map(|before| before.replaced.clone()).unwrap_or_default();
    replaced.push(old.node_id);
    let row = ReplacementRow {
        name: name.clone(),
        node_id: new.node_id,
        token,
        replaced,
        is_finished: false,
    };
    let mut rows = vec![
        (node_key(old.node_id), None),
        (node_key(new.node_id), Some(new.encode())),
        (replacement_key(&name), Some(row.encode())),
    ];
    let places = state.groups.values().filter(|group| group.voters.contains(&old.node_id));
    rows.extend(places.map(|group| {
        let take_over = |id: &NodeId| if *id == old.node_id { new.node_id } else { *id };
        let voters = group.voters.iter().map(take_over).collect();
        let row = GroupRow { voters, ..group.clone() };
        (group_key(group.group_id), Some(row.encode()))
    }));
    Ok(Change::of_rows(rows, answer(&new)))
}

/// Returns the change that marks a replacement finished, once `node_id` votes in all groups of its
/// predecessor.
pub(crate) fn finished_replacement(state: &CatalogState, node_id: NodeId) -> Change {
    let mut held = state.replacements.values();
    let Some(row) = held.find(|row| row.node_id == node_id && !row.is_finished) else {
        return Change::default();
    };
    let row = ReplacementRow { is_finished: true, ..row.clone() };
    Change::of_rows(vec![(replacement_key(&row.name), Some(row.encode()))], Vec::new())
}

fn answer(node: &NodeRow) -> Vec<u8> {
    let response = ReplaceNodeResponse { node_id: node.node_id.0, incarnation: node.incarnation };
    serde_json::to_vec(&response).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use stator_catalog::rows::{FormatsRow, NodeExtras};
    use stator_engine::Keyspace;
    use stator_replication::GroupId;

    use super::*;

    /// The rows of three nodes, of which two vote in group 1 and all in group 2.
    struct Catalog {
        state: CatalogState,
        counters: CountersRow,
    }

    impl Catalog {
        fn new() -> Self {
            let node = |id: u64| NodeRow {
                node_id: NodeId(id),
                name: format!("node-{id}"),
                incarnation: 1,
                rack: format!("rack-{id}"),
                extras: NodeExtras::default(),
            };
            let group =
                |group_id, voters: &[NodeId]| GroupRow { group_id, voters: voters.to_vec() };
            let level = FormatLevel::REPLACEMENTS;
            let state = CatalogState {
                formats: FormatsRow { level, demanded: level },
                nodes: Arc::new((1..=3).map(|id| (NodeId(id), node(id))).collect()),
                groups: Arc::new(
                    [
                        (GroupId(1), group(GroupId(1), &[NodeId(1), NodeId(2)])),
                        (GroupId(2), group(GroupId(2), &[NodeId(3), NodeId(1), NodeId(2)])),
                    ]
                    .into(),
                ),
                ..CatalogState::default()
            };
            Self {
                state,
                counters: CountersRow { next_node_id: NodeId(4), ..CountersRow::default() },
            }
        }

        /// Replaces a node and applies the change. Returns the new node.
        fn replace(&mut self, name: &str, token: u128) -> Result<ReplaceNodeResponse, String> {
            let order = encode(&ReplaceOrder { name: name.to_owned(), token });
            let change = plan(&order, &self.state, &mut self.counters);
            let change = change.map_err(|refused| refused.message.unwrap())?;
            let answer = serde_json::from_slice(&change.answer).unwrap();
            self.take(change);
            Ok(answer)
        }

        fn take(&mut self, change: Change) {
            let mut nodes = (*self.state.nodes).clone();
            let mut groups = (*self.state.groups).clone();
            let mut replacements: BTreeMap<_, _> = (*self.state.replacements).clone();
            for write in change.writes {
                assert_eq!(write.keyspace, Keyspace::Catalog);
                match (write.key[0], write.value) {
                    (0x03, None) => {
                        let id = u64::from_be_bytes(write.key[1..].try_into().unwrap());
                        assert!(nodes.remove(&NodeId(id)).is_some());
                    }
                    (0x03, Some(row)) => {
                        let row = NodeRow::decode(&row).unwrap();
                        nodes.insert(row.node_id, row);
                    }
                    (0x04, Some(row)) => {
                        let row = GroupRow::decode(&row).unwrap();
                        groups.insert(row.group_id, row);
                    }
                    (0x10, Some(row)) => {
                        let row = ReplacementRow::decode(&row).unwrap();
                        replacements.insert(row.name.clone(), row);
                    }
                    other => panic!("{other:?}"),
                }
            }
            self.state = CatalogState {
                nodes: Arc::new(nodes),
                groups: Arc::new(groups),
                replacements: Arc::new(replacements),
                ..self.state.clone()
            };
        }

        fn voters(&self) -> [Vec<u64>; 2] {
            [1, 2].map(|group| {
                self.state.groups[&GroupId(group)].voters.iter().map(|node| node.0).collect()
            })
        }
    }

    #[test]
    fn the_order_is_that_of_level_2() {
        let encode = |order: &ReplaceOrder| encode(order).to_vec();
        stator_frozen::hold(2, "replace order", encode, |bytes| decode(bytes).ok());
    }

    #[test]
    fn a_late_order_does_not_replace_the_successor_of_its_node() {
        let mut catalog = Catalog::new();
        catalog.replace("node-3", 8).unwrap();
        let mut carry_out = |token| {
            let body = ReplaceOrder { name: "node-3".to_owned(), token }.body(NodeId(3));
            plan(&body, &catalog.state, &mut catalog.counters).map(|change| change.writes.len())
        };
        assert!(carry_out(7).unwrap_err().to_string().contains("has replaced node-3 meanwhile"));
        assert_eq!(carry_out(8).unwrap(), 0, "a copy of the order that was carried out");
    }

    #[test]
    fn the_new_node_has_a_new_id_and_everything_else_of_the_old_one() {
        let mut catalog = Catalog::new();
        let new = catalog.replace("node-3", 7).unwrap();
        assert_eq!(new, ReplaceNodeResponse { node_id: 4, incarnation: 2 });
        assert_eq!(catalog.voters(), [&[1, 2][..], &[4, 1, 2]]);
        assert_eq!(
            catalog.state.nodes.keys().copied().collect::<Vec<_>>(),
            [NodeId(1), NodeId(2), NodeId(4)]
        );
        let row = &catalog.state.nodes[&NodeId(4)];
        assert_eq!((row.name.as_str(), row.rack.as_str()), ("node-3", "rack-3"));
        // The same process again.
        assert_eq!(catalog.replace("node-3", 7).unwrap(), new);
        assert_eq!(catalog.counters.next_node_id, NodeId(5));
    }

    #[test]
    fn a_volume_that_is_lost_again_needs_another_id_even_in_the_middle() {
        let mut catalog = Catalog::new();
        catalog.replace("node-3", 7).unwrap();
        let again = catalog.replace("node-3", 8).unwrap();
        assert_eq!(again, ReplaceNodeResponse { node_id: 5, incarnation: 3 });
        assert_eq!(catalog.voters(), [&[1, 2][..], &[5, 1, 2]]);
        assert_eq!(catalog.state.replacements["node-3"].replaced, [NodeId(3), NodeId(4)]);
    }

    #[test]
    fn nodes_are_replaced_one_after_the_other() {
        let mut catalog = Catalog::new();
        catalog.replace("node-3", 7).unwrap();
        let refused = catalog.replace("node-1", 8).unwrap_err();
        assert!(refused.contains("node-3 is still being replaced"), "{refused}");
        // That another node of the name was finished says nothing.
        let unknown = finished_replacement(&catalog.state, NodeId(3));
        assert!(unknown.writes.is_empty());
        let finished = finished_replacement(&catalog.state, NodeId(4));
        catalog.take(finished);
        assert_eq!(catalog.replace("node-1", 8).unwrap().node_id, 5);
    }

    #[test]
    fn unknown_names_and_old_formats_are_refused() {
        let mut catalog = Catalog::new();
        let refused = catalog.replace("node-9", 7).unwrap_err();
        assert_eq!(refused, "This cluster has no node node-9");
        catalog.state.formats = FormatsRow::default();
        let refused = catalog.replace("node-3", 7).unwrap_err();
        assert!(refused.contains("stator raise-formats"), "{refused}");
    }
}
