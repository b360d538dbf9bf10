//! `cargo xtask advisories`: compares the dependencies with the database of RustSec, which it fetches.

use std::process::Command;

use anyhow::Result;

use crate::conda;
use crate::process::{run as run_command, workspace_root};

/// Returns `cargo deny check`, to which the caller adds the names of the checks.
pub(crate) fn cargo_deny() -> Result<Command> {
    let mut deny = Command::new(conda::cargo_tool("cargo-deny", "0.19.0")?);
    deny.current_dir(workspace_root()).args(["--locked", "check"]);
    Ok(deny)
}

pub(crate) fn run() -> Result<()> {
    run_command(cargo_deny()?.arg("advisories"))
}
