//! Judges whether a node is fit to lead, from what it and the other voters of its groups observe. Pure.
//!
//! Disk and network are judged against the other nodes: where all have the same trouble, a new leader would not help.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stator_admin_api::UnfitCause;
use stator_catalog::message::report::Vitals;
use stator_replication::NodeId;

/// The time between two rounds, and the time for an answer. Trouble shows within five rounds.
pub(crate) const ROUND: Duration = Duration::from_millis(700);
/// Consecutive rounds after which a link counts as cut, or a disk as slow. With fewer, a node that
/// has just died could look like a cut link, because other peers have not missed it yet.
const ROUNDS_IN_A_ROW: u32 = 3;
/// In its first rounds a node ignores that others have missed it: they did so before it started.
const FIRST_ROUNDS: u32 = 5;
/// A disk is slow if a sync takes this long, and [`SLOWER_BY`] times as long as on another node.
const SLOW_SYNC_MILLIS: u64 = 100;
const SLOWER_BY: u64 = 4;
/// A node is far away if the round trip to its nearest peer is at least this, and [`SLOWER_BY`] times that of another node.
const SLOW_ROUND_TRIP_MILLIS: u64 = 250;
/// A round that starts this late indicates a process pause, during which peers may have elected new
/// leaders.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// How long a node stays unfit after its trouble has ended. The time doubles if the trouble returns within [`PROBATION`].
const REST_FIRST: Duration = Duration::from_secs(30);
const REST_MAX: Duration = Duration::from_secs(480);
const PROBATION: Duration = Duration::from_secs(600);

/// The reason why a node should not lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnfitReason {
    /// The node's disk syncs much more slowly than those of other nodes.
    Disk,
    /// Calls between the node and its peers fail, or take much longer than those between the others.
    Network,
    /// The node's process was paused, so its peers may have elected other leaders.
    Pause,
    /// The node's engine has failed to read some of its data.
    Damage,
    /// The node lacks the master key.
    MasterKey,
    /// The node's disk is nearly full, and those of other nodes are not.
    DiskSpace,
}

impl UnfitReason {
    pub(crate) const ALL: [Self; 6] =
        [Self::Disk, Self::Network, Self::Pause, Self::Damage, Self::MasterKey, Self::DiskSpace];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Network => "network",
            Self::Pause => "pause",
            Self::Damage => "damage",
            Self::MasterKey => "master_key",
            Self::DiskSpace => "disk_space",
        }
    }

    /// Returns the reason as the admin API names it.
    pub fn cause(self) -> UnfitCause {
        match self {
            Self::Disk => UnfitCause::Disk,
            Self::Network => UnfitCause::Network,
            Self::Pause => UnfitCause::Pause,
            Self::Damage => UnfitCause::Damage,
            Self::MasterKey => UnfitCause::MasterKey,
            Self::DiskSpace => UnfitCause::DiskSpace,
        }
    }

    /// Returns the reason as a clause about the node, for status reports.
    pub fn text(self) -> &'static str {
        match self {
            Self::Disk => "its disk is much slower than those of other nodes",
            Self::Network => "calls between it and other nodes fail or are slow",
            Self::Pause => "its process was paused for more than a second",
            Self::Damage => "it has failed to read some of its data",
            Self::MasterKey => "it lacks the master key",
            Self::DiskSpace => "its disk is nearly full",
        }
    }
}

/// What a node has observed in one round.
#[derive(Debug, Clone, Default)]
pub(crate) struct Round {
    /// When it began, counted from any fixed moment.
    pub(crate) at: Duration,
    pub(crate) asked: BTreeSet<NodeId>,
    /// Older versions answer without vitals.
    pub(crate) answers: BTreeMap<NodeId, Option<Vitals>>,
    pub(crate) sync: Option<Duration>,
    /// The round trip to the nearest peer that answers.
    pub(crate) round_trip: Option<Duration>,
    /// How long the node has waited for the answers. On a slow network that exceeds [`ROUND`].
    pub(crate) took: Duration,
    /// The engine's count of suspected corruptions since the node started.
    pub(crate) read_errors: u64,
}

/// Judges one node's fitness to lead, from the rounds that it has observed.
#[derive(Debug, Default)]
pub(crate) struct Judge {
    me: NodeId,
    own: Vitals,
    /// The peers' vitals from the last round.
    others: BTreeMap<NodeId, Vitals>,
    /// When the next round should begin.
    next_round: Option<Duration>,
    slow_rounds: u32,
    /// Consecutive rounds in which this node was far from its peers.
    far_rounds: u32,
    /// The engine's count in the last round.
    read_errors: u64,
    /// A node that has never reached another is not cut off: it may be the first of its cluster.
    was_answered: bool,
    episode: Option<Episode>,
}

/// The most recent period of unfitness.
#[derive(Debug, Clone, Copy)]
struct Episode {
    trouble: UnfitReason,
    last_seen: Duration,
    rest: Duration,
}

impl Episode {
    fn ends(&self) -> Duration {
        self.last_seen + self.rest
    }
}

impl Judge {
    pub(crate) fn new(me: NodeId) -> Self {
        Self { me, ..Self::default() }
    }

    /// Resets the state when the node becomes the only one in its cluster.
    pub(crate) fn forget(&mut self) {
        *self = Self::new(self.me);
    }

    pub(crate) fn vitals(&self) -> Vitals {
        self.own.clone()
    }

    pub(crate) fn trouble(&self) -> Option<UnfitReason> {
        self.episode.filter(|_| self.own.is_unfit).map(|episode| episode.trouble)
    }

    /// Whether `node` should lead in place of this node. A recovering node is preferred to one that still has trouble.
    pub(crate) fn is_fit(&self, node: NodeId) -> bool {
        let is_troubled = self.own.is_unfit && !self.own.is_recovering;
        let fits = |vitals: &Vitals| !vitals.is_unfit || (is_troubled && vitals.is_recovering);
        self.others.get(&node).is_some_and(fits)
    }

    /// Adds the observations of a round, and judges the node again.
    pub(crate) fn take(&mut self, round: Round) {
        let Round { at, asked, answers, sync, round_trip, took, read_errors } = round;
        self.own.round_trip_millis =
            round_trip.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        let was_cut_off = self.is_cut_off();
        let missed = |node: NodeId| {
            let before = self.own.missed.get(&node).copied().unwrap_or(0);
            (node, if answers.contains_key(&node) { 0 } else { before.saturating_add(1) })
        };
        self.own.missed = asked.into_iter().map(missed).collect();
        self.was_answered |= !answers.is_empty();
        self.others = answers.into_iter().filter_map(|(node, said)| Some((node, said?))).collect();
        self.own.rounds = self.own.rounds.saturating_add(1);
        let are_new = self.others.values().all(|other| other.rounds <= FIRST_ROUNDS);
        if was_cut_off && !self.others.is_empty() && are_new {
            // The others did not run, so this node was not at fault.
            self.episode = None;
        }
        if let Some(sync) = sync {
            self.take_sync(u64::try_from(sync.as_millis()).unwrap_or(u64::MAX));
        }
        let due = self.next_round.replace(at + took.max(ROUND));
        let was_paused = due.is_some_and(|due| at >= due + PAUSE_MIN);
        if was_paused {
            // As after a start, the others have missed this node for another reason than the network.
            self.own.rounds = 0;
        }
        // Count rounds, because when all links become slow, a leader notices that some rounds before its followers.
        self.far_rounds = if self.is_far() { self.far_rounds.saturating_add(1) } else { 0 };
        let found = [
            (
                std::mem::replace(&mut self.read_errors, read_errors) < read_errors,
                UnfitReason::Damage,
            ),
            (was_paused, UnfitReason::Pause),
            (sync.is_some() && self.slow_rounds >= ROUNDS_IN_A_ROW, UnfitReason::Disk),
            (
                self.is_cut_off() || self.has_worse_links() || self.far_rounds > FIRST_ROUNDS,
                UnfitReason::Network,
            ),
        ];
        let found = found.into_iter().find(|(is_found, _)| *is_found).map(|(_, trouble)| trouble);
        self.own.calm_rounds = match found {
            Some(UnfitReason::Network | UnfitReason::Pause) => Some(0),
            _ => self.own.calm_rounds.map(|rounds| rounds.saturating_add(1)),
        };
        if let Some(trouble) = found {
            self.episode = Some(Episode { trouble, last_seen: at, rest: self.rest_after(at) });
        } else if self.has_shared_trouble() {
            self.episode = None;
        }
        self.own.is_unfit = self.episode.is_some_and(|episode| at < episode.ends());
        self.own.is_recovering = self.own.is_unfit && found.is_none() && self.slow_rounds == 0;
    }

    /// Whether the peers had a network fault or a pause at the same time as this node, so that this node was not the cause.
    fn has_shared_trouble(&self) -> bool {
        let is_recent =
            |vitals: &Vitals| vitals.calm_rounds.is_some_and(|calm| calm <= FIRST_ROUNDS);
        let trouble = self.episode.map(|episode| episode.trouble);
        matches!(trouble, Some(UnfitReason::Network | UnfitReason::Pause))
            && !self.others.is_empty()
            && self.others.values().chain([&self.own]).all(is_recent)
    }

    /// Whether all peers are far from this node, and some of them near each other.
    fn is_far(&self) -> bool {
        let nearest = self.others.values().filter_map(|other| other.round_trip_millis).min();
        self.own.round_trip_millis.zip(nearest).is_some_and(|(own, nearest)| {
            // With a single peer, both nodes measure the same link, so a comparison says nothing.
            self.others.len() > 1
                && own >= SLOW_ROUND_TRIP_MILLIS.max(nearest.saturating_mul(SLOWER_BY))
        })
    }

    fn take_sync(&mut self, millis: u64) {
        self.own.sync_millis = Some(millis);
        let fastest = self.others.values().filter_map(|other| other.sync_millis).min();
        let is_slower = fastest.is_some_and(|fastest| millis >= fastest.saturating_mul(SLOWER_BY));
        let is_slow = is_slower && millis >= SLOW_SYNC_MILLIS;
        self.slow_rounds = if is_slow { self.slow_rounds.saturating_add(1) } else { 0 };
    }

    /// Returns how long the node stays unfit after trouble seen at `at`.
    fn rest_after(&self, at: Duration) -> Duration {
        match self.episode {
            Some(last) if at < last.ends() => last.rest,
            Some(last) if at < last.ends() + PROBATION => (last.rest * 2).min(REST_MAX),
            _ => REST_FIRST,
        }
    }

    /// Whether no peer answers this node. It takes two silent peers: with only one, it is more likely that the peer is dead.
    fn is_cut_off(&self) -> bool {
        let mut missed = self.own.missed.values();
        self.was_answered && missed.len() > 1 && missed.all(|missed| *missed >= ROUNDS_IN_A_ROW)
    }

    fn has_worse_links(&self) -> bool {
        let own = self.cut_links(self.me);
        self.own.rounds > FIRST_ROUNDS
            && self.others.keys().any(|other| self.cut_links(*other) < own)
    }

    /// The number of living nodes that `node` cannot call, or that cannot call it.
    fn cut_links(&self, node: NodeId) -> usize {
        let vitals =
            |of: NodeId| if of == self.me { Some(&self.own) } else { self.others.get(&of) };
        let misses = |from: NodeId, to: NodeId| {
            let missed = vitals(from).and_then(|vitals| vitals.missed.get(&to));
            missed.is_some_and(|missed| *missed >= ROUNDS_IN_A_ROW)
        };
        let heard = self.others.values().chain([&self.own]).flat_map(|vitals| &vitals.missed);
        let living = heard.filter(|(_, missed)| **missed == 0).map(|(node, _)| *node);
        let living: BTreeSet<NodeId> = living.chain([self.me]).collect();
        living.into_iter().filter(|other| misses(node, *other) || misses(*other, node)).count()
    }
}

#[cfg(test)]
mod tests;
