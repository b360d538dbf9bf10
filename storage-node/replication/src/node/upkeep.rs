//! The task that persists the engine and cuts the log.
//!
//! An engine without a journal flushes rarely. Instead of persisting it, the task records in the log how far each group has applied.
//! A start replays up to there, so it knows as recent a catalog as with a journal, and without a majority.
//!
//! The log need not hold what the engine has persisted. Some of it stays for members that were away; [`super::cut`] counts
//! it in bytes. A segment of the log has entries of many groups, and it goes when no group needs it any more:
//! - Entries that the engine has persisted are purged, also in groups that nobody writes to.
//! - Entries that are applied and not persisted make the engine persist.
//! - Entries that cannot be applied yet, for instance without a majority, are written again in the newest segment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_engine::{Engine, Space};
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

use super::cut::{Cut, Limits, plan};
use super::groups::Groups;
use crate::ids::GroupId;
use crate::log::Keeper;
use crate::resources::Resources;
use crate::state::checkpoint::Checkpoint;
use crate::state::outcomes::RecentOutcomes;
use crate::{Execution, Ticker, Timing};

/// How often the task looks at how much was applied and written.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// After this time without an answer, the log is cut as if the member did not exist. A member that comes back later may
/// need a snapshot.
const ABSENCE_MAX: Duration = Duration::from_secs(120);

pub(crate) struct Upkeep {
    groups: Groups,
    engine: Arc<dyn Engine>,
    checkpoint: Arc<Checkpoint>,
    outcomes: Arc<RecentOutcomes>,
    keeper: Keeper,
    timing: Timing,
    ticker: Ticker,
    execution: Execution,
    owner: TaskOwner,
    /// The term in which this node leads each group, and since when.
    leading: BTreeMap<GroupId, (u64, Instant)>,
    /// Whether the log cannot be cut before the engine persists.
    is_awaited: bool,
    last: Persisted,
}

/// Where things stood at the last persist.
#[derive(Default)]
struct Persisted {
    applied: Applied,
    log_bytes: u64,
    ago: Duration,
    written_back: Applied,
}

/// The last entry that each group has applied.
type Applied = BTreeMap<GroupId, u64>;

/// How many entries were applied between two looks. Groups that came or went in between need not be counted exactly.
fn entries_between(before: &Applied, now: &Applied) -> u64 {
    let of_group = |(group, applied): (&GroupId, &u64)| {
        applied.saturating_sub(before.get(group).copied().unwrap_or(0))
    };
    now.iter().map(of_group).sum()
}

impl Upkeep {
    pub(crate) fn new(groups: Groups, keeper: Keeper, resources: &Resources) -> Self {
        let mut upkeep = Self {
            groups,
            engine: resources.engine.clone(),
            checkpoint: resources.checkpoint.clone(),
            outcomes: resources.outcomes.clone(),
            keeper,
            timing: resources.timing.clone(),
            ticker: resources.ticker,
            execution: resources.execution,
            owner: resources.owner.clone(),
            leading: BTreeMap::new(),
            is_awaited: false,
            last: Persisted::default(),
        };
        upkeep.last.applied = upkeep.applied();
        upkeep.last.written_back = upkeep.last.applied.clone();
        upkeep
    }

    /// Runs until the node stops or the engine fails.
    pub(crate) async fn run(mut self) {
        let token = self.owner.token();
        let look = LOOK_INTERVAL.min(self.timing.persist_interval);
        loop {
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.ticker.tick(look) => self.last.ago += look,
            }
            if !self.persist_when_due().await {
                return;
            }
            for group in self.groups.handles() {
                debug_assert!(group.has_places_in_order(), "{}: {:?}", group.id(), group.status());
                group.outbox().expire();
            }
            self.outcomes.expire();
            self.cut().await;
        }
    }

    /// Persists the engine after an interval, or after a number of entries or bytes. `false` when the engine has failed or
    /// the node stops.
    async fn persist_when_due(&mut self) -> bool {
        let (applied, log_bytes) = (self.applied(), self.keeper.written_bytes());
        let is_due = self.last.ago >= self.timing.persist_interval
            || entries_between(&self.last.applied, &applied) >= self.timing.persist_entries
            || log_bytes - self.last.log_bytes >= self.timing.persist_log_bytes;
        let checkpoint = self.checkpoint.clone();
        let is_awaited = self.is_awaited;
        if self.last.written_back != applied && checkpoint.log_is_journal() {
            self.last.written_back = applied.clone();
            for group in self.groups.handles() {
                group.note_committed().await;
            }
        }
        if !is_awaited && (!is_due || applied == self.last.applied) {
            if self.last.written_back != applied {
                self.last.written_back = applied;
                let write_back = move || checkpoint.write_back();
                self.execution.run_blocking(&self.owner, "write engine back", write_back).await;
            }
            return true;
        }
        let persist = move || checkpoint.advance(is_awaited);
        let persisted = self.execution.run_blocking(&self.owner, "persist engine", persist).await;
        if let Execution::Simulated { persist_time, .. } = self.execution {
            tokio::time::sleep(persist_time).await;
        }
        match persisted {
            Some(Ok(covered)) => covered.note(),
            Some(Err(error)) => {
                let message = format!("the engine did not persist: {error}");
                self.owner.report_failure("persist", &message);
                return false;
            }
            None => return false,
        }
        self.is_awaited = false;
        let written_back = applied.clone();
        self.last = Persisted { applied, log_bytes, ago: Duration::ZERO, written_back };
        true
    }

    /// Takes the next step towards a log within its limits. Purging takes more than one look: first this asks Raft, and the
    /// segments go when Raft has purged.
    async fn cut(&mut self) {
        let mut limits =
            Limits { kept: self.timing.log_kept_bytes, max: self.timing.log_bytes_max };
        if self.keeper.size_bytes() <= limits.kept {
            return;
        }
        // A snapshot for a member that is far behind costs less than refused writes.
        if self.engine.space() != Space::Ample {
            limits.max = limits.max.min(limits.kept + self.timing.segment_size_bytes);
        }
        let (wanted, sent_bytes) = self.wanted();
        // A member catches up when its snapshot arrives faster than the log grows, however large the snapshot is.
        limits.max += sent_bytes;
        let Some(cut) = plan(&self.keeper.segments(), &wanted, limits) else {
            return;
        };
        for (group, last_index) in &cut.last_index {
            self.clear(*group, *last_index, &cut).await;
        }
    }

    /// Makes `group` independent of the segments before the cut, in which it has entries up to `last_index`.
    async fn clear(&mut self, group: GroupId, last_index: u64, cut: &Cut) {
        let purged = self.keeper.purged(group);
        if purged >= Some(last_index) {
            return;
        }
        let handle = self.groups.handle(group);
        let persisted = self.checkpoint.persisted(group);
        if let Some(handle) = handle {
            if let Some(upto) = persisted.min(Some(last_index)).filter(|_| persisted > purged) {
                handle.purge_log(upto, persisted, cut.is_forced).await;
                return;
            }
            if persisted.unwrap_or(0) < *handle.applied().borrow() {
                self.is_awaited = true;
                return;
            }
        }
        // The log writes these bytes again at most once for as many bytes of other entries, so this cannot become the main
        // load.
        match self.keeper.carry(group, cut.upto, cut.size_bytes / 2).await {
            Ok(true) => {}
            Ok(false) => {
                tracing::debug!(%group, "the log keeps many entries that are not applied yet");
            }
            // The group finds out by itself when it needs the entries.
            Err(error) => tracing::warn!(%group, %error, "old log entries were not carried over"),
        }
    }

    /// What members still need of this node's log.
    ///
    /// First, the index up to which all members have the log, for each group that this node leads and that has members to
    /// serve. Second, the bytes of the largest snapshot that a member was sent and is catching up from.
    fn wanted(&mut self) -> (BTreeMap<GroupId, u64>, u64) {
        let (mut wanted, mut sent_bytes) = (BTreeMap::new(), 0);
        let led_before = std::mem::take(&mut self.leading);
        for group in self.groups.handles() {
            let (id, Some(term)) = (group.id(), group.leading_term()) else { continue };
            let known = led_before.get(&id).filter(|(known, _)| *known == term);
            let since = known.map_or_else(Instant::now, |(_, since)| *since);
            self.leading.insert(id, (term, since));
            let (persisted, outbox) = (self.checkpoint.persisted(id), group.outbox());
            let served = group.members().into_iter().filter_map(|member| {
                let silent = member.silent.unwrap_or_else(|| since.elapsed());
                let is_there = silent < ABSENCE_MAX;
                if !is_there || member.receives.is_none() && member.matched >= persisted {
                    outbox.forget_sent(member.node);
                }
                sent_bytes = sent_bytes.max(outbox.sent_bytes(member.node));
                let has = member.matched.unwrap_or(0);
                member.receives.or_else(|| is_there.then_some(has))
            });
            wanted.extend(served.min().map(|all_have| (id, all_have)));
        }
        (wanted, sent_bytes)
    }

    fn applied(&self) -> Applied {
        let groups = self.groups.handles().into_iter();
        groups.map(|group| (group.id(), *group.applied().borrow())).collect()
    }
}
