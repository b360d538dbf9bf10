//! The build that all tests share. It has the profile and the features of plain `cargo test`.

use std::path::PathBuf;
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
    command.envs(compiler());
    if !programs.is_empty() {
        // Cargo applies the features of dev-dependencies only if it builds a test. This is the smallest one.
        command.arg("--test=features");
    }
    command.args(programs.iter().map(|program| format!("--bin={program}")));
    command
}

/// Returns the variable that leaves unit tests unoptimised, unless the user has a wrapper such as sccache.
pub(crate) fn compiler() -> Option<(&'static str, PathBuf)> {
    const VARIABLE: &str = "RUSTC_WRAPPER";
    let applies = std::env::var_os(VARIABLE).is_none() && process::on_path("bash");
    applies.then(|| (VARIABLE, process::workspace_root().join("tools/xtask/compiler")))
}

fn run(command: &mut Command) -> Result<()> {
    if std::env::var_os(IS_BUILT).is_some() {
        return Ok(());
    }
    dependency_cache::restore("dev", &process::target_directory())?;
    process::run(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compile(variable: (&str, &str), arguments: &[&str]) -> String {
        let mut compiler = Command::new(process::workspace_root().join("tools/xtask/compiler"));
        process::output_of(compiler.envs([variable]).args(arguments)).unwrap()
    }

    #[test]
    fn unit_tests_are_not_optimised_except_those_of_the_engine() {
        let arguments = |name, flag| compile(("CARGO_CRATE_NAME", name), &["echo", flag, "lib.rs"]);
        assert_eq!(arguments("stator_kit", "--test"), "--test lib.rs -Copt-level=0\n");
        assert_eq!(arguments("stator_kit", "--crate-type=lib"), "--crate-type=lib lib.rs\n");
        assert_eq!(arguments("stator_storage_node_engine", "--test"), "--test lib.rs\n");
    }

    #[test]
    fn a_variable_with_a_hyphen_reaches_the_compiler() {
        let name = "CARGO_BIN_EXE_a-b";
        assert_eq!(compile((name, "path"), &["printenv", name]), "path\n");
    }
}
