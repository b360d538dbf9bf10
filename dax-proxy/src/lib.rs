//! A DAX-compatible cache in front of any DynamoDB endpoint.
//!
//! A request flows one way: `clients` speaks the protocol, `access` decides who may read, [`cache`] holds items and pages, and
//! `upstream` sends requests to the upstream. `operations` takes each request through these steps. `wire` and `native` are the pure
//! codecs of the two protocols. [`cache`] says what a hit may show, [`cluster`] extends that to several nodes, and
//! `sidecar` says what of it holds for a cache in a pod.
//!
//! # The walk of one GetItem
//!
//! 1. `kit::http` accepts the connection. `clients/protocol.rs` tells by the first byte whether the
//!    client speaks HTTP or the native DAX protocol.
//! 2. `clients/http.rs` has `front` read the body and `access` verify the signature.
//!    `clients/native.rs` reads frames, and takes the caller from the connection's authorisation.
//! 3. Both parse the request into the same `ReadRequest` (`read.rs`), and call `operations/reads.rs`. It finds the table
//!    (`upstream/tables.rs`), and asks whether this node may serve hits (`cluster/role.rs`; in a pod `sidecar/feed_reader.rs`).
//!    It checks that the caller was allowed such a read (`access/grants.rs`), and looks the key up in `cache/item_cache.rs`.
//! 4. The entry holds the item in the client's encoding (`cache/entry.rs`), so the answer is a copy of stored bytes.

mod access;
mod attribute_lists;
mod clients;
#[cfg(test)]
mod cluster_model_test;
pub mod config;
pub mod identity;
pub mod invalidate;
mod metrics;
mod mode;
mod node;
mod operations;
pub mod run;
mod sidecar;
mod stream_invalidation;
