//! Simulations of whole nodes, with a module for each room whose behaviour they test.
//!
//! `stator_harness` runs real nodes on one thread, over memory, a simulated network and simulated time. A history depends only on its seed.
//! This crate is one test program, so the rooms are optimised once and their own unit tests compile unoptimised.

#![cfg(test)]

mod archive;
mod auto_scaling;
mod backups;
mod behind;
mod contention;
mod encryption;
mod finality;
mod global;
mod health;
mod identities;
mod membership;
mod overload;
mod reshape;
mod rollback;
mod scale;
mod transfers;
mod usage;
mod world;
