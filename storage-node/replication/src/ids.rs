//! The identifiers of replication, from the crates that define them.

pub use stator_log_command::{Epoch, GroupId, PartitionId, RequestId};

pub use crate::rpc::NodeId;
