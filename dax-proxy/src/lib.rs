//! A DAX-compatible cache in front of any DynamoDB endpoint.
//!
//! A request flows one way: `clients` speaks the protocol, `access` decides who may read, [`stator_dax_cache`] holds items and
//! pages, and [`stator_dax_upstream`] sends requests to the upstream. `operations` takes each request through these steps.
//! [`stator_dax_codec`] has the pure codecs of the two protocols. [`stator_dax_cache`] says what a hit may show,
//! [`stator_dax_cluster`] extends that to several nodes, and `sidecar` says what of it holds for a cache in a pod.
//! `coherence` follows the writes that bypass the cache.
//!
//! # The walk of one GetItem
//!
//! 1. `kit::http` accepts the connection. `clients/protocol.rs` tells by the first byte whether the
//!    client speaks HTTP or the native DAX protocol.
//! 2. `clients/http/hits.rs` verifies the signature with the key that the connection remembers.
//!    `clients/native/hits.rs` reads a frame, and takes the caller from the connection's authorisation.
//! 3. Both parse the request into the same `ReadRequest` (`codec/src/read.rs`), and call `operations/reads.rs`. It finds the table
//!    (`upstream/src/tables.rs`), and checks that the caller was allowed such a read (`access/clearances.rs`).
//!    It asks whether this node may serve hits (`mode.rs`), and looks the key up in `cache/src/item_cache.rs`.
//! 4. The entry holds the item in the client's encoding (`cache/src/entry.rs`), so the answer is a copy of stored bytes.
//! 5. If any step would have to wait, `clients/http.rs` or `clients/native.rs` takes the request from the start, and
//!    `operations/get_item.rs` fills the entry.

mod access;
mod attribute_lists;
mod clients;
#[cfg(test)]
mod cluster_model_test;
mod coherence;
pub mod config;
pub mod identity;
pub mod invalidate;
mod metrics;
mod mode;
mod node;
mod operations;
pub mod run;
mod sidecar;
