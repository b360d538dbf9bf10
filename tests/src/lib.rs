//! Test equipment: clusters of processes, kind clusters, workloads that record histories, and the checkers
//! that judge them.

pub mod applications;
pub mod client;
pub mod history;
pub mod images;
pub mod kind;
pub mod list_append;
pub mod list_workload;
pub mod load;
pub mod node_processes;
pub mod port_forward;
pub mod reliability;
pub mod request_fuzzer;
#[cfg(feature = "object-store")]
pub mod s3_folders;
pub mod sdk;
pub mod store_soak;
#[cfg(feature = "kubernetes")]
pub mod volume_provisioner;
pub mod workload;
