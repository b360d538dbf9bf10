//! When one table needs a scheduled backup, and which of its backups have expired. Pure.
//!
//! Every function takes the table's scheduled backups, newest first.

use jiff::SignedDuration;
use stator_catalog::rows::BackupIdRow;
pub use stator_schedule::Retention;
use stator_schedule::{Dialect, StoredBackup};

const HOUR_MILLIS: u64 = 60 * 60 * 1_000;

/// One scheduled backup of a table.
pub(super) struct Attempt<'a> {
    pub(super) id: BackupIdRow,
    pub(super) name: &'a str,
    pub(super) outcome: Outcome<'a>,
}

/// What has become of a scheduled backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome<'a> {
    Running,
    Stored { is_intact: bool, is_mirrored: bool },
    Failed(&'a str),
    Deleted,
}

/// Returns the stored backups that `keep` no longer covers.
pub(super) fn expired(
    keep: Retention,
    attempts: &[Attempt<'_>],
    now_millis: u64,
) -> Vec<BackupIdRow> {
    let time = |millis: u64| SignedDuration::from_millis(i64::try_from(millis).unwrap_or(i64::MAX));
    let (mut ids, mut stored) = (Vec::new(), Vec::new());
    for Attempt { id, outcome, .. } in attempts {
        let Outcome::Stored { is_intact, is_mirrored } = *outcome else { continue };
        let age = time(now_millis) - time(id.millis);
        ids.push(*id);
        stored.push(StoredBackup { age, is_intact, is_mirrored, is_verified: false });
    }
    let verdicts = ids.into_iter().zip(keep.expired(&stored, Dialect::Node));
    verdicts.filter_map(|(id, has_expired)| has_expired.then_some(id)).collect()
}

/// Whether to begin the backup `name` now. A failed one is repeated an hour after it began.
pub(super) fn is_due(attempts: &[Attempt<'_>], name: &str, now_millis: u64) -> bool {
    attempts.iter().all(|attempt| match attempt.outcome {
        Outcome::Running => false,
        Outcome::Failed(_) if attempt.id.millis + HOUR_MILLIS <= now_millis => true,
        _ => attempt.name != name,
    })
}

/// Returns why the first finished attempt in `attempts` failed, or `None` if it did not fail.
pub(super) fn last_failure<'a>(attempts: &[Attempt<'a>]) -> Option<&'a str> {
    match attempts.iter().find(|attempt| attempt.outcome != Outcome::Running)?.outcome {
        Outcome::Failed(reason) => Some(reason),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Deleted, Running};
    use super::*;

    const DAY: u64 = 24 * HOUR_MILLIS;
    const TODAY: u64 = 100 * DAY;
    const GOOD: Outcome<'_> = Outcome::Stored { is_intact: true, is_mirrored: false };
    const MIRRORED: Outcome<'_> = Outcome::Stored { is_intact: true, is_mirrored: true };
    const DAMAGED: Outcome<'_> = Outcome::Stored { is_intact: false, is_mirrored: false };
    const FAILED: Outcome<'_> = Outcome::Failed("full");

    /// One backup a day. Its `random` is its age in days.
    fn daily(outcomes: &[Outcome<'static>]) -> Vec<Attempt<'static>> {
        let attempt = |(age, outcome): (u32, &Outcome<'static>)| Attempt {
            id: BackupIdRow { millis: TODAY - u64::from(age) * DAY, random: age },
            name: if age == 0 { "today" } else { "earlier" },
            outcome: *outcome,
        };
        (0..).zip(outcomes).map(attempt).collect()
    }

    #[track_caller]
    fn check_expired(newest: u32, days: u32, outcomes: &[Outcome<'static>], ages: &[u32]) {
        let expired = expired(Retention { newest, days }, &daily(outcomes), TODAY + 1);
        assert_eq!(Vec::from_iter(expired.iter().map(|id| id.random)), ages);
    }

    #[test]
    fn a_backup_stays_while_the_count_or_the_days_cover_it() {
        check_expired(2, 0, &[GOOD; 4], &[2, 3]);
        check_expired(1, 3, &[GOOD; 4], &[3]);
        check_expired(3, 1, &[GOOD; 4], &[3]);
    }

    #[test]
    fn only_an_intact_backup_of_the_past_displaces_an_older_one() {
        check_expired(1, 0, &[Running, FAILED, DAMAGED, Deleted, GOOD, DAMAGED], &[5]);
        assert!(
            expired(Retention { newest: 1, days: 0 }, &daily(&[GOOD; 2]), TODAY - 1).is_empty()
        );
    }

    #[test]
    fn the_newest_mirrored_backup_stays() {
        check_expired(1, 0, &[GOOD, GOOD, MIRRORED, MIRRORED], &[1, 3]);
    }

    #[test]
    fn a_run_is_repeated_only_after_a_failure() {
        for (outcome, name, hours, expected) in [
            (GOOD, "today", 2, false),
            (Deleted, "today", 2, false),
            (FAILED, "today", 0, false),
            (FAILED, "today", 1, true),
            (GOOD, "tomorrow", 24, true),
            (Running, "tomorrow", 24, false),
        ] {
            let found = is_due(&daily(&[outcome, GOOD]), name, TODAY + hours * HOUR_MILLIS);
            assert_eq!(found, expected, "{outcome:?} {name} {hours}");
        }
    }

    #[test]
    fn a_failure_is_reported_until_a_backup_succeeds() {
        assert_eq!(last_failure(&daily(&[Running, FAILED, GOOD])), Some("full"));
        assert_eq!(last_failure(&daily(&[GOOD, FAILED])), None);
    }
}
