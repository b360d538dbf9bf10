//! The whole proxy over real sockets, in front of an upstream that the test controls.
//!
//! The upstream is a fake, because these tests need moments at which a real one does not stop: an answer to a read that is
//! held on the wire while a write passes it, or an answer that is lost after the write was done. The workspace's
//! `tests` run the proxy in front of a real store.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that meets something unexpected is to end there and show it"
)]

mod access;
mod amazon;
mod bad_input;
mod batches;
mod client;
mod cluster;
mod conditions;
mod eviction;
mod fake_upstream;
mod fresh_queries;
mod http;
mod items;
mod lifecycle;
mod outages;
mod overload;
mod policy;
mod process;
mod queries;
mod races;
mod restarts;
mod sidecar;
mod stalls;
mod statements;
mod tables;
mod tls;
mod transactions;
mod updates;
