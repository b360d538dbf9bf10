//! Estimates the age of log entries. The log does not record it, so the leader periodically notes
//! its last index.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// With a note a second, ages of two minutes are exact to the second. Older ones get coarser.
const NOTES_MAX: usize = 128;

/// Notes of the last index of a log, with the time at which each was first seen. Both ascend.
#[derive(Debug, Default)]
pub(super) struct Ages(VecDeque<(u64, Instant)>);

impl Ages {
    pub(super) fn note(&mut self, last_index: u64, now: Instant) {
        if self.0.back().is_some_and(|(noted, _)| *noted >= last_index) {
            return;
        }
        if self.0.len() >= NOTES_MAX {
            // The first note stays: a replica that is away needs it for as long as it is away.
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
        self.0.push_back((last_index, now));
    }

    /// Returns a lower bound on the entry's age. Zero if it is newer than all notes.
    pub(super) fn of(&self, log_index: u64, now: Instant) -> Duration {
        let first = self.0.iter().find(|(noted, _)| *noted >= log_index);
        first.map_or(Duration::ZERO, |(_, seen)| now.saturating_duration_since(*seen))
    }

    /// Drops the notes that only entries before `log_index` need.
    pub(super) fn forget_before(&mut self, log_index: u64) {
        self.0.retain(|(noted, _)| *noted >= log_index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn an_entry_is_as_old_as_the_first_note_that_has_it() {
        let (mut ages, start) = (Ages::default(), Instant::now());
        for (second, last_index) in [(0, 10), (1, 10), (2, 20), (3, 30)] {
            ages.note(last_index, after(start, second));
        }
        let seconds = |ages: &Ages, index| ages.of(index, after(start, 5)).as_secs();
        assert_eq!([1, 10, 11, 30, 31].map(|index| seconds(&ages, index)), [5, 5, 3, 2, 0]);
        ages.forget_before(20);
        assert_eq!((ages.0.len(), seconds(&ages, 20)), (2, 3));
    }

    #[test]
    fn a_long_wait_takes_little_memory_and_no_age_is_too_high() {
        let (mut ages, start) = (Ages::default(), Instant::now());
        (0..10_000).for_each(|second| ages.note(second, after(start, second)));
        assert!(ages.0.len() <= NOTES_MAX);
        let seconds = |index| ages.of(index, after(start, 10_000)).as_secs();
        assert_eq!(seconds(0), 10_000);
        assert!((0..10_000).all(|index| (1..=10_000 - index).contains(&seconds(index))));
    }
}
