//! Tests that start a Docker of their own: those of our kind clusters themselves, and those of the files in `docker`.
//!
//! They need root, a machine that allows namespaces, and some minutes if the cache is empty. So they are ignored unless asked
//! for. `cargo xtask test --long` runs them.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_types,
    clippy::print_stderr,
    reason = "a test of real processes in real time"
)]

mod clusters;
mod docker;
mod residue;
mod temporary;
