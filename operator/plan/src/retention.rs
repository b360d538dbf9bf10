//! Decides which backups of a schedule may go.

use jiff::Timestamp;
use stator_schedule::{Dialect, Retention, StoredBackup};

use crate::crd::{
    Backup,
    condition::{ACK_TERMINAL, Condition, DEGRADED, find},
    scheduled_backup::Keep,
};

/// Whether a backup can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupHealth {
    /// The database has the whole backup, and no check has found anything wrong.
    Good,
    /// The backup is not available yet, and has not failed.
    Unfinished,
    /// It was never whole, is gone, or has failed its check.
    Bad,
}

/// The parts of a `Backup` object that matter here.
#[derive(Clone, Debug)]
pub struct BackupView<'a> {
    /// The object that this view describes.
    pub object: &'a Backup,
    /// Whether the backup can be relied on.
    pub health: BackupHealth,
    /// When the backup was made.
    pub time: Timestamp,
    /// When a restore last proved the backup whole. `None` if none has.
    pub verified_at: Option<Timestamp>,
    /// Whether the second store has it, too.
    pub is_copied: bool,
    /// What is wrong at present.
    pub trouble: Option<&'a str>,
}

impl<'a> BackupView<'a> {
    /// Reads the view from the object's status and conditions.
    pub fn new(object: &'a Backup) -> Self {
        let status = object.status.as_ref();
        let conditions = status.map(|status| status.conditions.as_slice()).unwrap_or_default();
        let is_true = |kind| find(conditions, kind).is_some_and(Condition::is_true);
        let health = match (is_true(ACK_TERMINAL), object.is_available()) {
            (true, _) => BackupHealth::Bad,
            (false, true) => BackupHealth::Good,
            (false, false) => BackupHealth::Unfinished,
        };
        let parsed = |text: Option<&String>| text.and_then(|text| text.parse().ok());
        let made = parsed(status.and_then(|status| status.backup_creation_date_time.as_ref()));
        let applied = object.metadata.creation_timestamp.as_ref().map(|time| time.0);
        let stator = object.stator_status();
        let degraded = find(conditions, DEGRADED).filter(|condition| condition.is_true());
        Self {
            object,
            health,
            time: made.or(applied).unwrap_or_default(),
            verified_at: parsed(stator.and_then(|stator| stator.verified_at.as_ref())),
            is_copied: stator.is_some_and(|stator| stator.copied_at.is_some()),
            trouble: degraded.and_then(|condition| condition.message.as_deref()),
        }
    }
}

/// The backups of one table that nothing keeps. The last good one always stays, and so do the last one that was checked and the last one
/// that the second store has. Backups up to `keys_in_doubt_until` displace no older ones.
pub fn outdated<'a>(
    backups: &[BackupView<'a>],
    keep: &Keep,
    keys_in_doubt_until: Option<Timestamp>,
    now: Timestamp,
) -> Vec<&'a Backup> {
    let mut good: Vec<&BackupView<'a>> =
        backups.iter().filter(|backup| backup.health == BackupHealth::Good).collect();
    good.sort_by_key(|backup| std::cmp::Reverse(backup.time));
    let retention = Retention {
        newest: u32::try_from(keep.newest.unwrap_or_default().max(1)).unwrap_or(u32::MAX),
        // A hundred years, as in the schema.
        days: u32::try_from(keep.days.unwrap_or_default().min(36_500)).unwrap_or_default(),
    };
    let stored = good.iter().map(|backup| StoredBackup {
        age: now.duration_since(backup.time),
        is_intact: keys_in_doubt_until.is_none_or(|until| backup.time > until),
        is_mirrored: backup.is_copied,
        is_verified: backup.verified_at.is_some(),
    });
    let expired = retention.expired(&Vec::from_iter(stored), Dialect::Operator);
    let (mut oldest_kept, mut outdated) = (None, Vec::new());
    for (backup, has_expired) in good.iter().zip(expired) {
        if has_expired {
            outdated.push(backup.object);
        } else {
            oldest_kept = Some(backup.time);
        }
    }
    // Failures stay as long as the backups around them.
    let bad = backups.iter().filter(|backup| {
        backup.health == BackupHealth::Bad && oldest_kept.is_some_and(|kept| backup.time < kept)
    });
    outdated.extend(bad.map(|backup| backup.object));
    outdated
}

#[cfg(test)]
mod tests {
    use super::{
        BackupHealth::{Bad, Good, Unfinished},
        *,
    };
    use crate::crd::backup::BackupSpec;

    /// Backups by name, with the day on which they were made; today is day 100.
    fn check(keep: Keep, backups: &[(&str, i64, BackupHealth, bool)], gone: &[&str]) {
        let day = |day: i64| Timestamp::from_second(day * 86_400).unwrap();
        let objects: Vec<Backup> =
            backups.iter().map(|(name, ..)| Backup::new(name, BackupSpec::default())).collect();
        let views: Vec<BackupView<'_>> = objects
            .iter()
            .zip(backups)
            .map(|(object, (name, made, health, is_checked))| BackupView {
                object,
                health: *health,
                time: day(*made),
                verified_at: is_checked.then(|| day(*made)),
                is_copied: name.starts_with("copied"),
                trouble: None,
            })
            .collect();
        let found: Vec<&str> = outdated(&views, &keep, None, day(100))
            .iter()
            .map(|backup| backup.metadata.name.as_deref().unwrap())
            .collect();
        assert_eq!(found, gone);
    }

    const fn keep(newest: Option<i64>, days: Option<i64>) -> Keep {
        Keep { newest, days }
    }

    #[test]
    fn what_one_rule_keeps_stays() {
        let four = [
            ("a", 99, Good, false),
            ("b", 98, Good, false),
            ("c", 97, Good, false),
            ("d", 50, Good, false),
        ];
        check(keep(Some(2), None), &four, &["c", "d"]);
        check(keep(None, Some(10)), &four, &["d"]);
        check(keep(Some(4), Some(2)), &four, &[]);
        check(keep(Some(1), Some(3)), &four, &["c", "d"]);
    }

    #[test]
    fn the_last_good_one_stays_however_old_it_is() {
        check(keep(None, Some(1)), &[("a", 99, Bad, false), ("b", 1, Good, false)], &[]);
        check(keep(Some(1), None), &[("a", 99, Unfinished, false), ("b", 1, Good, false)], &[]);
    }

    #[test]
    fn the_last_checked_one_stays() {
        let three = [("a", 99, Good, false), ("b", 98, Good, true), ("c", 97, Good, true)];
        check(keep(Some(1), None), &three, &["c"]);
    }

    #[test]
    fn the_last_one_in_the_second_store_stays() {
        let four = [
            ("a", 99, Good, false),
            ("b", 98, Good, false),
            ("copied-c", 97, Good, false),
            ("copied-d", 96, Good, false),
        ];
        check(keep(Some(1), None), &four, &["b", "copied-d"]);
    }

    #[test]
    fn failures_go_with_the_backups_around_them() {
        let mixed = [
            ("a", 99, Good, false),
            ("b", 98, Bad, false),
            ("c", 97, Good, false),
            ("d", 96, Bad, false),
        ];
        check(keep(Some(2), None), &mixed, &["d"]);
        check(keep(Some(1), None), &mixed, &["c", "b", "d"]);
    }
}
