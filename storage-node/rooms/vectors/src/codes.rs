//! One-bit codes, and the bounds that they give on a cost. The method is RaBitQ (Gao and Long, SIGMOD 2024).
//!
//! A vector's offset from a centre is rotated, and the code keeps the sign of each coordinate. The query's offset is rotated alike, and
//! keeps four bits of each. Counting their common bits estimates the product of the offsets, with a known standard deviation.

use multiversion::multiversion;
use stator_model::table::DistanceFunction;
use xxhash_rust::xxh3::xxh3_64;

use crate::distance::{dot, sum};

/// Short vectors are padded, because the error falls with the number of bits.
const BITS_MIN: usize = 256;
const ROTATION_ROUNDS: usize = 2;
const QUERY_BITS: usize = 4;
/// The width of a bound, in standard deviations. Wider bounds raise the recall, and the number of exact scores.
const DEVIATIONS: f64 = 2.0;
/// The sums of this many codes stay in the processor's first cache.
const BLOCK: usize = 1_024;

/// The codes of some vectors, by slot.
pub(crate) struct Codes {
    is_euclidean: bool,
    centre: Vec<f64>,
    /// For each round of the rotation, a random sign for each coordinate. Their magnitude makes a round keep lengths.
    signs: Vec<f64>,
    /// One list for each word of a code, so that one instruction handles several codes.
    columns: Vec<Vec<u64>>,
    factors: Vec<Factors>,
}

/// What turns the count of common bits into a cost.
#[derive(Clone, Copy)]
struct Factors {
    /// The part of the cost that does not depend on the query.
    base: f64,
    scale: f64,
    /// The error for a query whose offset has length one.
    error: f64,
    ones: f64,
}

impl Codes {
    /// Returns an empty set whose centre is the mean of `sample`. A poor centre only widens the bounds.
    pub(crate) fn new(distance: DistanceFunction, dimensions: usize, sample: &[&[f64]]) -> Self {
        let mut centre = vec![0.0; dimensions];
        for vector in sample {
            centre
                .iter_mut()
                .zip(*vector)
                .for_each(|(mean, element)| *mean += element / sample.len() as f64);
        }
        let bits = dimensions.next_power_of_two().max(BITS_MIN);
        let magnitude = (bits as f64).sqrt().recip();
        let sign =
            |at: u64| if xxh3_64(&at.to_le_bytes()) & 1 == 0 { magnitude } else { -magnitude };
        Self {
            is_euclidean: distance == DistanceFunction::Euclidean,
            centre,
            signs: (0..).map(sign).take(ROTATION_ROUNDS * bits).collect(),
            columns: vec![Vec::new(); bits / 64],
            factors: Vec::new(),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.factors.len() * (size_of::<Factors>() + self.bits() / 8)
            + size_of::<f64>() * (self.centre.len() + self.signs.len())
    }

    /// Adds the code of `vector` in the next slot.
    pub(crate) fn push(&mut self, vector: &[f64]) {
        let rotated = self.rotated_offset(vector);
        let mut ones = 0;
        for (column, coordinates) in self.columns.iter_mut().zip(rotated.as_chunks().0) {
            let word = word_of(coordinates, |coordinate| coordinate > 0.0);
            ones += word.count_ones();
            column.push(word);
        }
        let (square, bits) = (dot(&rotated, &rotated), self.bits() as f64);
        let scale = square / sum(&rotated, &rotated, |a, _| a.abs()).max(f64::MIN_POSITIVE);
        let deviation = ((scale * scale * bits - square).max(0.0) / (bits - 1.0)).sqrt();
        let (base, weight) = if self.is_euclidean {
            (square, 2.0)
        } else {
            (sum(vector, &self.centre, |a, c| (c - a) * c), 1.0)
        };
        self.factors.push(Factors {
            base,
            scale: weight * scale,
            error: weight * DEVIATIONS * deviation,
            ones: ones.into(),
        });
    }

    /// Removes a code, and moves the last one into its slot.
    pub(crate) fn swap_remove(&mut self, slot: usize) {
        for column in &mut self.columns {
            column.swap_remove(slot);
        }
        self.factors.swap_remove(slot);
    }

    /// Calls `visit` with the slot and the lower and upper bound of each cost that may be below a limit. `visit` returns the next limit.
    pub(crate) fn scan(&self, query: &[f64], mut visit: impl FnMut(usize, f64, f64) -> f64) {
        let rotated = self.rotated_offset(query);
        let square = dot(&rotated, &rotated);
        let shared = if self.is_euclidean { square } else { -dot(query, &self.centre) };
        let (low, high) =
            rotated.iter().fold((0.0, 0.0), |(low, high), it| (it.min(low), it.max(high)));
        let step = ((high - low) / f64::from((1 << QUERY_BITS) - 1)).max(f64::MIN_POSITIVE);
        #[expect(clippy::cast_possible_truncation, reason = "a level has four bits")]
        let level = |coordinate: f64| ((coordinate - low) / step + 0.5) as u8;
        let total: f64 = rotated.iter().map(|it| low + step * f64::from(level(*it))).sum();
        let planes_of =
            |chunk| std::array::from_fn(|bit| word_of(chunk, |it| level(it) >> bit & 1 == 1));
        let planes: Vec<[u64; QUERY_BITS]> = rotated.as_chunks().0.iter().map(planes_of).collect();

        let (length, mut limit) = (square.sqrt(), f64::INFINITY);
        for (first, factors) in (0..).step_by(BLOCK).zip(self.factors.chunks(BLOCK)) {
            let mut sums = [0; BLOCK];
            for (column, planes) in self.columns.iter().zip(&planes) {
                add_levels(&mut sums, column.get(first..).unwrap_or_default(), *planes);
            }
            for ((slot, it), levels) in (first..).zip(factors).zip(&sums) {
                let product = 2.0 * (low * it.ones + step * levels.cast_signed() as f64) - total;
                let (cost, error) = (it.base + shared - it.scale * product, it.error * length);
                if cost - error < limit {
                    limit = visit(slot, cost - error, cost + error);
                }
            }
        }
    }

    fn bits(&self) -> usize {
        self.columns.len() * 64
    }

    fn rotated_offset(&self, vector: &[f64]) -> Vec<f64> {
        let mut offset = Vec::with_capacity(self.bits());
        offset.extend(vector.iter().zip(&self.centre).map(|(element, mean)| element - mean));
        offset.resize(self.bits(), 0.0);
        rotate(offset, &self.signs)
    }
}

fn word_of(coordinates: &[f64; 64], is_set: impl Fn(f64) -> bool) -> u64 {
    coordinates.iter().fold(0, |word, coordinate| word << 1 | u64::from(is_set(*coordinate)))
}

/// Adds to each sum the query's levels at the bits that its word has set.
#[multiversion(targets("x86_64+avx512f+avx512vpopcntdq", "x86_64+avx2+popcnt"))]
fn add_levels(sums: &mut [u64], words: &[u64], planes: [u64; QUERY_BITS]) {
    for (sum, word) in sums.iter_mut().zip(words) {
        let count = |plane: u64| u64::from((word & plane).count_ones());
        *sum +=
            count(planes[0]) + 2 * count(planes[1]) + 4 * count(planes[2]) + 8 * count(planes[3]);
    }
}

/// Each round flips random signs and applies the Walsh-Hadamard transform. That acts like a random rotation, in `n log n` steps.
#[multiversion(targets("x86_64+avx2"))]
fn rotate(mut vector: Vec<f64>, signs: &[f64]) -> Vec<f64> {
    let mut next = vector.clone();
    for signs in signs.chunks(vector.len()) {
        vector.iter_mut().zip(signs).for_each(|(element, sign)| *element *= sign);
        for _ in 0..vector.len().ilog2() {
            let (sums, differences) = next.split_at_mut(vector.len() / 2);
            for (([a, b], sum), difference) in
                vector.as_chunks().0.iter().zip(sums).zip(differences)
            {
                (*sum, *difference) = (a + b, a - b);
            }
            std::mem::swap(&mut vector, &mut next);
        }
    }
    vector
}
