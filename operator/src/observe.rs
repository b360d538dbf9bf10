//! Reads Kubernetes objects, and reduces them to the parts that the planners use.

mod ends;
mod grantors;
mod kube_nodes;
mod named;
mod refusals;
mod sets;
mod volumes;

use std::net::IpAddr;

use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ContainerStatus, Pod},
    storage::v1::StorageClass,
};
use kube::{Api, api::ListParams};

use crate::{
    apply::Kubernetes,
    names::{CACHE_CONTAINER, FENCE_GATE, RACK_LABEL, STORAGE_CONTAINER, WORKER_CONTAINER},
    plan::{
        storage_cluster::{PodView, StatefulSetView},
        volumes::StorageClassView,
    },
};

pub use grantors::grantors;
pub use kube_nodes::{kube_node_labels, lost_kube_nodes};
pub use named::GetNamed;
pub use refusals::refused_pods;
pub use sets::{limits_memory, listed_nodes, placement, storage_sets};
pub use volumes::stranded_pods;

/// A pod with the address and start time that a probe of its ops port needs.
#[derive(Clone, Debug)]
pub struct AddressedPod {
    /// What the planners use.
    pub view: PodView,
    /// Its IP address. A name may lead to the pod's predecessor for as long as DNS caches it.
    pub address: Option<IpAddr>,
    /// Since when its container runs.
    pub started: Option<Timestamp>,
}

/// The pods whose label names the cluster, in the order of their names.
///
/// # Errors
///
/// Those of the API server.
pub async fn pods(
    kubernetes: &Kubernetes,
    namespace: &str,
    label: (&str, &str),
) -> kube::Result<Vec<PodView>> {
    let pods = addressed_pods(kubernetes, namespace, label).await?;
    Ok(pods.into_iter().map(|pod| pod.view).collect())
}

/// As [`pods`], with their addresses.
///
/// # Errors
///
/// Those of the API server.
pub async fn addressed_pods(
    kubernetes: &Kubernetes,
    namespace: &str,
    (label, cluster): (&str, &str),
) -> kube::Result<Vec<AddressedPod>> {
    let api: Api<Pod> = kubernetes.namespaced(namespace);
    let selector = format!("{label}={cluster}");
    let list = api.list(&ListParams::default().labels(&selector)).await?;
    let mut pods: Vec<AddressedPod> = list.items.into_iter().map(addressed_pod).collect();
    pods.sort_by(|left, right| left.view.name.cmp(&right.view.name));
    Ok(pods)
}

/// All StorageClasses.
///
/// # Errors
///
/// Those of the API server.
pub async fn storage_classes(kubernetes: &Kubernetes) -> kube::Result<Vec<StorageClassView>> {
    let api: Api<StorageClass> = Api::all(kubernetes.client());
    let list = api.list(&ListParams::default()).await?;
    Ok(list.items.into_iter().map(storage_class_view).collect())
}

fn storage_class_view(class: StorageClass) -> StorageClassView {
    let annotations = class.metadata.annotations.unwrap_or_default();
    let is_default = annotations.get("storageclass.kubernetes.io/is-default-class");
    StorageClassView {
        name: class.metadata.name.unwrap_or_default(),
        is_default: is_default.is_some_and(|value| value == "true"),
        lets_volumes_grow: class.allow_volume_expansion.unwrap_or_default(),
        waits_for_pod: class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"),
    }
}

/// Returns the rack of a StatefulSet, and the revision that its new pods get.
pub fn stateful_set_view(set: &StatefulSet) -> StatefulSetView {
    let label = set.metadata.labels.as_ref().and_then(|labels| labels.get(RACK_LABEL));
    let template_label = || {
        let template = &set.spec.as_ref()?.template;
        template.metadata.as_ref()?.labels.as_ref()?.get(RACK_LABEL)
    };
    let status = set.status.as_ref();
    let observed = status.and_then(|status| status.observed_generation);
    StatefulSetView {
        rack: label.or_else(template_label).cloned().unwrap_or_default(),
        template_is_observed: observed.is_some() && observed == set.metadata.generation,
        update_revision: status.and_then(|status| status.update_revision.clone()),
    }
}

fn addressed_pod(pod: Pod) -> AddressedPod {
    let status = pod.status.as_ref();
    let containers = status.and_then(|status| status.container_statuses.as_ref());
    let container = containers.into_iter().flatten().find(|container| is_ours(container));
    let running = container.and_then(|container| container.state.as_ref()?.running.as_ref());
    AddressedPod {
        address: status.and_then(|status| status.pod_ip.as_ref()?.parse().ok()),
        started: running.and_then(|running| Some(running.started_at.as_ref()?.0)),
        view: pod_view(pod),
    }
}

/// A service mesh may add containers, and the kubelet sorts the statuses by name.
fn is_ours(container: &ContainerStatus) -> bool {
    [STORAGE_CONTAINER, CACHE_CONTAINER, WORKER_CONTAINER].contains(&container.name.as_str())
}

fn pod_view(pod: Pod) -> PodView {
    let labels = pod.metadata.labels.unwrap_or_default();
    let spec = pod.spec.unwrap_or_default();
    let status = pod.status.unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let mut containers = status.container_statuses.unwrap_or_default().into_iter();
    let container = containers.find(is_ours).unwrap_or_default();
    let state = container.state.unwrap_or_default();
    let unscheduled = conditions
        .iter()
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    let waiting = state.waiting.map(|waiting| {
        let reason = waiting.reason.unwrap_or_default();
        said(reason, waiting.message)
    });
    let last = container.last_state.and_then(|state| state.terminated);
    let ended = state.terminated.or(last);
    // Set when the kubelet has evicted the pod, for example because memory ran short.
    let evicted = status.reason.map(|reason| said(reason, status.message));
    let troubles = [
        evicted,
        waiting,
        ended.and_then(ends::explain),
        unscheduled.and_then(|condition| condition.message.clone()),
    ];
    let troubles: Vec<String> = troubles.into_iter().flatten().collect();
    PodView {
        name: pod.metadata.name.unwrap_or_default(),
        uid: pod.metadata.uid.unwrap_or_default(),
        rack: labels.get(RACK_LABEL).cloned().unwrap_or_default(),
        revision: labels.get("controller-revision-hash").cloned(),
        is_ready: conditions
            .iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True"),
        is_running: state.running.is_some(),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
        is_unscheduled: unscheduled.is_some(),
        is_gated: spec.scheduling_gates.iter().flatten().any(|gate| gate.name == FENCE_GATE),
        kube_node: spec.node_name,
        trouble: (!troubles.is_empty()).then(|| troubles.join("; ")),
    }
}

fn said(reason: String, message: Option<String>) -> String {
    match message {
        Some(message) => format!("{reason}: {message}"),
        None => reason,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_read() {
        let pod = serde_json::from_value(json!({
            "metadata": {"name": "default-storage-a-0", "uid": "u",
                "labels": {"stator.dev/rack": "a", "controller-revision-hash": "r1"}},
            "status": {
                "conditions": [{"type": "Ready", "status": "False"}],
                "containerStatuses": [{"name": "storage-node", "image": "i", "imageID": "", "ready": false, "restartCount": 3,
                    "state": {"waiting": {"reason": "ErrImagePull", "message": "no such image"}}}],
            },
        }))
        .unwrap();
        let view = pod_view(pod);
        assert_eq!((view.rack.as_str(), view.revision.as_deref()), ("a", Some("r1")));
        assert!(!view.is_ready && !view.is_running && !view.is_terminating);
        assert_eq!(view.trouble.as_deref(), Some("ErrImagePull: no such image"));
    }

    fn check_trouble(status: serde_json::Value, expected: &str) {
        let pod = serde_json::from_value(json!({"metadata": {"name": "p"}, "status": status}));
        assert_eq!(pod_view(pod.unwrap()).trouble.as_deref(), Some(expected));
    }

    #[test]
    fn the_container_of_a_mesh_is_ignored() {
        let status = json!({"containerStatuses": [
            {"name": "istio-proxy", "state": {"running": {}}},
            {"name": "storage-node", "state": {"waiting": {"reason": "ImagePullBackOff"}}},
        ]});
        check_trouble(status, "ImagePullBackOff");
    }

    #[test]
    fn a_pod_says_what_is_wrong() {
        let crashed = |reason: &str, message: &str| {
            json!({"containerStatuses": [{
                "name": "storage-node", "image": "i", "imageID": "", "ready": false, "restartCount": 3,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"reason": reason, "exitCode": 1, "message": message}},
            }]})
        };
        check_trouble(
            crashed("OOMKilled", ""),
            "CrashLoopBackOff; OOMKilled: it needed more memory than its limit in spec.resources, or than its Kubernetes node had",
        );
        check_trouble(
            crashed(
                "Error",
                "starting\n2026-01-01T00:00:00.123456Z ERROR the volume is another's\n",
            ),
            "CrashLoopBackOff; it ended with exit code 1: the volume is another's",
        );
        check_trouble(
            json!({"reason": "Evicted", "message": "The node was low on resource: memory."}),
            "Evicted: The node was low on resource: memory.",
        );
    }

    #[test]
    fn a_dead_pod_is_explained_by_its_end_and_its_error() {
        let info = "2026-01-01T00:00:00Z  INFO dax: this node is the primary\n";
        let error = "2026-01-01T00:00:00Z ERROR node: a file is damaged\n";
        let panic = "thread 'main' (7) panicked at src/log.rs:1:2:\nno entry\nnote: run with…\n";
        let causes = "Error: it did not start\n\nCaused by:\n    0: no port\n    1: in use\n";
        let json = r#"{"timestamp":"2026-01-01T00:00:00Z","level":"ERROR","message":"no disk"}"#;
        for (reason, code, log, expected) in [
            ("Error", 137, info, "it was killed by SIGKILL (exit code 137)"),
            ("Error", 137, error, "it was killed by SIGKILL (exit code 137)"),
            ("Error", 159, info, "it was killed by signal 31 (exit code 159)"),
            ("Error", 1, info, "it ended with exit code 1"),
            (
                "Error",
                1,
                "error: no table\nhint: start one\n",
                "it ended with exit code 1: no table",
            ),
            (
                "Error",
                1,
                &format!("{error}{info}"),
                "it ended with exit code 1: node: a file is damaged",
            ),
            ("Error", 1, causes, "it ended with exit code 1: it did not start: no port: in use"),
            ("Error", 1, json, "it ended with exit code 1: no disk"),
            (
                "Error",
                134,
                panic,
                "it was killed by SIGABRT (exit code 134): panicked at src/log.rs:1:2: no entry",
            ),
            (
                "Unknown",
                255,
                error,
                "it ended unobserved (exit code 255), as when its Kubernetes node restarts",
            ),
            (
                "StartError",
                128,
                "exec: no such file",
                "it could not be started: exec: no such file",
            ),
        ] {
            let ended = json!({"reason": reason, "exitCode": code, "message": log});
            let container = json!({"name": "storage-node", "state": {"terminated": ended}});
            check_trouble(json!({"containerStatuses": [container]}), expected);
        }
    }

    #[test]
    fn a_template_counts_when_its_controller_has_seen_it() {
        let set = |observed: i64| {
            let set = serde_json::from_value(json!({
                "metadata": {"generation": 2},
                "spec": {"selector": {}, "template": {"metadata": {"labels": {"stator.dev/rack": "b"}}}},
                "status": {"observedGeneration": observed, "updateRevision": "r2", "replicas": 1},
            }))
            .unwrap();
            stateful_set_view(&set)
        };
        assert_eq!(set(2).rack, "b");
        assert!(set(2).template_is_observed);
        assert!(!set(1).template_is_observed);
    }
}
