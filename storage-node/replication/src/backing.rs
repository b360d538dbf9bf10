//! Whether a majority still follows this leader, and what the leader does if not (ADR 0049).
//!
//! Followers that hear a leader elect nobody, even if their answers never reach it. Raft cannot step down without a later term. So
//! such a leader falls silent for long enough that the others can elect a successor, and then tries again.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Timing;

/// Since when the leader of one group has lacked a majority. The group and its network share it.
#[derive(Debug)]
pub(crate) struct Backing {
    lacking_since: Mutex<Option<Instant>>,
    /// How long the leader goes on sending. It then stays silent for twice as long.
    patience: Duration,
}

impl Backing {
    pub(crate) fn new(timing: &Timing) -> Self {
        Self { lacking_since: Mutex::new(None), patience: timing.election_timeout_max }
    }

    /// Whether this node leads without a majority. It refuses proposals then, and votes for others.
    pub(crate) fn is_lacking(&self) -> bool {
        self.lacking_since.lock().is_some()
    }

    /// Whether the leader must send nothing now.
    pub(crate) fn is_silent(&self) -> bool {
        self.lacking_since.lock().is_some_and(|since| is_silent(since.elapsed(), self.patience))
    }

    /// Ends a silence, because a candidate has called. It may be the only other voter, and unable to win.
    pub(crate) fn speak_up(&self) {
        if let Some(since) = self.lacking_since.lock().as_mut() {
            *since = Instant::now();
        }
    }

    /// Records whether this node leads without a majority at this moment.
    pub(crate) fn note(&self, is_lacking: bool) {
        let mut since = self.lacking_since.lock();
        *since = is_lacking.then(|| since.unwrap_or_else(Instant::now));
    }
}

fn is_silent(lacking_for: Duration, patience: Duration) -> bool {
    !(lacking_for.as_millis() / patience.as_millis().max(1)).is_multiple_of(3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_majority_is_silent_for_two_thirds_of_the_time() {
        let at = |seconds| is_silent(Duration::from_secs(seconds), Duration::from_secs(2));
        assert_eq!([0, 1, 2, 5, 6, 7, 8].map(at), [false, false, true, true, false, false, true]);
    }
}
