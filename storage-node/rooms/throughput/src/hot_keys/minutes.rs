//! The summaries of all rules of a node, one for each minute, within one budget of memory. Pure.

use std::collections::BTreeMap;

use stator_catalog::message::figures::CountedKeys;
use stator_table::keys::StorageId;

use super::summary::Summary;

/// How many whole minutes are kept beside the present one.
pub const MINUTES_MAX: u64 = 60;
/// A full summary of short keys has 30 KB. So this holds the whole hour of some 20 busy rules, or five minutes of 200.
const MEMORY_BYTES_MAX: usize = 32 << 20;

/// One rule of one enabling.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rule {
    pub(super) storage_id: StorageId,
    pub(super) enabled_millis: u64,
    pub(super) kind: RuleKind,
}

/// By partition key (PK) or by the whole key (SK); consumed units (C) or throttled requests (T).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleKind {
    /// Consumed units by partition key.
    Pkc,
    /// Throttled requests by partition key.
    Pkt,
    /// Consumed units by partition key and sort key.
    Skc,
    /// Throttled requests by partition key and sort key.
    Skt,
}

/// The summaries of a node, by minute and rule.
#[derive(Debug, Default)]
pub(super) struct Minutes {
    /// By minute since 1970. The oldest go first when memory is short.
    summaries: BTreeMap<(u64, Rule), Summary>,
    /// For each minute that has lost summaries: no key in them had a greater sum.
    lost: BTreeMap<u64, f64>,
    memory_bytes: usize,
}

impl Minutes {
    pub(super) fn add(&mut self, minute: u64, rule: Rule, key: &[u8], weight: f64) {
        if let Some(summary) = self.summaries.get_mut(&(minute, rule)) {
            self.memory_bytes -= summary.memory_bytes();
            summary.add(key, weight);
            self.memory_bytes += summary.memory_bytes();
        } else {
            self.forget_before(minute.saturating_sub(MINUTES_MAX));
            let mut summary = Summary::above(self.lost_in(minute));
            summary.add(key, weight);
            self.memory_bytes += summary.memory_bytes();
            self.summaries.insert((minute, rule), summary);
        }
        while self.memory_bytes > MEMORY_BYTES_MAX {
            let Some(((minute, _), summary)) = self.summaries.pop_first() else { break };
            self.memory_bytes -= summary.memory_bytes();
            self.lost.insert(minute, self.lost_in(minute).max(summary.ceiling()));
        }
    }

    pub(super) fn counted(&self, minute: u64, rule: Rule) -> CountedKeys {
        match self.summaries.get(&(minute, rule)) {
            Some(summary) => summary.counted(),
            None => CountedKeys { keys: Vec::new(), floor: self.lost_in(minute) },
        }
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(Rule) -> bool) {
        self.summaries.retain(|(_, rule), _| is_kept(*rule));
        self.memory_bytes = self.summaries.values().map(Summary::memory_bytes).sum();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.summaries.is_empty()
    }

    fn forget_before(&mut self, minute: u64) {
        while let Some(oldest) = self.summaries.first_entry().filter(|one| one.key().0 < minute) {
            self.memory_bytes -= oldest.remove().memory_bytes();
        }
        self.lost.retain(|lost, _| *lost >= minute);
    }

    fn lost_in(&self, minute: u64) -> f64 {
        self.lost.get(&minute).copied().unwrap_or(0.0)
    }
}

impl RuleKind {
    pub(super) const ALL: [Self; 4] = [Self::Pkc, Self::Pkt, Self::Skc, Self::Skt];

    /// Returns the abbreviation that stands in the rule's name, such as `PKC`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pkc => "PKC",
            Self::Pkt => "PKT",
            Self::Skc => "SKC",
            Self::Skt => "SKT",
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_kit::rng::{RandomSource as _, SeededRandom};

    use super::super::summary::Merged;
    use super::super::summary::tests::check;
    use super::*;

    fn rule(table: u64) -> Rule {
        Rule { storage_id: StorageId(table), enabled_millis: 1, kind: RuleKind::Pkc }
    }

    #[test]
    fn old_minutes_and_disabled_rules_free_their_memory() {
        let mut minutes = Minutes::default();
        minutes.add(100, rule(1), b"a", 1.0);
        minutes.add(100 + MINUTES_MAX, rule(2), b"a", 1.0);
        assert_eq!(minutes.counted(100, rule(1)).keys.len(), 1);
        minutes.add(101 + MINUTES_MAX, rule(2), b"a", 1.0);
        assert_eq!(minutes.counted(100, rule(1)), CountedKeys::default());
        minutes.retain(|kept| kept != rule(2));
        assert_eq!((minutes.is_empty(), minutes.memory_bytes), (true, 0));
    }

    #[test]
    fn many_tables_with_long_keys_stay_within_the_budget_and_their_stated_error() {
        let (random, mut minutes, mut truth) =
            (SeededRandom::new(1), Minutes::default(), BTreeMap::<Vec<u8>, f64>::new());
        for number in 0..40_000 {
            let (table, mut key) = (random.below(300), vec![0; 3_000]);
            key[..8].copy_from_slice(&random.below(200).to_be_bytes());
            minutes.add(number / 20_000, rule(table), &key, 1.0);
            assert!(minutes.memory_bytes <= MEMORY_BYTES_MAX);
            if table == 0 {
                *truth.entry(key).or_default() += 1.0;
            }
        }
        assert_eq!(minutes.lost.len(), 2);
        let mut merged = Merged::default();
        (0..2).for_each(|minute| merged.add(minutes.counted(minute, rule(0))));
        check(&merged.top(1_000), &truth);
    }
}
