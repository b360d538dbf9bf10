//! Global tables over several simulated clusters.

mod clocks;
mod copies;
mod history;
mod leaving;
mod lives;
mod networks;
mod replication;
mod returns;
mod scaling;
mod settings;
mod world;
