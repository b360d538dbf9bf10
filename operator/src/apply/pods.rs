//! Writes that end pods, or let them start.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::Patch};
use serde_json::{Value, json};

use super::{Kubernetes, as_ourselves, created_by_us, only};
use crate::names::FENCE_GATE;

/// The client repeats a request that the disruption budget refuses. It must not go on for long: what the operator knows of the replica
/// groups gets old, and the budget may have to close.
const EVICTION_DEADLINE: Duration = Duration::from_secs(3);

/// The answer to an eviction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// The pod stops, or was gone already.
    Accepted,
    /// The disruption budget does not allow it now.
    Postponed,
    /// The API server refuses it in these words, for example because two budgets select the pod.
    Refused(String),
}

impl Kubernetes {
    /// Deletes the pod with this uid, and no later one of its name.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the pod is gone or was replaced.
    pub async fn delete_pod(&self, namespace: &str, name: &str, uid: &str) -> kube::Result<()> {
        let api: Api<Pod> = self.namespaced(namespace);
        match api.delete(name, &only(uid)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Evicts the pod with this uid, and no later one of its name.
    ///
    /// # Errors
    ///
    /// When the API server cannot be reached.
    pub async fn evict_pod(
        &self,
        namespace: &str,
        name: &str,
        uid: &str,
    ) -> kube::Result<Eviction> {
        let api: Api<Pod> = self.namespaced(namespace);
        // `Api::evict` sends the preconditions under a name that the API server ignores.
        let body = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": uid}},
        });
        let parameters = created_by_us();
        let request = api.create_subresource::<_, Value>("eviction", name, &parameters, &body);
        match tokio::time::timeout(EVICTION_DEADLINE, request).await {
            Ok(Ok(_)) => Ok(Eviction::Accepted),
            Ok(Err(kube::Error::Api(status))) => Ok(match status.code {
                404 => Eviction::Accepted,
                409 | 429 => Eviction::Postponed,
                _ => Eviction::Refused(status.message),
            }),
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(Eviction::Postponed),
        }
    }

    /// Takes a label off the pod with this uid.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the pod is gone.
    pub async fn unlabel_pod(&self, pod: &Pod, label: &str) -> kube::Result<()> {
        let (api, name) = self.of(pod);
        let body = json!({"metadata": {"uid": pod.metadata.uid, "labels": {label: null}}});
        match api.patch(&name, &as_ourselves(), &Patch::Strategic(&body)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Takes the scheduling gate of fences off the pod with this uid. Gates of others stay.
    ///
    /// # Errors
    ///
    /// Those of the API server. It is no error when the pod is gone.
    pub async fn ungate_pod(&self, namespace: &str, name: &str, uid: &str) -> kube::Result<()> {
        let api: Api<Pod> = self.namespaced(namespace);
        let gate = json!({"$patch": "delete", "name": FENCE_GATE});
        let body = json!({"metadata": {"uid": uid}, "spec": {"schedulingGates": [gate]}});
        match api.patch(name, &as_ourselves(), &Patch::Strategic(&body)).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            result => result.map(drop),
        }
    }
}
