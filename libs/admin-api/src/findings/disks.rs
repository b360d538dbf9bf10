//! Findings about disks that are full or will be soon. They name what takes the space, and the remedy that frees it.

use super::{Action, Commands, Finding, Severity};
use crate::text::{counted, shell_word, size, span};
use crate::{ClusterStatus, DiskStatus, GroupStatus, NodeStatus, SpaceKind, SpaceUse};

/// A disk that will be full within this time gets a note.
const SOON_SECONDS: u64 = 24 * 3_600;
/// The number of uses that a finding names.
const NAMED_USES: usize = 3;

pub(super) fn of_disk(
    node: &NodeStatus,
    cluster: &ClusterStatus,
    commands: &Commands,
) -> Option<Finding> {
    let (disk, name) = (node.disk.as_ref()?, &node.name);
    let full_in = node.space.as_ref().and_then(|space| space.full_in_seconds);
    let has_space = format!("the disk of {name} has space for {}", size(disk.usable_bytes()));
    let (severity, mut what) = match full_in {
        _ if disk.is_short && is_bypassed(node, cluster) => (
            Severity::Warning,
            format!(
                "the disk of {name} is full: it has paused {}, so redundancy is reduced, and writes go on without it",
                counted(node.paused_groups.len(), "replica")
            ),
        ),
        _ if disk.is_below_floor() => (
            Severity::Error,
            format!("the disk of {name} is full: all writes of items are refused, also deletions"),
        ),
        _ if disk.is_short => (
            Severity::Error,
            format!("the disk of {name} is full: writes that add data are refused"),
        ),
        Some(seconds) if seconds < SOON_SECONDS => (
            Severity::Note,
            format!("{has_space}, and will be full in {} at this rate", span(seconds)),
        ),
        _ if disk.usable_bytes() < disk.size_bytes / 10 => (Severity::Note, has_space),
        _ => return None,
    };
    let uses = node.space.as_ref().map_or(&[][..], |space| &space.uses);
    let largest = uses.iter().take(NAMED_USES).map(|it| format!("{it}, {}", size(it.size_bytes)));
    if !uses.is_empty() {
        what += &format!(". Largest: {}", Vec::from_iter(largest).join("; "));
    }
    let remedies = Remedies { node: name, deletes_items: deletes_items(cluster), commands };
    let (action, freeing) = remedies.best(disk, uses);
    let enlarging = match commands.kubectl {
        Some(_) => "raise spec.volume.size of the StorageCluster",
        None => "enlarge the volume",
    };
    let mut remedy = format!("{freeing}, or {enlarging}");
    if !node.paused_groups.is_empty() {
        remedy += ". Paused replicas keep their size, so the other nodes show what you have freed";
    }
    Some(severity.finding(what, remedy).with(action))
}

/// Whether each data group in which the full `node` votes goes on without it.
fn is_bypassed(node: &NodeStatus, cluster: &ClusterStatus) -> bool {
    let has_space = |name: &str| {
        let node = cluster.nodes.iter().find(|node| node.name == name);
        node.is_some_and(|node| !node.disk.as_ref().is_some_and(|disk| disk.is_short))
    };
    let goes_on = |group: &GroupStatus| {
        let serving = group.voters.iter().filter(|voter| voter.caught_up && has_space(&voter.name));
        node.paused_groups.contains(&group.group_id) && serving.count() > group.voters.len() / 2
    };
    let is_its = |group: &&GroupStatus| {
        group.group_id != 0 && group.voters.iter().any(|voter| voter.name == node.name)
    };
    !node.paused_groups.is_empty() && cluster.groups.iter().filter(is_its).all(goes_on)
}

/// Whether the cluster accepts deletions of items: no disk that stores them is below its floor.
fn deletes_items(cluster: &ClusterStatus) -> bool {
    let refuses = |node: &NodeStatus| {
        node.disk.as_ref().is_some_and(DiskStatus::is_below_floor) && !is_bypassed(node, cluster)
    };
    !cluster.nodes.iter().any(refuses)
}

/// Whether `table` has stream records. With old images, they keep the bytes of deleted items.
fn has_stream(uses: &[SpaceUse], table: &str) -> bool {
    uses.iter().any(|used| used.kind == SpaceKind::Stream && used.table.as_deref() == Some(table))
}

/// Finds what frees space on the disk of `node`.
struct Remedies<'a> {
    node: &'a str,
    deletes_items: bool,
    commands: &'a Commands,
}

impl Remedies<'_> {
    /// Returns the remedy for the largest of `uses` that a user can free.
    ///
    /// A trim goes before the deletion of items if it alone ends the shortage. It loses no item,
    /// and a deletion may only move the item into the stream.
    fn best(&self, disk: &DiskStatus, uses: &[SpaceUse]) -> (Action, String) {
        let missing_bytes = disk.recovered_bytes().saturating_sub(disk.free_bytes);
        let ends_shortage = |used: &&SpaceUse| {
            disk.is_short && used.kind == SpaceKind::Stream && used.size_bytes >= missing_bytes
        };
        let trim = uses.iter().find(ends_shortage).and_then(|used| self.of(used));
        match (uses.iter().find_map(|used| self.of(used)), trim) {
            (Some((Action::DeleteItems { .. } | Action::DeleteTable { .. }, _)), Some(trim)) => {
                trim
            }
            (Some((Action::DeleteItems { table }, text)), None) if has_stream(uses, &table) => {
                let trim = format!("{} trim-stream {}", self.commands.stator, shell_word(&table));
                let text =
                    format!("{text}, and run `{trim} --keep 0s` if its stream has old images");
                (Action::DeleteItems { table }, text)
            }
            (Some(largest), _) => largest,
            (None, _) => {
                let data = if self.deletes_items { "tables or items" } else { "tables" };
                (Action::Other, format!("trim streams, delete {data}"))
            }
        }
    }

    /// Returns what frees the space of `used`. `None` if a user cannot free it.
    fn of(&self, used: &SpaceUse) -> Option<(Action, String)> {
        let stator = &self.commands.stator;
        let name = used.table.as_deref().unwrap_or_default();
        let word = shell_word(name);
        let table = name.to_owned();
        Some(match used.kind {
            SpaceKind::Stream => {
                let flags = if used.is_deleted { "--deleted --keep 0s" } else { "--keep 1h" };
                let command = format!("{stator} trim-stream {word} {flags}");
                let newer = if used.is_deleted { "" } else { " or a shorter age" };
                (
                    Action::TrimStream { table, deleted: used.is_deleted },
                    format!("give up old stream records with `{command}`{newer}"),
                )
            }
            SpaceKind::Items | SpaceKind::Indexes if used.is_deleted => (
                Action::AbandonLastBackup { table },
                format!(
                    "let the last backup of {name} finish, or give that table up with \
                     `{stator} backup-store abandon-last-backup {word}`"
                ),
            ),
            SpaceKind::Items if self.deletes_items => (
                Action::DeleteItems { table },
                format!("delete tables or items, such as those of {name}"),
            ),
            SpaceKind::Items => {
                (Action::DeleteTable { table }, format!("delete tables, such as {name}"))
            }
            SpaceKind::Indexes if self.deletes_items => {
                (Action::DeleteItems { table }, format!("delete items or global indexes of {name}"))
            }
            SpaceKind::Indexes => {
                (Action::DeleteTable { table }, format!("delete {name} or its global indexes"))
            }
            SpaceKind::IndexBacklog => {
                (Action::Wait, format!("let the global indexes of {name} catch up"))
            }
            SpaceKind::ChangeLog => (
                Action::DrainChangeLog { table },
                format!("repair the backup store or the link to the Region that {name} waits for"),
            ),
            SpaceKind::Garbage => (Action::Wait, "wait for the compactions".to_owned()),
            SpaceKind::OtherFiles => (
                Action::RemoveOtherFiles { node: self.node.to_owned() },
                "remove files of other programs from that disk".to_owned(),
            ),
            SpaceKind::RaftLog | SpaceKind::Internal => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the finding about n3 in a cluster with one data group. `caught_up` tells of n1 and n2.
    fn finding(mut n3: Value, caught_up: [bool; 2]) -> Option<Finding> {
        n3["name"] = json!("n3");
        let cluster = json!({
            "nodes": [{"name": "n1"}, {"name": "n2"}, n3],
            "groups": [{"groupId": 1, "voters": [
                {"name": "n1", "caughtUp": caught_up[0]}, {"name": "n2", "caughtUp": caught_up[1]}, {"name": "n3"},
            ]}],
        });
        let cluster: ClusterStatus = serde_json::from_value(cluster).unwrap();
        of_disk(&cluster.nodes[2], &cluster, &Commands::default())
    }

    /// Its floor is 80 MiB, and it takes data again at 180 MiB.
    fn short_disk(free_mib: u64) -> Value {
        json!({"isShort": true, "freeBytes": free_mib << 20, "reservedBytes": 160 << 20})
    }

    #[test]
    fn a_trim_that_suffices_goes_first_and_no_refused_deletion_is_advised() {
        let action = |free_mib, stream_mib: u64| {
            let uses = json!([
                {"kind": "Items", "table": "app", "sizeBytes": 400 << 20},
                {"kind": "Stream", "table": "app", "sizeBytes": stream_mib << 20},
            ]);
            let n3 = json!({"disk": short_disk(free_mib), "space": {"uses": uses}});
            finding(n3, [true, true]).unwrap().action
        };
        let table = || "app".to_owned();
        assert_eq!(action(80, 100), Action::TrimStream { table: table(), deleted: false });
        assert_eq!(action(80, 99), Action::DeleteItems { table: table() });
        assert_eq!(action(79, 101), Action::TrimStream { table: table(), deleted: false });
        assert_eq!(action(79, 100), Action::DeleteTable { table: table() });
    }

    #[test]
    fn the_deletion_of_items_comes_with_a_trim_if_their_table_has_a_stream() {
        let remedy = |streaming: &str| {
            let uses = json!([
                {"kind": "Items", "table": "app", "sizeBytes": 400 << 20},
                {"kind": "Stream", "table": streaming, "sizeBytes": 1 << 20},
            ]);
            let n3 = json!({"disk": short_disk(100), "space": {"uses": uses}});
            finding(n3, [true, true]).unwrap().remedy
        };
        assert!(remedy("app").contains("trim-stream app --keep 0s"), "{}", remedy("app"));
        assert!(!remedy("other").contains("trim-stream"));
    }

    #[test]
    fn a_full_disk_only_warns_if_its_groups_really_go_on() {
        let severity = |paused: &[u32], caught_up| {
            let n3 = json!({"disk": {"isShort": true}, "pausedGroups": paused});
            finding(n3, caught_up).unwrap().severity
        };
        assert_eq!(severity(&[1], [true, true]), Severity::Warning);
        assert_eq!(severity(&[1], [true, false]), Severity::Error);
        assert_eq!(severity(&[2], [true, true]), Severity::Error);
        assert_eq!(severity(&[], [true, true]), Severity::Error);
    }

    #[test]
    fn the_remedy_frees_the_largest_use_that_a_user_can_free() {
        let uses = json!([
            {"kind": "RaftLog", "sizeBytes": 400 << 20},
            {"kind": "Stream", "table": "orders", "isDeleted": true, "sizeBytes": 300 << 20},
            {"kind": "Items", "table": "users", "sizeBytes": 2 << 20},
            {"kind": "SomethingNew", "sizeBytes": 1},
        ]);
        let n3 = json!({"disk": short_disk(100), "space": {"uses": uses}});
        let found = finding(n3, [true, true]).unwrap();
        assert_eq!(
            found.what,
            "the disk of n3 is full: writes that add data are refused. Largest: Raft log, 400 MiB; \
             stream of the deleted table orders, 300 MiB; items of users, 2.0 MiB"
        );
        assert!(found.remedy.contains("trim-stream orders --deleted --keep 0s"), "{found:?}");
        assert_eq!(found.action, Action::TrimStream { table: "orders".to_owned(), deleted: true });
    }

    #[test]
    fn the_remedy_allows_for_a_young_stream_and_for_stale_sizes() {
        let space = json!({"uses": [{"kind": "Stream", "table": "events", "sizeBytes": 1}]});
        let n3 = json!({"disk": {"isShort": true}, "space": space, "pausedGroups": [1]});
        let remedy = finding(n3, [true, true]).unwrap().remedy;
        assert!(remedy.contains("events --keep 1h` or a shorter age, or enlarge"), "{remedy}");
        assert!(remedy.ends_with("the other nodes show what you have freed"), "{remedy}");
    }

    #[test]
    fn a_disk_that_will_be_full_within_a_day_gets_a_note() {
        let what = |seconds: u64| {
            let disk = json!({"sizeBytes": 2_048, "freeBytes": 1_024});
            let n3 = json!({"disk": disk, "space": {"fullInSeconds": seconds}});
            finding(n3, [true, true]).map(|found| found.what)
        };
        let soon = "the disk of n3 has space for 1.0 KiB, and will be full in 5 hours at this rate";
        assert_eq!(what(20_000).as_deref(), Some(soon));
        assert_eq!(what(SOON_SECONDS), None);
    }
}
