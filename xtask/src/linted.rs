//! Builds our own crates with clippy's compiler, so that one build also lints.
//!
//! `cargo clippy` only checks, so a build after it would compile every crate again.
//! clippy's compiler is rustc with more lints, and its programs run like any others.
//! Cargo keeps them apart from those that rustc has built, so all phases of a test run use this compiler.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process;

/// A cargo command in the workspace root that uses clippy's compiler, and optimises the storage node a little.
pub(crate) fn cargo(arguments: &[&str]) -> Result<Command> {
    let mut command = process::cargo(&["--config", "xtask/optimised.toml"]);
    command.args(arguments);
    let driver = Path::new(command.get_program()).with_file_name("clippy-driver");
    ensure!(
        driver.is_file(),
        "clippy is missing ({}): rustup component add clippy",
        driver.display()
    );
    command.env("RUSTC_WORKSPACE_WRAPPER", driver);
    command.env("CLIPPY_ARGS", DENY_WARNINGS);
    Ok(command)
}

/// `-D warnings`, in the form in which `cargo clippy` passes it to its compiler.
const DENY_WARNINGS: &str = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// Builds every program and test.
pub(crate) fn build() -> Result<()> {
    let mut command = cargo(&["build", "--workspace", "--all-targets", "--locked"])?;
    process::run(&mut command).context("programs and tests, with clippy's warnings as errors")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `CLIPPY_ARGS` is an internal interface of clippy, which another release may change.
    #[test]
    fn a_warning_of_clippy_ends_the_build() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("lib.rs");
        let compile = |text: &str| {
            std::fs::write(&source, text).unwrap();
            let cargo = cargo(&[]).unwrap();
            let environment = cargo.get_envs().map(|(name, value)| (name, value.unwrap()));
            let environment: Vec<_> = environment.collect();
            let (_, driver) =
                environment.iter().find(|(name, _)| *name == "RUSTC_WORKSPACE_WRAPPER").unwrap();
            let output = Command::new(driver)
                .envs(environment.iter().copied())
                .args(["--crate-type=lib", "--emit=metadata", "--out-dir"])
                .args([folder.path(), source.as_path()])
                .output()
                .unwrap();
            let errors = String::from_utf8(output.stderr).unwrap();
            (output.status.success(), errors)
        };
        let (built, errors) = compile("pub fn has_none(of: &[u8]) -> bool { of.is_empty() }");
        assert!(built, "{errors}");
        let (built, errors) = compile("pub fn has_none(of: &[u8]) -> bool { of.len() == 0 }");
        assert!(!built && errors.contains("len_zero"), "{errors}");
    }
}
