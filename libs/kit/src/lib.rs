//! What every process of Stator needs: tasks with owners, clocks and random numbers that tests control, logging, the ops port, TLS,
//! `SigV4`, access keys, an HTTP server and client, and a budget for their memory.
//!
//! The crate depends on no other crate of Stator. It knows no tables, items or `DynamoDB` error codes: each program maps the errors
//! of this crate to its own.

pub mod access;
pub mod allocator;
pub mod backoff;
pub mod clock;
pub mod collections;
pub mod descriptors;
pub mod dns;
pub mod http;
pub mod memory;
pub mod metrics;
pub mod ops;
pub mod rng;
pub mod shutdown;
pub mod sigv4;
pub mod stamp;
pub mod task;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod text;
pub mod tls;
pub mod trace;
