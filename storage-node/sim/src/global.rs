//! Global tables over several simulated clusters.

mod history;
mod replication;
mod returns;
mod scaling;
mod world;
