//! A node of a replicated DynamoDB-compatible database.
//!
//! Each layer knows only the layers below: [`api`] (HTTP, signatures, a file for each operation) →
//! [`cluster`] (catalog, routing, latches, batches) → [`replication`] (Raft groups and their log) →
//! [`engine`] (keys and bytes). Beside them stands [`table`], which is pure: what a write does to an item.
//! [`backup_files`] knows the files of backups. [`identity`] says who this node is and when a cluster may begin, [`rpc`] carries
//! bytes between nodes, and [`node`] puts everything together. The layers below `cluster` are crates beside `src`.

pub use stator_backup_files as backup_files;
pub use stator_engine as engine;
pub use stator_keys as keys;
pub use stator_replication::{self as replication, rpc};
pub use stator_table as table;
pub use stator_types as types;

pub mod checked_clock;
pub mod config;
pub mod disk;
pub mod error;
pub mod formats;

pub mod throttle;

pub mod cluster;

pub mod identity;

pub mod api;

pub mod node;

pub mod commands;

#[cfg(test)]
mod frozen;
