//! A DAX-compatible cache in front of any DynamoDB endpoint.
//!
//! `clients` serves clients, `operations` decides what the cache does with a request, [`cache`] holds items and pages,
//! and `upstream` sends requests to the store. `wire` reads and changes JSON bodies; `native` translates the native
//! protocol to and from them. [`cache`] says what a hit may show, [`cluster`] extends that to several nodes, and
//! `sidecar` says what of it holds for a cache in a pod.
//!
//! # The walk of one GetItem
//!
//! 1. `kit::http` accepts the connection. `clients/protocol.rs` tells by the first byte whether the
//!    client speaks HTTP or the native DAX protocol.
//! 2. `clients/http.rs` has `front` read the body and `access` verify the signature.
//!    `clients/native.rs` reads frames, and takes the caller from the connection's authorisation.
//! 3. Both call `operations/item_lookup.rs`. It authorises the caller, and finds the table
//!    (`upstream/tables.rs`). It asks whether this node may serve hits (`cluster/role.rs`; in a pod
//!    `sidecar/feed_reader.rs`). Then it looks the key up in `cache/item_cache.rs`.
//! 4. The entry holds the finished answer: JSON with its checksum and, after the first native hit,
//!    the native encoding.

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
pub mod invalidate;
mod message;
mod metrics;
mod native;
mod node;
mod operations;
pub mod run;
mod sidecar;
mod stalls;
mod stream_invalidation;
mod upstream;
mod wire;
