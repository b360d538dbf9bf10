//! `stator`, also `kubectl stator`: a client for the terminal. It speaks the DynamoDB API like any other client, so it works with
//! every endpoint.
//!
//! - [`config`]: the flags.
//! - [`run`]: from the flags to a command, and from its end to an exit code.
//! - `target`: where the database is, and the way to it. On Kubernetes that way is kubectl (`kube`).
//! - One module for each command; `items` has those that read and write items. Only [`run`] uses these modules.
//! - The other modules have what commands share, such as `output`, `exit_code` and `table`.
//!
//! Results go to standard output. Progress and messages go to standard error, so that a pipe gets items and nothing else.

mod access;
mod advice;
mod advise;
mod audit;
mod backups;
mod choose_state;
mod clock;
pub mod config;
mod confirm;
mod console;
mod destination;
mod display;
mod exit_code;
mod export;
mod gateway;
mod global_tables;
pub mod import;
mod items;
mod keys;
mod kube;
mod logs;
mod maintenance;
mod migrate;
mod name;
mod output;
mod overview;
mod peer;
mod plan;
pub mod progress;
pub mod recover;
mod replica;
mod report;
pub mod run;
mod status;
pub mod table;
mod tables;
mod target;
mod top;
mod trigger;
mod usage;
mod wait;
