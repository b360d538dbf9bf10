//! What a new write asks of the disks, and the proof that they have granted it (ADR 0091).
//!
//! `storage-node/core/src/disks/grant.rs` decides. [`Entry`](super::leader::Entry) takes a new
//! write only with its grant, so no sender can leave the question out.

/// The disk space that a write takes. Refusal and pacing both go by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// All that the write appends: items, index entries, and records for the readers of changes.
    pub appended_bytes: usize,
    /// Whether the write may leave more on the disks than it frees. If not, it may use the reserve.
    pub adds_data: bool,
}

impl Footprint {
    /// Adds bytes that the group soon removes again, such as a lock or a remembered answer.
    #[must_use]
    pub fn with_transient(self, bytes: usize) -> Self {
        Self { appended_bytes: self.appended_bytes + bytes, ..self }
    }
}

/// Shows that the disks have space for a new write, and that it was charged to its table's pace.
#[derive(Clone, Copy, Debug)]
pub struct SpaceGrant(());

impl SpaceGrant {
    /// Returns a grant without any check. Only the code that judges the disks calls this.
    #[must_use]
    pub fn unchecked() -> Self {
        Self(())
    }
}
