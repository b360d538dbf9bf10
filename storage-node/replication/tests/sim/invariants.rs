//! The invariants of ARCHITECTURE.md, one file each.

pub(crate) mod acknowledged_on_quorum;
pub(crate) mod complete_volume;
pub(crate) mod linearizable;
pub(crate) mod replicas_are_equal;
