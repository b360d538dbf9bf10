//! What follows from the free space of a group's voters: who pauses, who leads, and whether data is refused. Pure (ADR 0065).

use std::collections::{BTreeMap, BTreeSet};

use stator_admin_api::DiskStatus;
use stator_catalog::message::report::NodeLoad;
use stator_replication::{GroupId, NodeId};
use stator_volume::disk::margin_bytes;

use super::grant::Limit;
use super::pace::Rate;

/// What the other nodes have last reported about their disks.
#[derive(Debug, Default)]
pub struct Survey {
    /// The other nodes that have answered.
    pub peers: BTreeMap<NodeId, PeerDisk>,
    /// The replicas, also of this node, that cannot serve or that lack committed entries.
    pub behind: BTreeSet<(GroupId, NodeId)>,
    /// The load of the other nodes that are ready and report one.
    pub loads: BTreeMap<NodeId, NodeLoad>,
}

/// The disk of another node.
#[derive(Debug, Default)]
pub struct PeerDisk {
    /// All zero for a node in memory.
    pub disk: DiskStatus,
    /// The groups whose entries the node refuses.
    pub paused: BTreeSet<GroupId>,
    /// Whether its engine is freeing the space of deleted and overwritten rows.
    pub is_reclaiming: bool,
}

/// A group as the catalog has it.
pub(super) type Group<'a> = (GroupId, &'a [NodeId]);

/// Whether a node should leave its leaderships to nodes with ample space. It gives them up before it has to refuse their writes.
pub(super) fn is_nearly_full(disk: &DiskStatus, was_nearly_full: bool) -> bool {
    let enough_bytes = margin_bytes(disk) / if was_nearly_full { 1 } else { 2 };
    disk.is_short || disk.usable_bytes() < enough_bytes
}

impl Survey {
    /// Whether the other voters have a majority that is current and has ample space.
    ///
    /// Equal disks fill up together. Without the margin, the first one would miss the deletions that free all of them.
    pub(super) fn has_ample_majority(&self, (group, voters): Group<'_>) -> bool {
        let is_ample = |voter: &&NodeId| {
            let disk = self.peers.get(voter).map(|peer| &peer.disk);
            disk.is_some_and(|disk| !disk.is_short && disk.usable_bytes() >= margin_bytes(disk))
                && !self.behind.contains(&(group, **voter))
        };
        voters.iter().filter(is_ample).count() > voters.len() / 2
    }

    /// Whether the follower `me` pauses its replica of a group.
    ///
    /// If the group needs it, it follows into its reserve. But entries that it has missed may add data, so it keeps half of the reserve.
    pub(super) fn pauses(&self, me: NodeId, own: &DiskStatus, group: Group<'_>) -> bool {
        let is_exhausted = own.free_bytes < own.reserved_bytes / 2;
        own.is_short
            && (self.has_ample_majority(group)
                || is_exhausted && self.behind.contains(&(group.0, me)))
    }

    /// Returns the rate of the tightest voter of a group that is short or frees garbage, if any.
    ///
    /// `is_limiting` says whether this node is such a one, and has not paused its replica.
    pub(super) fn write_rate(
        &self,
        (me, own, is_limiting): (NodeId, &DiskStatus, bool),
        (group, voters): Group<'_>,
    ) -> Option<Rate> {
        let peers = voters.iter().filter_map(|voter| self.peers.get(voter));
        let peers = peers.filter(|peer| peer.is_reclaiming || peer.disk.is_short);
        let peers = peers.filter(|peer| !peer.paused.contains(&group));
        let own = Some(own).filter(|_| is_limiting && voters.contains(&me));
        peers.map(|peer| &peer.disk).chain(own).filter_map(Rate::of).reduce(Rate::lower)
    }

    /// Returns the voter that is below `limit`, and so keeps a group from taking a write.
    ///
    /// `is_paused` says whether this node has paused its replica.
    pub(super) fn obstacle<'a>(
        &'a self,
        (me, own, is_paused): (NodeId, &'a DiskStatus, bool),
        (group, voters): Group<'_>,
        limit: Limit,
    ) -> Option<(NodeId, &'a DiskStatus)> {
        let known = voters.iter().filter_map(|voter| match self.peers.get(voter) {
            _ if *voter == me => Some((me, own, is_paused)),
            peer => peer.map(|peer| (*voter, &peer.disk, peer.paused.contains(&group))),
        });
        let (full, others): (Vec<_>, Vec<_>) =
            known.partition(|(_, disk, _)| limit.is_reached(disk));
        let has_majority = others.len() > voters.len() / 2;
        let obstacles = full.into_iter().filter(|(.., is_paused)| !(*is_paused && has_majority));
        // The refusal says whether deletions go on, so it names a voter that refuses the most.
        let worst =
            obstacles.min_by_key(|(_, disk, is_paused)| (*is_paused, !disk.is_below_floor()));
        worst.map(|(voter, disk, _)| (voter, disk))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const GROUP: Group<'static> = (GroupId(7), &[ME, NodeId(2), NodeId(3)]);

    /// A disk of 1,000 MiB with a reserve of 100, and so a floor of 50.
    fn disk(free_mib: u64) -> DiskStatus {
        DiskStatus {
            size_bytes: 1_000 << 20,
            free_bytes: free_mib << 20,
            reserved_bytes: 100 << 20,
            is_short: free_mib < 100,
        }
    }

    /// The nodes from 2 on have this much free space.
    fn survey(free: &[u64], behind: &[u64]) -> Survey {
        let peer = |free: &u64| PeerDisk { disk: disk(*free), ..PeerDisk::default() };
        Survey {
            peers: (2..).map(NodeId).zip(free.iter().map(peer)).collect(),
            behind: behind.iter().map(|node| (GROUP.0, NodeId(*node))).collect(),
            loads: BTreeMap::new(),
        }
    }

    #[test]
    fn a_full_follower_pauses_if_the_others_can_go_on_without_it() {
        let pauses = |own, free, behind| survey(free, behind).pauses(ME, &disk(own), GROUP);
        assert!(pauses(99, &[200, 200], &[]));
        assert!(!pauses(100, &[200, 200], &[]));
        assert!(!pauses(99, &[200, 199], &[]), "the disks fill up together");
        assert!(!pauses(99, &[900], &[]), "a voter is away");
        assert!(!pauses(99, &[900, 900], &[3]), "a voter is behind");
    }

    #[test]
    fn writes_slow_down_only_for_a_voter_that_is_short_or_has_garbage_to_free() {
        let is_limited = |free, is_reclaiming, is_paused: bool| {
            let paused = is_paused.then_some(GROUP.0).into_iter().collect();
            let peers = [(NodeId(2), PeerDisk { disk: disk(free), paused, is_reclaiming })].into();
            let survey = Survey { peers, ..Survey::default() };
            survey.write_rate((ME, &disk(900), true), GROUP).is_some()
        };
        assert!(is_limited(399, true, false));
        assert!(!is_limited(400, true, false));
        assert!(
            !is_limited(399, false, false),
            "live items fill the disk, so waiting frees nothing"
        );
        assert!(is_limited(99, false, false), "deletions must not outrun the next report");
        assert!(!is_limited(99, true, true), "a paused replica stores nothing");
    }

    #[test]
    fn a_follower_that_is_needed_keeps_half_of_its_reserve_only_if_it_has_missed_entries() {
        let pauses = |own, behind| survey(&[50, 50], behind).pauses(ME, &disk(own), GROUP);
        assert!(!pauses(1, &[]), "it must follow the deletions");
        assert!(!pauses(50, &[1]));
        assert!(pauses(49, &[1]));
    }

    #[test]
    fn data_is_refused_for_a_full_voter_unless_it_has_paused_and_a_majority_has_space() {
        let obstacle = |survey: &Survey, own, is_paused| {
            let own = disk(own);
            survey.obstacle((ME, &own, is_paused), GROUP, Limit::Reserve).map(|(node, _)| node.0)
        };
        let mut third_is_full = survey(&[900, 50], &[]);
        assert_eq!(obstacle(&third_is_full, 900, false), Some(3), "as a node of 0.4 would");
        third_is_full.peers.get_mut(&NodeId(3)).unwrap().paused.insert(GROUP.0);
        assert_eq!(obstacle(&third_is_full, 900, false), None);
        assert_eq!(obstacle(&third_is_full, 50, true), Some(1));
        third_is_full.peers.remove(&NodeId(2));
        assert_eq!(obstacle(&third_is_full, 900, false), Some(3));
        assert_eq!(obstacle(&survey(&[900, 900], &[]), 50, true), None);
        assert_eq!(obstacle(&survey(&[], &[]), 900, false), None, "silent nodes may be gone");
    }

    #[test]
    fn deletions_are_refused_for_a_voter_below_its_floor_unless_the_others_can_store_them() {
        let obstacle = |free: &[u64], own, is_paused| {
            let own = disk(own);
            let me = (ME, &own, is_paused);
            survey(free, &[]).obstacle(me, GROUP, Limit::Floor).map(|(node, _)| node.0)
        };
        assert_eq!(obstacle(&[50, 50], 50, false), None);
        assert_eq!(obstacle(&[50, 49], 50, false), Some(3));
        assert_eq!(obstacle(&[50, 50], 0, false), Some(1));
        assert_eq!(obstacle(&[50, 50], 0, true), None);
        assert_eq!(obstacle(&[50], 0, true), Some(1));
    }

    #[test]
    fn a_node_that_is_nearly_full_stays_so_until_it_has_ample_space() {
        let at = |was| [149, 150, 199, 200].map(|free| is_nearly_full(&disk(free), was));
        assert_eq!(at(false), [true, false, false, false]);
        assert_eq!(at(true), [true, true, true, false]);
    }
}
