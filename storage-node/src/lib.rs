//! A node of a replicated DynamoDB-compatible database.
//!
//! Each layer knows only the layers below: [`api`] (HTTP, signatures, a file for each operation) →
//! [`cluster`] (catalog, routing, latches, batches) → [`replication`] (Raft groups and their log) →
//! [`engine`] (keys and bytes). Beside them stands [`table`], which is pure: what a write does to an item.
//! [`backup_files`] knows the files of backups. [`identity`] says who this node is and when a cluster may begin, [`rpc`] carries
//! bytes between nodes, and [`node`] puts everything together.

pub mod checked_clock;
pub mod config;
pub mod disk;
pub mod error;
pub mod formats;
pub mod hlc;

pub mod table;

pub mod backup_files;

pub mod throttle;

pub mod engine;
pub mod rpc;

pub mod replication;

pub mod cluster;

pub mod identity;

pub mod api;

pub mod node;

pub mod admin_client;
pub mod adopt_copy;
pub mod backup_store;
pub mod choose_state;
pub mod raise_formats;
pub mod remove_node;
pub mod replace_node;
pub mod scrub;

#[cfg(test)]
mod frozen;
