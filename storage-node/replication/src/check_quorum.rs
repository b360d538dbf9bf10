//! Tracks whether a majority still answers this leader, and silences the leader if not (ADR 0049).
//!
//! Followers that hear a leader start no election, even if their responses never reach it. Raft cannot step down without a later
//! term. So such a leader stops sending for long enough that the others can elect a successor, and then resumes.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Timing;

/// Since when the leader of one group has lacked a majority. The group and its network share it.
#[derive(Debug)]
pub(crate) struct CheckQuorum {
    loss: Mutex<Option<QuorumLoss>>,
    /// How long the leader sends before each silence.
    period: Duration,
}

/// One period without a majority.
#[derive(Debug, Clone, Copy)]
struct QuorumLoss {
    /// When the leader began to alternate between sending and silence.
    since: Instant,
    has_resumed: bool,
}

impl CheckQuorum {
    pub(crate) fn new(timing: &Timing) -> Self {
        Self { loss: Mutex::new(None), period: timing.election_timeout_max }
    }

    /// Whether this node leads without a majority. It then refuses proposals, and may vote for other candidates.
    pub(crate) fn is_lost(&self) -> bool {
        self.loss.lock().is_some()
    }

    /// Whether the leader must send nothing now.
    pub(crate) fn is_silent(&self) -> bool {
        self.loss.lock().is_some_and(|loss| is_silent(loss.since.elapsed(), self.period))
    }

    /// Ends a silence when a candidate calls. That candidate may be the only other voter, and unable to win.
    ///
    /// It works once for each loss of the majority. Otherwise a leader that receives no responses would disturb every election.
    pub(crate) fn resume_sending(&self) {
        if let Some(loss) = self.loss.lock().as_mut().filter(|loss| !loss.has_resumed) {
            *loss = QuorumLoss { since: Instant::now(), has_resumed: true };
        }
    }

    /// Records whether this node leads without a majority at this moment.
    pub(crate) fn note(&self, is_lost: bool) {
        let mut loss = self.loss.lock();
        let begin = || QuorumLoss { since: Instant::now(), has_resumed: false };
        *loss = is_lost.then(|| loss.unwrap_or_else(begin));
    }
}

/// Whether a leader is silent after `lost_for` without a majority. The first silence lasts twice `period`. Later ones last five
/// times `period`, because followers on a slow network wait some extra round trips, which this node cannot measure.
fn is_silent(lost_for: Duration, period: Duration) -> bool {
    let periods = lost_for.as_millis() / period.as_millis().max(1);
    periods != 0 && periods % 6 != 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_majority_is_silent_briefly_at_first() {
        let sends =
            |seconds: &u64| !is_silent(Duration::from_secs(*seconds), Duration::from_secs(1));
        assert_eq!(Vec::from_iter((0..20).filter(sends)), [0, 3, 9, 15]);
    }
}
