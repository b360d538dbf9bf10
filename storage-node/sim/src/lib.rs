//! Simulations of whole nodes, with a module for each room whose behaviour they test.
//!
//! `stator_harness` runs real nodes on one thread, over memory, a simulated network and simulated time. A history depends only on its seed.
//! The simulations are a crate of their own, so the rooms are optimised once and their own unit tests compile unoptimised.
//! Those of reads and writes of items are in `tests/items`.

#![cfg(test)]

mod archive;
mod auto_scaling;
mod backups;
mod encryption;
mod global;
mod health;
mod identities;
mod membership;
mod reshape;
mod rollback;
mod scale;
mod transfers;
mod usage;
mod world;
