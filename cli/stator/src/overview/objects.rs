//! What the objects on Kubernetes say is wrong. Pure.

use stator_admin_api::{Commands, Finding, Severity};

use super::Objects;
use crate::kube::Object;

/// `silence` is the reason why no node could be asked.
pub(super) fn findings(
    objects: &Objects,
    silence: Option<&str>,
    commands: &Commands,
) -> Vec<Finding> {
    let Objects { cluster, caches, tables, pods, gaps } = objects;
    let kubectl = commands.kubectl.as_deref().unwrap_or("kubectl");
    let name = cluster.name();
    let annotate =
        |annotation: &str| format!("{kubectl} annotate storagecluster {name} {annotation}-");
    if cluster.condition("Hibernated", "True").is_some() {
        let what = "the cluster hibernates: it keeps its volumes, and has no pods";
        let remedy = format!("to wake it: {}", annotate("stator.dev/hibernation"));
        return vec![Severity::Warning.finding(what, remedy)];
    }
    let mut found = Vec::new();
    found.extend(silence.map(|reason| {
        let remedy = format!("{kubectl} describe pods -l stator.dev/storage-cluster={name}");
        Severity::Error.finding(format!("no node is reachable: {reason}"), remedy)
    }));
    found.extend(pods.iter().filter_map(|pod| of_pod(pod, kubectl, &commands.stator)));
    let declared = [cluster].into_iter().chain(caches).chain(tables);
    found.extend(declared.filter_map(|object| of_conditions(object, kubectl, &commands.stator)));
    if cluster.text("/metadata/annotations/stator.dev~1paused") == Some("true") {
        let remedy = format!("to resume: {}", annotate("stator.dev/paused"));
        found.push(Severity::Note.finding("reconciliation of this cluster is paused", remedy));
    }
    found.extend(gaps.iter().map(|gap| {
        Severity::Note.finding(format!("the status is incomplete: {gap}"), "check your permissions")
    }));
    found
}

fn of_pod(pod: &Object, kubectl: &str, stator: &str) -> Option<Finding> {
    let (name, obstacle) = (pod.name(), pod.obstacle()?);
    let waiting = pod.container("/state/waiting/reason");
    let remedy = if waiting.is_some_and(|reason| reason == "CrashLoopBackOff") {
        format!("{stator} logs {name} --previous")
    } else {
        format!("{kubectl} describe pod {name}")
    };
    Some(Severity::Warning.finding(format!("the pod {name} does not run: {obstacle}"), remedy))
}

fn of_conditions(object: &Object, kubectl: &str, stator: &str) -> Option<Finding> {
    let (kind, name) = (object.kind(), object.name());
    let describe = format!("{kubectl} describe {}.stator.dev {name}", kind.to_ascii_lowercase());
    if let Some(why) = object.condition("Degraded", "True") {
        return Some(
            Severity::Warning.finding(format!("{kind} {name} is degraded: {why}"), describe),
        );
    }
    if object.is_ready() {
        return None;
    }
    let why = object.condition("Ready", "False").or_else(|| object.condition("Ready", "Unknown"));
    Some(match why {
        Some(why) => {
            Severity::Warning.finding(format!("{kind} {name} is not ready: {why}"), describe)
        }
        None => Severity::Warning.finding(
            format!("the operator has not reconciled {kind} {name}"),
            format!("if this persists: {stator} logs operator"),
        ),
    })
}
