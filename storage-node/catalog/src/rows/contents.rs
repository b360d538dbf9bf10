//! The items of a table, counted: to find out whether two places have the same.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

/// Number, size and checksum of a set of items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentsRow {
    /// Number of items.
    pub items: u64,
    /// DynamoDB's size of the items.
    pub size_bytes: u64,
    /// The sum of their hashes, so their order does not matter.
    pub checksum: u128,
}

/// Whether a restored table was compared with its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ComparisonRow {
    /// Nobody has asked.
    Unasked,
    /// The leader of the meta group is having the table's items counted.
    Running,
    /// The count is complete, and has found these contents in the table.
    Done(ContentsRow),
}

impl ContentsRow {
    /// Adds an item by its attributes, as `stator_table::codec` writes them.
    pub fn add(&mut self, attributes: &[u8], size_bytes: usize) {
        self.items += 1;
        self.size_bytes += size_bytes as u64;
        self.checksum = self.checksum.wrapping_add(xxh3_128(attributes));
    }
}

impl ComparisonRow {
    /// Whether the table's items are being counted.
    #[must_use]
    pub fn is_running(self) -> bool {
        self == Self::Running
    }
}

impl AddAssign for ContentsRow {
    fn add_assign(&mut self, other: Self) {
        self.items = self.items.saturating_add(other.items);
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
        self.checksum = self.checksum.wrapping_add(other.checksum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(items: &[&str]) -> ContentsRow {
        let mut contents = ContentsRow::default();
        for item in items {
            contents.add(item.as_bytes(), item.len());
        }
        contents
    }

    #[test]
    fn only_the_same_items_have_the_same_checksum() {
        assert_eq!(of(&["ab", "cd", "ef"]), of(&["ef", "ab", "cd"]));
        let mut parts = of(&["cd"]);
        parts += of(&["ab", "ef"]);
        assert_eq!(parts, of(&["ab", "cd", "ef"]));
        assert_ne!(of(&["ab", "cd"]).checksum, of(&["ab", "ce"]).checksum);
        // An item that is there twice does not cancel itself out.
        assert_ne!(of(&["ab", "ab"]).checksum, of(&["cd", "cd"]).checksum);
    }
}
