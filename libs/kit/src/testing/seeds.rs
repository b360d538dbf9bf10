//! Chooses the seeds of a simulation, by the variable `STATOR_SEEDS`.

use std::ops::Range;

/// The value with which `cargo xtask test --long` gives each simulation its own larger number of seeds.
const LONG: &str = "long";

/// Returns the seeds that a simulation runs.
///
/// These are `usual` by default. With `STATOR_SEEDS=long` they go on up to `long_end`. `STATOR_SEEDS=FIRST..LAST` names them,
/// both ends included.
///
/// # Panics
/// If the variable has another form.
#[must_use]
pub fn seeds(usual: Range<u64>, long_end: u64) -> Range<u64> {
    match setting().as_deref() {
        None => usual,
        Some(LONG) => usual.start..long_end,
        Some(text) => parse(text).expect("STATOR_SEEDS is `long` or `FIRST..LAST`"),
    }
}

pub(super) fn is_long_run() -> bool {
    setting().as_deref() == Some(LONG)
}

fn setting() -> Option<String> {
    std::env::var("STATOR_SEEDS").ok()
}

fn parse(text: &str) -> Option<Range<u64>> {
    let (first, last) = text.split_once("..")?;
    let seeds = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    (!seeds.is_empty()).then_some(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_includes_both_ends_and_is_never_empty() {
        assert_eq!(["7..7", "0..2"].map(parse), [Some(7..8), Some(0..3)]);
        assert_eq!(["7", "3..2", "..2", "a..b"].map(parse), [None, None, None, None]);
    }
}
