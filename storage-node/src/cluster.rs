//! One database out of many replica groups.
//!
//! Every node holds some of the groups, knows the whole catalog, and routes any request. A request finds its table, partition and group
//! in the catalog. The leader of the group answers it.
//!
//! [`Cluster`] is the core. Each feature is a *room*: a type in its own folder, with its state, loops, plans and metrics.
//! [`Database`] puts them together. `ARCHITECTURE.md` lists the rooms, and `tests/tests/tidy/walls.rs` checks their order (ADR 0038).
//!
//! Invariant: an item changes only by a command in its group's log, which the group's leader evaluated under the item's latch.

pub mod archive;
mod auto_scaling;
mod backups;
pub mod catalog;
mod control;
mod core;
mod database;
mod encryption;
mod expiry;
mod faults;
mod formats;
mod global;
pub mod group;
mod health;
mod identities;
mod indexes;
pub mod items;
mod membership;
pub mod message;
pub mod options;
mod reshape;
mod rollback;
mod scrub;
mod sizes;
mod status;
pub mod streams;
mod tables;
mod throughput;
pub mod transactions;
pub mod usage;

#[cfg(test)]
mod testing;

pub use self::backups::schedule::{BackupSchedule, Retention, Timetable};
pub use self::backups::second_store::state::SecondStoreOptions;
pub use self::catalog::{Catalog, Table};
pub use self::core::Cluster;
pub use self::core::obstacle::{Extent, Obstacle};
pub use self::core::routing::REQUEST_TIMEOUT;
pub use self::database::{Database, DatabaseMetrics, DatabaseOptions};
pub use self::global::{RegionError, RegionTransport};
pub use self::group::state as group_state;
pub use self::items::page::{Page, PageQuery, PageSource, PageTexts};
pub use self::items::write::{ItemWrite, WriteTexts};
pub use self::membership::joining::OwnAddress;
pub use self::message::transactions::TransactWritten;
pub use self::options::{PartitionLimits, ScrubOptions, Upkeep};
pub use self::rollback::guard::RollbackGuard;
pub(crate) use self::scrub::startup::Repair;
pub use self::scrub::state::Scrub;
pub use self::tables::plan::PARTITIONS_DEFAULT;
pub use self::tables::unsupported::UnsupportedSettings;
pub use self::throughput::hot_keys;
pub use self::transactions::{
    self as transaction, TransactAction, TransactWrite, TransactionToken,
};
pub use crate::replication::PartitionId;
