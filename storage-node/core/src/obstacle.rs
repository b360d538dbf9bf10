//! Why a node cannot serve.

use stator_admin_api::NodeCause;

/// Why a node cannot serve, or not everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// For people.
    pub reason: String,
    /// The kind of obstacle, for programs that read the admin API.
    pub cause: NodeCause,
    /// How much of the node it stops.
    pub extent: Extent,
}

/// How much of a node an obstacle stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// The node serves, but not everything.
    Part,
    /// It serves no write and no strongly consistent read. That may pass by itself.
    Whole,
    /// It should serve nothing until somebody has repaired it.
    Final,
}
