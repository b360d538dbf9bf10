//! The build that all tests share. It has the profile and the features of plain `cargo test`.

use std::process::Command;

use anyhow::Result;

use crate::{dependency_cache, process};

/// Set for the phases that follow the build of a test run. They must not build again, or they would wait for each other.
pub(crate) const IS_BUILT: &str = "STATOR_IS_BUILT";

/// Selects what `cargo test` builds. `--all-targets` would also link a test program for each target without tests.
pub(crate) const TARGETS: [&str; 3] = ["--bins", "--tests", "--examples"];

/// Builds every program and test.
pub(crate) fn build() -> Result<()> {
    run(command(&[]).args(TARGETS))
}

/// Builds only these programs.
pub(crate) fn build_programs(programs: &[&str]) -> Result<()> {
    run(&mut command(programs))
}

/// Returns the command that builds these programs. It takes more flags that select targets.
pub(crate) fn command(programs: &[&str]) -> Command {
    let mut command = process::cargo(&["build", "--workspace", "--locked"]);
    if !programs.is_empty() {
        // Cargo applies the features of dev-dependencies only if it builds a test. This is the smallest one.
        command.arg("--test=features");
    }
    command.args(programs.iter().map(|program| format!("--bin={program}")));
    command
}

fn run(command: &mut Command) -> Result<()> {
    if std::env::var_os(IS_BUILT).is_some() {
        return Ok(());
    }
    dependency_cache::restore("dev", &process::target_directory())?;
    process::run(command)
}
