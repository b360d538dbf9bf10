//! `cargo xtask local-kubernetes`: runs the program of that name in `tests/`, which makes kind clusters.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use clap::Args;

use crate::process::{self, cache_directory, on_path, program_path};
use crate::program_build::build;
use crate::{images, setup};

/// The name of the program.
pub(crate) const PROGRAM: &str = "local-kubernetes";

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// up, down, status, exec -- COMMAND, …; `help` shows all of them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// Builds the program if necessary and runs it.
pub(crate) fn run(options: &Options) -> Result<()> {
    build("dev", &[PROGRAM])?;
    // It runs in the caller's working directory, since the arguments may hold relative paths.
    process::run(program("dev").args(&options.arguments))
}

/// Returns a command for the program, which must have been built.
pub(crate) fn program(profile: &str) -> Command {
    Command::new(program_path(profile, PROGRAM))
}

/// Checks that a cluster can start, as far as that is possible before the build. The program checks the rest.
pub(crate) fn check_machine() -> Result<()> {
    images::check_host()?;
    let has_micromamba = on_path("micromamba");
    ensure!(
        (has_micromamba && setup::is_root())
            || process::succeeds(Command::new("docker").arg("info")),
        "kind needs a running Docker, or else root and micromamba to start a Docker of its own"
    );
    if has_micromamba { Ok(()) } else { process::require(&["kind", "kubectl", "helm"]) }
}

/// A kind cluster that belongs to one command of xtask. The user's own clusters are not touched.
pub(crate) struct Cluster {
    state: PathBuf,
    profile: String,
}

impl Cluster {
    /// Creates nothing. `profile` is the one with which the program was built.
    pub(crate) fn named(name: &str, profile: &str) -> Result<Self> {
        Ok(Self { state: cache_directory()?.join(name), profile: profile.to_owned() })
    }

    pub(crate) fn up(&self, flags: &[&str]) -> Result<()> {
        process::run(self.command().arg("up").args(flags))
    }

    pub(crate) fn load(&self, archives: &[PathBuf]) -> Result<()> {
        process::run(self.command().arg("load-image").args(archives))
    }

    pub(crate) fn export_logs(&self, folder: &Path) -> Result<()> {
        process::run(self.command().arg("export-logs").arg(folder))
    }

    pub(crate) fn down(&self) -> Result<()> {
        process::run(self.command().arg("down"))
    }

    /// Returns a command that runs `program` against this cluster.
    pub(crate) fn exec(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.command();
        command.args(["exec", "--"]).arg(program);
        command
    }

    /// Returns what a user types before a subcommand for this cluster.
    pub(crate) fn typed(&self) -> String {
        format!("cargo xtask {PROGRAM} --state {}", self.state.display())
    }

    fn command(&self) -> Command {
        let mut command = program(&self.profile);
        command.arg("--state").arg(&self.state);
        command
    }
}
