//! `cargo xtask upgrade`: replaces nodes of a release by nodes of this version, and back, under load.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use crate::process::{
    cache_directory, cached, cargo, lock, program_path, require, run as run_command, workspace_root,
};
use crate::test_build;

/// The programs that are upgraded.
const REPLACED: [&str; 2] = ["storage-node", "dax-proxy"];

/// The commit of each release, oldest first: 0.1 to 0.5.
pub(crate) const RELEASES: [&str; 5] = ["008d308", "f6d6e16", "ec83053", "f1daaff", "6c1eaeed"];

/// Features that 0.2 gives to crates on which most others depend. If 0.1 has them too, cargo compiles those others once for both.
const FEATURES_OF_THE_NEXT_RELEASE: &str = r#"
[build-dependencies]
syn = { version = "3", features = ["fold"] }

[target.'cfg(unix)'.dependencies]
libc = { version = "0.2", features = ["extra_traits"] }
num-integer = "0.1"
typenum = { version = "1", features = ["const-generics"] }
"#;

/// Flags of `cargo xtask upgrade`.
#[derive(Args)]
pub(crate) struct Options {
    /// Commits of the releases to upgrade from.
    #[arg(long, value_delimiter = ',', default_values = RELEASES)]
    from: Vec<String>,
}

/// Fails when data was lost or a request failed.
pub(crate) fn run(options: &Options) -> Result<()> {
    test_build::build_programs(&["storage-node", "dax-proxy", "upgrade"])?;
    let new = program_path("dev", "storage-node");
    let new = new.parent().context("a program without a folder")?;
    for commit in &options.from {
        let old = release(commit)?;
        println!("from {commit}");
        let mut upgrade = Command::new(program_path("dev", "upgrade"));
        if RELEASES.ends_with(&[commit.as_str()]) {
            upgrade.args(["--applications", "--caches"]);
        }
        run_command(upgrade.arg("--old").arg(old).arg("--new").arg(new))?;
    }
    Ok(())
}

/// The folder with the programs of a release. They are built once and kept.
pub(crate) fn release(commit: &str) -> Result<PathBuf> {
    let id = commit_id(commit)?;
    cached(&format!("release-{id}"), |kept| build_into(kept, &id, &REPLACED))
}

/// As [`release`], with the programs of the operator's image and with `charts/stator`.
pub(crate) fn release_for_kubernetes(commit: &str) -> Result<PathBuf> {
    let id = commit_id(commit)?;
    cached(&format!("release-for-kubernetes-{id}"), |kept| {
        build_into(kept, &id, &["operator", "stator"])?;
        for program in REPLACED {
            fs::copy(release(commit)?.join(program), kept.join(program)).context(program)?;
        }
        let chart = kept.join("chart.tar");
        git(&["archive", "--output"], &chart, &[&id, "charts/stator"])?;
        run_command(Command::new("tar").arg("-xf").arg(chart).current_dir(kept))
    })
}

fn build_into(kept: &Path, id: &str, programs: &[&str]) -> Result<()> {
    println!(
        "building {} of {id}, which takes some minutes, and only the first time",
        programs.join(" and ")
    );
    // Releases share their build directory, and so the dependencies that they have in common.
    let _lock = lock("releases")?;
    let target = cache_directory()?.join("releases");
    let source = target.join("source");
    remove_source(&source)?;
    git(&["worktree", "add", "--detach", "--force"], &source, &[id])?;
    let built = build_release(id, programs, &source, &target);
    remove_source(&source)?;
    built?;
    fs::create_dir_all(kept).context("no folder for the release")?;
    for program in programs {
        fs::copy(target.join("debug").join(program), kept.join(program))
            .with_context(|| format!("{program} was not built"))?;
    }
    Ok(())
}

/// Builds without optimisation and debug information, whatever profiles the release has: old nodes run for minutes under a light load.
fn build_release(id: &str, programs: &[&str], source: &Path, target: &Path) -> Result<()> {
    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).context("cannot read the release's manifest")?;
    let (without_profiles, _) = text.split_once("\n[profile.").unwrap_or((&text, ""));
    // validit has openraft check its whole state at each access, if it has debug assertions.
    let profiles = "[profile.dev]\ndebug = false\nincremental = false\npackage.validit.debug-assertions = false\n";
    fs::write(&manifest, format!("{without_profiles}\n{profiles}"))
        .context("cannot write the release's manifest")?;
    let mut build = cargo(&["build", "--bins"]);
    for program in programs {
        let prefix = if *program == "stator" { "" } else { "stator-" };
        build.arg(format!("--package={prefix}{program}"));
    }
    let [first_release, ..] = RELEASES;
    if id.starts_with(first_release) {
        // The lock file has these crates, so cargo keeps all its versions. `--locked` would refuse their new dependent.
        let manifest = source.join("storage-node/Cargo.toml");
        let text = fs::read_to_string(&manifest).context("cannot read the node's manifest")?;
        fs::write(&manifest, text + FEATURES_OF_THE_NEXT_RELEASE)
            .context("cannot write the node's manifest")?;
    } else {
        build.arg("--locked");
    }
    run_command(build.current_dir(source).env("CARGO_TARGET_DIR", target))
}

/// Checks that the clone has the commit of each release.
pub(crate) fn check_history() -> Result<()> {
    require(&["git"])?;
    RELEASES.into_iter().try_for_each(|commit| commit_id(commit).map(drop))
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
