//! Tests of the public interface.

#![expect(clippy::unwrap_used, reason = "a test ends at its first failure")]

mod account;
#[path = "../../../policy/tests/it/allocations.rs"]
mod allocations;
mod callers;
mod calls;
mod rows;
mod web_identity;
