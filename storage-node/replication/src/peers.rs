//! Raft's messages between nodes: their format, the calls that send them, and the checks of those that arrive.

pub(crate) mod network;
mod pipeline;
pub(crate) mod prober;
pub(crate) mod screen;
pub(crate) mod timeouts;
pub(crate) mod wire;
