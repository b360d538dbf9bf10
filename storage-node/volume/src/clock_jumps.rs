//! Notices jumps of the wall clock by comparing it with the monotonic clock (ADR 0050). Pure.
//!
//! The *steady time* is the last trusted time, continued with the monotonic clock. While the wall clock is ahead of it, the node
//! deletes nothing by age.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A smaller step is not a jump, and is accepted at once. It equals [`crate::checked_clock::APART_MAX`].
const STEP_MILLIS_MAX: u64 = 5_000;
const HOUR_MILLIS: u64 = 60 * 60 * 1_000;
/// If the clock jumps by more than this while the node runs, only `trust-clock` or a peer's confirmation ends the wait.
const DAY_MILLIS: u64 = 24 * HOUR_MILLIS;
/// How long the node doubts a new time that nobody confirms.
const DOUBT_FOR: Duration = Duration::from_millis(HOUR_MILLIS);

/// A forward step of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Jump {
    /// The steady time just before the jump, in milliseconds since 1970.
    pub from_millis: u64,
    /// How far it has taken the wall clock ahead of the steady time.
    pub by_millis: u64,
}

impl Jump {
    /// Merges this jump with an `earlier` one, if the steady time has not yet reached the time that the earlier one jumped to.
    ///
    /// Timestamps from the earlier jump may still lie in the future, and this may be the only record of when it happened.
    fn after(self, earlier: Option<Self>) -> Self {
        let end = |jump: Self| jump.from_millis.saturating_add(jump.by_millis);
        match earlier {
            Some(jump) if (jump.from_millis..end(jump)).contains(&self.from_millis) => {
                Self { by_millis: end(self).max(end(jump)) - jump.from_millis, ..jump }
            }
            _ => self,
        }
    }
}

/// What ends the wait after a jump, if no peer confirms the new time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// The node trusts the new time after an hour.
    AnHour,
    /// Only `trust-clock` ends it.
    ACommand,
}

/// What a node remembers of its clock across restarts: the contents of the file `clock`, in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClockRecord {
    /// The steady time, in milliseconds since 1970.
    pub steady_millis: u64,
    /// `Some` while the wall clock is ahead of the steady time.
    pub wait: Option<Wait>,
    /// The last jump, even if it has since been trusted or corrected.
    pub last_jump: Option<Jump>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Steady,
    /// The wall clock is behind. The steady time is kept for a while, so that correcting the clock does not count as a jump.
    Behind {
        since: Duration,
    },
    Ahead {
        since: Duration,
        by_millis: u64,
        wait: Wait,
    },
}

/// Follows one wall clock. Each `uptime` is a reading of the monotonic clock, counted from [`Self::start`].
#[derive(Clone, Copy, Debug)]
pub struct ClockJumps {
    /// The steady time at `anchored_at`.
    anchor_millis: u64,
    anchored_at: Duration,
    state: State,
    last_jump: Option<Jump>,
}

impl ClockJumps {
    /// Starts with the wall clock at `wall_millis`, and the record of the previous process.
    ///
    /// A node cannot tell downtime from a jump. So only a gap of over an hour counts as a jump, and the node doubts it for an hour.
    #[must_use]
    pub fn start(wall_millis: u64, record: Option<ClockRecord>) -> Self {
        let (since, last_jump) = (Duration::ZERO, record.and_then(|record| record.last_jump));
        let mut jumps = Self {
            anchor_millis: wall_millis,
            anchored_at: since,
            state: State::Steady,
            last_jump,
        };
        let Some(ClockRecord { steady_millis, wait, .. }) = record else { return jumps };
        let by_millis = wall_millis.saturating_sub(steady_millis);
        if by_millis > if wait.is_some() { STEP_MILLIS_MAX } else { HOUR_MILLIS } {
            if wait.is_none() {
                let jump = Jump { from_millis: steady_millis, by_millis };
                jumps.last_jump = Some(jump.after(last_jump));
            }
            let wait = wait.filter(|_| by_millis > DAY_MILLIS).unwrap_or(Wait::AnHour);
            jumps.state = State::Ahead { since, by_millis, wait };
            jumps.anchor_millis = steady_millis;
        }
        jumps
    }

    /// Updates the state from a reading of both clocks.
    pub fn look(&mut self, wall_millis: u64, uptime: Duration) {
        let steady_millis = self.steady_millis(uptime);
        let by_millis = wall_millis.saturating_sub(steady_millis);
        self.state = match self.state {
            _ if wall_millis.abs_diff(steady_millis) <= STEP_MILLIS_MAX => State::Steady,
            behind @ State::Behind { .. } if by_millis == 0 => behind,
            _ if by_millis == 0 => State::Behind { since: uptime },
            State::Ahead { since, by_millis: before, wait }
                if by_millis <= before.saturating_add(STEP_MILLIS_MAX) =>
            {
                let wait = if by_millis > DAY_MILLIS { wait } else { Wait::AnHour };
                State::Ahead { since, by_millis, wait }
            }
            State::Ahead { by_millis: before, wait, .. } => {
                self.last_jump = self.last_jump.map(|jump| Jump { by_millis, ..jump });
                let wait = if by_millis - before > DAY_MILLIS { Wait::ACommand } else { wait };
                State::Ahead { since: uptime, by_millis, wait }
            }
            State::Steady | State::Behind { .. } => {
                let jump = Jump { from_millis: steady_millis, by_millis };
                self.last_jump = Some(jump.after(self.last_jump));
                let wait = if by_millis > DAY_MILLIS { Wait::ACommand } else { Wait::AnHour };
                State::Ahead { since: uptime, by_millis, wait }
            }
        };
        let is_trusted = match self.state {
            State::Steady => true,
            State::Ahead { wait: Wait::ACommand, .. } => false,
            State::Behind { since } | State::Ahead { since, .. } => uptime >= since + DOUBT_FOR,
        };
        if is_trusted {
            self.trust(wall_millis, uptime);
        }
    }

    /// Accepts `wall_millis` as the correct time, which ends any wait.
    pub fn trust(&mut self, wall_millis: u64, uptime: Duration) {
        (self.anchor_millis, self.anchored_at, self.state) = (wall_millis, uptime, State::Steady);
    }

    /// Returns the steady time, in milliseconds since 1970.
    #[must_use]
    pub fn steady_millis(&self, uptime: Duration) -> u64 {
        let elapsed = uptime.saturating_sub(self.anchored_at).as_millis();
        self.anchor_millis.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// Whether the wall clock agrees with the steady time.
    #[must_use]
    pub fn is_steady(&self) -> bool {
        self.state == State::Steady
    }

    /// Returns how many milliseconds the wall clock is ahead of the steady time, and what the node waits for.
    #[must_use]
    pub fn ahead(&self) -> Option<(u64, Wait)> {
        match self.state {
            State::Ahead { by_millis, wait, .. } => Some((by_millis, wait)),
            State::Steady | State::Behind { .. } => None,
        }
    }

    /// Returns the state to persist for the next start.
    #[must_use]
    pub fn record(&self, uptime: Duration) -> ClockRecord {
        let wait = self.ahead().map(|(_, wait)| wait);
        ClockRecord { steady_millis: self.steady_millis(uptime), wait, last_jump: self.last_jump }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000;
    const MINUTE: u64 = 60_000;
    const YEAR: u64 = 365 * DAY_MILLIS;

    /// Returns the wait after `elapsed` milliseconds, with the wall clock `off` milliseconds ahead.
    fn wait(jumps: &mut ClockJumps, elapsed: u64, off: i64) -> Option<Wait> {
        jumps.look((NOW + elapsed).saturating_add_signed(off), Duration::from_millis(elapsed));
        jumps.ahead().map(|(_, wait)| wait)
    }

    #[test]
    fn a_small_jump_is_doubted_for_an_hour_and_a_large_one_until_it_is_trusted() {
        let mut jumps = ClockJumps::start(NOW, None);
        assert_eq!(wait(&mut jumps, 1, 4_000), None);
        assert_eq!(wait(&mut jumps, MINUTE, 240_000), Some(Wait::AnHour));
        assert_eq!(wait(&mut jumps, HOUR_MILLIS, 240_000), Some(Wait::AnHour));
        assert_eq!(wait(&mut jumps, HOUR_MILLIS + MINUTE, 240_000), None);
        assert_eq!(wait(&mut jumps, 2 * HOUR_MILLIS, YEAR.cast_signed()), Some(Wait::ACommand));
        assert_eq!(wait(&mut jumps, 9 * DAY_MILLIS, YEAR.cast_signed()), Some(Wait::ACommand));
        jumps.trust(NOW + 9 * DAY_MILLIS + YEAR, Duration::from_millis(9 * DAY_MILLIS));
        assert_eq!(wait(&mut jumps, 10 * DAY_MILLIS, YEAR.cast_signed()), None);
    }

    #[test]
    fn a_jump_joins_the_last_one_until_the_time_has_caught_up_with_that() {
        let mut jumps = ClockJumps::start(NOW, None);
        let mut jump_at = |elapsed, by: u64| {
            wait(&mut jumps, elapsed, by.cast_signed());
            wait(&mut jumps, elapsed + 8_000, 0);
            jumps.last_jump.map(|jump| (jump.from_millis - NOW, jump.by_millis))
        };
        assert_eq!(jump_at(MINUTE, 10 * MINUTE), Some((MINUTE, 10 * MINUTE)));
        assert_eq!(jump_at(2 * MINUTE, HOUR_MILLIS), Some((MINUTE, 61 * MINUTE)));
        assert_eq!(jump_at(62 * MINUTE, YEAR), Some((62 * MINUTE, YEAR)));
    }

    #[test]
    fn a_clock_that_comes_back_from_either_side_is_steady_at_once() {
        for off in [YEAR.cast_signed(), -YEAR.cast_signed()] {
            let mut jumps = ClockJumps::start(NOW, None);
            wait(&mut jumps, MINUTE, off);
            assert!(!jumps.is_steady());
            assert_eq!(wait(&mut jumps, 2 * MINUTE, 0), None);
            assert!(jumps.is_steady());
        }
    }

    #[test]
    fn a_restart_keeps_the_wait_and_a_long_stop_costs_an_hour() {
        let after = |jumps: ClockJumps, wall| {
            ClockJumps::start(wall, Some(jumps.record(Duration::ZERO)))
                .ahead()
                .map(|(_, wait)| wait)
        };
        let mut jumps = ClockJumps::start(NOW, None);
        assert_eq!(after(jumps, NOW + 59 * MINUTE), None);
        assert_eq!(after(jumps, NOW + YEAR), Some(Wait::AnHour));
        wait(&mut jumps, 0, YEAR.cast_signed());
        assert_eq!(after(jumps, NOW + YEAR), Some(Wait::ACommand));
        assert_eq!(after(jumps, NOW + MINUTE), Some(Wait::AnHour));
        assert_eq!(after(jumps, NOW), None);
    }
}
