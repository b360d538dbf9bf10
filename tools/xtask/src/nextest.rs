//! Runs Rust tests with cargo-nextest: each in a process of its own, and those of all crates side by side.
//!
//! `.config/nextest.toml` has the time limits, and says which tests run one at a time.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::workspace_root;
use crate::{conda, test_build};

const VERSION: &str = "0.9.132";

pub(crate) fn program() -> Result<PathBuf> {
    conda::cargo_tool("cargo-nextest", VERSION)
}

/// A command that runs the tests of the workspace, and writes a JUnit report to `report`. It takes more flags of `nextest run`.
pub(crate) fn command(report: &Path) -> Result<Command> {
    // nextest takes the path of a report only from a file of settings.
    let settings = report.with_extension("toml");
    fs::create_dir_all(report.parent().unwrap_or(report)).context("no folder for the report")?;
    let text = format!("profile.default.junit.path = {:?}\n", report.display().to_string());
    fs::write(&settings, text).context("cannot write the settings of nextest")?;
    let mut command = run()?;
    command.arg("--workspace");
    command.arg(format!("--tool-config-file=xtask:{}", settings.display()));
    Ok(command)
}

/// A command that runs tests of one package. It takes more flags of `nextest run`, and needs one that selects a test program.
pub(crate) fn of_package(package: &str) -> Result<Command> {
    let mut command = run()?;
    // tools/features/Cargo.toml explains the second package.
    command.args(["--package", package, "--package=stator-features"]);
    Ok(command)
}

fn run() -> Result<Command> {
    let mut command = Command::new(program()?);
    command
        .current_dir(workspace_root())
        .envs(test_build::compiler())
        .args(["nextest", "run", "--locked"]);
    Ok(command)
}
