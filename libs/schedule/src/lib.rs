//! Backup schedules: when a run is due, and which backups have expired.
//!
//! The crate is pure. The time and the time zone are parameters, so it links no time zone database.

mod retention;
mod timetable;

pub use self::retention::{Retention, StoredBackup};
pub use self::timetable::{Timetable, TimetableError};

/// The rules by which a schedule is read. Users have written schedules for both, so neither may change.
///
/// | | `Node` | `Operator` |
/// | --- | --- | --- |
/// | a sixth cron field | the seconds, first | refused |
/// | an expression that matches no date | refused | has no run |
/// | a backup that is exactly [`Retention::days`] old | stays | expires |
/// | a backup from the future | does not count for [`Retention::newest`] | counts |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The flags of a storage node.
    Node,
    /// The spec of a `ScheduledBackup`.
    Operator,
}
