//! What the program reads in objects of Kubernetes.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// An object of any kind and of any release. What it lacks reads as empty.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(transparent)]
pub(crate) struct Object(pub(crate) Value);

impl Object {
    pub(crate) fn text(&self, pointer: &str) -> Option<&str> {
        self.0.pointer(pointer)?.as_str()
    }

    pub(crate) fn number(&self, pointer: &str) -> u64 {
        self.0.pointer(pointer).and_then(Value::as_u64).unwrap_or(0)
    }

    pub(crate) fn kind(&self) -> &str {
        self.text("/kind").unwrap_or_default()
    }

    pub(crate) fn name(&self) -> &str {
        self.text("/metadata/name").unwrap_or_default()
    }

    pub(crate) fn namespace(&self) -> &str {
        self.text("/metadata/namespace").unwrap_or_default()
    }

    /// The reason and the message of a condition, if it has this status.
    pub(crate) fn condition(&self, name: &str, status: &str) -> Option<String> {
        let conditions = self.0.pointer("/status/conditions")?.as_array()?;
        let condition = conditions.iter().find(|condition| {
            member(condition, "type") == Some(name) && member(condition, "status") == Some(status)
        })?;
        Some(explanation(condition))
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.condition("Ready", "True").is_some()
    }

    /// A member of the status of Stator's own container in a pod. A service mesh may add others before it.
    pub(crate) fn container(&self, pointer: &str) -> Option<&Value> {
        let is_ours = |status: &&Value| {
            matches!(member(status, "name"), Some("storage-node" | "dax-proxy" | "operator"))
        };
        self.0
            .pointer("/status/containerStatuses")?
            .as_array()?
            .iter()
            .find(is_ours)?
            .pointer(pointer)
    }

    /// The flag by which `kubectl logs` selects that container.
    pub(crate) fn container_flag(&self) -> Option<String> {
        Some(format!("--container={}", self.container("/name")?.as_str()?))
    }

    /// Whether the container of a pod runs, and is not being stopped.
    pub(crate) fn is_running(&self) -> bool {
        self.container("/state/running").is_some()
            && self.text("/metadata/deletionTimestamp").is_none()
    }

    pub(crate) fn restarts(&self) -> u64 {
        self.container("/restartCount").and_then(Value::as_u64).unwrap_or(0)
    }

    /// Why the container of a pod does not run.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let waiting = self.container("/state/waiting");
        self.condition("PodScheduled", "False").or_else(|| waiting.map(explanation))
    }
}

fn member<'v>(value: &'v Value, name: &str) -> Option<&'v str> {
    value.get(name)?.as_str().filter(|text| !text.is_empty())
}

fn explanation(value: &Value) -> String {
    let parts = ["reason", "message"].into_iter().filter_map(|name| member(value, name));
    parts.collect::<Vec<_>>().join(": ")
}
