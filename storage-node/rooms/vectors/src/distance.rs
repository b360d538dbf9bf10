//! Exact scores. They are computed in 64 bits, in which no product of 32-bit floats overflows or underflows.
//!
//! A *cost* orders results like their score, but lower is always better.

use stator_model::table::DistanceFunction::{self, Cosine, DotProduct, Euclidean};

/// Independent sums, which the compiler keeps in vector registers.
const LANES: usize = 8;

/// Converts a vector into the form that [`cost`] takes. For the cosine that has length one, unless it is zero.
pub(crate) fn prepare(distance: DistanceFunction, floats: impl Iterator<Item = f32>) -> Vec<f64> {
    let mut vector: Vec<f64> = floats.map(f64::from).collect();
    if distance == Cosine {
        let scale = dot(&vector, &vector).sqrt().recip();
        if scale.is_finite() {
            vector.iter_mut().for_each(|element| *element *= scale);
        }
    }
    vector
}

pub(crate) fn cost(distance: DistanceFunction, one: &[f64], other: &[f64]) -> f64 {
    match distance {
        Cosine | DotProduct => -dot(one, other),
        Euclidean => sum(one, other, |a, b| (a - b) * (a - b)),
    }
}

pub(crate) fn score(distance: DistanceFunction, cost: f64) -> f64 {
    match distance {
        // Rounding must not keep a vector from scoring zero against itself.
        Cosine if 1.0 + cost < 1e-14 => 0.0,
        Cosine => (1.0 + cost).min(2.0),
        DotProduct => 0.0 - cost,
        Euclidean => cost.sqrt(),
    }
}

pub(crate) fn dot(one: &[f64], other: &[f64]) -> f64 {
    sum(one, other, |a, b| a * b)
}

pub(crate) fn sum(one: &[f64], other: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let ((ones, one_rest), (others, other_rest)) =
        (one.as_chunks::<LANES>(), other.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (one, other) in ones.iter().zip(others) {
        for ((sum, a), b) in sums.iter_mut().zip(one).zip(other) {
            *sum += term(*a, *b);
        }
    }
    one_rest.iter().zip(other_rest).map(|(a, b)| term(*a, *b)).chain(sums).sum()
}
