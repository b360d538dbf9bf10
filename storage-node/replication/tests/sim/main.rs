//! Deterministic simulation: three nodes of the real replication code over a simulated network, clock and disk.
//!
//! The first phase has faults: a leader that is cut off, a node that crashes, all nodes that crash, and dropped replies. Then the
//! faults end, and the group must heal, serve, and have every acknowledged write. Each invariant has a file with its id and
//! source. A run that fails prints its seed and how to repeat it.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "a test stops at the first surprise"
)]

#[cfg(not(tokio_unstable))]
compile_error!(
    "the simulation needs --cfg tokio_unstable, which .cargo/config.toml sets; a RUSTFLAGS variable overrides it"
);

mod absence;
mod client;
mod comeback;
mod counter;
mod crash_points;
mod invariants;
mod lost_page;
mod machine;
mod members;
mod network;
mod scenario;
mod software;
mod world;
