//! Finds out why a StatefulSet cannot create a pod. Kubernetes reports that only in Events.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;

use crate::{apply::Kubernetes, plan::storage_cluster::PodView};

/// The API server's refusal for each of the `wanted` pods that is not among `pods`.
///
/// A failure is only logged: no decision depends on the result, and the role of an older chart cannot list Events.
pub async fn refused_pods(
    kubernetes: &Kubernetes,
    namespace: &str,
    wanted: &[String],
    pods: &[PodView],
) -> BTreeMap<String, String> {
    let is_missing = |name: &&String| pods.iter().all(|pod| pod.name != **name);
    let missing: Vec<&String> = wanted.iter().filter(is_missing).collect();
    if missing.is_empty() {
        return BTreeMap::new();
    }
    let of_sets = ListParams::default().fields("involvedObject.kind=StatefulSet");
    let events = match kubernetes.namespaced::<Event>(namespace).list(&of_sets).await {
        Ok(events) => events.items,
        Err(error) => {
            tracing::warn!(%error, namespace, "cannot list events");
            Vec::new()
        }
    };
    missing.into_iter().filter_map(|pod| Some((pod.clone(), refusal(pod, &events)?))).collect()
}

/// Only the latest Event about the pod counts, because Events outlive their cause.
fn refusal(pod: &str, events: &[Event]) -> Option<String> {
    let is_refusal = |event: &Event| event.reason.as_deref() == Some("FailedCreate");
    let names_pod = |text: &str| text.split(' ').any(|word| word == pod);
    let about = events.iter().filter(|event| event.message.as_deref().is_some_and(names_pod));
    let latest = about.max_by_key(|event| {
        (event.last_timestamp.as_ref().map(|time| time.0), is_refusal(event))
    })?;
    latest.message.clone().filter(|_| is_refusal(latest))
}
