//! `cargo xtask reliability`: runs the program `reliability` in `tests/`.

use std::ffi::OsString;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::process::{build, program_path, run as run_command};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// --minutes 30 --seed 1 …; `--help` shows all of them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Fails when a check of `docs/reliability.md` does. With `STATOR_BIN_DIR` it takes `storage-node` from there, and builds none.
pub(crate) fn run(options: &Options) -> Result<()> {
    match std::env::var_os("STATOR_BIN_DIR") {
        Some(_) => build("dev", &["reliability"])?,
        None => build("dev", &["storage-node", "reliability"])?,
    }
    run_command(Command::new(program_path("dev", "reliability")).args(&options.arguments))
}
