//! Counts the requests that go badly, by table, and decides when they are worth a finding. Pure.
//!
//! Requests with the same trouble form an *episode* while they follow each other closely. Only an episode that outlasts a failover is
//! reported.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use stator_admin_api::{Stage, TroubledRequests};
use tokio::time::Instant;

/// An episode ends after this time without trouble. It is twice the deadline, so one client's failures in a row form an episode.
const GAP: Duration = Duration::from_secs(10);
/// An episode is reported if it has lasted this long, and has [`REQUESTS_MIN`].
const SPAN_MIN: Duration = Duration::from_secs(5);
const REQUESTS_MIN: u64 = 3;
/// The most tables in a report.
const TABLES_MAX: usize = 5;

/// The stages that [`StageTimes`] has, in the order of their declaration.
const STAGES: [Stage; 8] = [
    Stage::Admission,
    Stage::HotItem,
    Stage::Memory,
    Stage::Processor,
    Stage::Election,
    Stage::OtherNode,
    Stage::Replica,
    Stage::Compaction,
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

/// The tables with recent trouble. Each report removes those that have had none for [`GAP`].
#[derive(Debug, Default)]
pub(super) struct Troubles(BTreeMap<String, OfTable>);

#[derive(Debug, Default)]
struct OfTable {
    episodes: BTreeMap<BadOutcome, Episode>,
    /// A moving sum over about the last 16 requests.
    times: StageTimes,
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

    fn slowest(&self) -> Stage {
        let stages = STAGES.into_iter().zip(self.0);
        stages.max_by_key(|(_, time)| *time).map_or(Stage::Other, |(stage, _)| stage)
    }
}

impl Troubles {
    pub(super) fn note(
        &mut self,
        table: &str,
        trouble: BadOutcome,
        times: &StageTimes,
        now: Instant,
    ) {
        let of_table = self.0.entry(table.to_owned()).or_default();
        of_table.end_episodes(now);
        let new = Episode { first: now, last: now, requests: 0 };
        let episode = of_table.episodes.entry(trouble).or_insert(new);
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

impl OfTable {
    fn end_episodes(&mut self, now: Instant) {
        self.episodes.retain(|_, episode| now - episode.last <= GAP);
    }

    fn report(&self, table: &str, now: Instant) -> Option<TroubledRequests> {
        let lasts = |episode: &&Episode| {
            episode.last - episode.first >= SPAN_MIN && episode.requests >= REQUESTS_MIN
        };
        let first = self.episodes.values().filter(lasts).map(|episode| episode.first).min()?;
        let count = |trouble| self.episodes.get(&trouble).filter(lasts).map_or(0, |it| it.requests);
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
        let (mut troubles, zero) = (Troubles::default(), Instant::now());
        for second in seconds {
            let at = zero + Duration::from_secs(*second);
            troubles.note("orders", BadOutcome::Failed, &StageTimes::default(), at);
        }
        troubles.report(zero + Duration::from_secs(second)).pop().map(|report| report.failed)
    }

    #[test]
    fn only_lasting_trouble_is_reported_and_only_while_it_lasts() {
        assert_eq!(reported(&[0, 0, 1, 1, 2, 2], 6), None, "a failover");
        assert_eq!(reported(&[0, 20, 40], 40), None, "single failures");
        assert_eq!(reported(&[0, 5, 10], 20), Some(3));
        assert_eq!(reported(&[0, 5, 10], 21), None);
    }

    #[test]
    fn each_stage_can_be_the_slowest() {
        for stage in STAGES {
            let mut times = StageTimes::default();
            times.add(stage, GAP);
            assert_eq!(times.slowest(), stage);
        }
    }
}
