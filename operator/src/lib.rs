//! Turns Stator's custom resources into running clusters.
//!
//! A reconcile (`controller`) reads the live objects (`observe`), decides on the next step (`plan`), writes what differs
//! (`apply`, with objects from `children`) and reports (`controller/report`). `plan`, a crate of its own, and `children` are pure.
//! The operator is never needed to serve: whatever it does or fails to do, storage nodes neither lose data nor stop serving.
//!
//! # The walk of one Table
//!
//! 1. `kubectl apply` sends the manifest. CEL rules in the CRD refuse what CreateTable would
//!    refuse.
//! 2. The operator looks for the `StorageCluster` that the Table names. If there has never been a
//!    cluster called `default`, the operator creates it from the chart's values, with a
//!    `DaxCluster` in front. A Table gets a finalizer only if deleting it also deletes its data.
//! 3. `children` builds one StatefulSet per rack, Services, a disruption budget, the root Secret,
//!    the CA and the nodes' certificate. `apply` writes what differs, with server-side apply. It
//!    leaves alone the objects that somebody else has created.
//! 4. The nodes find each other by the names in their configuration, and check that every volume is
//!    empty. They generate a cluster id, record it on each volume, and start their groups.
//! 5. The operator describes the table over the DynamoDB API. `plan` compares it with the manifest,
//!    and names the next legal step: CreateTable, one UpdateTable, or nothing.
//! 6. The operator writes the status: conditions, ARNs and `observedGeneration`. It records an
//!    Event for each transition.
//! 7. Deleting the Table keeps its data unless the manifest says `delete`. An Event says so.

#[cfg(feature = "kubernetes")]
pub mod apply;
pub mod apply_file;
pub mod children;
#[cfg(feature = "kubernetes")]
pub mod client;
pub mod config;
#[cfg(feature = "kubernetes")]
pub mod controller;
pub mod leadership;
#[cfg(feature = "kubernetes")]
pub mod lease;
#[cfg(feature = "kubernetes")]
pub mod metrics;
#[cfg(feature = "kubernetes")]
pub mod observe;
#[cfg(feature = "kubernetes")]
pub mod run;
pub mod service;
#[cfg(feature = "kubernetes")]
pub mod webhook;

pub use stator_operator_plan as plan;
use stator_operator_resources::json;
pub use stator_operator_resources::{crd, defaults, diff, names, size};
