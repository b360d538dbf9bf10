//! Nodes and replicas come and go.

mod hosting;
mod placement;
