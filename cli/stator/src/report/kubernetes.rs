//! The part of a report that comes from Kubernetes. It asks for kinds by name, and Secrets and ConfigMaps are not among them.

use std::collections::BTreeSet;

use anyhow::Result;
use futures::{StreamExt as _, stream};

use super::{Contents, file_name, redact};
use crate::kube::{Installation, Object};
use crate::overview::Objects;

/// What the operator makes beside pods.
const CHILDREN: &str = "statefulsets,services,persistentvolumeclaims,poddisruptionbudgets";
const LOG_FLAGS: [&str; 2] = ["--tail=5000", "--timestamps"];
/// How many kubectl read logs at the same time.
const READERS_MAX: usize = 4;

pub(super) async fn collect(contents: &mut Contents, installation: &Installation, seen: Objects) {
    let Objects { cluster, caches, tables, mut pods, gaps } = seen;
    contents.missing.extend(gaps);
    let (backups, schedules, of_storage, of_caches, operators, events) = futures::join!(
        installation.declared("backups"),
        installation.declared("scheduledbackups"),
        installation.storage_objects(CHILDREN),
        installation.cache_objects(CHILDREN, &caches),
        installation.operator_pods(),
        installation.kubectl.list(&["events"]),
    );
    match operators {
        Ok(operators) => pods.extend(operators),
        Err(error) => contents.missing.push(format!("the operator's pods: {error:#}")),
    }
    add_logs(contents, installation, &pods).await;
    let mut ours = BTreeSet::new();
    for (name, objects) in [
        ("storagecluster", Ok(vec![cluster])),
        ("daxclusters", Ok(caches)),
        ("tables", Ok(tables)),
        ("backups", backups),
        ("scheduledbackups", schedules),
        ("pods", Ok(pods)),
        ("storage", of_storage),
        ("caches", of_caches),
    ] {
        let objects = objects.map(|objects| {
            ours.extend(
                objects.iter().map(|object| (object.kind().to_owned(), object.name().to_owned())),
            );
            objects.into_iter().map(redact::object).collect::<Vec<_>>()
        });
        contents.add_json(&format!("kubernetes/{name}.json"), objects);
    }
    contents.add("kubernetes/events.txt", events.map(|events| lines_of(&events, &ours)));
}

async fn add_logs(contents: &mut Contents, installation: &Installation, pods: &[Object]) {
    let restarted = pods.iter().filter(|pod| pod.restarts() > 0);
    let wanted = pods.iter().map(|pod| (pod, false)).chain(restarted.map(|pod| (pod, true)));
    let reads = wanted.map(|(pod, is_previous)| async move {
        let ending = if is_previous { "previous.log" } else { "log" };
        let name = format!("logs/{}.{ending}", file_name(pod.name()));
        (name, log(installation, pod, is_previous).await)
    });
    let mut logs = stream::iter(reads).buffered(READERS_MAX);
    while let Some((name, log)) = logs.next().await {
        contents.add(&name, log);
    }
}

async fn log(installation: &Installation, pod: &Object, is_previous: bool) -> Result<String> {
    let container = pod.container_flag();
    let mut arguments = vec!["logs", pod.name()];
    arguments.extend(container.as_deref());
    arguments.extend(LOG_FLAGS);
    arguments.extend(is_previous.then_some("--previous"));
    let log = installation.kubectl.in_namespace(pod.namespace()).run(&arguments).await?;
    Ok(String::from_utf8_lossy(&log).into_owned())
}

/// The events of the objects with these kinds and names, the oldest first. Those of the user's applications stay out.
fn lines_of(events: &[Object], ours: &BTreeSet<(String, String)>) -> String {
    let line = |event: &Object| {
        let text = |pointer| event.text(pointer).unwrap_or_default();
        let (kind, name) = (text("/involvedObject/kind"), text("/involvedObject/name"));
        let times = ["/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
        let time = times.iter().find_map(|pointer| event.text(pointer)).unwrap_or_default();
        let (level, reason, message) = (text("/type"), text("/reason"), text("/message"));
        ours.contains(&(kind.to_owned(), name.to_owned()))
            .then(|| format!("{time} {level} {kind}/{name} {reason}: {message}\n"))
    };
    let mut lines: Vec<String> = events.iter().filter_map(line).collect();
    lines.sort();
    lines.concat()
}
