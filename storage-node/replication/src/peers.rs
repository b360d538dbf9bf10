//! Raft's messages between nodes: their format, the calls that send them, and the checks of those that arrive.

pub(crate) mod network;
pub(crate) mod patience;
mod pipeline;
pub(crate) mod prober;
pub(crate) mod screen;
pub(crate) mod wire;
