//! The skewed choice of keys in YCSB's mixes.

/// A Zipfian distribution: the rank `k` has a probability in proportion to `1 / k^exponent`.
pub struct Zipfian {
    /// For each rank, the sum of the weights up to it.
    sums: Vec<f64>,
}

impl Zipfian {
    /// Returns the distribution over the ranks from 1 to `ranks`.
    #[must_use]
    pub fn new(ranks: u32, exponent: f64) -> Self {
        let add = |sum: &mut f64, rank| {
            *sum += f64::from(rank).powf(-exponent);
            Some(*sum)
        };
        Self { sums: (1..=ranks).scan(0.0, add).collect() }
    }

    /// Returns the rank for a uniform random number from 0 to 1.
    #[must_use]
    pub fn rank(&self, uniform: f64) -> usize {
        let point = uniform * self.sums.last().unwrap_or(&0.0);
        1 + self.sums.partition_point(|sum| *sum < point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often each rank comes from evenly spaced numbers.
    fn counts(exponent: f64, draws: u32) -> [u32; 4] {
        let (zipfian, mut counts) = (Zipfian::new(4, exponent), [0; 4]);
        for draw in 0..draws {
            counts[zipfian.rank((f64::from(draw) + 0.5) / f64::from(draws)) - 1] += 1;
        }
        counts
    }

    #[test]
    fn zipfian_ranks_follow_the_power_law() {
        assert_eq!(counts(1.0, 25), [12, 6, 4, 3]);
        assert_eq!(counts(2.0, 205), [144, 36, 16, 9]);
    }

    #[test]
    fn zipfian_ranks_stay_in_their_range() {
        let zipfian = Zipfian::new(10_000, 1.001);
        assert_eq!([0.0, 1.0].map(|uniform| zipfian.rank(uniform)), [1, 10_000]);
    }
}
