//! Planning what a node changes about itself in the catalog, after it was started with other flags. Pure.

use serde::{Deserialize, Serialize};
use stator_catalog::CatalogState;
use stator_catalog::rows::{LastChange, NodeExtras, NodeRow, node_key};
use stator_core::change::{Change, catalog_write};
use stator_formats::FormatLevel;
use stator_formats::message::decode;
use stator_model::error::ApiError;
use stator_replication::NodeId;

use super::join_plan::check_address;

/// What a node says of itself: the body of `ControlOperation::UpdateNode`. Nodes send it since format level 2.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeOrder {
    pub(crate) node_id: NodeId,
    /// Only a node that is alone can get another name.
    pub(crate) name: String,
    pub(crate) rack: String,
    /// See [`NodeExtras::address`]. Not kept before [`FormatLevel::MEMBERS`].
    pub(crate) address: Option<String>,
}

/// Plans the change of a node's name, rack or address that the `NodeOrder` in `body` asks for. It is empty if none differs.
pub fn plan(body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
    let NodeOrder { node_id, name, rack, address } = decode(body).map_err(|problem| {
        ApiError::internal(format!("the request to change a node cannot be read: {problem}"))
    })?;
    let Some(held) = state.nodes.get(&node_id) else {
        return Err(ApiError::validation(format!("This cluster has no node {node_id}")));
    };
    let address = address.filter(|_| state.formats.level >= FormatLevel::MEMBERS);
    let extras = NodeExtras { address, ..held.extras.clone() };
    let next = NodeRow { name, rack, extras, ..held.clone() };
    if next == *held {
        return Ok(Change::default());
    }
    if next.name != held.name {
        check_name(state, held, &next.name)?;
    }
    if let Some(address) = &next.extras.address {
        check_address(state, &next.name, address)?;
    }
    let writes = vec![catalog_write(node_key(node_id), &next)];
    Ok(Change { writes, last_change: LastChange::All, ..Change::default() })
}

/// Peers identify a node by name, so only the node of a single-node cluster can be renamed. A
/// former node's name stays reserved, because it identifies that node's old volume.
fn check_name(state: &CatalogState, held: &NodeRow, name: &str) -> Result<(), ApiError> {
    if state.nodes.len() > 1 {
        return Err(ApiError::validation(format!(
            "the volume belongs to {}, whose cluster has other nodes, so it cannot be renamed to {name}",
            held.name
        )));
    }
    if state.replacements.contains_key(name) {
        return Err(ApiError::validation(format!(
            "{name} was another node of this cluster; choose a new name"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_catalog::rows::{FormatsRow, ReplacementRow};
    use stator_formats::message::encode;

    use super::super::join_plan::tests::{node, take, three_founders};
    use super::*;

    fn order(name: &str, address: Option<&str>) -> NodeOrder {
        let (rack, address) = ("zone-1".to_owned(), address.map(str::to_owned));
        NodeOrder { node_id: NodeId(1), name: name.to_owned(), rack, address }
    }

    /// Carries an order out.
    fn change(state: &mut CatalogState, order: &NodeOrder) -> Result<(), String> {
        let change = plan(&encode(order), state).map_err(|refused| refused.message.unwrap())?;
        take(state, change);
        Ok(())
    }

    #[test]
    fn the_order_is_that_of_level_2() {
        let encode = |order: &NodeOrder| encode(order).to_vec();
        stator_frozen::hold(2, "node order", encode, |bytes| decode(bytes).ok());
    }

    #[test]
    fn a_node_can_move_and_keeps_its_name() {
        let mut state = three_founders();
        change(&mut state, &order("a", Some("new:7000"))).unwrap();
        let row = &state.nodes[&NodeId(1)];
        assert_eq!(
            (row.rack.as_str(), row.extras.address.as_deref()),
            ("zone-1", Some("new:7000"))
        );
        assert!(plan(&encode(&order("a", Some("new:7000"))), &state).unwrap().writes.is_empty());
        let refused = change(&mut state, &order("x", None)).unwrap_err();
        assert!(refused.contains("the volume belongs to a"), "{refused}");
        let refused = change(&mut state, &order("a", Some("new"))).unwrap_err();
        assert!(refused.contains("must be host:port"), "{refused}");
    }

    #[test]
    fn a_node_that_is_alone_can_get_another_name_at_every_level() {
        let mut state = three_founders();
        state.formats = FormatsRow::default();
        state.nodes = Arc::new([(NodeId(1), node(1, "dev"))].into());
        change(&mut state, &order("x", Some("x:7000"))).unwrap();
        let row = &state.nodes[&NodeId(1)];
        assert_eq!((row.name.as_str(), &row.extras), ("x", &NodeExtras::default()));
        let before = ReplacementRow {
            name: "y".to_owned(),
            node_id: NodeId(2),
            token: 0,
            replaced: vec![NodeId(2)],
            is_finished: true,
        };
        state.replacements = Arc::new([("y".to_owned(), before)].into());
        let refused = change(&mut state, &order("y", None)).unwrap_err();
        assert!(refused.contains("y was another node"), "{refused}");
    }
}
