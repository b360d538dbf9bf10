//! How far a restore is, and whether the new table has what its files have.

use serde::{Deserialize, Serialize};

/// The answer to a question about the restore of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoredResponse {
    /// The name of the new table.
    pub table_name: String,
    /// How far the restore is, and the comparison if one was asked for.
    pub state: RestoreState,
    /// Why there is no table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// What the restore has read from the files.
    pub files: TableContents,
    /// What the storage nodes have read back from the table. Absent until they have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<TableContents>,
}

/// How far a restore is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum RestoreState {
    /// It goes on.
    #[default]
    Running,
    /// All that was asked for is done.
    Done,
    /// There is no table.
    Failed,
}

/// The items of a table, counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TableContents {
    /// The number of items.
    pub items: u64,
    /// `DynamoDB`'s size of the items.
    pub size_bytes: u64,
    /// A checksum of all items in any order, in hexadecimal.
    pub checksum: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_the_table_only_when_it_was_read() {
        let files = TableContents { items: 2, size_bytes: 9, checksum: "ab".to_owned() };
        let answer = RestoredResponse { table_name: "t".to_owned(), files, ..Default::default() };
        assert_eq!(
            serde_json::to_string(&answer).unwrap(),
            r#"{"tableName":"t","state":"RUNNING","files":{"items":2,"sizeBytes":9,"checksum":"ab"}}"#
        );
    }
}
