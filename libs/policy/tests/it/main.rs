//! Tests of the public interface.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test ends at its first failure"
)]

mod allocations;
mod case;
mod generate;
mod naive;
mod properties;
mod refusals;
mod tables;
