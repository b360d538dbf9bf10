//! What a write does to an item, and how items lie in the engine. Pure: no I/O and no clock.
//!
//! The leader of a replica group calls [`evaluate`] with a request and the current item *before* it logs anything, and gets
//! a [`Mutation`] and the caller's result. Applying a log entry only writes bytes. So every replica holds the same bytes,
//! and nodes of different versions can be mixed.
//!
//! A policy that decides by an item's attributes, and the record for a new reader of changes ([`changes`]), belong here.

pub mod change_log;
pub mod change_record;
pub mod changes;
pub mod codec;
mod codec_find;
pub mod codec_json;
pub mod compression;
pub mod encryption;
pub mod evaluate;
pub mod expiry;
pub mod index;
pub mod index_check;
pub mod keys;
pub mod replicated;
pub mod shards;
pub mod stored;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod vector;
pub mod version;

pub use changes::{IndexKind, IndexUnits};
pub use encryption::{Image, TableKey};
pub use evaluate::{Evaluated, Mutation, ReturnValues, WriteAction, WriteOperation};
pub use index::IndexDefinition;
pub use index_check::ItemRules;
pub use stored::{ItemHeader, StoredItem};
pub use vector::VectorDefinition;
