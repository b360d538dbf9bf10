//! The version of a volume: a counter, and the process runs that advanced it. Pure.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

/// A fork stays visible for this many runs that have changed the log.
const RUNS_MAX: usize = 16;

/// Versions of one volume are ordered, unless the volume was rolled back and has advanced again. Those two are not comparable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    generation: u64,
    /// The first generation of each of the last runs, and the run's random id. Oldest first.
    runs: Vec<(u64, u64)>,
}

impl Lineage {
    pub(super) fn advance(&mut self, run: u64) {
        self.generation = self.generation.saturating_add(1);
        if self.runs.last().is_none_or(|(_, last)| *last != run) {
            self.runs.push((self.generation, run));
            self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
        }
    }

    /// Orders two versions by descent. `None` if neither descends from the other.
    pub(crate) fn compare(&self, other: &Self) -> Option<Ordering> {
        let shared = self.generation.min(other.generation);
        match (self.run_at(shared), other.run_at(shared)) {
            (Some(one), Some(another)) if one != another => None,
            _ => Some(self.generation.cmp(&other.generation)),
        }
    }

    fn run_at(&self, generation: u64) -> Option<u64> {
        self.runs.iter().rev().find(|(first, _)| *first <= generation).map(|(_, run)| *run)
    }

    /// The lineage with one generation by each of `runs`.
    #[cfg(test)]
    pub(crate) fn of(runs: &[u64]) -> Self {
        let mut lineage = Self::default();
        runs.iter().for_each(|run| lineage.advance(*run));
        lineage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_is_older_until_it_advances_and_a_fork_after_that() {
        let check = |one: &[u64], other: &[u64], expected: Option<Ordering>| {
            let (one, other) = (Lineage::of(one), Lineage::of(other));
            assert_eq!(one.compare(&other), expected, "{one:?} {other:?}");
            assert_eq!(other.compare(&one), expected.map(Ordering::reverse));
        };
        check(&[], &[], Some(Ordering::Equal));
        check(&[], &[1], Some(Ordering::Less));
        check(&[1, 1], &[1, 1, 1], Some(Ordering::Less));
        check(&[1, 1], &[1, 1, 2, 3], Some(Ordering::Less));
        check(&[1, 2], &[1, 1, 1], None);
        check(&[1, 2, 2, 3, 3], &[1, 1, 1], None);
        let many: Vec<u64> = (1..100).collect();
        check(&[1, 2], &many, Some(Ordering::Less));
        assert_eq!(Lineage::of(&many).runs.len(), RUNS_MAX);
    }
}
