//! What keeps a node from serving: a failed disk, groups without a leader, a wrong clock, a volume that was rolled back.

use std::collections::BTreeSet;
use std::time::Duration;

use stator_admin_api::NodeCause;
use stator_core::obstacle::{Extent, Obstacle};
use stator_replication::GroupId;

use super::Health;

/// After this long, every request that has waited for the disk has failed.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// How long a leader must be unreachable before this node counts as cut off. A leader that no node can call hands over sooner.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);

/// The availability of a group that this node needs.
#[derive(Debug, Clone, Copy)]
struct Standing {
    group: GroupId,
    is_led: bool,
    is_voter: bool,
    has_failed: bool,
}

/// The obstacle that follows from the state of a node's groups. A node that votes in no group only follows the catalog. It
/// routes requests as well as any other while `hears_others`.
fn obstacle_of(groups: &[Standing], has_catalog: bool, hears_others: bool) -> Option<Obstacle> {
    if groups.iter().any(|group| group.has_failed) {
        return Some(Obstacle {
            reason: "the storage of this node has failed; restart it".to_owned(),
            cause: NodeCause::StorageFailure,
            extent: Extent::Final,
        });
    }
    let leaderless: Vec<String> = groups
        .iter()
        .filter(|group| !group.is_led)
        .map(|group| group.group.0.to_string())
        .collect();
    let reason = match leaderless.as_slice() {
        [] if has_catalog => return None,
        [] => "this node has not received the catalog yet".to_owned(),
        [one] => format!("replica group {one} has no leader"),
        many => format!("replica groups {} have no leader", many.join(", ")),
    };
    let votes = groups.iter().any(|group| group.is_voter);
    let reaches_some = leaderless.len() < groups.len() || (!votes && hears_others);
    let extent = if has_catalog && reaches_some { Extent::Part } else { Extent::Whole };
    let cause = if leaderless.is_empty() { NodeCause::Other } else { NodeCause::NoLeader };
    Some(Obstacle { reason, cause, extent })
}

/// Whether a group affects this node's readiness. A non-voting replica is still joining or about to
/// leave, and serves nothing that another node cannot. `is_here` says whether the catalog assigns
/// the group to this node.
fn counts(group: &Standing, is_here: bool) -> bool {
    group.group == GroupId::META || group.has_failed || (group.is_voter && is_here)
}

impl Health {
    /// Returns the most severe obstacle. The caller supplies the one that a rollback causes.
    pub fn obstacle_with(&self, rollback: Option<Obstacle>) -> Option<Obstacle> {
        let state = self.cluster.catalog.current();
        let groups = self.cluster.groups.all();
        let groups = groups.iter().map(|(id, local)| Standing {
            group: *id,
            is_led: local.replica.is_led(),
            is_voter: local.replica.is_voter(),
            has_failed: local.replica.has_failed(),
        });
        let is_here = |group: GroupId| {
            let row = state.groups.get(&group);
            !state.has_ended(group)
                && row.is_none_or(|row| row.voters.contains(&self.cluster.node_id()))
        };
        let groups: Vec<Standing> =
            groups.filter(|group| counts(group, is_here(group.group))).collect();
        let hears_others =
            self.cluster.other_nodes().any(|node| !self.cluster.reach.is_silent(node));
        let has_catalog = state.cluster.is_some();
        let of_groups = obstacle_of(&groups, has_catalog, hears_others);
        let of_keys = self.cluster.catalog.missing_master_key().map(|problem| Obstacle {
            reason: problem.to_string(),
            cause: NodeCause::Other,
            extent: Extent::Final,
        });
        // On a tie, the later entry wins.
        let obstacles = [
            self.cluster.clocks.obstacle(),
            of_keys,
            rollback,
            of_groups,
            self.unreached_leaders(),
            self.hanging_disk(),
        ];
        let obstacles = obstacles.into_iter().flatten();
        obstacles.max_by_key(|obstacle| obstacle.extent)
    }

    /// Returns an obstacle if this node receives messages from leaders but cannot call them, and so cannot forward requests.
    fn unreached_leaders(&self) -> Option<Obstacle> {
        let silent = self.cluster.reach.silent_for(CUT_OFF_AFTER);
        let groups = self.cluster.groups.all();
        let leaders = groups.values().filter_map(|local| local.replica.leader());
        let (unreached, reached): (BTreeSet<_>, BTreeSet<_>) =
            leaders.partition(|leader| silent.contains(leader));
        let names: Vec<String> =
            unreached.iter().map(|leader| self.cluster.name_of(*leader)).collect();
        (!names.is_empty()).then(|| Obstacle {
            reason: format!(
                "this node cannot call {}, whose groups it follows",
                names.join(" or ")
            ),
            cause: NodeCause::CutOff,
            extent: if reached.is_empty() { Extent::Whole } else { Extent::Part },
        })
    }

    /// Returns an obstacle if a sync has been waiting for longer than [`HANGS_AFTER`].
    fn hanging_disk(&self) -> Option<Obstacle> {
        let waiting = self.cluster.replication.sync_times().waiting()?;
        (waiting > HANGS_AFTER).then(|| Obstacle {
            reason: "a write to the disk of this node hangs".to_owned(),
            cause: stator_admin_api::NodeCause::Other,
            extent: Extent::Whole,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(led: &[bool], has_catalog: bool, expected: Option<(&str, Extent)>) {
        let groups: Vec<Standing> = (0..)
            .zip(led)
            .map(|(id, is_led)| Standing {
                group: GroupId(id),
                is_led: *is_led,
                is_voter: true,
                has_failed: false,
            })
            .collect();
        let found = obstacle_of(&groups, has_catalog, true);
        let found = found.as_ref().map(|o| (o.reason.as_str(), o.extent));
        assert_eq!(found, expected, "{led:?}");
    }

    #[test]
    fn a_node_serves_as_long_as_one_of_its_groups_is_led() {
        check(&[true, true], true, None);
        let one = "replica group 1 has no leader";
        check(&[true, false], true, Some((one, Extent::Part)));
        let two = "replica groups 0, 2 have no leader";
        check(&[false, true, false], true, Some((two, Extent::Part)));
        let all = "replica groups 0, 1 have no leader";
        check(&[false, false], true, Some((all, Extent::Whole)));
        let none = "this node has not received the catalog yet";
        check(&[true, true], false, Some((none, Extent::Whole)));
        check(&[true, false], false, Some((one, Extent::Whole)));
    }

    #[test]
    fn a_group_that_comes_or_goes_does_not_matter() {
        let group = |id, is_voter| Standing {
            group: GroupId(id),
            is_led: false,
            is_voter,
            has_failed: false,
        };
        assert!(counts(&group(1, true), true));
        assert!(!counts(&group(1, false), true), "it is being filled");
        assert!(!counts(&group(1, true), false), "its other members have left this node behind");
        assert!(counts(&group(0, false), false), "the catalog is needed everywhere");
        assert!(counts(&Standing { has_failed: true, ..group(1, false) }, false));
    }

    #[test]
    fn a_node_that_votes_nowhere_serves_while_it_hears_others() {
        let follower =
            Standing { group: GroupId::META, is_led: false, is_voter: false, has_failed: false };
        let extent = |hears| obstacle_of(&[follower], true, hears).map(|o| o.extent);
        assert_eq!(extent(true), Some(Extent::Part));
        assert_eq!(extent(false), Some(Extent::Whole));
    }
}
