//! Times and items as text, so that they look the same in all commands.

use jiff::{SignedDuration, Timestamp};
use stator_exchange::write_plain_item;
use stator_model::Item;

/// Returns the time that is `seconds` after 1970, in UTC and to the second.
pub(crate) fn time(seconds: f64) -> String {
    let since = SignedDuration::try_from_secs_f64(seconds).unwrap_or_default();
    let time = Timestamp::from_duration(since).unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Returns an item as JSON without the types of its values.
pub(crate) fn plain(item: &Item) -> String {
    let mut json = Vec::new();
    write_plain_item(item, &mut json);
    String::from_utf8_lossy(&json).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_told_in_utc() {
        assert_eq!(time(1.9), "1970-01-01T00:00:01Z");
    }
}
