//! Rows of IAM identities. Their contents belong to `stator_iam`. Since format level 3.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Row;

/// Prefix of [`IdentityRow`]s.
pub const IDENTITY_PREFIX: &[u8] = &[0x1a];

/// The rows of all identities, by name.
pub type IdentityRows = BTreeMap<String, IdentityRow>;

/// One record of IAM, which the catalog stores without decoding it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRow {
    /// The record's key, without [`IDENTITY_PREFIX`].
    pub name: String,
    /// Whether `value` is encrypted under the cluster's data key.
    pub is_sealed: bool,
    /// The encoded record. It may hold secrets, so `Debug` omits it.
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

/// Key of an [`IdentityRow`].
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
