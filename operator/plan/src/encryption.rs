//! What a `StorageCluster` reports about encryption at rest.

use kube::ResourceExt as _;
use serde::Deserialize;

use super::storage_cluster::StorageObservation;
use crate::crd::{
    StorageCluster,
    condition::{Condition, ENCRYPTED, find},
};

/// As the storage nodes report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EncryptionView {
    /// `Off`, `Waiting`, `Encrypting` or `On`.
    pub state: String,
    /// The state in words, for the condition's message.
    pub message: String,
    /// What is wrong at present, if anything.
    pub problem: Option<String>,
    /// Whether the key file of a running node lacks the master key in use. That node may hold the last copy in memory.
    pub lacks_master_key: bool,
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

/// Returns why no pod may restart and no table may be restored, if the Secret no longer has the master key in use.
pub fn missing_key(observed: &StorageObservation) -> Option<String> {
    let view = observed.cluster.as_ref().ok()?.encryption.as_ref()?;
    let problem = view.problem.as_ref().filter(|_| view.lacks_master_key)?;
    Some(format!(
        "{problem}. Add it to the Secret as a further line, or move the cluster to the Secret's key: kubectl stator -n {} --cluster {} keys adopt",
        observed.object.namespace().unwrap_or_default(),
        observed.object.name_any()
    ))
}

/// Returns the condition `Encrypted` that the cluster's status already has.
pub fn known(cluster: &StorageCluster) -> Option<&Condition> {
    find(&cluster.status.as_ref()?.conditions, ENCRYPTED)
}

/// Whether the volumes depend on the master key.
pub fn has_begun(condition: &Condition) -> bool {
    !matches!(condition.reason.as_deref(), Some("Off" | "Waiting"))
}
