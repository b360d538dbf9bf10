//! What the class `STANDARD_INFREQUENT_ACCESS` means for a table (ADR 0058).

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_table::keys::StorageId;

use crate::rows::Row;
use crate::{Catalog, CatalogState, Table};

pub(crate) const COMPRESSION_PREFIX: &[u8] = &[0x14];

/// How far the items that a table had before it got the class are compressed. Since format level 4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompressionRow {
    /// The table.
    pub storage_id: StorageId,
    /// The position at which to continue. `None` at the end.
    pub from: Option<Bytes>,
}

impl Row for CompressionRow {
    const KIND: &'static str = "compression";
}

/// Key of a [`CompressionRow`].
pub fn compression_key(table: StorageId) -> Bytes {
    [COMPRESSION_PREFIX, &table.0.to_be_bytes()].concat().into()
}

impl Catalog {
    /// Whether this node compresses the items that it writes into `table`.
    pub fn compresses(&self, table: &Table) -> bool {
        if table.row.infrequent_access != Some(true) {
            return false;
        }
        let state = self.current();
        state.formats.level >= FormatLevel::COMPRESSED_ITEMS
            && (!state.is_encrypted() || self.key_source().allows_compression())
    }
}

impl CatalogState {
    /// Returns the tables and indexes whose items stay out of the engine's cache.
    pub fn cold_storage(&self) -> BTreeSet<StorageId> {
        let cold = self.tables.values().filter(|table| table.row.infrequent_access == Some(true));
        cold.flat_map(|table| {
            let indexes = table.local_indexes.iter().chain(&table.global_indexes);
            indexes.map(|index| index.storage_id).chain([table.storage_id()])
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_row_of_a_compression_is_that_of_level_4() {
        crate::frozen::hold_row::<super::CompressionRow>(4);
    }
}
