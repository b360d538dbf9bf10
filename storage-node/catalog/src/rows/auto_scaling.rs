//! Rows of scalable targets. Their contents belong to `stator_scaling`. Since format level 3.

use bytes::Bytes;
use stator_scaling::{Target, TargetId};

use super::Row;

/// Prefix of the rows of registered targets.
pub const TARGET_PREFIX: &[u8] = &[0x1d];
/// Prefix of the rows of deregistered targets, which are kept for their activities.
pub const FORMER_TARGET_PREFIX: &[u8] = &[0x1e];

impl Row for Target {
    const KIND: &'static str = "scalable target";
}

/// Key of a registered target.
#[must_use]
pub fn target_key(id: TargetId) -> Bytes {
    [TARGET_PREFIX, &id.0.to_be_bytes()].concat().into()
}

/// Key of a deregistered target.
#[must_use]
pub fn former_target_key(id: TargetId) -> Bytes {
    [FORMER_TARGET_PREFIX, &id.0.to_be_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::Target;

    #[test]
    fn the_row_and_its_backup_keep_their_formats() {
        crate::frozen::hold_row::<Target>(3);
        stator_frozen::hold::<Target>(
            3,
            "scalable target in JSON",
            |target| serde_json::to_vec(target).unwrap(),
            |bytes| serde_json::from_slice(bytes).ok(),
        );
    }
}
