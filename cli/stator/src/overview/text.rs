//! The status for people.

use stator_admin_api::text::span;
use stator_admin_api::{
    Action, BackupStoreStatus, ClusterStatus, EncryptionState, EncryptionStatus, Finding,
    GroupStatus, MoveStatus, NodeState, NodeStatus, Severity, SpaceUse, VoterStatus,
};

use super::{Cache, CachedTable, Details, Objects, Seen, groups_led_by, is_healthy};
use crate::kube::Object;
use crate::output::{grid, harmless, size};

pub(super) fn of(seen: &Seen, findings: &[Finding], details: Details) -> String {
    let mut parts = vec![summary(seen)];
    if let Some(cluster) = &seen.cluster {
        let heading = ["NODE", "RACK", "STATE", "VERSION", "LEADS", "REPLICAS", "DISK FREE"];
        parts.push(grid(&heading, cluster.nodes.iter().map(|node| node_row(node, cluster))));
        if details.groups {
            let heading = ["GROUP", "LEADER", "VOTERS"];
            parts.push(grid(&heading, cluster.groups.iter().map(group_row)));
        }
        if details.space {
            let heading = ["NODE", "FULL IN", "SIZE", "DATA"];
            parts.push(grid(&heading, cluster.nodes.iter().flat_map(space_rows)));
        }
        if !cluster.moves.is_empty() {
            let heading = ["MOVING", "TO", "COPIED", "TIME LEFT"];
            parts.push(grid(&heading, cluster.moves.iter().map(move_row)));
        }
    }
    if let Some(Objects { caches, .. }) = &seen.kubernetes
        && !caches.is_empty()
    {
        let heading = ["DAXCLUSTER", "READY", "PRIMARY", "ENDPOINT"];
        parts.push(grid(&heading, caches.iter().map(dax_cluster_row)));
    }
    let caches = seen.caches();
    if !caches.is_empty() {
        let heading = ["CACHE NODE", "ROLE", "HITS", "MISSES", "MEMORY"];
        parts.push(grid(&heading, caches.iter().map(cache_row)));
    }
    if details.hits {
        let heading = ["TABLE", "CACHE", "HITS", "MISSES", "READ UNITS SAVED"];
        parts.push(match caches.is_empty() {
            true => "No cache node answers. The storage nodes find them by --cache-metrics.\n"
                .to_owned(),
            false => grid(&heading, seen.cached_tables().into_iter().map(cached_table_row)),
        });
    }
    parts.extend(crate::global_tables::text(&seen.global_tables));
    if !findings.is_empty() {
        parts.push(findings.iter().map(finding).collect());
    }
    if is_healthy(findings) {
        parts.push(verdict(findings).to_owned());
    }
    parts.join("\n")
}

/// Returns the last line for a cluster whose `findings` are only notes.
fn verdict(findings: &[Finding]) -> &'static str {
    match findings.iter().any(|finding| matches!(finding.action, Action::ReduceLoad { .. })) {
        true => "Nothing fails, but the load makes requests slow.\n",
        false => "Nothing is wrong.\n",
    }
}

/// Returns a row for each use of a node's disk. Only the first one names the node.
fn space_rows(node: &NodeStatus) -> Vec<[String; 4]> {
    let Some(space) = &node.space else {
        return vec![[&node.name, "-", "-", "not measured"].map(str::to_owned)];
    };
    let mut first =
        [node.name.clone(), or_dash(&space.full_in_seconds.map(span).unwrap_or_default())];
    let row = |used: &SpaceUse| {
        let [name, full_in] = std::mem::take(&mut first);
        [name, full_in, size(used.size_bytes), used.to_string()]
    };
    space.uses.iter().map(row).collect()
}

fn move_row(status: &MoveStatus) -> [String; 4] {
    let total = status.total_bytes.map(|bytes| format!(" of about {}", size(bytes)));
    let left = match status.seconds_left {
        None => "unknown".to_owned(),
        Some(seconds @ ..120) => format!("{seconds} s"),
        Some(seconds) => format!("{} min", seconds / 60),
    };
    [
        status.subject.clone(),
        status.destination.clone(),
        size(status.copied_bytes) + &total.unwrap_or_default(),
        left,
    ]
}

fn backups(store: &BackupStoreStatus) -> String {
    if store.is_unknown {
        return "unknown".to_owned();
    }
    let state = if store.problem.is_some() { "unavailable" } else { "available" };
    let checked = store
        .checked_at_millis
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis.try_into().ok()?).ok());
    match checked {
        Some(time) => format!("{state}; files last checked {time:.0}"),
        None => format!("{state}; files not checked yet"),
    }
}

fn encryption(status: &EncryptionStatus) -> String {
    let state = match status.state {
        EncryptionState::Off => "off",
        EncryptionState::Waiting => "waiting",
        EncryptionState::Encrypting => "in progress",
        EncryptionState::On => "on",
    };
    let remnants =
        if status.may_hold_plain_remnants { "; older files may contain plain text" } else { "" };
    format!("{state}; {}{remnants}", status.message)
}

fn summary(seen: &Seen) -> String {
    let mut facts = Vec::new();
    if let Some(Objects { cluster, .. }) = &seen.kubernetes {
        facts.push(("StorageCluster", format!("{}/{}", cluster.namespace(), cluster.name())));
        facts.extend(cluster.text("/status/endpoint").map(|url| ("Endpoint", url.to_owned())));
    }
    if let Some(cluster) = seen.cluster.as_ref().filter(|cluster| !cluster.cluster_id.is_empty()) {
        let ready = cluster.nodes.iter().filter(|node| node.state == NodeState::Ready).count();
        let whole = cluster.groups.iter().filter(|group| !group.under_replicated).count();
        let leaderless = cluster.groups.iter().filter(|group| group.leader.is_none());
        let has_catalog_leader = !leaderless.clone().any(|group| group.group_id == 0);
        let leaderless = match leaderless.count() {
            0 => String::new(),
            count => format!(", {count} without a leader"),
        };
        let has_one_copy = cluster.groups.iter().all(|group| group.voters.len() == 1);
        let groups = match cluster.groups.len() {
            all @ 1.. if has_one_copy => format!("{all}, each with only one copy{leaderless}"),
            all => format!("{whole} of {all} fully replicated{leaderless}"),
        };
        let backups = match &cluster.backup_store {
            // Only the leader of the meta group knows.
            None if !has_catalog_leader => "unknown".to_owned(),
            None => "no store".to_owned(),
            Some(store) => backups(store),
        };
        facts.extend([
            ("Cluster", format!("{} in {}", cluster.cluster_id, cluster.region)),
            ("Nodes", format!("{ready} of {} ready", cluster.nodes.len())),
            ("Groups", groups),
            ("Backups", backups),
        ]);
        let location = cluster.backup_store.as_ref().and_then(|store| store.location.clone());
        facts.extend(location.map(|location| ("Backup location", location)));
        facts.extend(cluster.encryption.as_ref().map(|status| ("Encryption", encryption(status))));
    }
    grid(&[], facts.into_iter().map(|(name, value)| [format!("{name}:"), value]))
}

fn node_row(node: &NodeStatus, cluster: &ClusterStatus) -> [String; 7] {
    let state = match node.state {
        _ if node.rollback.is_some() => "stays out",
        NodeState::Ready if node.is_leaving => "leaving",
        NodeState::Ready => "ready",
        NodeState::Bootstrapping => "not ready",
        NodeState::NotVoting => "not voting",
        NodeState::Unreachable => "no answer",
    };
    let disk = node.disk.as_ref();
    let disk = disk.map(|disk| format!("{} of {}", size(disk.free_bytes), size(disk.size_bytes)));
    [
        node.name.clone(),
        or_dash(&node.rack),
        state.to_owned(),
        or_dash(&node.version),
        groups_led_by(cluster, &node.name).to_string(),
        node.replicas.to_string(),
        or_dash(&disk.unwrap_or_default()),
    ]
}

fn group_row(group: &GroupStatus) -> [String; 3] {
    let voter = |VoterStatus { name, caught_up, lag_entries }: &VoterStatus| match *lag_entries {
        _ if *caught_up || group.leader.is_none() => name.clone(),
        // The leader has never heard of it, or does not know what has happened since.
        0 | u64::MAX => format!("{name} (behind)"),
        entries => format!("{name} ({entries} entries behind)"),
    };
    [
        if group.group_id == 0 { "0 (catalog)".to_owned() } else { group.group_id.to_string() },
        or_dash(group.leader.as_deref().unwrap_or_default()),
        group.voters.iter().map(voter).collect::<Vec<_>>().join(", "),
    ]
}

fn dax_cluster_row(cache: &Object) -> [String; 4] {
    let text = |pointer| or_dash(cache.text(pointer).unwrap_or_default());
    let (ready, all) = (cache.number("/status/readyReplicas"), cache.number("/status/replicas"));
    let ready = format!("{ready} of {all}");
    [cache.name().to_owned(), ready, text("/status/primary"), text("/status/endpoint")]
}

fn cache_row(cache: &Cache) -> [String; 5] {
    let Cache { name, is_primary, hits, misses, used_bytes, capacity_bytes } = cache;
    [
        name.clone(),
        if *is_primary { "primary" } else { "replica" }.to_owned(),
        hits_with_share(*hits, *misses),
        misses.to_string(),
        format!("{} of {}", size(*used_bytes), size(*capacity_bytes)),
    ]
}

fn cached_table_row(row: CachedTable) -> [String; 5] {
    let CachedTable { table, cache, hits, misses, saved_read_units } = row;
    [table, cache, hits_with_share(hits, misses), misses.to_string(), saved_read_units.to_string()]
}

fn hits_with_share(hits: u64, misses: u64) -> String {
    let share = hits.saturating_mul(100).checked_div(hits.saturating_add(misses));
    share.map_or_else(|| hits.to_string(), |share| format!("{hits} ({share} %)"))
}

fn finding(finding: &Finding) -> String {
    let label = match finding.severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
        Severity::Note => "note",
    };
    format!("{label}: {}\n  to do: {}\n", harmless(&finding.what), harmless(&finding.remedy))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
