//! The values that table, replication and engine share. They have a crate of their own, so that the pure table needs no engine.

mod change;
pub mod counter;
mod hlc;
mod keyspace;
mod write;

pub use self::change::{Cause, ChangeKind};
pub use self::hlc::Hlc;
pub use self::keyspace::{KEY_SIZE_BYTES_MAX, Keyspace};
pub use self::write::{APPEND_SUFFIX_LEN, APPENDS_MAX, Append, EngineWrite, SYSTEM_KEY_MIN};
