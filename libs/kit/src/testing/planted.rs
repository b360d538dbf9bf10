//! Checks that a seeded test catches a planted bug.

/// Asserts that the history of the seed `pinned` shows a planted bug. `is_caught` runs the history of one seed.
///
/// Any change to the timing of the code under test changes that history. So if `pinned` no longer shows the bug, this tries
/// `others`, and the test fails only if none does. With `STATOR_SEEDS=long`, which `cargo xtask test --long` sets, it
/// also fails for a seed that is out of date, and names the seed to pin.
///
/// # Panics
/// As described.
#[track_caller]
pub fn assert_caught(
    pinned: u64,
    others: impl IntoIterator<Item = u64>,
    is_caught: impl FnMut(u64) -> bool,
) {
    let is_strict = super::seeds::is_long_run();
    if let Err(problem) = check(pinned, others, is_caught, is_strict) {
        panic!("{problem}");
    }
}

fn check(
    pinned: u64,
    others: impl IntoIterator<Item = u64>,
    mut is_caught: impl FnMut(u64) -> bool,
    is_strict: bool,
) -> Result<(), String> {
    if is_caught(pinned) {
        return Ok(());
    }
    match others.into_iter().find(|seed| *seed != pinned && is_caught(*seed)) {
        None => Err("no seed shows the planted bug".to_owned()),
        Some(seed) if is_strict => {
            Err(format!("seed {pinned} no longer shows the planted bug: pin seed {seed}"))
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_seeds_run_only_if_the_pinned_one_misses_the_bug() {
        let run = |pinned, shows, is_strict| {
            let mut tried = Vec::new();
            let is_caught = |seed| {
                tried.push(seed);
                seed == shows
            };
            (check(pinned, 0..4, is_caught, is_strict), tried)
        };
        assert_eq!(run(2, 2, true), (Ok(()), vec![2]));
        assert_eq!(run(1, 2, false), (Ok(()), vec![1, 0, 2]));
        assert!(run(1, 2, true).0.unwrap_err().ends_with("pin seed 2"));
        assert!(run(1, 9, false).0.unwrap_err().starts_with("no seed"));
    }
}
