//! Removes secrets from the error texts of libraries and servers.
//!
//! Such a text may quote only a part of a secret, or escape some of its characters. So every run of [`RUN_BYTES`] that also occurs in
//! a secret is removed. A shorter secret is removed where it stands as a whole word.

use std::collections::BTreeSet;

pub(super) const REDACTED: &str = "[redacted]";

/// Shorter runs of a key occur in ordinary words too.
const RUN_BYTES: usize = 10;

/// It has no `Debug`, because it holds the secrets.
#[derive(Default)]
pub(super) struct Redaction {
    runs: BTreeSet<[u8; RUN_BYTES]>,
    short: Vec<String>,
}

impl Redaction {
    pub(super) fn of<'a>(secrets: impl Iterator<Item = &'a str>) -> Self {
        let mut redaction = Self::default();
        for secret in secrets.filter(|secret| !secret.is_empty()) {
            if secret.len() < RUN_BYTES {
                redaction.short.push(secret.to_owned());
            }
            redaction.runs.extend(runs(secret));
        }
        redaction
    }

    pub(super) fn apply(&self, text: &str) -> String {
        let mut is_secret = vec![false; text.len()];
        let mut mark = |start: usize, length: usize| {
            is_secret.iter_mut().skip(start).take(length).for_each(|byte| *byte = true);
        };
        for (start, _) in runs(text).enumerate().filter(|(_, run)| self.runs.contains(run)) {
            mark(start, RUN_BYTES);
        }
        let is_letter = |at: Option<usize>| {
            at.and_then(|at| text.as_bytes().get(at)).is_some_and(u8::is_ascii_alphanumeric)
        };
        for (start, word) in self.short.iter().flat_map(|word| text.match_indices(word.as_str())) {
            if !is_letter(start.checked_sub(1)) && !is_letter(Some(start + word.len())) {
                mark(start, word.len());
            }
        }
        let mut shown = String::new();
        for (at, character) in text.char_indices() {
            if is_secret.get(at) == Some(&false) {
                shown.push(character);
            } else if !shown.ends_with(REDACTED) {
                shown.push_str(REDACTED);
            }
        }
        shown
    }
}

fn runs(text: &str) -> impl Iterator<Item = [u8; RUN_BYTES]> {
    text.as_bytes().windows(RUN_BYTES).filter_map(|run| run.try_into().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(secret: &str, text: &str, expected: &str) {
        assert_eq!(Redaction::of([secret].into_iter()).apply(text), expected);
    }

    #[test]
    fn whole_secrets_and_their_parts_are_removed() {
        let key = "MIIEvQIBADANBg\nkqhkiG9w0BAQEF";
        check(key, &format!("cannot open {key}: größer"), "cannot open [redacted]: größer");
        check(key, &format!("invalid: {key:?}"), "invalid: \"[redacted]\\n[redacted]\"");
        check(key, "near `IEvQIBADAN`", "near `[redacted]`");
        check("key", "the key is no keyword", "the [redacted] is no keyword");
        check("", "nothing", "nothing");
    }
}
