//! What a storage node tells of the checks of its data. All times are milliseconds since 1970.

use serde::{Deserialize, Serialize};

/// How far a node has checked its data, and what it has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubStatus {
    /// The time from the beginning of one pass to that of the next; 0 if passes begin on request only.
    pub period_seconds: u64,
    /// The pass that has not ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running: Option<ScrubPass>,
    /// The last pass that has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<ScrubPass>,
    /// Damage that is not repaired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<Damage>,
    /// The last damage for which the node gave up its data and took copies from the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repaired: Option<Damage>,
}

impl ScrubStatus {
    /// What the node has found since that time, in words: `Ok` if its data is healthy. `None` while it is still looking.
    #[must_use]
    pub fn result_since(&self, since: u64) -> Option<Result<String, String>> {
        let repaired = self.repaired.as_ref();
        if let Some(damage) = repaired.filter(|damage| damage.repaired_at_millis >= Some(since)) {
            return Some(Err(format!(
                "was damaged: {}. It has discarded its data, and is rebuilding its replicas from the other nodes",
                damage.description
            )));
        }
        let last = self.last.as_ref().filter(|last| last.started_at_millis >= since)?;
        let list =
            |groups: &[u32]| groups.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
        Some(if let Some(damage) = &self.damage {
            let waits = damage.repair_waits_for.as_ref()?;
            Err(format!("damaged: {}. Not repaired yet: {waits}", damage.description))
        } else if !last.disputed_groups.is_empty() {
            Err(format!(
                "its replicas of these groups differ from others, and no majority says which are right: {}",
                list(&last.disputed_groups)
            ))
        } else if !last.uncompared_groups.is_empty() {
            Err(format!(
                "its files are healthy, but these groups were not compared, because nodes are unreachable or the formats are of level 1: {}",
                list(&last.uncompared_groups)
            ))
        } else {
            Ok(format!("healthy, {} MiB checked", last.checked_bytes.div_ceil(1 << 20)))
        })
    }
}

/// One pass of a node over all its data. It ends early when it finds damage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubPass {
    /// When it began.
    pub started_at_millis: u64,
    /// Absent while it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at_millis: Option<u64>,
    /// Bytes of files that were verified, and of rows that were compared.
    pub checked_bytes: u64,
    /// Whether it goes on without long pauses, because somebody waits for it.
    pub is_hurried: bool,
    /// Whether it has ended at damage.
    pub found_damage: bool,
    /// Replica groups for which no other replica was there to compare with.
    pub uncompared_groups: Vec<u32>,
    /// Replica groups whose replicas differ, without a majority that says which one is right.
    pub disputed_groups: Vec<u32>,
}

impl ScrubPass {
    /// Whether everything was checked, and found to be right.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        !self.found_damage && self.uncompared_groups.is_empty() && self.disputed_groups.is_empty()
    }
}

/// What is wrong with the data of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Damage {
    /// Which check has found it.
    pub kind: DamageKind,
    /// For people.
    pub description: String,
    /// The group whose replica differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_id: Option<u32>,
    /// When it was first found.
    pub found_at_millis: u64,
    /// Why the repair has not begun, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair_waits_for: Option<String>,
    /// When the node gave up its data. It has its new copies when no group is under-replicated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repaired_at_millis: Option<u64>,
}

/// The ways in which data can be damaged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DamageKind {
    /// A file does not have its checksum, or cannot be read.
    #[default]
    File,
    /// A replica differs from the majority of its group.
    Replica,
    /// A kind that only a later release knows.
    #[serde(other)]
    Other,
}

/// The answer to beginning a scrub.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubResponse {
    /// Every node of the cluster.
    pub nodes: Vec<ScrubBegun>,
}

/// Whether one node has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubBegun {
    /// The node's name.
    pub name: String,
    /// By the node's clock. Absent if the node did not answer, or runs a release that does not scrub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at_millis: Option<u64>,
}
