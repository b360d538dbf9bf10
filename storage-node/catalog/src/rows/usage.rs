//! Rows of the usage of tables. Since format level 3.
//!
//! ```text
//! 0x20 | 0 | day 8 | 0 | table name    UsageRow
//! 0x20 | 0 | day 8 | 1 | run 16        BookedRow
//! 0x20 | 1 | table name                StoredRow
//! ```
//! They are not cached, and writing them does not raise the version of the catalog.

use serde::{Deserialize, Serialize};

use super::Row;

/// Prefix of [`UsageRow`]s and [`BookedRow`]s, which sort by day.
pub const DAYS_PREFIX: &[u8] = &[0x20, 0];
/// Prefix of [`StoredRow`]s.
pub const STORED_PREFIX: &[u8] = &[0x20, 1];

/// The usage of one table on one UTC day.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct UsageRow {
    /// Read units consumed on the day.
    pub read_units: f64,
    /// Write units consumed on the day.
    pub write_units: f64,
    /// The stored bytes at the beginning of the day, if they changed on it. So a day without changes needs no row.
    pub bytes_before: Option<u64>,
}

/// The last booking of one process for one day.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BookedRow {
    /// The sequence number of the last booking, so that a retried one counts only once.
    pub sequence: u64,
}

/// The last count of a table with its indexes. An empty table has no row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    /// Stored bytes of the table and its indexes.
    pub bytes: u64,
}

impl Row for UsageRow {
    const KIND: &'static str = "usage";
}

impl Row for BookedRow {
    const KIND: &'static str = "booked usage";
}

impl Row for StoredRow {
    const KIND: &'static str = "stored bytes";
}

/// Key of a [`UsageRow`]. With an empty name, the prefix of all such rows of the day.
#[must_use]
pub fn usage_key(day: u64, table: &str) -> Vec<u8> {
    [DAYS_PREFIX, &day.to_be_bytes(), &[0], table.as_bytes()].concat()
}

/// Key of a [`BookedRow`]. `run` identifies one start of a process.
#[must_use]
pub fn booked_key(day: u64, run: u128) -> Vec<u8> {
    [DAYS_PREFIX, &day.to_be_bytes(), &[1], &run.to_be_bytes()].concat()
}

/// Key of a [`StoredRow`].
#[must_use]
pub fn stored_key(table: &str) -> Vec<u8> {
    [STORED_PREFIX, table.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_keep_their_formats() {
        crate::frozen::hold_row::<UsageRow>(3);
        crate::frozen::hold_row::<BookedRow>(3);
        crate::frozen::hold_row::<StoredRow>(3);
    }
}
