//! Decides how a `DaxCluster` stands.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::{StatefulSet, StatefulSetStatus},
    coordination::v1::Lease,
};

use super::{EventDraft, Health, dependent::waiting_for, progress, storage_cluster::availability};
use crate::crd::{
    DaxCluster, Reason, StorageCluster,
    condition::{READY, find},
    dax_cluster::DaxClusterStatus,
};
use crate::names::{DAX_OPS_PORT, DaxNames};

/// After this time a cluster that is changing is checked again. Changes of its StatefulSet arrive earlier.
pub const LATER: Duration = Duration::from_secs(5);

/// The report about the object.
#[derive(Clone, Debug, PartialEq)]
pub struct DaxPlan {
    /// The state from which the conditions follow.
    pub health: Health,
    /// The status without conditions.
    pub status: DaxClusterStatus,
    /// When to check the object again. Absent: after the usual time.
    pub again: Option<Duration>,
    /// Set when another node has become the primary.
    pub event: Option<EventDraft>,
}

/// How often the operator checks which node is the primary. The death of a pod is seen at once, by the StatefulSet.
const PRIMARY_LATER: Duration = Duration::from_secs(15);

/// Decides from the StatefulSet, read after our writes, and from the nodes' Lease. `trouble` is the problem of a pod that is not
/// ready.
pub fn plan(
    object: &DaxCluster,
    set: &StatefulSet,
    lease: &Lease,
    image: &str,
    cluster_domain: &str,
    trouble: Option<&str>,
    now: Timestamp,
) -> DaxPlan {
    let live = set.status.clone().unwrap_or_default();
    let wanted = object.spec.replicas;
    let observed =
        live.observed_generation.is_some() && live.observed_generation == set.metadata.generation;
    let is_rolling = !observed || live.update_revision != live.current_revision;
    let updated = live.updated_replicas.unwrap_or_default();
    let ready = live.ready_replicas.unwrap_or_default();
    // A pod that is being deleted still counts as ready, and no longer as updated.
    let ready = if is_rolling { ready } else { ready.min(updated) };
    let available = ready > 0;
    let mut message = format!("{ready} of {wanted} cache nodes are ready");
    if let Some(trouble) = trouble {
        message = format!("{message}; {trouble}");
    }
    let mut progress = None;
    let health = if observed && updated >= wanted && ready >= wanted {
        Health::Synced
    } else if let Some(step) = under_way(object, image, is_rolling) {
        let before = object.status.as_ref();
        let before = before.and_then(|status| status.progress.as_ref());
        let before = before.filter(|_| is_same_end(object, image));
        let nodes = i64::from(done(&live, is_rolling));
        let health = Health::Progressing { available, reason: step, message };
        let follows = progress::follow(before, step, nodes, now);
        let health = progress::judge(health, &follows, now);
        progress = Some(follows);
        health
    } else {
        Health::Recoverable { available, reason: Reason::NodeNotReady, message }
    };
    let again = match health {
        Health::Synced => PRIMARY_LATER,
        _ => LATER,
    };
    let known = object.status.as_ref();
    let known = known.and_then(|status| status.primary.clone());
    let holder = lease.spec.as_ref();
    let holder = holder.and_then(|spec| spec.holder_identity.clone());
    // Between two primaries the Lease has no holder. The status keeps the last one.
    let primary = holder.filter(|name| !name.is_empty()).or_else(|| known.clone());
    let event = primary
        .as_ref()
        .filter(|primary| known.as_ref() != Some(primary))
        .map(|primary| promoted(primary, known.as_deref()));
    let names = DaxNames::of(object);
    let status = DaxClusterStatus {
        observed_generation: object.metadata.generation,
        conditions: Vec::new(),
        replicas: i64::from(wanted),
        ready_replicas: i64::from(ready),
        progress,
        image: Some(image.to_owned()),
        endpoint: Some(names.endpoint(object.spec.tls.is_required())),
        tls_endpoint: Some(names.tls_endpoint(cluster_domain)),
        primary,
    };
    DaxPlan { health, status, again: Some(again), event }
}

/// Returns the plan with what keeps clients from nodes that are ready. The kubelet asks a pod from the same machine, so it sees neither.
///
/// `silent` are the ready pods that do not answer the operator, each with the error.
pub fn judge_reach(
    plan: DaxPlan,
    silent: &[(String, String)],
    storage: Option<&StorageCluster>,
) -> DaxPlan {
    let down = storage.filter(|storage| availability(storage) == Some(false)).map(waiting_for);
    let health = match (silent.first(), down) {
        (Some((pod, error)), _) => Health::Recoverable {
            available: plan.status.ready_replicas > silent.len().try_into().unwrap_or(i64::MAX),
            reason: Reason::Unreachable,
            message: format!(
                "{pod} is ready, but does not answer the operator at port {DAX_OPS_PORT}: {error}; \
                 check the pod network of its Kubernetes node"
            ),
        },
        (None, Some(down)) if down.is_degraded() && plan.health.is_available() => down,
        (None, _) => return plan,
    };
    DaxPlan { health, again: Some(LATER), ..plan }
}

/// The report while the storage cluster behind the cache hibernates. `asleep` is what the cache says when its last pod has ended.
pub fn hibernating(object: &DaxCluster, set: &StatefulSet, asleep: Health) -> DaxPlan {
    let live = set.status.clone().unwrap_or_default();
    let (health, again) = match live.replicas {
        0 => (asleep, None),
        pods => {
            let message =
                format!("its storage cluster hibernates; {pods} cache nodes have yet to stop");
            (
                Health::Progressing { available: false, reason: Reason::Hibernating, message },
                Some(LATER),
            )
        }
    };
    let status = DaxClusterStatus {
        replicas: i64::from(object.spec.replicas),
        ready_replicas: i64::from(live.ready_replicas.unwrap_or_default()),
        progress: None,
        primary: None,
        ..object.status.clone().unwrap_or_default()
    };
    DaxPlan { health, status, again, event: None }
}

/// The start or update that is not finished. It is finished when all nodes have been ready once.
fn under_way(object: &DaxCluster, image: &str, is_rolling: bool) -> Option<Reason> {
    // The status has an image after the first pass over the StatefulSet.
    let before = object.status.as_ref().filter(|status| status.image.is_some());
    let Some(before) = before else {
        return Some(Reason::Starting);
    };
    let step = match &before.progress {
        Some(progress) => Some(progress.step.as_str()),
        // An older release has written this status, without progress.
        None => find(&before.conditions, READY).and_then(|ready| ready.reason.as_deref()),
    };
    let step = step.and_then(Reason::parse);
    if matches!(step, Some(Reason::Starting | Reason::Hibernating | Reason::Hibernated)) {
        return Some(Reason::Starting);
    }
    let begun = is_rolling || !is_same_end(object, image) || step == Some(Reason::RollingUpdate);
    begun.then_some(Reason::RollingUpdate)
}

/// Whether the status was written for the present spec and image.
fn is_same_end(object: &DaxCluster, image: &str) -> bool {
    object.status.as_ref().is_some_and(|status| {
        status.observed_generation == object.metadata.generation
            && status.image.as_deref() == Some(image)
    })
}

/// The number of nodes that need no further change.
fn done(live: &StatefulSetStatus, is_rolling: bool) -> i32 {
    let (updated, ready) = (live.updated_replicas, live.ready_replicas);
    if is_rolling { updated.min(ready).unwrap_or_default() } else { ready.unwrap_or_default() }
}

fn promoted(primary: &str, before: Option<&str>) -> EventDraft {
    let note = match before {
        Some(before) => format!("{primary} is the primary; it was {before}"),
        None => format!("{primary} is the primary"),
    };
    EventDraft::normal("PrimaryChanged", note)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::crd::DaxClusterSpec;

    /// The passes over one object, as seconds after the epoch, the StatefulSet's status and the expected reason.
    fn check(passes: &[(i64, serde_json::Value, &str)]) {
        let mut object = DaxCluster::new("default", DaxClusterSpec::default());
        for (seconds, set_status, expected) in passes {
            let set: StatefulSet = serde_json::from_value(
                json!({"metadata": {"generation": 2}, "status": set_status}),
            )
            .unwrap();
            let lease = Lease::default();
            let now = Timestamp::from_second(*seconds).unwrap();
            let plan = plan(&object, &set, &lease, "image", "cluster.local", None, now);
            assert_eq!(plan.health.words().0, *expected, "after {seconds} s");
            assert_eq!(plan.event, None);
            object.status =
                Some(DaxClusterStatus { conditions: plan.health.conditions(), ..plan.status });
        }
    }

    fn check_primary(known: Option<&str>, holder: Option<&str>, expected: (Option<&str>, bool)) {
        let mut object = DaxCluster::new("default", DaxClusterSpec::default());
        object.status = Some(DaxClusterStatus {
            primary: known.map(ToOwned::to_owned),
            ..DaxClusterStatus::default()
        });
        let lease = json!({"spec": {"holderIdentity": holder}});
        let lease: Lease = serde_json::from_value(lease).unwrap();
        let set = StatefulSet::default();
        let now = Timestamp::UNIX_EPOCH;
        let plan = plan(&object, &set, &lease, "image", "cluster.local", None, now);
        let found = (plan.status.primary.as_deref(), plan.event.is_some());
        assert_eq!(found, expected, "{known:?}, {holder:?}");
    }

    #[test]
    fn the_primary_is_told_when_it_is_another() {
        check_primary(None, None, (None, false));
        check_primary(None, Some("a"), (Some("a"), true));
        check_primary(Some("a"), Some("a"), (Some("a"), false));
        check_primary(Some("a"), Some("b"), (Some("b"), true));
        check_primary(Some("a"), Some(""), (Some("a"), false));
        check_primary(Some("a"), None, (Some("a"), false));
    }

    fn status(
        generation: i64,
        updated: i32,
        ready: i32,
        revisions: [&str; 2],
    ) -> serde_json::Value {
        let [current, update] = revisions;
        json!({
            "replicas": 1, "observedGeneration": generation, "updatedReplicas": updated, "readyReplicas": ready,
            "currentRevision": current, "updateRevision": update,
        })
    }

    /// The second look at a lost node once called it a start.
    #[test]
    fn a_lost_node_is_a_trouble_until_it_is_back() {
        let same = ["1", "1"];
        check(&[
            (0, status(2, 0, 0, same), "Starting"),
            (5, status(2, 1, 1, same), "Synced"),
            (10, status(2, 0, 0, same), "NodeNotReady"),
            (15, status(2, 1, 0, same), "NodeNotReady"),
            (20, status(2, 1, 1, same), "Synced"),
        ]);
    }

    #[test]
    fn an_update_that_does_not_get_on_is_a_trouble() {
        check(&[
            (0, status(2, 1, 1, ["1", "1"]), "Synced"),
            (5, status(1, 1, 1, ["1", "1"]), "RollingUpdate"),
            (10, status(2, 1, 0, ["1", "2"]), "RollingUpdate"),
            (604, status(2, 1, 0, ["1", "2"]), "RollingUpdate"),
            (605, status(2, 1, 0, ["1", "2"]), "ProgressDeadlineExceeded"),
            (610, status(2, 1, 1, ["2", "2"]), "Synced"),
        ]);
    }

    #[test]
    fn a_cache_that_never_starts_is_a_trouble() {
        check(&[
            (0, json!({}), "Starting"),
            (600, status(2, 1, 0, ["1", "1"]), "ProgressDeadlineExceeded"),
            (700, status(2, 1, 0, ["1", "1"]), "ProgressDeadlineExceeded"),
        ]);
    }
}
