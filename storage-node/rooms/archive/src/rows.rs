//! The rows that record a group's archive progress. They are replicated, so a new leader resumes from them.

use serde::{Deserialize, Serialize};
use stator_catalog::rows::Row;
use stator_table::change_log::ChangePosition;

/// The number of the archive among the readers of `ChangeRecord`s. Other readers will have others.
pub(super) const READER: u64 = 0;

/// The timestamp through which a group is archived, under `0x8a | group` in the system keyspace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ArchivedRow {
    /// A closed timestamp. All changes at or before it are there, apart from gaps.
    pub(super) through: u64,
}

/// The archive's position in one partition, under `0x06 | partition | 0` in the changes keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PositionRow {
    /// The span whose files hold the changes up to `position`.
    pub(super) span_millis: u64,
    /// The last record that was removed.
    pub(super) position: ChangePosition,
    /// The span has lost changes: those at or before this timestamp are in the store, of later ones some or all are missing. Its records
    /// are removed without being stored.
    pub(super) gap_after: Option<u64>,
}

impl Row for ArchivedRow {
    const KIND: &'static str = "archived";
}

impl Row for PositionRow {
    const KIND: &'static str = "archive position";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_those_of_level_2() {
        fn hold<R: Row>() {
            let kind = format!("{} row, version {}", R::KIND, R::VERSION);
            let encode = |row: &R| row.encode().to_vec();
            stator_frozen::hold::<R>(2, &kind, encode, |bytes| R::decode(bytes).ok());
        }
        hold::<ArchivedRow>();
        hold::<PositionRow>();
    }
}
