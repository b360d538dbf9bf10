//! Simulations of whole nodes that test reads and writes of items.
//!
//! They are a test program of their own, so that an edit does not compile all other simulations.

#![cfg(test)]

mod behind;
mod contention;
mod finality;
mod overload;
