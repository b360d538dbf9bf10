//! Small calls to one node share a long-lived stream (ADR 0007). All frames that wait leave in one write.
//!
//! The stream carries nothing large, so it needs no flow control, and heartbeats never wait behind bulk data. A call that is too
//! large, or that finds the stream congested, uses gRPC. An answer that does not fit is parked, and the caller fetches it by gRPC.

mod callee;
mod caller;
mod frame;
mod parked;
mod pipe;
#[cfg(test)]
mod tests;

pub(super) use self::callee::answer_calls;
pub(super) use self::caller::{Caller, Reply};
pub(super) use self::frame::{PAYLOAD_BYTES_MAX, PREFACE};
pub(super) use self::parked::Parked;

/// Unanswered calls on one stream.
const CALLS_MAX: u16 = 4096;
