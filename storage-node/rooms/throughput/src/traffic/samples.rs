//! Choosing where to split a partition, from a bounded sample of its keys. Pure.

use bytes::Bytes;
use stator_table::keys::{hash_of, position_of_key};

const SAMPLES_MAX: usize = 128;
/// Fewer say nothing about where the weight lies.
const SAMPLES_MIN: usize = 16;
/// Each side of a cut has at least one in so many samples. Otherwise a split would gain too little.
const SIDE_PART_MIN: usize = 5;

/// The positions of keys at even steps of weight, in the order in which they came.
#[derive(Debug)]
pub struct Samples {
    positions: Vec<Bytes>,
    step: u64,
    /// Since the last sample.
    weight: u64,
}

impl Samples {
    /// Returns an empty sample for a total weight of about `expected`.
    /// A total weight well below `expected` leaves few samples or none, so it costs no memory.
    pub fn expecting(expected: u64) -> Self {
        Self { positions: Vec::new(), step: (expected / SAMPLES_MAX as u64).max(1), weight: 0 }
    }

    /// Adds `weight` at `key`, and samples its position at each full step. A full sample is halved, and its step doubles.
    pub fn add(&mut self, key: &[u8], weight: u64) {
        self.weight += weight;
        while self.weight >= self.step {
            self.weight -= self.step;
            self.positions.push(Bytes::copy_from_slice(position_of_key(key)));
            if self.positions.len() == SAMPLES_MAX {
                self.positions = self.positions.drain(..).skip(1).step_by(2).collect();
                // Odd, so that keys which take turns are not always met at the same one.
                self.step = self.step * 2 + 1;
            }
        }
    }

    /// A position that divides the weight. Only if `within_key` may it lie between the items of one partition key.
    pub fn cut(&self, within_key: bool) -> Option<Bytes> {
        cut_of(&self.positions, within_key)
    }

    /// A cut for the first half of the samples that also divides the second half. There is none if the weight wanders, as with
    /// sort keys that only grow: one of the two parts would get all later requests.
    pub(crate) fn lasting_cut(&self, within_key: bool) -> Option<Bytes> {
        let (earlier, later) = self.positions.split_at(self.positions.len() / 2);
        let divides = |cut: &Bytes| {
            divides(later.iter().filter(|position| *position < cut).count(), later.len())
        };
        cut_of(earlier, within_key).filter(divides)
    }
}

/// Prefers a cut between two hashes, so that a Query reads one partition.
fn cut_of(positions: &[Bytes], within_key: bool) -> Option<Bytes> {
    if positions.len() < SAMPLES_MIN {
        return None;
    }
    let mut sorted = positions.to_vec();
    sorted.sort();
    let pairs = (1..).zip(sorted.iter().zip(sorted.iter().skip(1)));
    let pairs = pairs.filter(|(before, (low, high))| low != high && divides(*before, sorted.len()));
    let cuts = pairs.filter_map(|(before, (low, high))| {
        let is_within = hash_of(low) == hash_of(high);
        let cut =
            if is_within { high.clone() } else { hash_of(high)?.to_be_bytes().to_vec().into() };
        (within_key || !is_within).then_some((is_within, before.abs_diff(sorted.len() / 2), cut))
    });
    cuts.min().map(|(_, _, cut)| cut)
}

fn divides(before: usize, all: usize) -> bool {
    before.min(all - before) * SIDE_PART_MIN >= all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples of 10,000 requests. `key` gives hash and sort key of each.
    fn samples(key: impl Fn(u64) -> (u64, u64)) -> Samples {
        let mut samples = Samples::expecting(1_000);
        for (hash, sort) in (0..10_000).map(key) {
            samples.add(&[7, hash, sort].map(u64::to_be_bytes).concat(), 1);
            assert!(samples.positions.len() < SAMPLES_MAX);
        }
        samples
    }

    fn scattered(number: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&number.to_be_bytes()) % 1_000
    }

    #[test]
    fn the_cut_follows_the_requests_and_not_the_hashes() {
        let cut = samples(|at| (5_000 + scattered(at), at)).lasting_cut(true).unwrap();
        assert_eq!(cut.len(), 8);
        assert!((5_300..5_700).contains(&hash_of(&cut).unwrap()), "{cut:?}");
    }

    #[test]
    fn one_hot_partition_key_is_cut_by_sort_key_where_that_is_allowed() {
        let samples = samples(|at| (9, scattered(at)));
        let cut = samples.lasting_cut(true).unwrap();
        assert_eq!(hash_of(&cut), Some(9));
        assert!((300..700).contains(&hash_of(&cut[8..]).unwrap()), "{cut:?}");
        assert_eq!(samples.lasting_cut(false), None);
    }

    #[test]
    fn no_cut_helps_one_hot_item_or_sort_keys_that_only_grow() {
        let mostly_one = |at| if scattered(at) < 950 { (500, 0) } else { (scattered(at + 1), 0) };
        assert_eq!(samples(mostly_one).lasting_cut(true), None);
        assert_eq!(samples(|at| (9, at)).lasting_cut(true), None);
        // Their bytes can be divided.
        assert!(samples(|at| (9, at)).cut(true).is_some());
    }

    #[test]
    fn a_quiet_partition_keeps_no_keys() {
        let mut samples = Samples::expecting(1_000_000);
        (0..100).for_each(|_| samples.add(&[0; 20], 3));
        assert!(samples.positions.is_empty());
    }
}
