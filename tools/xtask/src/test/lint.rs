//! The phase `lint`: rustfmt, clippy, and the linters of the other languages.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::needs;
use crate::process::{cargo, output_of, run};
use crate::{test_build, tools};

/// The release of Rust whose warnings are errors. Each release adds lints, and may format differently.
const RUST: &str = env!("CARGO_PKG_RUST_VERSION");

pub(super) fn all() -> Result<()> {
    let version = output_of(Command::new("rustc").arg("--version"))?;
    let rust = if version.starts_with(&format!("rustc {RUST}.")) {
        let format = run(&mut cargo(&["fmt", "--all", "--check"]));
        deny_warnings(&mut clippy()).and(format)
    } else {
        needs::note_left_out(&format!(
            "rustfmt and clippy need Rust {RUST}, not {}",
            version.trim()
        ))
    };
    tools::lint().and(rust)
}

/// Returns a command that prints clippy's warnings.
///
/// `cargo clippy` compiles every crate again. That is needless if clippy's compiler made the test build, as in CI:
/// cargo repeats the warnings of crates that are up to date.
fn clippy() -> Command {
    let wrapper = std::env::var_os("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default();
    let verb = if Path::new(&wrapper).ends_with("clippy-driver") { "build" } else { "clippy" };
    let mut command = cargo(&[verb, "--workspace", "--locked", "--bench=*"]);
    command.args(test_build::TARGETS);
    command
}

/// Runs a command of cargo, and fails if the compiler has warned.
fn deny_warnings(cargo: &mut Command) -> Result<()> {
    cargo.args(["--quiet", "--color=never"]).stdout(Stdio::inherit());
    let output = cargo.output().context("cannot start cargo")?;
    let messages = String::from_utf8_lossy(&output.stderr);
    eprint!("{messages}");
    ensure!(output.status.success(), "cargo ended with {}", output.status);
    ensure!(!messages.lines().any(|line| line.starts_with("warning")), "clippy has warnings");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "cargo xtask test --extended"]
    fn a_warning_of_clippy_fails_also_when_the_build_is_up_to_date() {
        for (body, passes) in [("of.is_empty()", true), ("of.len() == 0", false)] {
            let folder = tempfile::tempdir().unwrap();
            let write = |name, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
            write(
                "Cargo.toml",
                "package = {name = 'a', edition = '2024'}\nlib.path = 'lib.rs'\n[workspace]",
            );
            write("lib.rs", &format!("pub fn has_none(of: &[u8]) -> bool {{ {body} }}"));
            let mut build = cargo(&["build", "--target-dir=target"]);
            build.current_dir(&folder).env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
            run(&mut build).unwrap();
            assert_eq!(deny_warnings(&mut build).is_ok(), passes, "{body}");
        }
    }
}
