//! The demo of `stator undo`. Its script starts a node on free ports, and keeps no data.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::Options;
use crate::process::{program_path, run, workspace_root};

pub(super) fn demo(options: &Options, python: &Path) -> Result<()> {
    run(Command::new(python)
        .arg("-u")
        .arg(workspace_root().join("tests/tools/undo_demo.py"))
        .env("STATOR_STORAGE_NODE", program_path(&options.profile, "storage-node"))
        .env("STATOR_CLI", program_path(&options.profile, "stator")))
}
