//! Removes secrets from the error texts of libraries and servers.
//!
//! Such a text may quote only a part of a secret, or escape some of its characters. So every run of [`RUN_BYTES`] that also occurs in
//! a secret is removed. A shorter secret is removed wherever it occurs, and one of up to [`WORD_BYTES_MAX`] only as a whole word.

use std::collections::BTreeSet;
use std::path::Path;

use stator_kit::text;

use crate::options::{GOOGLE_KEY_FILES, Options, SECRET_BYTES_MAX, sensitive_values};
use crate::place::Service;

/// The text that replaces a secret.
pub(crate) const REDACTED: &str = "[redacted]";

/// The shortest part of a secret that is removed. Shorter runs of a key occur in ordinary words too.
const RUN_BYTES: usize = 10;
/// The longest secret that is removed only as a whole word. Such short texts occur within ordinary words too.
const WORD_BYTES_MAX: usize = 5;

/// The secrets of one client. It has no `Debug`, which would show them.
#[derive(Clone, Default)]
pub(crate) struct Redaction {
    /// Every run of every secret.
    runs: BTreeSet<[u8; RUN_BYTES]>,
    /// The secrets that are shorter than a run.
    short: Vec<String>,
}

impl Redaction {
    /// Returns the redaction for a client. It covers `given`, all credentials among the options, and the key files that they name.
    pub(crate) fn of_store<'a>(
        service: Service,
        options: &Options,
        given: impl Iterator<Item = &'a str>,
    ) -> Self {
        let files = GOOGLE_KEY_FILES.iter().filter_map(|name| options.get(*name));
        let files = files.filter_map(|path| text::read(Path::new(path), SECRET_BYTES_MAX).ok());
        let mut secrets: Vec<String> = files.collect();
        secrets.extend(given.map(str::to_owned));
        Self::of(secrets.iter().map(String::as_str).chain(sensitive_values(service, options)))
    }

    /// Returns the redaction of these secrets.
    fn of<'a>(secrets: impl Iterator<Item = &'a str>) -> Self {
        let mut redaction = Self::default();
        for secret in secrets.filter(|secret| !secret.is_empty()) {
            if secret.len() < RUN_BYTES {
                redaction.short.push(secret.to_owned());
            }
            redaction.runs.extend(runs(secret));
        }
        redaction
    }

    /// Returns `text` with [`REDACTED`] in place of each secret.
    pub(crate) fn apply(&self, text: &str) -> String {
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
            let is_whole = !is_letter(start.checked_sub(1)) && !is_letter(Some(start + word.len()));
            if is_whole || word.len() > WORD_BYTES_MAX {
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

/// Returns all runs of [`RUN_BYTES`] in `text`, in order.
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
        check("sesame", "token%3Dsesame1", "token%3D[redacted]1");
        check("", "nothing", "nothing");
    }

    #[test]
    fn a_client_hides_its_secret_its_credentials_its_passwords_and_its_key_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "in-the-key-file").unwrap();
        let options = [
            ("google_service_account", file.path().to_str().unwrap()),
            ("google_bearer_token", "bearer"),
            ("proxy_url", "http://user:password@proxy"),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let redaction = Redaction::of_store(Service::Google, &options, ["given"].into_iter());
        let shown = redaction.apply("user given bearer password in-the-key-file");
        assert_eq!(shown, "user [redacted] [redacted] [redacted] [redacted]");
    }
}
