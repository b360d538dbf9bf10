//! A DAX-compatible cache in front of any DynamoDB endpoint.
//!
//! `clients` serves clients, `operations` decides what the cache does with a request, [`cache`] holds items and pages,
//! and `upstream` sends requests to the store. `wire` reads and changes JSON bodies; `native` translates the native
//! protocol to and from them. [`cache`] says what a hit may show, [`cluster`] extends that to several nodes, and
//! `sidecar` says what of it holds for a cache in a pod.

mod access;
mod answer;
mod attribute_lists;
pub mod cache;
mod clients;
pub mod cluster;
pub mod config;
#[cfg(test)]
mod frozen;
pub mod fuzzing;
mod hits_until;
pub mod identity;
mod message;
mod metrics;
mod native;
mod node;
mod operations;
pub mod run;
mod sidecar;
mod stream_invalidation;
mod upstream;
mod wire;
