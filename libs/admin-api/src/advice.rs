//! The answer of `GET /v1/tables/{name}/advice`.

use serde::{Deserialize, Serialize};

/// What costs a table more than it should.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AdviceResponse {
    /// The name of the table.
    pub table: String,
    /// For how long all nodes that answered have counted its requests.
    pub observed_seconds: u64,
    /// The requests for items of the table and its indexes that they have counted.
    pub requests: u64,
    /// Empty if nothing stands out.
    pub advice: Vec<Advice>,
    /// The nodes whose counts are missing.
    pub missing_nodes: Vec<String>,
}

/// One costly pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Advice {
    /// `HotKey`, `UnreadIndex`, `WastefulFilter`, `WideRewrites`, `CapacityMode` or `TableClass`.
    pub kind: String,
    /// The pattern, as a sentence.
    pub what: String,
    /// The counts that show it.
    pub evidence: String,
    /// What to change.
    pub remedy: String,
    /// The section of the manual, as a path in the repository.
    pub manual: String,
}
