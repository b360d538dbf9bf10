//! Which groups have a saturated leader, and whether groups on the same nodes could share one (ADR 0098). Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stator_catalog::CatalogState;
use stator_catalog::message::report::NodeLoad;
use stator_replication::{FILL_MAX, GroupId, NodeId, Work};
use tokio::time::Instant;

use crate::balance::QUIET_WINDOWS;

/// From here on a group is saturated. A second group then costs few additional entries.
const SATURATED: Usage = Usage { fill: 850, busy: 800 };
/// Groups stay apart if they use this much together. The distance to [`SATURATED`] keeps a steady
/// load from being packed and spread in turn.
const TOO_MUCH_FOR_ONE: Usage = Usage { fill: 750, busy: 500 };

/// How much of its capacity a group has used between two reports of its leader, in thousandths.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    /// The mean fill of its entries.
    fill: u64,
    /// The busy time of the leader's workers, or of the group's task for applying if that is more.
    busy: u64,
}

/// What the leader of the meta group has derived from the nodes' reports.
#[derive(Debug, Default)]
pub(super) struct Pressure {
    /// The last report of each node, with the usage of its groups since the one before.
    nodes: BTreeMap<NodeId, (NodeLoad, BTreeMap<GroupId, Usage>)>,
    /// Since when each group has been saturated without a break.
    saturated_since: BTreeMap<GroupId, Instant>,
    /// The same for groups that are too much for one, by their nodes.
    strained_since: BTreeMap<BTreeSet<NodeId>, Instant>,
    /// From when groups may be packed. `None` before the first look.
    calm_from: Option<Instant>,
}

impl Pressure {
    /// Takes the newest `loads` of the nodes that are ready.
    pub(super) fn look(
        &mut self,
        state: &CatalogState,
        loads: BTreeMap<NodeId, NodeLoad>,
        (now, window): (Instant, Duration),
    ) {
        let mut before = std::mem::take(&mut self.nodes);
        for (node, load) in loads {
            let usages = match before.remove(&node) {
                Some((old, usages)) if old == load => usages,
                Some((old, _)) => usages_between(&old, &load),
                None => BTreeMap::new(),
            };
            self.nodes.insert(node, (load, usages));
        }
        let usages = || self.nodes.values().flat_map(|(_, usages)| usages);
        let saturated = usages().filter(|(_, usage)| usage.reaches(SATURATED));
        keep_since(&mut self.saturated_since, saturated.map(|(group, _)| *group), now);

        let mut together = BTreeMap::<BTreeSet<NodeId>, Vec<Usage>>::new();
        for (group, usage) in usages() {
            let voters = state.groups.get(group).into_iter().flat_map(|row| &row.voters);
            together.entry(voters.copied().collect()).or_default().push(*usage);
        }
        together.retain(|_, all| all.len() > 1 && Usage::sum(all).reaches(TOO_MUCH_FOR_ONE));
        keep_since(&mut self.strained_since, together.into_keys(), now);

        let calm_from = self.calm_from.get_or_insert(now + window);
        let mut since = self.strained_since.values().chain(self.saturated_since.values());
        if since.any(|since| *since + window <= now) {
            *calm_from = now + window * QUIET_WINDOWS;
        }
    }

    /// Returns the groups that have been saturated for a whole window.
    pub(super) fn saturated(&self, (now, window): (Instant, Duration)) -> BTreeSet<GroupId> {
        let lasting = self.saturated_since.iter().filter(|(_, since)| **since + window <= now);
        lasting.map(|(group, _)| *group).collect()
    }

    /// Whether no load has needed several groups on the same nodes for a long time.
    pub(super) fn is_calm(&self, now: Instant) -> bool {
        self.strained_since.is_empty() && self.calm_from.is_some_and(|from| from <= now)
    }
}

impl Usage {
    fn reaches(self, limit: Self) -> bool {
        self.fill >= limit.fill && self.busy >= limit.busy
    }

    fn sum(all: &[Self]) -> Self {
        Self { fill: all.iter().map(|it| it.fill).sum(), busy: all.iter().map(|it| it.busy).sum() }
    }
}

/// Returns the usage of the groups that have logged entries between two reports of one node.
/// After a restart the counters have fallen, and there is none.
fn usages_between(old: &NodeLoad, new: &NodeLoad) -> BTreeMap<GroupId, Usage> {
    let usage = |before: &Work, after: &Work| {
        let elapsed = new.uptime_micros.checked_sub(old.uptime_micros)?;
        let workers = new.busy_micros.checked_sub(old.busy_micros)?;
        let applying = after.apply_micros.checked_sub(before.apply_micros)?;
        let entries = after.entries.checked_sub(before.entries)?;
        let fill = after.fill.checked_sub(before.fill)?.checked_div(entries)?;
        let busy = workers.max(applying).saturating_mul(1_000).checked_div(elapsed)?;
        Some(Usage { fill: fill.min(FILL_MAX), busy: busy.min(1_000) })
    };
    let led = new.led.iter();
    led.filter_map(|(group, after)| Some((*group, usage(old.led.get(group)?, after)?))).collect()
}

/// Keeps only the `present` keys in `since`. A new one begins `now`.
fn keep_since<K: Ord>(
    since: &mut BTreeMap<K, Instant>,
    present: impl Iterator<Item = K>,
    now: Instant,
) {
    let began = |key| {
        let began = since.get(&key).copied().unwrap_or(now);
        (key, began)
    };
    *since = present.map(began).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(4);

    /// Node N leads group N. All groups have the same nodes.
    struct Reports {
        pressure: Pressure,
        loads: BTreeMap<NodeId, NodeLoad>,
        now: Instant,
    }

    impl Reports {
        fn new() -> Self {
            Self { pressure: Pressure::default(), loads: BTreeMap::new(), now: Instant::now() }
        }

        /// Looks once a second. Each group has a fill, and a busy time of workers and of applying.
        fn run(&mut self, seconds: u32, groups: &[[u64; 3]]) -> (Vec<u32>, bool) {
            for _ in 0..seconds {
                self.now += Duration::from_secs(1);
                for (id, [fill, workers, applying]) in (1..).zip(groups) {
                    let load = self.loads.entry(NodeId(id.into())).or_default();
                    load.uptime_micros += 1_000_000;
                    load.busy_micros += workers * 1_000;
                    let work = load.led.entry(GroupId(id)).or_default();
                    work.entries += 10;
                    work.fill += 10 * fill;
                    work.apply_micros += applying * 1_000;
                }
                let state = CatalogState::default();
                self.pressure.look(&state, self.loads.clone(), (self.now, WINDOW));
            }
            let saturated = self.pressure.saturated((self.now, WINDOW));
            (saturated.into_iter().map(|group| group.0).collect(), self.pressure.is_calm(self.now))
        }
    }

    #[test]
    fn a_group_is_saturated_after_a_window_of_full_entries_on_busy_processors() {
        let saturated = |seconds, group| Reports::new().run(seconds, &[group]).0;
        assert_eq!(saturated(6, [900, 900, 0]), [1]);
        assert_eq!(saturated(6, [900, 100, 900]), [1], "one task limits a large machine");
        assert!(saturated(5, [900, 900, 0]).is_empty(), "a burst");
        assert!(saturated(60, [650, 1_000, 0]).is_empty(), "more groups would make more entries");
        assert!(saturated(60, [1_000, 300, 100]).is_empty(), "the disk is the limit");
    }

    #[test]
    fn groups_stay_apart_under_the_load_that_parted_them_and_for_a_day_after_it() {
        let mut reports = Reports::new();
        assert_eq!(reports.run(10, &[[950, 900, 0]]), (vec![1], false));
        assert_eq!(reports.run(5_000, &[[500, 500, 0]; 2]), (vec![], false));
        assert_eq!(reports.run(4 * QUIET_WINDOWS - 2, &[[100, 500, 0]; 2]), (vec![], false));
        assert_eq!(reports.run(2, &[[100, 500, 0]; 2]), (vec![], true));
    }

    #[test]
    fn thin_entries_of_many_groups_are_calm_after_one_window() {
        let mut reports = Reports::new();
        assert!(!reports.run(4, &[[150, 900, 0]; 4]).1);
        assert!(reports.run(1, &[[150, 900, 0]; 4]).1);
    }

    #[test]
    fn a_restart_of_the_leader_is_no_load() {
        let mut reports = Reports::new();
        assert_eq!(reports.run(10, &[[900, 900, 0]]).0, [1]);
        reports.loads.clear();
        assert!(reports.run(1, &[[900, 900, 0]]).0.is_empty());
    }
}
