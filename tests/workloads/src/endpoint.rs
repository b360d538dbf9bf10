//! What a workload needs from its surroundings, and how it fails.

use std::pin::Pin;

use serde_json::Value;

use crate::request::Request;

/// A boxed future, so that the workloads are compiled once for all endpoints.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A database with its clock.
pub trait Endpoint: Sync {
    /// Sends a request. An endpoint that retries must report [`Outcome::Unknown`] if an earlier attempt may have taken effect.
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome>;

    /// Returns the seconds since 1970. No clock of the database may be ahead of this, or items would seem to expire early.
    fn now_seconds(&self) -> i64;

    /// Waits a moment, before a retry or the next poll.
    fn pause(&self) -> Pending<'_, ()>;
}

/// What became of a request.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// It succeeded with this body.
    Ok(Value),
    /// It had no effect, unless it was a batch.
    Refused {
        /// The name of the error, such as `ThrottlingException`.
        code: String,
        /// The text of the error.
        message: String,
    },
    /// It may have taken effect, or may do so at any later time.
    Unknown,
}

impl Outcome {
    /// Returns a refusal with this code.
    #[must_use]
    pub fn refused(code: &str, message: &str) -> Self {
        Self::Refused { code: code.to_owned(), message: message.to_owned() }
    }

    /// Returns the outcome of a request that did not reach the database.
    #[must_use]
    pub fn unavailable(message: &str) -> Self {
        Self::refused("ServiceUnavailable", message)
    }
}

/// Why a workload has ended.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// No correct database gives this answer.
    #[error("wrong answer: {0}")]
    WrongAnswer(String),
    /// The database refused a request with an error that no retry mends.
    #[error("{operation} was refused with {code}: {message}")]
    Refused {
        /// The name of the operation.
        operation: &'static str,
        /// The name of the error.
        code: String,
        /// The text of the error.
        message: String,
    },
    /// Something that must happen eventually did not happen within five minutes.
    #[error("timed out: {0}")]
    TimedOut(String),
}

/// Fails with a wrong answer unless `holds`.
pub(crate) fn require(holds: bool, problem: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(Failure::WrongAnswer(problem())) }
}

/// The end of a wait for something that must happen eventually.
pub(crate) struct Deadline(i64);

impl Deadline {
    /// Several scans for expired items, at their default interval of a minute.
    const SECONDS: i64 = 300;

    pub(crate) fn begin(endpoint: &dyn Endpoint) -> Self {
        Self(endpoint.now_seconds() + Self::SECONDS)
    }

    /// Pauses before the next attempt, or fails with `problem` if the time is over.
    pub(crate) async fn pause(
        &self,
        endpoint: &dyn Endpoint,
        problem: &str,
    ) -> Result<(), Failure> {
        if endpoint.now_seconds() > self.0 {
            return Err(Failure::TimedOut(problem.to_owned()));
        }
        endpoint.pause().await;
        Ok(())
    }
}
