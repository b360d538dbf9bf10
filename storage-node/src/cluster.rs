//! One database out of many replica groups.
//!
//! Every node holds some of the groups, knows the whole catalog, and routes any request: [`Cluster`] is its handle. A
//! request finds its table, partition and group in the catalog. The leader of the group answers it.
//!
//! The rooms, from the top down. A room imports only from rooms below it, which `tests/tests/tidy/walls.rs` checks.
//!
//! | room | job | what would go there |
//! |---|---|---|
//! | `serve` | hands the messages of other nodes to the rooms | |
//! | `upkeep` | what a node does unasked: expiry, leaders, removal, counts | |
//! | `reshape` | splits, moves and merges partitions | |
//! | `backups` | backups, recovery to past seconds, restores | exports, imports and bulk puts |
//! | [`readers`] | carries changes of items to indexes, streams and the archive | another Region (ADR 0024) |
//! | [`transactions`] | all actions on several items, or none | |
//! | [`items`] | single reads and writes, pages of Query and Scan | |
//! | [`control`] | plans changes of the catalog, such as CreateTable | |
//! | `throughput` | admits and charges requests | |
//! | `exposition` | the metrics of all nodes, as text | |
//! | [`status`] | reports about nodes and the cluster | |
//! | `routing` | finds the leader, and retries | |
//! | [`handle`] | what the node holds in memory | |
//! | [`group`] | leads a replica group: checks, confirms, logs | |
//! | [`catalog`] | tables, partitions, groups and nodes | |
//! | [`message`] | what nodes say to each other, as data | |
//!
//! Invariant: an item changes only by a command in its group's log, which the group's leader evaluated under the item's latch.

pub mod catalog;
pub mod control;
pub mod group;
pub mod handle;
pub mod items;
pub mod message;
pub mod readers;
pub mod status;
pub mod transactions;

mod backups;
mod exposition;
mod reshape;
mod routing;
mod serve;
mod throughput;
mod upkeep;

#[cfg(test)]
mod testing;

pub use self::catalog::{Catalog, Table};
pub use self::control::tables::PARTITIONS_DEFAULT;
pub use self::group::state as group_state;
pub use self::handle::load::PartitionLimits;
pub use self::handle::metrics::ClusterMetrics;
pub use self::handle::rollback::RollbackGuard;
pub use self::handle::scrub::{Scrub, ScrubOptions};
pub use self::handle::second_store::SecondStoreOptions;
pub use self::handle::unbacked::UnbackedSettings;
pub use self::handle::{Cluster, ClusterOptions, Upkeep};
pub use self::items::page::{Page, PageQuery, PageSource, PageTexts};
pub use self::items::write::{ItemWrite, WriteTexts};
pub use self::message::transactions::TransactWritten;
pub use self::readers::streams;
pub use self::routing::REQUEST_TIMEOUT;
pub use self::transactions::{
    self as transaction, TransactAction, TransactWrite, TransactionToken,
};
pub use self::upkeep::joining::OwnAddress;
