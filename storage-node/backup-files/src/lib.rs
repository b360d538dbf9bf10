//! The files of backups: how they look, what they are called, and the object store that has them. Nothing here knows a cluster.
//!
//! A backup is a copy of all items and the changes since the copy began (docs/internals/adr/0025-backups.md).
//! `docs/internals/formats-backups.md` describes the files for readers without Stator.

pub mod store;

mod blocks;
pub mod entry;
pub mod envelope;
pub mod manifest;
pub mod names;
pub mod read;
pub mod write;

pub mod check;
pub mod claim;
pub mod identities;
pub mod merge;
pub mod notes;
pub mod retention;
pub mod second;
pub mod select;
pub mod writers;

#[cfg(test)]
mod document_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use entry::{FileEntry, FinishedFile};
pub use names::ChangeFile;
pub use read::FileError;
pub use store::{BackupStore, RefusalKind, StoreError, StoreSettings, StoredFile};
pub use write::{ChangeFileWriter, ItemFileWriter};
