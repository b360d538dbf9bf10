//! The readers of changes: whoever has to learn of every change of an item.
//!
//! A change of an item appends a record for each reader to the change log of its partition, in the same log entry
//! (`storage-node/table/src/changes.rs`). The partition itself knows who its readers are ([`tell`]). There are three kinds:
//!
//! - [`indexes`] carries changes to global secondary indexes.
//! - [`streams`] serves changes to clients of DynamoDB Streams.
//! - [`archive`] brings changes and copies of items to the object store, for backups.
//!
//! A new kind of reader, such as another Region, gets a folder here. It also needs:
//!
//! - a place in [`ReadersRow`](crate::cluster::catalog::rows::ReadersRow), which is stored and sent, so it waits for the next
//!   format level;
//! - the record that the archive reads and later all readers will (ADR 0024), written by `owed` in `storage-node/table/src/changes.rs`;
//! - a task in [`upkeep`](crate::cluster::upkeep), a limit for how far it may fall behind, and its part in what a deleted
//!   partition removes (`group/purge.rs`).

pub mod archive;
pub(in crate::cluster) mod indexes;
pub mod streams;
pub(in crate::cluster) mod tell;
