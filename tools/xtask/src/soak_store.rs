//! `cargo xtask soak-store`: runs the program `store-soak` in `tests/`.

use std::ffi::OsString;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::process::{program_path, run as run_command};
use crate::test_build;

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// --seconds 3600 --disk-mib 2048 --turnover 10 …; `--help` shows all of them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Fails when disk, memory or another figure kept growing, when an answer is wrong, or when `--turnover` runs out of space.
pub(crate) fn run(options: &Options) -> Result<()> {
    test_build::build_programs(&["storage-node", "store-soak"])?;
    run_command(Command::new(program_path("dev", "store-soak")).args(&options.arguments))
}
