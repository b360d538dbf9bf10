//! Chooses the partitions that lose their span when the upload backlog is too large. Pure.
//!
//! Once a span has a gap, the rest of its records are worth nothing. So the leader drops everything that waits in the largest
//! partitions, and the others keep their spans.

use std::collections::BTreeMap;

use stator_replication::PartitionId;

use super::uploads::Waiting;

/// A drop shrinks the backlog to at most this fraction of the limit, so that the next drop does not
/// follow at once.
const KEPT_SHARE: (u64, u64) = (3, 4);
/// The limit shrinks by this factor while disk space is low, because clients need the space more.
const SHORT_FACTOR: u64 = 16;
/// The groups that a node leads may fill 1/N of its disk with records. Their followers store the
/// same amount.
const DISK_SHARE: u64 = 32;

/// The most bytes that may wait on a node.
pub(super) fn limit_bytes(setting: u64, disk_size_bytes: u64, disk_is_short: bool) -> u64 {
    // A node in memory has no disk.
    let of_disk = if disk_size_bytes == 0 { u64::MAX } else { disk_size_bytes / DISK_SHARE };
    let limit = setting.min(of_disk);
    if disk_is_short { limit / SHORT_FACTOR } else { limit }
}

/// The partitions of one group that have to drop their records when `all_bytes` wait on the node. Each group gives up its part of
/// the surplus, largest partitions first.
pub(super) fn dropped(
    group: &BTreeMap<PartitionId, Waiting>,
    all_bytes: u64,
    limit: u64,
) -> Vec<PartitionId> {
    if all_bytes <= limit {
        return Vec::new();
    }
    let (numerator, denominator) = KEPT_SHARE;
    let own: u64 = group.values().map(|waiting| waiting.bytes).sum();
    let kept =
        u128::from(own) * u128::from(limit / denominator * numerator) / u128::from(all_bytes);
    let mut left = own;
    let mut largest: Vec<(u64, PartitionId)> =
        group.iter().map(|(partition, waiting)| (waiting.bytes, *partition)).collect();
    largest.sort_unstable_by(|one, other| other.cmp(one));
    let mut dropped = Vec::new();
    for (bytes, partition) in largest {
        if u128::from(left) <= kept || bytes == 0 {
            break;
        }
        left -= bytes;
        dropped.push(partition);
    }
    dropped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(group: &[u64], all: u64, limit: u64, expected: &[u64]) {
        let group = group.iter().zip(1..);
        let group = group
            .map(|(bytes, id)| (PartitionId(id), Waiting { records: 1, bytes: *bytes }))
            .collect();
        assert_eq!(
            dropped(&group, all, limit),
            Vec::from_iter(expected.iter().copied().map(PartitionId))
        );
    }

    #[test]
    fn the_largest_partitions_of_each_group_give_way() {
        check(&[100, 500, 300], 1_000, 1_000, &[]);
        check(&[100, 500, 300], 1_001, 1_000, &[2]);
        // Of two groups with as much, each keeps its half.
        check(&[100, 500, 300], 1_800, 1_000, &[2, 3]);
        check(&[100, 500, 300], u64::MAX, 1_000, &[2, 3, 1]);
        check(&[0, 0], u64::MAX, 0, &[]);
        check(&[], u64::MAX, 0, &[]);
    }

    #[test]
    fn small_and_full_disks_keep_less() {
        assert_eq!(limit_bytes(1 << 30, 0, false), 1 << 30);
        assert_eq!(limit_bytes(1 << 30, 1 << 40, false), 1 << 30);
        assert_eq!(limit_bytes(1 << 30, 1 << 30, false), 1 << 25);
        assert_eq!(limit_bytes(1 << 30, 1 << 40, true), 1 << 26);
    }
}
