//! The machine-readable reason why a node does not serve, or does not lead.

use serde::{Deserialize, Serialize};

use super::{NodeState, NodeStatus};

/// The kind of problem that [`NodeStatus::reason`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeCause {
    /// The TLS handshake with the node fails.
    TlsHandshake,
    /// One of the node's replica groups has no leader.
    NoLeader,
    /// The clocks of the nodes disagree.
    ClockSkew,
    /// The node's storage has failed.
    StorageFailure,
    /// The node receives messages from leaders, but cannot call them.
    CutOff,
    /// The node is a member, and has not opened its volume yet.
    Starting,
    /// The node does not open its volume, and asks for a repair.
    Damaged,
    /// The process at the node's address has the volume of another cluster.
    OtherCluster,
    /// Any other cause, including those of later releases.
    #[serde(other)]
    Other,
}

/// The kind of problem that [`NodeStatus::unfit_to_lead`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnfitCause {
    /// The node's disk is slow.
    Disk,
    /// Calls between the node and its peers fail or are slow.
    Network,
    /// The node's process was paused.
    Pause,
    /// The node has failed to read some of its data.
    Damage,
    /// The node lacks the master key.
    MasterKey,
    /// The node's disk is nearly full.
    DiskSpace,
    /// A cause of a later release.
    #[serde(other)]
    Other,
}

impl NodeStatus {
    /// Releases 0.1 and 0.2 send no cause. Their texts cannot change any more, so the cause is inferred from them.
    #[must_use]
    pub fn effective_cause(&self) -> Option<NodeCause> {
        if self.cause.is_some() {
            return self.cause;
        }
        let reason = self.reason.as_deref()?;
        Some(match self.state {
            NodeState::Unreachable if reason.contains("TLS") => NodeCause::TlsHandshake,
            _ if reason.ends_with("no leader") => NodeCause::NoLeader,
            _ if reason.contains("clock") => NodeCause::ClockSkew,
            _ if reason.contains("storage of this node has failed") => NodeCause::StorageFailure,
            _ => NodeCause::Other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_counts_only_without_a_cause() {
        for (json, expected) in [
            ("{}", None),
            (r#"{"reason":"the clocks are apart"}"#, Some(NodeCause::ClockSkew)),
            (r#"{"reason":"clock","cause":"NoLeader"}"#, Some(NodeCause::NoLeader)),
            (r#"{"reason":"clock","cause":"SomethingNew"}"#, Some(NodeCause::Other)),
        ] {
            let node: NodeStatus = serde_json::from_str(json).unwrap();
            assert_eq!(node.effective_cause(), expected, "{json}");
        }
    }
}
