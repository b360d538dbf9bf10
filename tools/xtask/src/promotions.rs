//! `cargo xtask promotions`: measures how long it takes until a replica of a cache cluster replaces the primary.

use anyhow::Result;
use clap::Args;

use crate::process::run as run_command;
use crate::python;

/// Flags of `cargo xtask promotions`.
#[derive(Args)]
pub(crate) struct Options {
    /// How often the primary is killed, and how often it is stopped.
    #[arg(long, default_value = "20")]
    kills: String,
}

/// Fails when a write was lost.
pub(crate) fn run(options: &Options) -> Result<()> {
    run_command(python::with_nodes("dax/promotions.py")?.args(["--kills", &options.kills]))
}
