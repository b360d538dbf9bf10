//! Global tables over several simulated clusters.

mod clocks;
mod copies;
mod history;
mod leaving;
mod lines;
mod lives;
mod replication;
mod returns;
mod scaling;
mod settings;
mod world;
