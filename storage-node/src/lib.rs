//! A node of a replicated DynamoDB-compatible database: its flags, its start and stop, and its commands.
//!
//! The layers are crates beside `src`, and each knows only those below it: `api` (HTTP, signatures, a file for each operation) →
//! `database` → the rooms (one crate for each feature) → `core` (routing) → `group` (latches, the leader's checks) → `catalog` →
//! `replication` (Raft groups and their log) → `engine` (keys and bytes). `ARCHITECTURE.md` lists them all.

pub mod commands;
pub mod config;
pub mod error;
pub mod log_targets;
pub mod node;
