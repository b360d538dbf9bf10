//! The operator's custom resources, and the names and defaults of what they stand for.
//!
//! This crate knows Kubernetes' types, but not its client.

#[allow(
    unreachable_pub,
    missing_docs,
    clippy::duplicated_attributes,
    reason = "kube's derives copy types and repeat attributes"
)]
pub mod crd;

pub mod defaults;
pub mod diff;
pub mod json;
pub mod names;
pub mod size;
