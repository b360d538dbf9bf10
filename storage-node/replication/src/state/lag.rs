//! How far a replica is behind its leader, in time (ADR 0093).
//!
//! Each message of a leader names the last committed entry. Once the replica has applied that
//! entry, it is *current as of* the arrival of the message. Its lag is the time since then.
//! So the lag does not depend on why the replica is late, nor on the wall clock of any node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::entry::LogPosition;

/// The lag of one replica.
pub(crate) struct Lag {
    /// The lag beyond which the replica is behind.
    max: Duration,
    /// Whether the replica lacks an entry that it knows to be committed. Every read asks this.
    lacks_entries: AtomicBool,
    state: Mutex<State>,
}

struct State {
    applied: Option<LogPosition>,
    /// The last entry that any leader has called committed.
    committed: Option<LogPosition>,
    /// When the last message of a leader arrived.
    heard_at: Instant,
    /// Until this time, a message may be one that has waited in a buffer during a silence.
    doubted_until: Instant,
    /// The entry that makes the replica current as of this time. Later messages wait their turn.
    awaited: Option<(LogPosition, Instant)>,
    current_at: Instant,
}

impl Lag {
    /// Returns the lag of a replica that starts `now`, and is behind beyond `max`.
    pub(crate) fn new(max: Duration, now: Instant) -> Self {
        let state = State {
            applied: None,
            committed: None,
            heard_at: now,
            doubted_until: now,
            awaited: None,
            current_at: now,
        };
        Self { max, lacks_entries: AtomicBool::new(false), state: Mutex::new(state) }
    }

    /// Records a leader's message that arrives `now` and calls this entry committed.
    ///
    /// After a freeze or a cut, the first messages are as old as the silence. They can show that
    /// the replica lacks entries, but not that it is current.
    pub(crate) fn note_committed(&self, committed: LogPosition, now: Instant) {
        let mut state = self.state.lock();
        if now > state.heard_at + self.max {
            state.doubted_until = now + self.max;
        }
        state.heard_at = now;
        // A new leader may know less than the one before it.
        let committed = state.committed.map_or(committed, |known| known.max(committed));
        state.committed = Some(committed);
        if now >= state.doubted_until {
            state.awaited.get_or_insert((committed, now));
        }
        self.settle(&mut state);
    }

    /// Records the last entry that the replica has applied.
    pub(crate) fn note_applied(&self, applied: Option<LogPosition>) {
        let mut state = self.state.lock();
        state.applied = applied;
        self.settle(&mut state);
    }

    /// Records that the replica led its group `at` this time, so that it was current.
    pub(crate) fn note_led(&self, at: Instant) {
        let mut state = self.state.lock();
        state.heard_at = state.heard_at.max(at);
        state.current_at = state.current_at.max(at);
    }

    fn settle(&self, state: &mut State) {
        let applied = state.applied;
        if let Some((_, heard_at)) = state.awaited.take_if(|(entry, _)| Some(*entry) <= applied) {
            state.current_at = state.current_at.max(heard_at);
        }
        self.lacks_entries.store(applied < state.committed, Ordering::Release);
    }

    /// Returns the time since the replica was last current. Zero if it knows of nothing it lacks.
    pub(crate) fn get(&self) -> Duration {
        if !self.lacks_entries.load(Ordering::Acquire) {
            return Duration::ZERO;
        }
        self.state.lock().current_at.elapsed()
    }

    /// Whether the lag exceeds its limit.
    pub(crate) fn is_behind(&self) -> bool {
        self.get() > self.max
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn entry(log_index: u64) -> LogPosition {
        LogPosition { term: 1, log_index }
    }

    fn started() -> Lag {
        let lag = Lag::new(SECOND, Instant::now());
        lag.note_applied(Some(entry(0)));
        lag
    }

    /// Commits an entry every 100 ms, and applies the one that `applied` names.
    /// Returns in how many of these steps the replica was behind.
    async fn follow(
        lag: &Lag,
        entries: std::ops::Range<u64>,
        applied: impl Fn(u64) -> u64,
    ) -> usize {
        let mut behind = 0;
        for log_index in entries {
            advance(SECOND / 10).await;
            lag.note_committed(entry(log_index), Instant::now());
            lag.note_applied(Some(entry(applied(log_index))));
            behind += usize::from(lag.is_behind());
        }
        behind
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_is_behind_by_the_age_of_what_it_lacks_and_not_by_its_amount() {
        let lag = started();
        let late = |steps| move |log_index: u64| log_index.saturating_sub(steps);
        assert_eq!(follow(&lag, 1..100, late(4)).await, 0, "it always lacks entries");
        assert!(follow(&lag, 100..120, |_| 99).await >= 10);
        assert_eq!(follow(&lag, 120..200, late(11)).await, 80);
        assert_eq!(follow(&lag, 200..210, late(0)).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_have_waited_during_a_silence_do_not_make_a_replica_current() {
        let lag = started();
        advance(SECOND * 60).await;
        assert_eq!(lag.get(), Duration::ZERO, "it knows of nothing that it lacks");
        lag.note_committed(entry(0), Instant::now());
        lag.note_committed(entry(600), Instant::now());
        assert_eq!(lag.get(), SECOND * 60);
        lag.note_committed(entry(3), Instant::now());
        lag.note_applied(Some(entry(599)));
        assert!(lag.is_behind(), "a late message has hidden what it lacks");
        assert_eq!(follow(&lag, 601..620, |log_index| log_index - 1).await, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_has_just_led_is_not_behind_its_successor() {
        let lag = started();
        advance(SECOND * 60).await;
        lag.note_led(Instant::now());
        assert_eq!(follow(&lag, 1..30, |log_index| log_index - 1).await, 0);
    }
}
