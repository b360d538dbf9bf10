//! The archive: one folder that looks like `/usr/local`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::files;
use super::platform::Platform;
use crate::process::run;

pub(super) const GNU_TAR: &str = if cfg!(target_os = "macos") { "gtar" } else { "tar" };

pub(super) fn make(
    common: &Path,
    scratch: &Path,
    platform: &Platform,
    compress: bool,
    made: &Path,
) -> Result<()> {
    let name = platform.stem();
    let tree = scratch.join(&name);
    files::link_tree(common, &tree)?;
    if platform.is_linux {
        files::write_units(&tree.join("lib/systemd/system"), "/usr/local/bin")?;
        // `set-up` copies them to /etc, so that a later archive does not overwrite what was edited.
        files::write_settings(&tree.join("share/stator"))?;
    }
    files::settle_modes(&tree)?;
    let ending = if compress { "tar.gz" } else { "tar" };
    run(Command::new(GNU_TAR)
        .current_dir(scratch)
        .args(["--create", "--auto-compress", "--sort=name", "--owner=root:0", "--group=root:0"])
        .arg("--file")
        .arg(made.join(format!("{name}.{ending}")))
        .arg(name))
}
