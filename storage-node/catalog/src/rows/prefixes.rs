//! The table prefixes of teams, with their quotas (ADR 0077). Since format level 5.

use serde::{Deserialize, Serialize};
use stator_admin_api::TablePrefix;
use stator_model::error::ApiError;

use super::Row;

/// Key of the [`PrefixesRow`].
pub const PREFIXES_KEY: &[u8] = &[0x16];

/// All prefixes of the cluster. Without this row there are none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixesRow {
    /// In alphabetical order. None starts with another.
    pub all: Vec<PrefixRow>,
}

/// The stored form of a [`TablePrefix`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixRow {
    /// The start of the names of the team's tables.
    pub prefix: String,
    /// See [`TablePrefix::max_tables`].
    pub max_tables: Option<u64>,
    /// See [`TablePrefix::max_capacity_units`].
    pub max_capacity_units: Option<u64>,
    /// See [`TablePrefix::max_size_bytes`].
    pub max_size_bytes: Option<u64>,
}

impl Row for PrefixesRow {
    const KIND: &'static str = "table prefixes";
}

impl PrefixesRow {
    /// Returns the row for the prefixes of a request.
    ///
    /// # Errors
    /// A ValidationException if a prefix is empty, or starts with another.
    pub fn new(prefixes: Vec<TablePrefix>) -> Result<Self, ApiError> {
        let mut all = Vec::from_iter(prefixes.into_iter().map(PrefixRow::from));
        all.sort_by(|one, other| one.prefix.cmp(&other.prefix));
        if all.iter().any(|row| row.prefix.is_empty()) {
            return Err(ApiError::validation("A table prefix must not be empty"));
        }
        let mut neighbours = all.iter().zip(all.iter().skip(1));
        match neighbours.find(|(first, second)| second.prefix.starts_with(&first.prefix)) {
            Some((first, second)) => Err(ApiError::validation(format!(
                "The table prefixes {} and {} overlap",
                first.prefix, second.prefix
            ))),
            None => Ok(Self { all }),
        }
    }

    /// Returns the prefix with which the name of a table starts.
    pub fn of(&self, table_name: &str) -> Option<&PrefixRow> {
        let behind = self.all.partition_point(|row| row.prefix.as_str() <= table_name);
        self.all.get(behind.checked_sub(1)?).filter(|row| table_name.starts_with(&row.prefix))
    }
}

impl From<TablePrefix> for PrefixRow {
    fn from(given: TablePrefix) -> Self {
        let TablePrefix { prefix, max_tables, max_capacity_units, max_size_bytes } = given;
        Self { prefix, max_tables, max_capacity_units, max_size_bytes }
    }
}

impl From<PrefixRow> for TablePrefix {
    fn from(row: PrefixRow) -> Self {
        let PrefixRow { prefix, max_tables, max_capacity_units, max_size_bytes } = row;
        Self { prefix, max_tables, max_capacity_units, max_size_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(prefixes: &[&str]) -> Result<PrefixesRow, ApiError> {
        let given =
            |prefix: &&str| TablePrefix { prefix: (*prefix).to_owned(), ..Default::default() };
        PrefixesRow::new(prefixes.iter().map(given).collect())
    }

    #[test]
    fn a_table_has_at_most_one_prefix() {
        let teams = row(&["shop.", "blog.", "blog-"]).unwrap();
        let prefix = |name| teams.of(name).map(|row| row.prefix.as_str());
        let found = ["blog.posts", "blog-", "blog", "blogs", "a", "shop.a"].map(prefix);
        assert_eq!(found, [Some("blog."), Some("blog-"), None, None, None, Some("shop.")]);
        for refused in [&["ab", "b", "a"][..], &["a", "a"], &[""]] {
            row(refused).unwrap_err();
        }
    }

    #[test]
    fn the_row_keeps_its_format() {
        crate::frozen::hold_row::<PrefixesRow>(5);
    }
}
