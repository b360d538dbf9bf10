//! Application Auto Scaling for tables and global indexes: its calls, and every decision (ADR 0046).
//!
//! The crate has no I/O and no clock. A [`Call`] reads or changes the [`Targets`]. A [`Meter`] turns the counters of all nodes into
//! consumption per second, and [`step()`] fires scheduled actions and chooses the capacity. Times are milliseconds since 1970.

mod call;
mod command;
mod dimension;
mod error;
mod meter;
mod query;
mod replicas;
mod schedule;
mod step;
mod target;
#[cfg(test)]
mod tests;

pub use self::call::{Call, Operation, Request};
pub use self::command::{Command, Context, Outcome, Provisioning};
pub use self::dimension::{Account, Capacity, Dimension, Kind, Resource, TargetId};
pub use self::error::{Error, ErrorCode};
pub use self::meter::{Meter, Reading};
pub use self::query::Query;
pub use self::replicas::{ReplicaUpdate, describe_replica, describe_replicas};
pub use self::step::step;
pub use self::target::{Target, Targets};
