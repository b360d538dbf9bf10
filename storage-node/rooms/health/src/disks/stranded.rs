//! Decides when a full node gives up a paused replica (ADR 0065). Pure.
//!
//! A paused replica misses deletions too, so its stale rows can be what fills the disk.

use std::time::Duration;

use stator_admin_api::DiskStatus;
use stator_replication::GroupId;
use tokio::time::Instant;

/// How long compactions may free nothing before the node gives a replica up.
const STALLED_AFTER: Duration = Duration::from_secs(30);
/// Less free space than this is no progress.
const PROGRESS_BYTES: u64 = 1 << 20;

/// What a node sees at one moment.
pub(super) struct Look {
    pub(super) disk: DiskStatus,
    pub(super) engine_bytes: u64,
    /// The size that the node's replicas would have if they were current. `None` if no peer tells.
    pub(super) current_bytes: Option<u64>,
    /// The paused replicas that the node could give up.
    pub(super) paused: Vec<GroupId>,
    /// The groups in which the node is not a voter, as their leaders report. A paused replica of such a group is still joining.
    pub(super) joining: Vec<GroupId>,
}

impl Look {
    /// Whether current replicas would fit with half as much to spare. Otherwise the node would copy them again and again.
    fn would_fit(&self) -> bool {
        let capacity_bytes =
            (self.disk.free_bytes + self.engine_bytes).saturating_sub(self.disk.reserved_bytes);
        self.current_bytes.is_some_and(|bytes| bytes.saturating_add(bytes / 2) < capacity_bytes)
    }
}

/// Follows a shortage in which the same replicas stay paused.
#[derive(Default)]
pub(super) struct Stranded(Option<Stall>);

struct Stall {
    since: Instant,
    free_bytes: u64,
    paused: Vec<GroupId>,
}

impl Stranded {
    /// Returns the replica to give up, if any.
    pub(super) fn look(&mut self, look: Look, now: Instant) -> Option<GroupId> {
        if look.paused.is_empty() || !look.would_fit() {
            self.0 = None;
            return None;
        }
        let Look { disk: DiskStatus { free_bytes, .. }, paused, joining, .. } = look;
        self.0.take_if(|stall| {
            stall.paused != paused || free_bytes >= stall.free_bytes + PROGRESS_BYTES
        });
        let stall = self.0.get_or_insert(Stall { since: now, free_bytes, paused });
        // Placement leaves a group alone until its new voter has caught up, and that needs disk space.
        let removable = stall.paused.iter().find(|group| !joining.contains(group));
        removable.copied().filter(|_| now >= stall.since + STALLED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the group that the node gives up at each look. A look has its second, the free and the current MiB, and the paused groups.
    fn given_up(looks: &[(u64, u64, u64, &[u32])]) -> Vec<Option<u32>> {
        given_up_while_joining(&[], looks)
    }

    fn given_up_while_joining(
        joining: &[u32],
        looks: &[(u64, u64, u64, &[u32])],
    ) -> Vec<Option<u32>> {
        let (mut stranded, start) = (Stranded::default(), Instant::now());
        let look = |(second, free, current, paused): &(u64, u64, u64, &[u32])| {
            let (free_bytes, reserved_bytes) = (free << 20, 100 << 20);
            let look = Look {
                disk: DiskStatus { free_bytes, reserved_bytes, ..DiskStatus::default() },
                engine_bytes: 650 << 20,
                current_bytes: Some(current << 20),
                paused: paused.iter().copied().map(GroupId).collect(),
                joining: joining.iter().copied().map(GroupId).collect(),
            };
            stranded.look(look, start + Duration::from_secs(*second)).map(|group| group.0)
        };
        looks.iter().map(look).collect()
    }

    #[test]
    fn a_replica_is_given_up_only_if_a_current_one_would_fit() {
        assert_eq!(given_up(&[(0, 50, 399, &[1, 2]), (30, 50, 399, &[1, 2])]), [None, Some(1)]);
        assert_eq!(given_up(&[(0, 50, 400, &[1, 2]), (300, 50, 400, &[1, 2])]), [None, None]);
    }

    #[test]
    fn nothing_is_given_up_while_space_returns_or_right_after_another_replica() {
        let freeing =
            [(0, 50, 0, &[1][..]), (29, 51, 0, &[1]), (58, 51, 0, &[1]), (59, 51, 0, &[1])];
        assert_eq!(given_up(&freeing), [None, None, None, Some(1)]);
        let next = [(0, 50, 0, &[1, 2][..]), (30, 50, 0, &[2]), (60, 50, 0, &[2])];
        assert_eq!(given_up(&next), [None, None, Some(2)]);
    }

    #[test]
    fn a_replica_that_still_waits_for_its_snapshot_is_passed_over() {
        let looks = [(0, 50, 0, &[1, 2][..]), (30, 50, 0, &[1, 2])];
        assert_eq!(given_up_while_joining(&[1], &looks), [None, Some(2)]);
        assert_eq!(given_up_while_joining(&[1, 2], &looks), [None, None]);
    }
}
