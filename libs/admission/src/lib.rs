//! Admission control: decides which requests start, wait or are refused when more arrive than can be served (ADR 0066).
//!
//! Requests that compete with each other form a *flow*, such as the writes of one table. A flow is unlimited until it shows
//! overload. Then only a *window* of its requests runs, and the others wait in a queue that is fair between callers. A request that
//! would wait too long is refused. It has not started, so a refusal never follows an effect.
//!
//! The rules are pure, and take the time as a parameter:
//!
//! - `flows` gives each request its flow, and a hot key a flow of its own.
//! - `flow` starts and refuses requests, with its `queue` and its `window`.
//! - `budget` says when refusals themselves cost too much, and are delayed. `early` then makes most of them cheaper.
//! - `detector` tells overload from a burst, a failover or a slow network.
//! - `quantities` states the facts from which their times and counts follow.
//!
//! [`Admission`] adds the lock, the clock and the waiting. [`Pacer`] shares the runtime's threads between flows.

mod admission;
mod budget;
mod detector;
mod early;
mod flow;
mod flows;
mod pacer;
mod quantities;
mod queue;
#[cfg(test)]
mod tests;
mod window;

use std::hash::{DefaultHasher, Hash, Hasher as _};

use stator_model::error::{ApiError, ErrorCode, Wait};

pub use self::admission::{Admission, AdmissionMetrics, Permit};
pub use self::pacer::Pacer;
pub use self::quantities::CLIENT_TIMEOUT_MIN;

/// The fixed bounds of an [`Admission`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most requests that run or wait, in all flows together. One flow cannot take the last seventeenth of these permits.
    pub requests_max: usize,
    /// The most requests of a flow that run at once. Without it, an overloaded flow finds its own limit.
    pub running_max: Option<usize>,
}

/// What admission control knows of a request. Each member is a number that the service chooses, usually with [`id_of`].
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The request's flow.
    pub flow: u64,
    /// The item that it needs for itself, if any.
    pub key: Option<u64>,
    /// Who sends it. The callers of a flow take turns.
    pub caller: u64,
    /// The bytes that it sends on. A flow runs only a few megabytes at once. Zero if the service does not count them.
    pub size_bytes: usize,
    /// What the service knows of it before verifying and parsing it, if the service calls [`Admission::screen`].
    pub origin: Option<u64>,
}

/// Why a request has not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Its flow has more requests than it can serve.
    Overloaded,
    /// Its key has more requests than it can serve.
    HotKey,
    /// [`Limits::requests_max`] is reached.
    Full,
}

impl Refusal {
    fn of_overload(has_hot_key: bool) -> Self {
        if has_hot_key { Self::HotKey } else { Self::Overloaded }
    }
}

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The service has done the work. A failed condition is an answer, too.
    Answered,
    /// The service has rejected it without doing the work, so its latency says nothing about the load.
    Rejected,
    /// The service has failed for another reason than a wait. That says nothing about the load either.
    Failed,
    /// The service has given up a wait.
    GaveUp(Wait),
    /// The client has gone.
    Abandoned,
}

impl Outcome {
    /// Returns the outcome of a request that has ended with `error`. Node, cache and gateway all decide by this.
    #[must_use]
    pub fn of_error(error: &ApiError) -> Self {
        match (error.wait, error.code) {
            (Some(wait), _) => Self::GaveUp(wait),
            (None, ErrorCode::InternalServerError) => Self::Failed,
            (
                None,
                ErrorCode::ConditionalCheckFailedException
                | ErrorCode::DuplicateItemException
                | ErrorCode::TransactionCanceledException,
            ) => Self::Answered,
            (None, _) => Self::Rejected,
        }
    }
}

/// Returns the number for a flow, key or caller. It is the same in every run of a program, and must not be stored.
pub fn id_of(name: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}
