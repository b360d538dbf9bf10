//! The cluster's own findings, and those about its caches and its objects on Kubernetes. Pure.

use stator_admin_api::{ClusterStatus, Commands, Finding, ProcessMetrics, Severity, diagnose};

use super::{Seen, objects};

pub(super) fn of(seen: &Seen, commands: &Commands) -> Vec<Finding> {
    let mut found =
        seen.cluster.as_ref().map(|cluster| of_cluster(cluster, commands)).unwrap_or_default();
    match &seen.kubernetes {
        Some(objects) => {
            found.extend(objects::findings(objects, seen.silence.as_deref(), commands))
        }
        // On Kubernetes the nodes also ask for a cache that nobody has made.
        None => found.extend(seen.metrics.iter().flat_map(|all| &all.caches).filter_map(|cache| {
            let what = format!("the cache at {}: {}", cache.name, cache.problem.as_ref()?);
            Some(
                Severity::Warning
                    .finding(what, "start it; it holds only cached data, so nothing is lost"),
            )
        })),
    }
    found.extend(seen.metrics.iter().flat_map(|all| &all.caches).filter_map(of_denied_lease));
    found.extend(crate::global_tables::findings(&seen.global_tables));
    found.extend(seen.rotation.as_deref().map(crate::global_tables::rotation_finding));
    found.sort_by_key(|finding| finding.severity);
    found
}

fn of_denied_lease(cache: &ProcessMetrics) -> Option<Finding> {
    cache.metrics.as_ref()?.lines().find(|line| *line == "stator_dax_lease_table_denied 1")?;
    let what =
        format!("the cache at {} serves no hits: its key may not use --lease-table", cache.name);
    Some(
        Severity::Warning.finding(
            what,
            "restart it with an administrator's key, or one that may write that table",
        ),
    )
}

/// The server does not know how the user reaches it. A finding that this release also makes gets the user's commands.
fn of_cluster(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let specific = diagnose(cluster, commands);
    let Some(reported) = &cluster.findings else { return specific };
    let generic = diagnose(cluster, &Commands::default());
    let adapt = |finding: &Finding| {
        let position = generic.iter().position(|known| known == finding);
        position.and_then(|position| specific.get(position)).unwrap_or(finding).clone()
    };
    reported.iter().map(adapt).collect()
}

#[cfg(test)]
mod tests;
