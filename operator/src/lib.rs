//! Turns Stator's custom resources into running clusters.
//!
//! A reconcile (`controller`) reads the live objects (`observe`), decides on the next step (`plan`), writes what differs
//! (`apply`, with objects from `children`) and reports (`controller/report`). `plan` and `children` are pure.
//! The operator is never needed to serve: whatever it does or fails to do, storage nodes neither lose data nor stop serving.

#[allow(
    unreachable_pub,
    missing_docs,
    clippy::duplicated_attributes,
    reason = "kube's derives copy types and repeat attributes"
)]
pub mod crd;

#[cfg(feature = "kubernetes")]
pub mod apply;
pub mod apply_file;
pub mod children;
#[cfg(feature = "kubernetes")]
pub mod client;
pub mod config;
#[cfg(feature = "kubernetes")]
pub mod controller;
pub mod defaults;
pub mod diff;
pub mod leadership;
#[cfg(feature = "kubernetes")]
pub mod lease;
#[cfg(feature = "kubernetes")]
pub mod metrics;
pub mod names;
#[cfg(feature = "kubernetes")]
pub mod observe;
pub mod plan;
#[cfg(feature = "kubernetes")]
pub mod run;
pub mod service;
pub mod size;
#[cfg(feature = "kubernetes")]
pub mod webhook;
