//! Rounds the figures that `kubectl get` shows, so that an object causes a write only when a figure has really changed.

use jiff::{SignedDuration, Timestamp};

use super::table_changes::ServiceRecovery;

/// Returns `number` rounded down to two significant digits.
pub fn rounded(number: i64) -> i64 {
    let unit = 10_i64.pow(number.checked_ilog10().unwrap_or(0).saturating_sub(1));
    number / unit * unit
}

/// Returns a [`rounded`] number of bytes with a decimal unit, such as `1.2 GB`.
pub fn size(bytes: i64) -> String {
    let bytes = rounded(bytes);
    let (mut unit, mut name) = (1, "B");
    for larger in ["kB", "MB", "GB", "TB", "PB"] {
        if bytes >= unit * 1_000 {
            (unit, name) = (unit * 1_000, larger);
        }
    }
    match bytes % unit * 10 / unit {
        0 => format!("{} {name}", bytes / unit),
        tenths => format!("{}.{tenths} {name}", bytes / unit),
    }
}

/// Returns how far the latest restorable time of a table lies back, or `off`. `None` while the table has no such time yet.
pub fn recovery_point(recovery: &ServiceRecovery, now: Timestamp) -> Option<&'static str> {
    if !recovery.enabled {
        return Some("off");
    }
    Some(age(now.duration_since(recovery.latest?)))
}

/// Returns the archive's `lag` as `<5m`, `<1h`, `<1d` or `>1d`.
///
/// Five minutes is far above the interval between uploads, so a healthy archive causes no writes of the status.
pub fn age(lag: SignedDuration) -> &'static str {
    let steps = [(5, "<5m"), (60, "<1h"), (24 * 60, "<1d")];
    let step = steps.into_iter().find(|(minutes, _)| lag < SignedDuration::from_mins(*minutes));
    step.map_or(">1d", |(_, text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_keep_two_digits() {
        assert_eq!([0, 7, 99, 101, 12_999].map(rounded), [0, 7, 99, 100, 12_000]);
        let sizes = [0, 999, 1_000, 1_299_999, 56_700_000_000].map(size);
        assert_eq!(sizes, ["0 B", "990 B", "1 kB", "1.2 MB", "56 GB"]);
    }

    #[test]
    fn the_recovery_point_shows_an_archive_that_has_stopped() {
        let latest = Some(Timestamp::UNIX_EPOCH);
        let recovery =
            ServiceRecovery { enabled: true, period_in_days: None, earliest: latest, latest };
        let at = |second| recovery_point(&recovery, Timestamp::from_second(second).unwrap());
        assert_eq!([70, 300, 3_600, 86_400].map(at), ["<5m", "<1h", "<1d", ">1d"].map(Some));
    }
}
