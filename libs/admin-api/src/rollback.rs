//! Volumes that were rolled back to a snapshot or a copy, and the choice of the state to continue from.

use serde::{Deserialize, Serialize};

/// Why a node neither votes nor serves from its volume. [`super::NodeStatus::reason`] has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rollback {
    /// A peer knows a later state of the volume. The node is refilled when the others have all its data.
    Outdated,
    /// The volume is a copy, and a peer that may know a later state has not answered.
    Unconfirmed,
    /// The cluster has two histories, each possibly with acknowledged writes that the other lacks.
    Diverged,
    /// `choose-state` has paused the node, and has not finished.
    Paused,
    /// A cause that only a later release knows.
    #[serde(other)]
    Other,
}

/// The body of `POST /v1/choose-state`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ChooseStateRequest {
    /// The node whose history continues. Required only if the cluster has two histories.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Allows the cluster to discard the data of nodes that have another history or do not answer.
    pub discard: bool,
}

/// The answer to choosing a state. The nodes restart afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ChooseStateResponse {
    /// Each replica group continues from its newest replica on these nodes.
    pub kept: Vec<String>,
    /// These nodes lose their data, and are refilled.
    pub discarded: Vec<String>,
}

impl std::fmt::Display for ChooseStateResponse {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kept = self.kept.join(", ");
        write!(
            formatter,
            "The nodes restart. Each replica group continues from its newest replica on {kept}."
        )?;
        match self.discarded.as_slice() {
            [] => Ok(()),
            names => {
                write!(formatter, " The data of {} is discarded and refilled.", names.join(", "))
            }
        }
    }
}
