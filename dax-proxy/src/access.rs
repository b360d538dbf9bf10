//! Who sends a request, and whether the caches may answer it (ADR 0020, ADR 0041).
//!
//! A cache only ever decides to *allow*. It passes every other request on as its caller, so the upstream refuses and audits it.
//! A node decides by the upstream's snapshot. A sidecar gets no policy: it asks a node for permits.

mod audit;
mod clearances;
mod follower;
mod gate;
mod grants;
mod policies;
mod view;

pub(crate) use self::audit::Auditor;
pub(crate) use self::clearances::{Clearances, Validity};
pub(crate) use self::follower::{
    SnapshotFollower, is_amazon, may_have_snapshot, means_absent, wait_until_upstream_encrypts,
};
pub(crate) use self::gate::Gate;
pub(crate) use self::grants::Grant;
pub(crate) use self::policies::{Policies, State};
pub(crate) use self::view::{Access, Decider, View};
