//! The demo of a global table. Its script starts the clusters, because it also plays the line between them.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::Options;
use crate::process::{program_path, run, workspace_root};

pub(super) fn demo(options: &Options, python: &Path) -> Result<()> {
    run(Command::new(python)
        .arg("-u")
        .arg(workspace_root().join("tests/tools/regions_demo.py"))
        .arg(format!("--first-port={}", options.first_port.unwrap_or(8000)))
        .args(options.once.then_some("--once"))
        .env("STATOR_STORAGE_NODE", program_path(&options.profile, "storage-node")))
}
