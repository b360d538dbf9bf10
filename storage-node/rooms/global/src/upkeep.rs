//! What follows from the passing of time: tombstones expire, and silent Regions need others to stand in. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_catalog::life::Life;
use stator_catalog::rows::global::{GlobalRow, LinkRow, PhaseRow};
use stator_core::options::GlobalTiming;
use stator_group::faults;
use stator_group::faults::Fault;

/// What a link has done for some time.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Steady {
    /// The link has applied changes without a failure for all of [`GlobalTiming::silence`].
    Delivering,
    /// Every attempt has failed for a sixth of that time, and not because the link waits for the other Region.
    Failing { problem: String },
    /// The link has received no page for all of that time. `problem` is its last failure, if any.
    Silent { problem: Option<String> },
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the time up to which this replica has the changes of all admitted members. `None` without such members.
pub(super) fn synced_until_millis(global: &GlobalRow) -> Option<u64> {
    least_of_links(global, |link| link.progress.synced_millis)
}

/// Returns the least `time` among the links to admitted members. A link that follows another incarnation of its member counts as 0.
fn least_of_links(global: &GlobalRow, time: impl Fn(&LinkRow) -> u64) -> Option<u64> {
    let admitted = global.replicas().filter(|(_, member)| member.incarnation > 0);
    admitted
        .map(|(region, member)| {
            Some(global.link(region))
                .filter(|link| link.progress.incarnation == member.incarnation)
                .map_or(0, &time)
        })
        .min()
}

/// Advances the horizon, before which tombstones may be removed.
///
/// A tombstone may go once every member has the changes of every other from well after its time. The horizon stands still while
/// this replica is not active or behind, or not yet admitted, and while a removed or detached replica may still return.
pub(super) fn advance_horizon(global: &mut GlobalRow, now_millis: u64, timing: GlobalTiming) {
    let may_return = |since_millis: u64| {
        now_millis < since_millis.saturating_add(millis(timing.removed_retention))
    };
    let is_held = match global.phase {
        PhaseRow::Replicating => {
            global.life() == Life::Copying
                || global.current_millis == 0 && global.replicas().next().is_some()
        }
        PhaseRow::Outdated | PhaseRow::Rejoining | PhaseRow::Draining(_) | PhaseRow::Drained(_) => {
            true
        }
        PhaseRow::Detached { since_millis } => may_return(since_millis),
    };
    if is_held {
        return;
    }
    global.current_millis =
        global.current_millis.max(synced_until_millis(global).unwrap_or_default());
    let retention = millis(timing.tombstone_retention);
    let everywhere =
        least_of_links(global, |link| link.progress.synced_millis.min(link.peer_synced_millis))
            .unwrap_or(now_millis);
    let horizon = everywhere.saturating_sub(retention);
    let mut removed =
        global.members.values().filter(|member| member.is_removed && member.incarnation > 0);
    // Each step costs a scan of all tombstones.
    if horizon < global.horizon_millis.saturating_add(retention / 4)
        || removed.any(|member| may_return(member.changed_millis))
    {
        return;
    }
    global.horizon_millis = horizon;
    if global.current_millis > 0 {
        global.current_millis = global.current_millis.max(everywhere);
    }
    // A Region that has yet to return may have writes that all others have lost.
    if global.replicas().any(|(_, member)| member.incarnation == 0) {
        return;
    }
    for member in global
        .members
        .values_mut()
        .filter(|member| !member.is_removed && (1..=everywhere).contains(&member.incarnation))
    {
        member.delivered_millis = member.delivered_millis.max(horizon);
    }
}

/// Records the problems of links that fail or are silent.
///
/// A silent or removed Region may have sent changes to this one alone. So the others are asked to compare their items with this one's.
pub(super) fn maintain_links(
    global: &mut GlobalRow,
    links: &BTreeMap<String, Steady>,
    now_millis: u64,
) {
    for (region, steady) in links {
        let problem = match steady {
            Steady::Delivering => continue,
            Steady::Failing { problem } => Some(problem),
            Steady::Silent { problem } => problem.as_ref(),
        };
        let link = global.link_mut(region);
        link.problem = link.problem.take().or_else(|| problem.cloned());
    }
    let delivering = links.iter().filter(|(_, steady)| **steady == Steady::Delivering);
    let delivering = Vec::from_iter(delivering.map(|(region, _)| region.clone()));
    let replicas = Vec::from_iter(global.replicas().map(|(region, _)| region.clone()));
    let admitted = global
        .links
        .iter()
        .filter(|(_, link)| link.progress.incarnation > 0 && !faults::has(Fault::NothingRelayed));
    for region in Vec::from_iter(admitted.map(|(region, _)| region.clone())) {
        let others = match links.get(&region) {
            _ if global.member(&region).is_removed => &replicas,
            Some(Steady::Silent { .. }) => &delivering,
            _ => continue,
        };
        for other in others {
            if global.link_mut(&region).relayed_to.insert(other.clone()) {
                ask_for_comparison(global.link_mut(other), now_millis);
            }
        }
    }
}

/// Makes the link's Region compare all its items with this one's. It learns of the request from this replica's next state.
pub(super) fn ask_for_comparison(link: &mut LinkRow, now_millis: u64) {
    link.comparison = now_millis.max(link.comparison + 1);
}
