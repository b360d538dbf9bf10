//! `cargo xtask local-kubernetes`: runs the program of that name in `tests/`.

use std::ffi::OsString;
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::process::{build, program_path};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// up, down, status, exec -- COMMAND, …; `help` shows all of them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// Builds the program if necessary and runs it.
pub(crate) fn run(options: &Options) -> Result<()> {
    build("dev", &["local-kubernetes"])?;
    // It runs in the caller's working directory, since the arguments may hold relative paths.
    let status = Command::new(program_path("dev", "local-kubernetes"))
        .args(&options.arguments)
        .status()
        .context("cannot start local-kubernetes")?;
    if !status.success() {
        bail!("local-kubernetes ended with {status}");
    }
    Ok(())
}
