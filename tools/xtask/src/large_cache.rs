//! `cargo xtask large-cache`: joins, rolls and kills the nodes of a cache cluster with millions of entries.

use anyhow::Result;
use clap::Args;

use crate::process::{cargo, program_path, run as run_command};
use crate::python;

/// The cache is optimised, because the test build would copy its entries for many minutes.
const PROFILE: &str = "measure";

/// Flags of `cargo xtask large-cache`.
#[derive(Args)]
pub(crate) struct Options {
    /// The entries on each of the three nodes. A million take about 1 GB of memory in all.
    #[arg(long, default_value = "3000000")]
    entries: String,
}

/// Prints the longest pauses. Fails on a stale read, a cold node that is ready, or lost entries.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut build = cargo(&["build", "--profile", PROFILE, "--locked", "--no-default-features"]);
    run_command(build.args(["--package=stator-dax-proxy", "--bin=dax-proxy"]))?;
    let mut test = python::with_nodes("dax/large_cluster.py")?;
    test.env("STATOR_DAX_PROXY", program_path(PROFILE, "dax-proxy"));
    run_command(test.args(["--entries", &options.entries]))
}
