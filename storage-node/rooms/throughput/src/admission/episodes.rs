//! Counts the requests that go badly, by table, and decides when they are worth a finding. Pure.
//!
//! Requests with the same bad outcome form an *episode* while they follow each other closely. It begins with the arrival of its first
//! request. Only an episode that outlasts a failover is reported, but a failover causes no refusals.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use stator_admin_api::{Limit, Stage, ThrottledRequests, TroubledRequests};
use tokio::time::Instant;

/// An episode ends after this time without a bad outcome. It is twice the deadline, so one client's failures in a row form an episode.
const GAP: Duration = Duration::from_secs(10);
/// An episode is reported if it has lasted this long, and has [`REQUESTS_MIN`].
const SPAN_MIN: Duration = Duration::from_secs(5);
/// The same for an episode of refusals.
const REFUSED_SPAN_MIN: Duration = Duration::from_secs(1);
const REQUESTS_MIN: u64 = 3;
/// The most tables in a report.
const TABLES_MAX: usize = 5;

/// The stages that [`StageTimes`] has, in the order of their declaration.
const STAGES: [Stage; 11] = [
    Stage::Admission,
    Stage::HotItem,
    Stage::Memory,
    Stage::Processor,
    Stage::Election,
    Stage::OtherNode,
    Stage::Replica,
    Stage::Compaction,
    Stage::Locks,
    Stage::Log,
    Stage::StreamReaders,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BadOutcome {
    Failed,
    Abandoned,
    Refused,
    Slow,
}

/// The time in each stage.
#[derive(Debug, Default)]
pub(super) struct StageTimes([Duration; STAGES.len()]);

/// The tables with recent bad outcomes. Each report removes those that have had none for [`GAP`].
#[derive(Debug, Default)]
pub(super) struct Episodes(BTreeMap<String, OfTable>);

#[derive(Debug, Default)]
struct OfTable {
    episodes: BTreeMap<BadOutcome, Episode>,
    /// A moving sum over about the last 16 requests.
    times: StageTimes,
}

/// The refusals at the limits of tables and indexes. Each report removes the episodes that have ended.
#[derive(Debug, Default)]
pub(super) struct Throttlings(BTreeMap<String, BTreeMap<Reached, Episode>>);

/// A limit of one table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reached {
    /// The global index that has the limit, if the table itself does not.
    pub(super) index: Option<String>,
    /// Whether it limits writes.
    pub(super) is_write: bool,
    /// The kind of limit.
    pub(super) limit: Limit,
}

#[derive(Debug)]
struct Episode {
    first: Instant,
    last: Instant,
    requests: u64,
}

impl StageTimes {
    pub(super) fn add(&mut self, stage: Stage, time: Duration) {
        if let Some(sum) = self.0.get_mut(stage as usize) {
            *sum += time;
        }
    }

    /// Returns times that all belong to one stage.
    pub(super) fn only(stage: Stage, time: Duration) -> Self {
        let mut times = Self::default();
        times.add(stage, time);
        times
    }

    fn slowest(&self) -> Stage {
        let stages = STAGES.into_iter().zip(self.0);
        stages.max_by_key(|(_, time)| *time).map_or(Stage::Other, |(stage, _)| stage)
    }
}

impl Episodes {
    /// Counts a request, which has `lasted` from its arrival until now.
    pub(super) fn note(
        &mut self,
        table: &str,
        outcome: BadOutcome,
        times: &StageTimes,
        lasted: Range<Instant>,
    ) {
        let Range { start: arrived, end: now } = lasted;
        let of_table = self.0.entry(table.to_owned()).or_default();
        of_table.end_episodes(now);
        let new = Episode { first: arrived, last: now, requests: 0 };
        let episode = of_table.episodes.entry(outcome).or_insert(new);
        episode.last = now;
        episode.requests += 1;
        for (sum, time) in of_table.times.0.iter_mut().zip(times.0) {
            *sum = *sum - *sum / 16 + time;
        }
    }

    pub(super) fn report(&mut self, now: Instant) -> Vec<TroubledRequests> {
        self.0.retain(|_, of_table| {
            of_table.end_episodes(now);
            !of_table.episodes.is_empty()
        });
        let reports = self.0.iter().filter_map(|(table, of_table)| of_table.report(table, now));
        let mut reports = Vec::from_iter(reports);
        reports.sort_by_key(|of| Reverse((of.failed + of.abandoned + of.refused, of.slow)));
        reports.truncate(TABLES_MAX);
        reports
    }
}

impl Throttlings {
    pub(super) fn note(&mut self, table: &str, reached: Reached, now: Instant) {
        let episodes = self.0.entry(table.to_owned()).or_default();
        episodes.retain(|_, episode| now - episode.last <= GAP);
        let episode =
            episodes.entry(reached).or_insert(Episode { first: now, last: now, requests: 0 });
        episode.last = now;
        episode.requests += 1;
    }

    pub(super) fn report(&mut self, now: Instant) -> Vec<ThrottledRequests> {
        let mut reports = Vec::new();
        self.0.retain(|table, episodes| {
            episodes.retain(|_, episode| now - episode.last <= GAP);
            let lasting = episodes.iter().filter(|(_, episode)| episode.has_lasted(SPAN_MIN));
            reports.extend(lasting.map(|(reached, episode)| ThrottledRequests {
                table: table.clone(),
                index: reached.index.clone(),
                is_write: reached.is_write,
                limit: reached.limit,
                seconds: (now - episode.first).as_secs(),
                requests: episode.requests,
            }));
            !episodes.is_empty()
        });
        reports.sort_by_key(|report| Reverse(report.requests));
        reports.truncate(TABLES_MAX);
        reports
    }
}

impl Episode {
    fn has_lasted(&self, span: Duration) -> bool {
        self.last - self.first >= span && self.requests >= REQUESTS_MIN
    }
}

impl OfTable {
    fn end_episodes(&mut self, now: Instant) {
        self.episodes.retain(|_, episode| now - episode.last <= GAP);
    }

    fn report(&self, table: &str, now: Instant) -> Option<TroubledRequests> {
        let lasting = |outcome: BadOutcome| {
            let span_min = if outcome == BadOutcome::Refused { REFUSED_SPAN_MIN } else { SPAN_MIN };
            self.episodes.get(&outcome).filter(|episode| episode.has_lasted(span_min))
        };
        let episodes = self.episodes.keys().copied().filter_map(lasting);
        let first = episodes.map(|episode| episode.first).min()?;
        let count = |outcome| lasting(outcome).map_or(0, |episode| episode.requests);
        Some(TroubledRequests {
            table: table.to_owned(),
            seconds: (now - first).as_secs(),
            failed: count(BadOutcome::Failed),
            abandoned: count(BadOutcome::Abandoned),
            refused: count(BadOutcome::Refused),
            slow: count(BadOutcome::Slow),
            slowest_stage: self.times.slowest(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the failures in the report at `second`, after failures in these `seconds`.
    fn reported(seconds: &[u64], second: u64) -> Option<u64> {
        let (mut episodes, zero) = (Episodes::default(), Instant::now());
        for second in seconds {
            let at = zero + Duration::from_secs(*second);
            episodes.note("orders", BadOutcome::Failed, &StageTimes::default(), at..at);
        }
        episodes.report(zero + Duration::from_secs(second)).pop().map(|report| report.failed)
    }

    #[test]
    fn only_a_lasting_episode_is_reported_and_only_while_it_lasts() {
        assert_eq!(reported(&[0, 0, 1, 1, 2, 2], 6), None, "a failover");
        assert_eq!(reported(&[0, 20, 40], 40), None, "single failures");
        assert_eq!(reported(&[0, 5, 10], 20), Some(3));
        assert_eq!(reported(&[0, 5, 10], 21), None);
    }

    #[test]
    fn failures_at_the_deadline_and_a_second_of_refusals_are_reported_at_once() {
        let zero = Instant::now();
        let is_reported = |outcome, millis: [(u64, u64); 3]| {
            let at = |millis| zero + Duration::from_millis(millis);
            let mut episodes = Episodes::default();
            for (arrived, ended) in millis {
                episodes.note("orders", outcome, &StageTimes::default(), at(arrived)..at(ended));
            }
            !episodes.report(at(millis[2].1)).is_empty()
        };
        assert!(is_reported(BadOutcome::Failed, [(0, 5_000); 3]));
        assert!(!is_reported(BadOutcome::Slow, [(0, 3_000); 3]), "a failover");
        assert!(is_reported(BadOutcome::Refused, [(0, 0), (500, 500), (1_000, 1_000)]));
        assert!(!is_reported(BadOutcome::Refused, [(0, 0), (100, 100), (200, 200)]));
    }

    #[test]
    fn each_stage_can_be_the_slowest() {
        for stage in STAGES {
            assert_eq!(StageTimes::only(stage, GAP).slowest(), stage);
        }
    }
}
