//! Rows of IAM identities. Their contents belong to `stator_iam`. Since format level 3.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Row;

pub const IDENTITY_PREFIX: &[u8] = &[0x1a];

/// By name.
pub type IdentityRows = BTreeMap<String, IdentityRow>;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRow {
    pub name: String,
    /// Whether `value` is encrypted under the cluster's data key.
    pub is_sealed: bool,
    pub value: Bytes,
}

impl Row for IdentityRow {
    const KIND: &'static str = "identity";
}

impl fmt::Debug for IdentityRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdentityRow").field("name", &self.name).finish_non_exhaustive()
    }
}

#[must_use]
pub fn identity_key(name: &str) -> Bytes {
    [IDENTITY_PREFIX, name.as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_row_keeps_its_format() {
        crate::frozen::hold_row::<super::IdentityRow>(3);
    }
}
