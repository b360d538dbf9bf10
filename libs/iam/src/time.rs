//! Rows and tokens store times as seconds since 1970.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;

pub(crate) const HOUR: u64 = 3_600;

pub(crate) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).as_ref().map_or(0, Duration::as_secs)
}

/// Displays in ISO 8601.
pub(crate) fn timestamp(seconds: u64) -> Timestamp {
    Timestamp::from_second(seconds.try_into().unwrap_or(i64::MAX)).unwrap_or(Timestamp::MAX)
}

pub(crate) fn iso(seconds: u64) -> String {
    timestamp(seconds).to_string()
}
