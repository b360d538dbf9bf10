//! Looking at the node's groups and outboxes, for the gauges of `metrics.rs`. It asks no other node.
//!
//! Only the leader of a group reports on its followers and its outboxes. So each is counted once in the cluster.

mod ages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::Table;
use stator_catalog::rows::{IndexStatusRow, PartitionRow};
use stator_group::LocalGroup;
use stator_replication::{GroupId, GroupStatus, NodeId};
use tokio::time::Instant;

use self::ages::Ages;
use super::Status;
use super::metrics::{Lag, PeerLag, Survey};

const SURVEY_EVERY: Duration = Duration::from_secs(1);
/// A follower that lacks an entry older than this is lagging. Entries in flight are milliseconds old.
pub(super) const CURRENT_WITHIN: Duration = Duration::from_secs(5);

/// State carried from one survey to the next.
#[derive(Default)]
struct Memory {
    led: BTreeMap<GroupId, Led>,
    leaderless_since: BTreeMap<GroupId, Instant>,
    /// For each replica here that has committed entries to apply: its applied index, and since when that has not changed.
    unapplied: BTreeMap<GroupId, (u64, Instant)>,
}

/// A group that this node leads.
struct Led {
    local: Arc<LocalGroup>,
    status: GroupStatus,
    ages: Ages,
    /// The oldest entry that a follower or an index waits for.
    awaited: u64,
}

impl Led {
    /// Returns the lag of a backlog that starts at `log_index`, and marks that entry as awaited.
    fn lag(&mut self, count: u64, log_index: u64, now: Instant) -> Lag {
        self.awaited = self.awaited.min(log_index);
        Lag { count, age: self.ages.of(log_index, now) }
    }
}

impl Status {
    pub(super) async fn survey_for_metrics(&self) {
        let mut memory = Memory::default();
        let surveys = async {
            loop {
                self.surveyed.replace(self.survey(&mut memory, Instant::now()));
                self.cluster.tick(SURVEY_EVERY).await;
            }
        };
        self.cluster.tasks.token().run_until_cancelled(surveys).await;
    }

    fn survey(&self, memory: &mut Memory, now: Instant) -> Survey {
        let mut survey = Survey { catalog: self.cluster.catalog.current(), ..Survey::default() };
        let wanted: BTreeMap<_, _> = self.cluster.voters_of_groups().into_iter().collect();
        *memory = self.look_at_groups(std::mem::take(memory), &wanted, now);
        let is_stuck =
            |(_, (_, since)): &(&GroupId, &(u64, Instant))| now - *since > CURRENT_WITHIN;
        survey.stalled.extend(
            memory
                .unapplied
                .iter()
                .filter(is_stuck)
                .map(|(group, _)| (*group, self.cluster.node_id())),
        );
        survey.is_rolled_back = self.rollbacks.rollback().is_some();
        survey.groups.all = wanted.len();
        survey.groups.led = memory.led.len();
        survey.groups.leaderless = memory.leaderless_since.len();
        let since = memory.leaderless_since.values().min();
        survey.groups.leaderless_for = since.map_or(Duration::ZERO, |since| now - *since);

        let peer =
            |node| PeerLag { is_silent: self.cluster.reach.is_silent(node), lag: Lag::default() };
        let mut peers: BTreeMap<_, _> =
            self.cluster.other_nodes().map(|node| (node, peer(node))).collect();
        let replicas_min = self.cluster.replicas_min();
        for (group, led) in &mut memory.led {
            let copies = 1 + current_followers(led, &mut peers, &mut survey.stalled, now);
            let lacks_one =
                wanted.get(group).is_some_and(|voters| copies < voters.len().max(replicas_min));
            survey.groups.under_replicated += usize::from(lacks_one);
        }
        survey.peers =
            peers.into_iter().map(|(node, peer)| (self.cluster.name_of(node), peer)).collect();

        for (name, table) in survey.catalog.tables.iter() {
            if table.row.global_indexes.is_empty() {
                continue;
            }
            survey.index_lags.insert(Arc::clone(name), self.index_lag(table, memory, now));
            let indexes = table.row.global_indexes.iter();
            for index in indexes.filter(|index| index.status == IndexStatusRow::Backfilling) {
                let is_led =
                    |partition: &&PartitionRow| memory.led.contains_key(&partition.group_id);
                let led = table.row.partitions.iter().filter(is_led);
                let parts =
                    led.map(|partition| self.indexes.backfilled_part(partition, index.storage_id));
                // Fold from 0.0, because an empty float sum is -0.0.
                let part = parts.fold(0.0, |sum, part| sum + part);
                survey.backfills.insert((Arc::clone(name), index.name.clone()), part);
            }
        }
        memory.led.values_mut().for_each(|led| led.ages.forget_before(led.awaited));
        survey
    }

    fn look_at_groups(
        &self,
        mut before: Memory,
        wanted: &BTreeMap<GroupId, Vec<NodeId>>,
        now: Instant,
    ) -> Memory {
        let mut memory = Memory::default();
        for (group, local) in self.cluster.groups.all().iter() {
            let status = local.replica.status();
            if status.applied < status.committed {
                let earlier =
                    before.unapplied.get(group).filter(|(applied, _)| *applied == status.applied);
                memory.unapplied.insert(*group, earlier.copied().unwrap_or((status.applied, now)));
            }
            if !local.replica.is_led() {
                // A joining or leaving replica may legitimately have no leader.
                let is_here =
                    wanted.get(group).is_some_and(|ids| ids.contains(&self.cluster.node_id()));
                if *group == GroupId::META || (is_here && local.replica.is_voter()) {
                    let since = before.leaderless_since.get(group).copied().unwrap_or(now);
                    memory.leaderless_since.insert(*group, since);
                }
            } else if local.replica.leads() {
                let earlier = before.led.remove(group).filter(|led| led.status.term == status.term);
                let mut ages = earlier.map(|led| led.ages).unwrap_or_default();
                ages.note(status.last_log, now);
                let (local, awaited) = (Arc::clone(local), status.last_log);
                memory.led.insert(*group, Led { local, status, ages, awaited });
            }
        }
        memory
    }

    /// Returns the backlog in the outboxes of a table's partitions. All its global indexes share
    /// them.
    fn index_lag(&self, table: &Table, memory: &mut Memory, now: Instant) -> Lag {
        let mut lag = Lag::default();
        for partition in &table.row.partitions {
            let Some(led) = memory.led.get_mut(&partition.group_id) else { continue };
            let waiting = led.local.backlog.waiting(partition.partition_id);
            if waiting > 0
                && let Ok(Some(oldest)) =
                    led.local.backlog.oldest(&*self.cluster.engine, partition.partition_id)
            {
                lag.add(led.lag(waiting, oldest.log_index, now));
            }
        }
        lag
    }
}

/// Adds each follower's lag to its entry in `peers`. Returns how many followers answer and are
/// current.
fn current_followers(
    led: &mut Led,
    peers: &mut BTreeMap<NodeId, PeerLag>,
    stalled: &mut BTreeSet<(GroupId, NodeId)>,
    now: Instant,
) -> usize {
    let mut current = 0;
    for voter in led.status.voters.clone() {
        let Some(peer) = peers.get_mut(&voter.node) else { continue };
        let lacking = voter.lag_entries.unwrap_or(0);
        let lag = led.lag(lacking, voter.matched.map_or(0, |matched| matched + 1), now);
        peer.lag.add(lag);
        if lag.age > CURRENT_WITHIN {
            stalled.insert((led.status.id, voter.node));
        }
        current += usize::from(voter.is_heard && !peer.is_silent && lag.age <= CURRENT_WITHIN);
    }
    current
}
