//! What a node does while its own disk, or that of another voter, is short of space (ADR 0065).
//!
//! A group refuses writes that add data while a voter that would store them is short of space. If the other voters have ample space,
//! the full node pauses its replica instead, and the group goes on without it. `rooms/health/src/disks.rs` asks the other nodes.

mod pace;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stator_admin_api::DiskStatus;
use stator_catalog::rows::PartitionRow;
use stator_catalog::{CatalogState, Table};
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use stator_volume::disk::{Disk, shortage_text};
use tokio::time::Instant;

use self::pace::Pace;
use self::survey::is_nearly_full;
pub use self::survey::{PeerDisk, Survey};
use super::Cluster;

/// This node's disk, and what it knows of the others.
pub struct Disks {
    /// The disk under this node's data directory.
    pub own: Disk,
    survey: Mutex<Arc<Survey>>,
    /// Whether `survey` has a short disk. Every write reads this.
    is_peer_short: AtomicBool,
    avoids_leading: AtomicBool,
    pace: Mutex<Pace>,
    /// Whether `pace` limits any group. Every write reads this.
    is_pacing: AtomicBool,
}

impl Disks {
    /// Begins with this node's disk, and knows nothing of other nodes.
    pub fn new(own: Disk) -> Self {
        let (survey, is_peer_short, avoids_leading, pace, is_pacing) = Default::default();
        Self { own, survey, is_peer_short, avoids_leading, pace, is_pacing }
    }

    /// Replaces what this node knows of the others.
    pub fn set_survey(&self, survey: Survey) {
        let is_peer_short = survey.peers.values().any(|peer| peer.disk.is_short);
        *self.survey.lock() = Arc::new(survey);
        self.is_peer_short.store(is_peer_short, Ordering::Relaxed);
    }

    /// Whether this node, or another that answers, is short of space.
    pub fn is_any_short(&self) -> bool {
        self.own.status().is_short || self.is_peer_short.load(Ordering::Relaxed)
    }

    /// Whether this node's disk is nearly full, and other nodes have the space to lead in its place.
    pub fn avoids_leading(&self) -> bool {
        self.avoids_leading.load(Ordering::Relaxed)
    }

    /// Whether the writes to any group are slowed down, while a tight disk frees its garbage.
    pub fn is_pacing(&self) -> bool {
        self.is_pacing.load(Ordering::Relaxed)
    }

    /// Returns the time until which a write of `table` that adds data to `group` should wait.
    pub fn turn_of(&self, table: StorageId, group: GroupId) -> Option<Instant> {
        self.pace.lock().turn(table, group)
    }

    /// Counts a write that has added `bytes`, for [`Self::turn_of`].
    pub fn charge(&self, table: StorageId, group: GroupId, bytes: f64) {
        self.pace.lock().charge(table, group, bytes, Instant::now());
    }

    fn survey(&self) -> Arc<Survey> {
        Arc::clone(&self.survey.lock())
    }
}

impl Cluster {
    /// Pauses and resumes this node's replicas for the state `own` of its disk, and decides whether it leads. Returns the paused ones.
    ///
    /// The meta group never pauses, because it is small and the node cannot serve without it.
    pub fn adapt_to_disk(&self, own: &DiskStatus) -> Vec<GroupId> {
        let (survey, state) = (self.disks.survey(), self.catalog.current());
        let is_nearly_full = is_nearly_full(own, self.disks.avoids_leading());
        let (mut paused, mut avoids_leading) = (Vec::new(), false);
        for (id, local) in self.groups.all().iter().filter(|(id, _)| **id != GroupId::META) {
            let group = (*id, state.groups.get(id).map_or(&[][..], |row| &row.voters));
            avoids_leading |= is_nearly_full && survey.has_ample_majority(group);
            let is_paused = survey.pauses(self.node_id(), own, group)
                && local.replica.leader() != Some(self.node_id());
            local.replica.set_paused(is_paused);
            paused.extend(is_paused.then_some(*id));
        }
        self.disks.avoids_leading.store(avoids_leading, Ordering::Relaxed);
        self.adapt_pace(&survey, &state, own);
        paused
    }

    /// Each node takes an equal share of a group's rate, because clients send their writes to any node.
    fn adapt_pace(&self, survey: &Survey, state: &CatalogState, own: &DiskStatus) {
        let me = (self.node_id(), own, self.engine.is_reclaiming());
        let nodes = survey.peers.len() as u64 + 1;
        let rates = BTreeMap::from_iter(state.groups.values().filter_map(|row| {
            let is_paused = self.groups.get(row.group_id).is_some_and(|it| it.replica.is_paused());
            let me = (me.0, me.1, me.2 && !is_paused);
            Some((row.group_id, survey.write_rate(me, (row.group_id, &row.voters))? / nodes))
        }));
        self.disks.is_pacing.store(!rates.is_empty(), Ordering::Relaxed);
        self.disks.pace.lock().rates = rates;
    }

    /// Refuses more data for a partition while a disk is short that would hold it, or a global index of its table.
    ///
    /// # Errors
    /// A 503 that names the disk.
    pub fn check_disk_space(
        &self,
        table: &Table,
        partition: &PartitionRow,
    ) -> Result<(), ApiError> {
        if !self.disks.is_any_short() {
            return Ok(());
        }
        let of_indexes = table.row.global_indexes.iter().flat_map(|index| &index.partitions);
        let groups = std::iter::once(partition).chain(of_indexes).map(|row| row.group_id);
        self.check_disk_space_in(&self.catalog.current(), groups)
    }

    /// Refuses more data with a 503 while any of `groups` has a voter that is short of disk space and would have to store it.
    pub fn check_disk_space_in(
        &self,
        state: &CatalogState,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<(), ApiError> {
        let (survey, own) = (self.disks.survey(), self.disks.own.status());
        for row in groups.into_iter().filter_map(|group| state.groups.get(&group)) {
            let local = self.groups.get(row.group_id);
            let is_paused = local.is_some_and(|it| it.replica.is_paused() && !it.replica.leads());
            let me = (self.node_id(), &own, is_paused);
            if let Some((voter, disk)) = survey.obstacle(me, (row.group_id, &row.voters)) {
                return Err(disk_space_error(&self.name_of(voter), disk));
            }
        }
        Ok(())
    }
}

fn disk_space_error(node: &str, disk: &DiskStatus) -> ApiError {
    ApiError::unavailable(format!(
        "Writes that add data are refused: {}. Reads, deletions and DeleteTable still work",
        shortage_text(node, disk)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_names_the_disk_and_says_what_goes_on() {
        let disk = DiskStatus {
            size_bytes: 2 << 30,
            free_bytes: 96 << 20,
            reserved_bytes: 228 << 20,
            is_short: true,
        };
        let error = disk_space_error("node-1", &disk);
        assert_eq!(error.code.http_status(), 503);
        assert_eq!(
            error.message.unwrap(),
            "Writes that add data are refused: the disk of storage node node-1 is low on space: 96 MiB of 2048 MiB \
             are free, and 228 MiB are kept for deletions. Reads, deletions and DeleteTable still work"
        );
    }
}
