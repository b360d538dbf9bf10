//! Builds our own crates with clippy's compiler, so that one build also lints.
//!
//! `cargo clippy` only checks, so a build after it would compile every crate again.
//! clippy's compiler is rustc with more lints, and its programs run like any others.
//! Cargo keeps them apart from those that rustc has built, so all phases of a test run use this compiler.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{dependency_cache, process};

/// Set for the phases that follow the build of a test run. They must not build again, or they would wait for each other.
pub(crate) const IS_BUILT: &str = "STATOR_IS_BUILT";

/// `-D warnings`, in the form in which `cargo clippy` passes it to its compiler.
const DENY_WARNINGS: &str = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// The flags of cargo that optimise the storage node a little.
pub(crate) fn optimised() -> impl Iterator<Item = &'static str> {
    let in_ci = is_ci().then_some("--config=tools/xtask/optimised-in-ci.toml");
    std::iter::once("--config=tools/xtask/optimised.toml").chain(in_ci)
}

fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

/// The environment in which cargo uses clippy's compiler.
pub(crate) fn variables() -> Result<Vec<(&'static str, OsString)>> {
    let driver = Path::new(process::cargo(&[]).get_program()).with_file_name("clippy-driver");
    ensure!(
        driver.is_file(),
        "clippy is missing ({}): rustup component add clippy",
        driver.display()
    );
    let mut variables = vec![
        ("RUSTC_WORKSPACE_WRAPPER", process::workspace_root().join("tools/xtask/compiler").into()),
        ("STATOR_CLIPPY_DRIVER", driver.into()),
        ("CLIPPY_ARGS", DENY_WARNINGS.into()),
    ];
    // A clone that is thrown away has no use for incremental state, which takes time to write.
    if is_ci() {
        variables.push(("CARGO_INCREMENTAL", "0".into()));
    }
    Ok(variables)
}

/// A cargo command in the workspace root that uses clippy's compiler, and optimises the storage node a little.
fn cargo(arguments: &[&str]) -> Result<Command> {
    let mut command = process::cargo(&[]);
    command.args(optimised()).args(arguments).envs(variables()?);
    Ok(command)
}

/// Builds every program and test.
pub(crate) fn build() -> Result<()> {
    build_targets(&["--all-targets"])
}

/// Builds these programs with the settings of [`build`], so that cargo reuses its results.
pub(crate) fn build_programs(programs: &[&str]) -> Result<()> {
    let programs = programs.iter().flat_map(|program| ["--bin", program]);
    build_targets(&programs.collect::<Vec<_>>())
}

fn build_targets(targets: &[&str]) -> Result<()> {
    if std::env::var_os(IS_BUILT).is_some() {
        return Ok(());
    }
    dependency_cache::restore("dev", &process::target_directory())?;
    let mut command =
        cargo(&["build", "--workspace", "--locked", "--features", process::AS_IN_TESTS])?;
    process::run(command.args(targets)).context("the build, with clippy's warnings as errors")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_tests_are_not_optimised_except_those_of_the_engine() {
        let arguments = |name: &str, flag: &str| {
            let mut compiler = Command::new(process::workspace_root().join("tools/xtask/compiler"));
            compiler.envs([("STATOR_CLIPPY_DRIVER", "echo"), ("CARGO_CRATE_NAME", name)]);
            process::output_of(compiler.args(["rustc", flag, "lib.rs"])).unwrap()
        };
        assert_eq!(arguments("stator_model", "--test"), "rustc --test lib.rs -Copt-level=0\n");
        assert_eq!(
            arguments("stator_model", "--crate-type=lib"),
            "rustc --crate-type=lib lib.rs\n"
        );
        assert_eq!(arguments("stator_storage_node_engine", "--test"), "rustc --test lib.rs\n");
    }

    #[test]
    fn a_variable_with_a_hyphen_reaches_the_compiler() {
        let mut compiler = Command::new(process::workspace_root().join("tools/xtask/compiler"));
        compiler.envs([("STATOR_CLIPPY_DRIVER", "printenv"), ("CARGO_BIN_EXE_a-b", "path")]);
        assert_eq!(process::output_of(compiler.arg("CARGO_BIN_EXE_a-b")).unwrap(), "path\n");
    }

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
