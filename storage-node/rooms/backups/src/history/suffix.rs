//! The text that follows the cluster id in the folder name of a later history.

pub(super) fn history_suffix(millis: u64, random: u64) -> String {
    format!(".{millis:014}-{:08x}", random & u64::from(u32::MAX))
}

/// Matches exactly what [`history_suffix`] returns, so that a user's file such as `UUID.json` stays visible.
pub fn is_history_suffix(suffix: &str) -> bool {
    let has = |text: &str, digits, radix| {
        text.len() == digits && text.chars().all(|digit| digit.is_digit(radix))
    };
    let parts = suffix.strip_prefix('.').and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(millis, random)| has(millis, 14, 10) && has(random, 8, 16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_written_suffix_is_recognised() {
        for (millis, random) in [(0, 0), (1_800_000_000_000, u64::MAX)] {
            assert!(is_history_suffix(&history_suffix(millis, random)));
        }
    }
}
