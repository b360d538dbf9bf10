//! Whether a cluster encrypts its data at rest.

use serde::{Deserialize, Serialize};

use super::{Finding, Severity};

/// Encryption at rest, by the catalog and the reports of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EncryptionStatus {
    /// How far encryption has come.
    pub state: EncryptionState,
    /// The state in words.
    pub message: String,
    /// The master keys that wrap data keys now. Older backups may need others.
    pub master_key_ids: Vec<String>,
    /// What needs attention, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// How many tables may have unencrypted items.
    pub plain_tables: usize,
    /// The tables that refuse requests because of their customer managed key.
    pub inaccessible_tables: Vec<String>,
    /// The cluster had tables before it had a master key. Its files may still contain their unencrypted bytes.
    pub may_hold_plain_remnants: bool,
}

/// How far encryption at rest has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionState {
    /// No node has a master key.
    #[default]
    Off,
    /// Some nodes have a master key, and nothing is encrypted yet.
    Waiting,
    /// Existing tables are being encrypted.
    Encrypting,
    /// All tables are encrypted.
    On,
}

impl EncryptionStatus {
    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        let closed = self.inaccessible_tables.iter().map(|table| {
            Severity::Warning.finding(
                format!("table {table} refuses requests: its encryption key is inaccessible"),
                "restore the key or the nodes' access to it, as the error of a request says; the table then returns automatically",
            )
        });
        closed.chain(self.problem.iter().map(|problem| {
            Severity::Warning
                .finding(problem, "keep all volumes and keys, and see docs/how-to/encrypt.md")
        }))
    }
}
