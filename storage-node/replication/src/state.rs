//! The applied state of groups: replication's own rows in the engine, and the views of them in memory.

pub(crate) mod checkpoint;
pub(crate) mod counters;
pub(crate) mod digest;
pub(crate) mod engine_writer;
pub(crate) mod index_snapshots;
pub(crate) mod lag;
pub(crate) mod outcomes;
pub(crate) mod presence;
pub(crate) mod progress;
pub(crate) mod remembered;
pub(crate) mod request_index;
pub(crate) mod rows;
pub(crate) mod sweep;
