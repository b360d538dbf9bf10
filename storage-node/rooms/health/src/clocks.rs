//! Comparing this node's clock with those of the others.
//!
//! A node whose clock is wrong, or may be, hands its leaderships to others and deletes nothing by its age. Before its first
//! comparison a node evaluates no request, so that no group gets a timestamp from an unknown time. Leaders use leases only while the
//! comparison confirms their clock.
//!
//! The comparison asks for the status of other nodes, which holds their time. Nodes of older versions leave the time out
//! and are not compared. If nobody reports a time, this node believes its own clock, as those versions do.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use stator_core::clocks::judge::{Judgement, Offset, Verdict};
use stator_formats::FormatLevel;
use stator_replication::NodeId;
use stator_volume::checked_clock::{APART_MAX, Known};
use tokio::time::{Instant, sleep};

use super::Health;

/// Pause between two comparisons. A wrong clock does no harm in between, see `storage-node/volume/src/checked_clock.rs`.
const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// The pause between comparisons until the first peer answers.
const FIRST_EVERY: Duration = Duration::from_millis(100);
/// After this long without any answer a node goes by its own clock.
const FIRST_WITHIN: Duration = Duration::from_secs(3);
/// The response timeout of the first comparison, for which the node's start waits.
const FIRST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The response timeout of later comparisons. It is long, because they also measure the round trip of a link that has become slow.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Nodes that are asked in one comparison: enough for a judgement, and a bound for large clusters.
const ASKED_AT_ONCE: usize = 8;

/// One comparison.
struct Round {
    offsets: BTreeMap<NodeId, Offset>,
    /// Some node answered, perhaps without its time.
    was_answered: bool,
}

impl Health {
    /// Compares clocks until the node stops, as long as there are others.
    pub(super) async fn compare_clocks(&self) {
        let token = self.cluster.tasks.token();
        let follow = async {
            loop {
                self.cluster.has_company().await;
                self.compare_with_others().await;
                // A node that is alone goes by its own clock.
                self.cluster.clocks.forget();
                self.let_evaluate();
            }
        };
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = follow => {}
        }
    }

    /// Compares clocks until the cluster has no other node any more.
    async fn compare_with_others(&self) {
        let started = Instant::now();
        let mut turn = 0;
        while !self.cluster.is_alone() {
            let seen = self.cluster.clock.look();
            let round = self.ask_the_time(seen, turn).await;
            turn += ASKED_AT_ONCE;
            let is_first = self.cluster.clocks.held().is_none();
            let is_late = started.elapsed() >= FIRST_WITHIN;
            if !is_first || round.was_answered || is_late {
                let (judged, is_news) = self.cluster.clocks.take(round.offsets);
                if let Some(judged) = judged {
                    self.act_on(seen, judged, round.was_answered, is_news);
                }
            }
            // A clock that is wrong may also run at a wrong speed.
            let may_lease = self.cluster.clocks.is_confirmed()
                && self.cluster.format_level() >= FormatLevel::LEASES;
            for local in self.cluster.groups.all().values() {
                local.replica.allow_lease(may_lease);
            }
            match self.cluster.clocks.held() {
                None => sleep(FIRST_EVERY).await,
                Some(_) => self.cluster.tick(COMPARE_EVERY).await,
            }
        }
    }

    /// Asks some other nodes for their time, and compares it with what this node has just `seen`. Each turn asks the next few.
    async fn ask_the_time(&self, seen: Known, turn: usize) -> Round {
        let others: Vec<NodeId> = self.cluster.other_nodes().collect();
        let asked = others.iter().cycle().skip(turn % others.len().max(1));
        let asked = asked.take(others.len().min(ASKED_AT_ONCE));
        let limit = self.cluster.clocks.held().map_or(FIRST_ANSWER_WITHIN, |_| ANSWER_WITHIN);
        let answers = asked.map(|node| async move {
            let report = self.cluster.report_within(*node, limit).await;
            if let Some(theirs) = report.as_ref().and_then(|report| report.steady_millis) {
                self.trust_if_confirmed(theirs);
            }
            // Use the monotonic clock, because the wall clock may be stepped meanwhile.
            let took = u64::try_from(seen.elapsed().as_millis()).unwrap_or(u64::MAX);
            let before = millis(seen.millis());
            let after = before.saturating_add(millis(took));
            let offset = report.as_ref().and_then(|report| report.clock_millis);
            let offset = offset.map(|theirs| Offset::measured(before, millis(theirs), after));
            (*node, report.is_some(), offset)
        });
        let answers = join_all(answers).await;
        Round {
            was_answered: answers.iter().any(|(_, was_answered, _)| *was_answered),
            offsets: answers
                .into_iter()
                .filter_map(|(node, _, offset)| Some((node, offset?)))
                .collect(),
        }
    }

    /// Trusts this node's time after a jump if it matches `steady_millis`, the time of a peer whose clock has not jumped.
    fn trust_if_confirmed(&self, steady_millis: u64) {
        let now_millis = self.cluster.now_millis();
        if Duration::from_millis(now_millis.abs_diff(steady_millis)) <= APART_MAX {
            self.cluster.trust_time(now_millis);
        }
    }

    /// Lets this node evaluate in all its groups.
    fn let_evaluate(&self) {
        for local in self.cluster.groups.all().values() {
            local.replica.hold_back(false);
        }
    }

    fn act_on(&self, seen: Known, judged: Judgement, was_answered: bool, is_news: bool) {
        match judged.verdict {
            Verdict::Sound => self.cluster.clock.confirm(seen),
            // The peers run an older version. If no peer answers, the node keeps its last known
            // time instead.
            Verdict::Unheard if was_answered => self.cluster.clock.confirm(seen),
            Verdict::Wrong => self.cluster.clock.correct(seen, judged.ahead_millis),
            Verdict::SuspectLater if !self.cluster.clock.is_known() => {
                self.cluster.clock.correct(seen, judged.ahead_millis);
            }
            Verdict::SuspectEarliest if !self.cluster.clock.is_known() => {
                self.cluster.clock.confirm(seen)
            }
            Verdict::Unheard | Verdict::SuspectLater | Verdict::SuspectEarliest => {}
        }
        self.metrics.clock_judged(judged.ahead_millis, judged.is_suspect());
        self.let_evaluate();
        if !is_news {
            return;
        }
        match self.cluster.clocks.obstacle() {
            Some(obstacle) => {
                tracing::error!(ahead_millis = judged.ahead_millis, "{}", obstacle.reason)
            }
            None => tracing::info!(
                ahead_millis = judged.ahead_millis,
                compared = judged.verdict == Verdict::Sound,
                "the clock of this node is trusted"
            ),
        }
    }
}

fn millis(unsigned: u64) -> i64 {
    i64::try_from(unsigned).unwrap_or(i64::MAX)
}
