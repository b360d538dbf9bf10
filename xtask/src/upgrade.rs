//! `cargo xtask upgrade`: replaces nodes of a release by nodes of this version, and back, under load.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use crate::process::{
    build, cache_directory, cargo, program_path, run as run_command, workspace_root,
};

/// The programs that are upgraded.
const REPLACED: [&str; 2] = ["storage-node", "dax-proxy"];

/// Flags of `cargo xtask upgrade`.
#[derive(Args)]
pub(crate) struct Options {
    /// Commit of the release to upgrade from.
    #[arg(long, default_value = "008d308")]
    from: String,
}

/// Fails when data was lost or a request failed.
pub(crate) fn run(options: &Options) -> Result<()> {
    let old = release(&options.from)?;
    build("dev", &["storage-node", "dax-proxy", "upgrade"])?;
    let new = program_path("dev", "storage-node");
    let new = new.parent().context("a program without a folder")?;
    run_command(
        Command::new(program_path("dev", "upgrade")).arg("--old").arg(old).arg("--new").arg(new),
    )
}

/// The folder with the programs of a release. They are built once and kept.
pub(crate) fn release(commit: &str) -> Result<PathBuf> {
    let id = commit_id(commit)?;
    let kept = cache_directory()?.join("releases").join(&id);
    if REPLACED.iter().all(|program| kept.join(program).is_file()) {
        return Ok(kept);
    }
    println!(
        "building the programs of {commit}, which takes some minutes, and only the first time"
    );
    fs::create_dir_all(&kept).context("no folder for the release")?;
    let (source, target) = (kept.join("source"), kept.join("target"));
    remove_source(&source)?;
    git(&["worktree", "add", "--detach", "--force"], &source, &[&id])?;
    let built = run_command(
        cargo(&[
            "build",
            "--locked",
            "-p",
            "stator-storage-node",
            "-p",
            "stator-dax-proxy",
            "--bins",
            // Old nodes run for a minute under a light load, and optimising their dependencies is most of the build.
            "--config",
            "profile.dev.package.\"*\".opt-level=0",
        ])
        .current_dir(&source)
        .env("CARGO_TARGET_DIR", &target),
    );
    remove_source(&source)?;
    built?;
    for program in REPLACED {
        fs::copy(target.join("debug").join(program), kept.join(program))
            .with_context(|| format!("{program} was not built"))?;
    }
    fs::remove_dir_all(&target).context("cannot remove the files of the build")?;
    Ok(kept)
}

fn commit_id(commit: &str) -> Result<String> {
    let name = format!("{commit}^{{commit}}");
    let output = Command::new("git")
        .current_dir(workspace_root())
        .args(["rev-parse", "--verify", &name])
        .output()
        .context("cannot start git")?;
    anyhow::ensure!(
        output.status.success(),
        "{commit} is not a commit of this clone; a shallow one has to fetch it first"
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Removes a worktree, also an incomplete one that an interrupted run has left.
fn remove_source(source: &Path) -> Result<()> {
    if source.exists() {
        fs::remove_dir_all(source).context("cannot remove the source of a release")?;
    }
    run_command(Command::new("git").current_dir(workspace_root()).args(["worktree", "prune"]))
}

fn git(before: &[&str], path: &Path, after: &[&str]) -> Result<()> {
    let mut command = Command::new("git");
    command.current_dir(workspace_root());
    run_command(command.args(before).arg(path).args(after))
}
