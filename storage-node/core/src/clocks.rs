//! Whether this node's clock can be believed, as last judged ([`mod@judge`]). `rooms/health/src/clocks.rs` compares the clocks.

pub mod judge;
pub mod watch;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use stator_replication::NodeId;
use stator_types::Hlc;
use stator_volume::checked_clock::APART_MAX;

use self::judge::{Judgement, Offset, Verdict, judge};
use self::watch::ClockWatch;
use super::Cluster;
use super::obstacle::{Extent, Obstacle};

/// What this node knows of the clocks.
#[derive(Debug)]
pub struct Clocks {
    /// Detects jumps of this node's clock.
    pub watch: ClockWatch,
    state: Mutex<State>,
}

/// The outcome of the latest comparisons of clocks.
#[derive(Debug, Default)]
struct State {
    /// The judgement that is in force.
    held: Option<Judgement>,
    /// The last verdict. Another verdict comes into force only when it is found twice in a row.
    last: Option<Verdict>,
    /// The nodes that answered in the last comparison, with their clocks.
    heard: BTreeMap<NodeId, Offset>,
}

impl Clocks {
    /// Returns the state before the first comparison of clocks.
    pub fn new(watch: ClockWatch) -> Self {
        Self { watch, state: Mutex::default() }
    }

    /// Judges the clocks of one comparison. Returns the judgement if it comes into force, and whether its verdict is new.
    pub fn take(&self, heard: BTreeMap<NodeId, Offset>) -> (Option<Judgement>, bool) {
        let mut state = self.state.lock();
        let was_suspect = state.held.is_some_and(Judgement::is_suspect);
        // A suspect clock has to come back within half of the bound, so that one at the edge does not change sides.
        let apart_max = apart_max_millis() / if was_suspect { 2 } else { 1 };
        let offsets: Vec<Offset> = heard.values().copied().collect();
        let found = judge(&offsets, apart_max);
        state.heard = heard;
        let knew_nothing = state.held.is_none_or(|held| held.verdict == Verdict::Unheard);
        let is_sure = knew_nothing || state.last == Some(found.verdict);
        state.last = Some(found.verdict);
        if !is_sure {
            return (None, false);
        }
        let before = state.held.replace(found);
        let is_news = before.map(|before| before.verdict) != Some(found.verdict);
        (Some(found), is_news)
    }

    /// Forgets the other clocks, because there are none any more.
    pub fn forget(&self) {
        *self.state.lock() = State::default();
    }

    /// Returns the judgement that is in force. `None` before the first comparison, and after [`Self::forget`].
    pub fn held(&self) -> Option<Judgement> {
        self.state.lock().held
    }

    /// Whether this node may lead: its clock is right, or no better one is known.
    pub fn may_lead(&self) -> bool {
        self.held()
            .is_none_or(|held| !matches!(held.verdict, Verdict::Wrong | Verdict::SuspectLater))
    }

    /// Whether the last comparison, and the judgement in force, both say that this node's clock is right.
    pub fn is_confirmed(&self) -> bool {
        let state = self.state.lock();
        let held = state.held.map(|held| held.verdict);
        held == Some(Verdict::Sound) && state.last == held
    }

    fn may_delete_by_time(&self) -> bool {
        self.held().is_some_and(|held| !held.is_suspect())
    }

    /// Whether `node` answered lately and its clock is better than this node's, which is wrong or may be.
    pub fn is_better(&self, node: NodeId) -> bool {
        let state = self.state.lock();
        let offset = state.heard.get(&node);
        offset
            .zip(state.held)
            .is_some_and(|(offset, held)| held.is_right(*offset, apart_max_millis()))
    }

    /// Why the clock keeps this node from serving.
    pub fn obstacle(&self) -> Option<Obstacle> {
        let held = self.held()?;
        let seconds = held.ahead_millis.unsigned_abs().div_ceil(1_000);
        let (reason, extent) = match held.verdict {
            Verdict::Unheard | Verdict::Sound => return None,
            Verdict::Wrong => {
                let side = if held.ahead_millis < 0 { "behind" } else { "ahead of" };
                let reason = format!(
                    "the clock of this node is {seconds} s {side} most others; synchronize it with NTP"
                );
                (reason, Extent::Final)
            }
            Verdict::SuspectLater | Verdict::SuspectEarliest => {
                let reason = "the clocks of the nodes differ and no majority agrees on the time; deletion by age \
                    is paused until they are synchronized";
                (reason.to_owned(), Extent::Part)
            }
        };
        Some(Obstacle { reason, cause: stator_admin_api::NodeCause::ClockSkew, extent })
    }
}

impl Cluster {
    /// Whether this node may lead groups, as far as its clock goes.
    pub fn may_lead(&self) -> bool {
        self.clocks.may_lead()
    }

    /// Whether this node may delete what is too old. Its clock must not have jumped, and must agree with those of other nodes.
    pub fn may_delete_by_time(&self) -> bool {
        (self.is_alone() || self.clocks.may_delete_by_time()) && self.awaited_clock_jump().is_none()
    }

    /// Returns how far `timestamp` lies in the future; `None` if that is within the tolerated clock skew.
    pub fn lead_of(&self, timestamp: Hlc) -> Option<Duration> {
        let lead = Duration::from_millis(timestamp.millis().saturating_sub(self.now_millis()));
        (lead > APART_MAX * 2).then_some(lead)
    }
}

fn apart_max_millis() -> i64 {
    i64::try_from(APART_MAX.as_millis()).unwrap_or(i64::MAX)
}
