//! Keeps the caller's AWS account, Region and profiles away from tests and from the demo.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result};

/// The variables that replace the files in `~/.aws`.
const NO_FILES: [(&str, &str); 2] =
    [("AWS_CONFIG_FILE", "/dev/null"), ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")];

/// Returns the names of the variables that configure AWS clients. `AWS_LC_*` configures the build of a dependency.
fn variables() -> impl Iterator<Item = OsString> {
    std::env::vars_os().map(|(name, _)| name).filter(|name| {
        let name = name.as_encoded_bytes();
        name.starts_with(b"AWS_") && !name.starts_with(b"AWS_LC_")
    })
}

pub(crate) fn hide_from(command: &mut Command) -> &mut Command {
    for name in variables() {
        command.env_remove(name);
    }
    command.envs(NO_FILES)
}

/// Hides the settings from this process and all its children. `remove_var` is unsafe, so this restarts the program if necessary.
pub(crate) fn restart_without() -> Result<()> {
    let has_no_files =
        NO_FILES.iter().all(|(name, file)| std::env::var(name).as_deref() == Ok(file));
    if has_no_files && variables().count() == NO_FILES.len() {
        return Ok(());
    }
    let mut xtask = Command::new(std::env::current_exe()?);
    Err(hide_from(xtask.args(std::env::args_os().skip(1))).exec()).context("cannot restart xtask")
}
