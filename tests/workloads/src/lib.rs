//! Ten small applications as test load, each with an oracle (docs/internals/workloads.md).
//!
//! The crate has no I/O, clock or runtime. An [`Application`] sends its requests to an [`Endpoint`]: a real node, a simulated one, or
//! the [`Model`] in memory. Its requests depend only on its seed and on the answers.

#![expect(clippy::indexing_slicing, reason = "JSON: an absent member reads as null")]

mod application;
mod applications;
mod caller;
mod endpoint;
mod item;
mod ledger;
mod mapper;
mod model;
mod pgbench;
mod request;
mod stream;
mod zipfian;

pub use application::{Application, Client, Settings, Workload};
pub use caller::Totals;
pub use endpoint::{Endpoint, Failure, Outcome, Pending};
pub use item::{Attribute, Item, Key};
pub use model::{Change, Model, run_at_once};
pub use pgbench::{PgbenchError, PgbenchReport};
pub use request::Request;
pub use zipfian::Zipfian;

#[cfg(test)]
mod tests;
