//! Tumbling windows. A shard has at most one open window, which is saved with its checkpoint.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// A larger state ends its window early. Escaping can double it, and the checkpoint must fit into an item of 400 KB.
pub(super) const STATE_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bounds {
    pub(super) start: Timestamp,
    pub(super) end: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Window {
    pub(super) bounds: Bounds,
    /// The handler's JSON as text, so that its numbers keep all digits.
    pub(super) state: String,
    /// The window's first record. It names the window when the final call fails.
    pub(super) sequence_number: String,
}

impl Bounds {
    /// `seconds` is positive.
    pub(super) fn around(time: Timestamp, seconds: i64) -> Self {
        let start = time.as_second().div_euclid(seconds) * seconds;
        let at = |second| Timestamp::from_second(second).unwrap_or(time);
        Self { start: at(start), end: at(start + seconds) }
    }
}

impl Window {
    pub(super) fn new(bounds: Bounds, sequence_number: &str) -> Self {
        Self { bounds, state: "{}".to_owned(), sequence_number: sequence_number.to_owned() }
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.state.len() > STATE_BYTES_MAX
    }
}
