//! What a `StorageCluster` reports about encryption at rest.

use serde::Deserialize;

use super::storage_cluster::StorageObservation;
use crate::crd::{
    StorageCluster,
    condition::{Condition, ENCRYPTED, find},
};

/// As the storage nodes report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct EncryptionView {
    /// `Off`, `Waiting`, `Encrypting` or `On`.
    pub state: String,
    /// The state in words, for the condition's message.
    pub message: String,
    /// What is wrong at present, if anything.
    pub problem: Option<String>,
}

/// The last condition stays while no node answers. Older storage nodes report nothing.
pub fn condition(observed: &StorageObservation) -> Option<Condition> {
    let Some(view) = observed.cluster.as_ref().ok().and_then(|cluster| cluster.encryption.as_ref())
    else {
        return known(&observed.object).cloned();
    };
    let message = match &view.problem {
        Some(problem) => format!("{}; {problem}", view.message),
        None if view.state == "Off" => {
            "volumes and backups are not encrypted; name a master key in spec.encryption".to_owned()
        }
        None => view.message.clone(),
    };
    Some(Condition::new(ENCRYPTED, view.state == "On", &view.state, message))
}

/// Returns the condition `Encrypted` that the cluster's status already has.
pub fn known(cluster: &StorageCluster) -> Option<&Condition> {
    find(&cluster.status.as_ref()?.conditions, ENCRYPTED)
}

/// Whether the volumes depend on the master key.
pub fn has_begun(condition: &Condition) -> bool {
    !matches!(condition.reason.as_deref(), Some("Off" | "Waiting"))
}
