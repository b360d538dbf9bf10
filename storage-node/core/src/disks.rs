//! Writes that add data are refused while a disk that would hold them is short of space.
//!
//! Every replica writes the same data, so the fullest disk decides. If a majority with space were enough, the full node would
//! stop, and it could not follow the deletions that free space. Only nodes that answer are considered: others may be
//! gone for ever. `rooms/health/src/disks.rs` asks them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_admin_api::DiskStatus;
use stator_catalog::rows::PartitionRow;
use stator_catalog::{CatalogState, Table};
use stator_model::error::ApiError;
use stator_replication::{GroupId, NodeId};
use stator_volume::disk::{Disk, shortage_text};

use super::Cluster;

/// This node's disk, and the disks of other nodes that are short of space.
pub struct Disks {
    /// The disk under this node's data directory.
    pub own: Disk,
    /// The disks of other nodes that are low on space.
    short: Mutex<Arc<BTreeMap<NodeId, DiskStatus>>>,
}

impl Disks {
    /// Begins with this node's disk, and knows of no shortage on other nodes.
    pub fn new(own: Disk) -> Self {
        Self { own, short: Mutex::default() }
    }

    /// Replaces the list of other nodes whose disks are short of space.
    pub fn set_short(&self, short: BTreeMap<NodeId, DiskStatus>) {
        *self.short.lock() = Arc::new(short);
    }
}

impl Cluster {
    /// Refuses more data for a partition while a disk is short that holds it, or a global index of its table.
    ///
    /// # Errors
    /// A 503 that names the disk.
    pub fn check_disk_space(
        &self,
        table: &Table,
        partition: &PartitionRow,
    ) -> Result<(), ApiError> {
        if !self.disks.own.status().is_short && self.disks.short.lock().is_empty() {
            return Ok(());
        }
        let of_indexes = table.row.global_indexes.iter().flat_map(|index| &index.partitions);
        let groups = std::iter::once(partition).chain(of_indexes).map(|row| row.group_id);
        self.check_disk_space_in(&self.catalog.current(), groups)
    }

    /// Refuses more data with a 503 while a voter of any of `groups` is short of disk space.
    pub fn check_disk_space_in(
        &self,
        state: &CatalogState,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<(), ApiError> {
        let others = Arc::clone(&self.disks.short.lock());
        let mine = self.disks.own.status();
        for group in groups {
            let group = state.groups.get(&group);
            for voter in group.iter().flat_map(|group| &group.voters) {
                let short = if *voter == self.node_id() {
                    Some(&mine).filter(|mine| mine.is_short)
                } else {
                    others.get(voter)
                };
                if let Some(disk) = short {
                    return Err(disk_space_error(&self.name_of(*voter), disk));
                }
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
