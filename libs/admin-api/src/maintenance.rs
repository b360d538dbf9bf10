//! What the answers to maintenance requests mean, for the commands that report them.

use std::fmt;

use super::{ClusterStatus, NodeState, RaiseFormatsResponse, ReplaceNodeResponse};

/// How far the removal of a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The node still moves its replicas.
    Leaving(Leaving),
    /// The cluster no longer lists the node.
    Left,
    /// The node is listed and is not leaving.
    Cancelled,
}

/// What a removal waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// How many replicas the node still has.
    pub replicas: u32,
    /// The other nodes that do not serve.
    pub not_ready: NotReady,
}

/// Names of nodes that do not serve. They display as the end of a line of progress, which is empty without names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady(pub Vec<String>);

impl fmt::Display for NotReady {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [] => Ok(()),
            names => write!(formatter, "; not ready: {}", names.join(", ")),
        }
    }
}

impl ClusterStatus {
    /// The state of a removal of the node `name` that was begun earlier.
    #[must_use]
    pub fn removal_of(&self, name: &str) -> Removal {
        match self.nodes.iter().find(|node| node.name == name) {
            None => Removal::Left,
            Some(node) if !node.is_leaving => Removal::Cancelled,
            Some(node) => Removal::Leaving(Leaving {
                replicas: node.replicas,
                not_ready: self.not_ready_beside(name),
            }),
        }
    }

    /// The nodes other than `name` that do not serve.
    #[must_use]
    pub fn not_ready_beside(&self, name: &str) -> NotReady {
        let away = self.nodes.iter().filter(|node| node.state != NodeState::Ready);
        NotReady(away.map(|node| node.name.clone()).filter(|away| away != name).collect())
    }

    /// The line to print if the cluster already has the format level `wanted`; `None` if its level is lower.
    #[must_use]
    pub fn nothing_to_raise(&self, wanted: u8) -> Option<String> {
        let held = self.format_level;
        (held >= wanted)
            .then(|| format!("nothing to raise: the cluster writes formats of level {held}"))
    }
}

impl RaiseFormatsResponse {
    /// A line that says whether the cluster has reached the level `wanted`.
    #[must_use]
    pub fn summary(&self, wanted: u8) -> String {
        let Self { format_level, demanded_format_level } = *self;
        if format_level >= wanted {
            format!(
                "the cluster writes formats of level {format_level}; older programs refuse its volumes"
            )
        } else {
            format!(
                "the cluster is being raised to level {demanded_format_level}; it writes level {format_level} until every node has \
                 recorded the new level, and waits for unreachable nodes"
            )
        }
    }
}

impl ReplaceNodeResponse {
    /// A line about the new node `name`. It has no full stop, so that a command can add how to follow the rebuild.
    #[must_use]
    pub fn summary(&self, name: &str) -> String {
        let Self { node_id, incarnation } = self;
        format!(
            "{name} is a new member, node {node_id}, incarnation {incarnation}. It is rebuilding its replicas now"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeStatus;

    #[test]
    fn a_node_has_left_when_it_is_not_listed_any_more() {
        let node = |name: &str, state| NodeStatus {
            name: name.to_owned(),
            state,
            is_leaving: name == "b",
            replicas: 2,
            ..NodeStatus::default()
        };
        let nodes = vec![node("a", NodeState::Ready), node("b", NodeState::Unreachable)];
        let mut status = ClusterStatus { nodes, ..ClusterStatus::default() };
        assert_eq!(status.removal_of("a"), Removal::Cancelled);
        let line = |status: &ClusterStatus| match status.removal_of("b") {
            Removal::Leaving(Leaving { replicas, not_ready }) => format!("{replicas}{not_ready}"),
            other => panic!("{other:?}"),
        };
        assert_eq!(line(&status), "2");
        status.nodes[0].state = NodeState::Unreachable;
        assert_eq!(line(&status), "2; not ready: a");
        status.nodes.pop();
        assert_eq!(status.removal_of("b"), Removal::Left);
    }
}
