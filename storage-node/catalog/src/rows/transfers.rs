//! Rows of exports, imports and bulk puts. Format level 2 has added them.
//!
//! ```text
//! 0x0e | milliseconds 8 | random 4    TransferRow    kept for some months after its end
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BackupIdRow, LoadId, Row, TableId, prefixed};

const TRANSFER: u8 = 0x0e;

/// Prefix of [`TransferRow`]s.
pub const TRANSFER_PREFIX: &[u8] = &[TRANSFER];

/// Items on their way between a table and files in buckets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TransferRow {
    /// As in its ARN.
    pub id: BackupIdRow,
    /// The name of the table that is read or written.
    pub table_name: String,
    /// The id of the table that is read or written. An import creates that table.
    pub table_id: TableId,
    /// The request as a client sends it: JSON.
    pub request: String,
    /// `ClientToken`.
    pub token: Option<String>,
    /// The kind of transfer, with what only that kind has.
    pub work: TransferWorkRow,
    /// Whether the transfer runs or has ended.
    pub state: TransferStateRow,
    /// Where the next leader goes on.
    pub done: TransferProgressRow,
    /// What descriptions tell. It may be further than `done`.
    pub seen: TransferCountsRow,
}

/// What a [`TransferRow`] is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransferKind {
    /// Writes a table's items or changes into files.
    Export,
    /// Loads files into a new table.
    Import,
    /// Puts the items of files into an existing table.
    BulkPut,
}

/// The kind of a transfer, with the data that only this kind has.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum TransferWorkRow {
    /// An export. All times are in seconds since 1970.
    Export {
        /// The beginning of an incremental export.
        from: Option<f64>,
        /// The moment of a full export, or the end of an incremental one.
        to: f64,
    },
    /// An import into a new table.
    Import,
    /// A bulk put into an existing table.
    BulkPut {
        /// Bytes of all files, once they were listed.
        input_bytes: Option<u64>,
        /// The bytes written so far, to the table and to each index.
        written: WrittenBytesRow,
        /// Files with reports that are complete.
        reports: u32,
    },
}

/// Whether a transfer runs or has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferStateRow {
    /// The leader of the meta group works on the transfer.
    Running,
    /// A user has cancelled the transfer, and it has not stopped yet. Only a bulk put has this state.
    Cancelling,
    /// The transfer has completed, failed or been cancelled.
    Ended {
        /// Milliseconds since 1970.
        at_millis: u64,
        /// `FailureCode` and `FailureMessage`.
        failure: Option<(String, String)>,
        /// Whether a user's cancellation ended the transfer.
        was_cancelled: bool,
    },
}

/// The part of the input that needs no further work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferProgressRow {
    /// All files up to this key are done. Empty before the first one.
    pub through: String,
    /// The file that a bulk put reads, and how many of its rows are done. Imports repeat a file from its beginning.
    pub reading: Option<(String, u64)>,
    /// The items and bytes of the part that is done.
    pub counts: TransferCountsRow,
}

/// How many items and bytes a transfer has processed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferCountsRow {
    /// Items that were read, also those that could not be written.
    pub items: u64,
    /// Items that the table cannot have, and text that is no item.
    pub failed: u64,
    /// Bytes of the files that were read. For an export, DynamoDB's size of the items.
    pub bytes: u64,
}

/// Bytes that a bulk put has written, as the service would charge for them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenBytesRow {
    /// Bytes written to the table itself.
    pub table: u64,
    /// By name.
    pub local_indexes: BTreeMap<String, u64>,
    /// By name. That of a vector index follows [`Self::VECTOR_PREFIX`].
    pub global_indexes: BTreeMap<String, u64>,
}

impl WrittenBytesRow {
    /// Marks a vector index. No index name has a slash.
    pub const VECTOR_PREFIX: &str = "vector/";
}

impl Row for TransferRow {
    const KIND: &'static str = "transfer";
}

/// Key of a [`TransferRow`].
pub fn transfer_key(id: BackupIdRow) -> Bytes {
    let mut rest = id.millis.to_be_bytes().to_vec();
    rest.extend_from_slice(&id.random.to_be_bytes());
    prefixed(TRANSFER, &rest)
}

impl TransferRow {
    /// Returns whether this is an export, an import or a bulk put.
    #[must_use]
    pub fn kind(&self) -> TransferKind {
        match self.work {
            TransferWorkRow::Export { .. } => TransferKind::Export,
            TransferWorkRow::Import => TransferKind::Import,
            TransferWorkRow::BulkPut { .. } => TransferKind::BulkPut,
        }
    }

    /// The job that fills the table of an import, as the table's row has it. Jobs of restores have random ids with 128 bits.
    #[must_use]
    pub fn job(&self) -> LoadId {
        LoadId(u128::from(self.id.millis) << 32 | u128::from(self.id.random))
    }

    /// Whether the transfer has completed, failed or been cancelled.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.state, TransferStateRow::Ended { .. })
    }
}

impl std::ops::AddAssign for TransferCountsRow {
    fn add_assign(&mut self, other: Self) {
        self.items += other.items;
        self.failed += other.failed;
        self.bytes += other.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_is_that_of_level_2() {
        let kind = format!("{} row, version {}", TransferRow::KIND, TransferRow::VERSION);
        let encode = |row: &TransferRow| row.encode().to_vec();
        stator_frozen::hold(2, &kind, encode, |bytes| TransferRow::decode(bytes).ok());
    }
}
