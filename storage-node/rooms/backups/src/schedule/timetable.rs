//! The times of a schedule's runs, and the names of their backups.

use std::str::FromStr;

use jiff::Timestamp;
use stator_schedule::{Dialect, TimetableError};

const NAME_PREFIX: &str = "stator-scheduled-";
const NAME_TIME: &str = "%Y%m%d%H%M%S";
const NAME_DIGITS: usize = 14;

/// A cron expression in UTC.
#[derive(Debug, Clone)]
pub struct Timetable(stator_schedule::Timetable);

/// One run of the schedule, in which each table gets a backup.
pub(super) struct Run {
    pub(super) millis: u64,
    /// The `BackupName` of all its backups.
    pub(super) name: String,
}

impl FromStr for Timetable {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        stator_schedule::Timetable::parse(text, Dialect::Node).map(Self).map_err(
            |error| match error {
                TimetableError::Syntax(_) => {
                    format!("expected cron fields such as `0 2 * * *`: {error}")
                }
                TimetableError::NoDate => error.to_string(),
            },
        )
    }
}

impl Timetable {
    /// Returns the timetable's latest run up to `now_millis`, with the name of its backups.
    pub(super) fn latest_run(&self, now_millis: u64) -> Option<Run> {
        let now = Timestamp::from_second(i64::try_from(now_millis / 1_000).ok()?).ok()?;
        let time = self.0.latest(now)?;
        Some(Run {
            millis: u64::try_from(time.as_millisecond()).ok()?,
            name: format!("{NAME_PREFIX}{}", time.strftime(NAME_TIME)),
        })
    }
}

/// Whether `backup_name` has the form that the schedule gives its backups.
pub(super) fn is_scheduled(backup_name: &str) -> bool {
    let time = backup_name.strip_prefix(NAME_PREFIX);
    time.is_some_and(|time| time.len() == NAME_DIGITS && time.bytes().all(|b| b.is_ascii_digit()))
}
