//! The files of an engine, as far as a scrub has to know them.

use crate::Keyspace;

/// A file that never changes once it is written.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub struct EngineFile {
    /// The keyspace whose rows the file holds.
    pub keyspace: Keyspace,
    /// Later files of a keyspace have greater ids, also after a restart.
    pub id: u64,
    /// The size of the file on disk.
    pub size_bytes: u64,
}

/// What reading a whole file has shown.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FileState {
    /// It has its checksum, or the engine does not need it any more.
    Whole,
    /// The text names the file, and what is wrong with it.
    Damaged(String),
}
