//! Bounds the memory of requests and answers in flight (ADR 0037).
//!
//! A process has a [`Budget`]. Each request has a [`Reservation`] in it, which grows before the request allocates and ends when the
//! last byte of its answer is written. [`Intake`] reserves for a message while it arrives. [`Pace`] gives up a peer that stalls,
//! so that its reservation ends.

mod budget;
mod intake;
mod limit;
mod metrics;
mod pace;

pub use self::budget::{Budget, Exhausted, Payer, Reservation};
pub use self::intake::Intake;
pub use self::limit::{MemoryArgs, cgroup_limit_bytes, default_budget_bytes};
pub use self::pace::{Pace, PacedWrites, TooSlow};

/// A message of up to this size may be in the buffer of its connection without a reservation. The number of connections bounds
/// these buffers.
pub const BUFFER_BYTES: usize = 32 * 1024;
