//! Deleted tables whose data stays until their backups are complete.
//!
//! Since format level 3 such a table gets a *hidden name*, which no client can give to a table. So its own name is free at once.

use std::ops::Bound;
use std::sync::Arc;

use super::rows::{BackupRow, BackupStateRow, TableRow, TableStatusRow};
use super::{CatalogState, Table};

/// Separates the own name from the storage id in a hidden name. It sorts before every character of a table's name.
const HIDDEN: char = '#';

impl TableRow {
    /// The name that clients gave the table.
    #[must_use]
    pub fn own_name(&self) -> &str {
        self.name.split(HIDDEN).next().unwrap_or_default()
    }

    /// Whether the table has a hidden name.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        self.name.contains(HIDDEN)
    }

    /// Returns the row under its hidden name, `<own name>#<storage id>`.
    #[must_use]
    pub fn hidden(&self) -> Self {
        Self { name: format!("{}{HIDDEN}{}", self.own_name(), self.storage_id.0), ..self.clone() }
    }
}

impl CatalogState {
    /// The table with this name, and then the hidden tables that had it.
    pub fn tables_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Table>> {
        let from = self.tables.range::<str, _>((Bound::Included(name), Bound::Unbounded));
        let tables = from.map(|(_, table)| table);
        tables.take_while(move |table| table.row.name == name || table.row.own_name() == name)
    }

    /// The backups that keep the data of deleted tables.
    pub fn backups_of_deleted_tables(&self) -> impl Iterator<Item = &BackupRow> {
        let is_deleted = |row: &BackupRow| {
            self.tables_named(&row.table_name).any(|table| {
                table.row.table_id == row.table_id && table.row.status == TableStatusRow::Deleting
            })
        };
        let backups = self.backups.values().map(|row| &**row);
        backups.filter(move |row| row.state == BackupStateRow::Creating && is_deleted(row))
    }
}
