//! The requests with which an administrator shares a cluster between teams.

use serde::{Deserialize, Serialize};

/// The start of the names of one team's tables, with the quotas of these tables together. An absent quota is no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TablePrefix {
    /// The start of the names, such as `blog.`.
    pub prefix: String,
    /// The maximum number of tables. An administrator may exceed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_tables: Option<u64>,
    /// The maximum of read units, and separately of write units, over all tables and global indexes. An administrator may exceed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_capacity_units: Option<u64>,
    /// The size of items and index entries from which the tables take only deletions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_size_bytes: Option<u64>,
}

/// The body of `POST /v1/table-prefixes`, which replaces all prefixes of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TablePrefixesRequest {
    /// No prefix may start with another.
    pub table_prefixes: Vec<TablePrefix>,
}

/// The body of `POST /v1/keys/sessions`. It has no `Debug`, because it holds a secret.
#[derive(Serialize, Deserialize)]
pub struct SessionKeyRequest {
    /// The key under which the cluster encrypts new session tokens: at least 32 random characters.
    pub secret: String,
}
