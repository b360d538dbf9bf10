//! The keys with the greatest sums, in bounded memory. Pure.
//!
//! This is Space-Saving (Metwally, Agrawal and El Abbadi, 2005), with half of the keys evicted at once.
//!
//! Invariant: the true sum of a listed key lies between `sum` and `sum + error`, and that of any other is at most `floor`. Each
//! rise of the floor takes as much from at least [`KEYS_MAX`] / 2 keys, so it stays below 1/128 of all that was added.

use std::collections::BTreeMap;

use bytes::Bytes;
use stator_catalog::message::figures::{CountedKey, CountedKeys};
use stator_kit::collections::SeededHashMap;

/// Up to so many different keys are counted exactly.
const KEYS_MAX: usize = 256;
/// The memory of an empty summary with its place in a map, and of one slot without its key.
const SUMMARY_BYTES: usize = 400;
const SLOT_BYTES: usize = 96;

/// The keys with the greatest sums under one rule, in one minute on one node.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// Keys that a client has chosen to collide cost little in so small a map.
    counts: SeededHashMap<Box<[u8]>, Count>,
    floor: f64,
    key_bytes: usize,
    /// The most keys that it ever had. The map does not shrink.
    slots: usize,
}

/// Adds up the summaries of several minutes or nodes.
#[derive(Debug, Default)]
pub(super) struct Merged {
    /// Here `error` is relative to `floor`, so a key that a part lacks needs no update.
    counts: BTreeMap<Bytes, Count>,
    floor: f64,
}

/// The counted sum of a key, and by how much the true sum may exceed it.
#[derive(Debug, Clone, Copy, Default)]
struct Count {
    sum: f64,
    error: f64,
}

impl Summary {
    /// Returns an empty summary for keys that may have had sums up to `floor` before.
    pub(super) fn above(floor: f64) -> Self {
        Self { floor, ..Self::default() }
    }

    pub(super) fn add(&mut self, key: &[u8], weight: f64) {
        if let Some(count) = self.counts.get_mut(key) {
            count.sum += weight;
            return;
        }
        if self.counts.len() >= KEYS_MAX {
            self.evict();
        }
        self.counts.insert(key.into(), Count { sum: weight, error: self.floor });
        self.key_bytes += key.len();
        self.slots = self.slots.max(self.counts.len());
    }

    pub(super) fn memory_bytes(&self) -> usize {
        SUMMARY_BYTES + self.slots * SLOT_BYTES + self.key_bytes
    }

    /// Returns a sum that no key exceeds.
    pub(super) fn ceiling(&self) -> f64 {
        self.counts.values().map(Count::most).fold(self.floor, f64::max)
    }

    pub(super) fn counted(&self) -> CountedKeys {
        let counted = self.counts.iter().map(|(key, count)| CountedKey {
            key: Bytes::copy_from_slice(key),
            sum: count.sum,
            error: count.error,
        });
        CountedKeys { keys: counted.collect(), floor: self.floor }
    }

    /// Drops at least half of the keys, those with the smallest possible sums, and raises the floor.
    fn evict(&mut self) {
        let mut all: Vec<f64> = self.counts.values().map(Count::most).collect();
        let floor = *all.select_nth_unstable_by(KEYS_MAX / 2, f64::total_cmp).1;
        self.counts.retain(|_, count| count.most() > floor);
        self.key_bytes = self.counts.keys().map(|key| key.len()).sum();
        self.floor = floor;
    }
}

impl Merged {
    pub(super) fn add(&mut self, part: CountedKeys) {
        for CountedKey { key, sum, error } in part.keys {
            let count = self.counts.entry(key).or_default();
            count.sum += sum;
            count.error += error - part.floor;
        }
        self.floor += part.floor;
    }

    /// The `most` keys with the greatest sums.
    pub(super) fn top(self, most: usize) -> CountedKeys {
        let Self { counts, floor } = self;
        let mut keys: Vec<_> = counts
            .into_iter()
            .map(|(key, count)| CountedKey { key, sum: count.sum, error: count.error + floor })
            .collect();
        keys.sort_by(|one, other| other.sum.total_cmp(&one.sum));
        let rest = keys.split_off(most.min(keys.len()));
        CountedKeys {
            keys,
            floor: rest.iter().map(|key| key.sum + key.error).fold(floor, f64::max),
        }
    }
}

impl Count {
    fn most(&self) -> f64 {
        self.sum + self.error
    }
}

#[cfg(test)]
pub(super) mod tests {
    use stator_kit::rng::{RandomSource as _, SeededRandom};

    use super::*;

    /// Checks the invariant against the true sums.
    pub(crate) fn check(counted: &CountedKeys, truth: &BTreeMap<Vec<u8>, f64>) {
        let listed: BTreeMap<&[u8], _> = counted.keys.iter().map(|one| (&*one.key, one)).collect();
        assert!(listed.keys().all(|key| truth.contains_key(*key)));
        for (key, sum) in truth {
            let listed = listed.get(key.as_slice());
            let range = listed.map_or(0.0..=counted.floor, |one| one.sum..=one.sum + one.error);
            assert!(range.contains(sum), "{sum} is not in {range:?}");
        }
    }

    #[test]
    fn few_keys_are_exact_and_the_greatest_comes_first() {
        let (mut summary, mut merged) = (Summary::default(), Merged::default());
        for key in (0..=u8::MAX).chain(0..=u8::MAX) {
            summary.add(&[key], f64::from(key) + 0.5);
        }
        merged.add(summary.counted());
        let top = merged.top(2);
        let sums: Vec<_> = top.keys.iter().map(|one| (one.key[0], one.sum, one.error)).collect();
        assert_eq!(sums, [(255, 511.0, 0.0), (254, 509.0, 0.0)]);
        assert_eq!(top.floor, 507.0);
    }

    #[test]
    fn many_keys_stay_within_their_stated_error_through_every_merge() {
        for seed in 0..20 {
            let random = SeededRandom::new(seed);
            let mut truth = BTreeMap::<Vec<u8>, f64>::new();
            let (mut cluster, mut total) = (Merged::default(), 0.0);
            for _node in 0..3 {
                let (mut summary, mut node, mut added) =
                    (Summary::default(), Merged::default(), 0.0);
                for _ in 0..3_000 {
                    let spread = 1 << random.below(16);
                    let key = random.below(spread).to_be_bytes();
                    let weight = (1 + random.below(12)) as f64 / 2.0;
                    summary.add(&key, weight);
                    *truth.entry(key.to_vec()).or_default() += weight;
                    added += weight;
                    assert!(summary.counts.len() <= KEYS_MAX);
                }
                assert!(summary.floor > 0.0 && summary.floor <= added / 128.0, "seed {seed}");
                node.add(summary.counted());
                cluster.add(node.top(100));
                total += added;
            }
            let top = cluster.top(1_000);
            check(&top, &truth);
            assert_eq!(&*top.keys[0].key, [0; 8], "seed {seed}");
            assert!(top.keys[0].error <= total / 128.0, "seed {seed}");
        }
    }
}
