//! The end-to-end suite: the chart, the operator, stock clients and faults on a real Kubernetes.
//!
//! It runs on any cluster that `KUBECONFIG` names, if the images `local/stator-*` are
//! loaded there. `cargo xtask test --only kubernetes` does all of it. The tests share one installation. They run one after
//! another in any order, and each leaves the installation healthy. They are ignored unless asked for.
//! Those of the extended tier must also pass on a cluster of one node, where the phase `kind` runs them.
//! [`readme`] and [`upgrade`] install the chart themselves, so each needs a new cluster. No test can follow [`network_policies`].
//!
//! The environment must have kubectl and helm on the `PATH`, and may set:
//! - `STATOR_PYTHON`: a Python with the packages of `tests/requirements.txt` (default: `python3`);
//! - `STATOR_PORT_FORWARD`: use port-forwards even where the names of Services resolve;
//! - `STATOR_IMAGE_TAG` (default: that of the chart);
//! - `STATOR_NEXT_STORAGE_NODE_IMAGE`: another image for a rolling update. Without it, the test changes resources instead;
//! - `STATOR_S3_ENDPOINT`: the URL at which pods reach an `s3-server` with the bucket `backups`. Tests of backups need it;
//! - `STATOR_SHARED_DIRECTORY`: a directory that all kube nodes share, such as an `extraMount` of kind. It becomes the second backup
//!   store. `cargo xtask local-kubernetes exec` sets it.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::disallowed_types,
    clippy::print_stderr,
    reason = "a test of real processes in real time"
)]

mod access;
mod backups;
mod cache_cluster;
mod chart;
mod clients;
mod conditions;
mod declared;
mod endpoints;
mod faults;
mod global_tables;
mod guests;
mod installation;
mod kubectl;
mod lifecycle;
mod long_run;
mod lost_cluster;
mod lost_namespace;
mod machine;
mod maintenance;
mod namespace;
mod network_policies;
mod pacing;
mod platforms;
mod plugin;
mod quiet;
mod readme;
mod refusals;
mod resize;
mod sdks;
mod sidecar;
mod undo;
mod upgrade;
mod workers;
