//! The phases of `cargo xtask test` that need a Kubernetes cluster.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{self, cache_directory, program_path};
use crate::{images, linted};

/// The tag of the image that the end-to-end suite rolls out.
const NEXT: &str = "next";
/// The module of the test that takes thirty minutes.
const LONG_RUN: &str = "long_run::";

/// Installs system packages and builds the programs of the local cluster. The first time this takes minutes.
pub(crate) fn set_up() -> Result<()> {
    linted::build()?;
    process::run(local().arg("setup"))
}

/// Runs the test of the local cluster itself, then the end-to-end suite on a cluster of its own. The user's own local cluster is not
/// touched.
pub(crate) fn end_to_end(python: &Path) -> Result<()> {
    linted::build()?;
    process::run(&mut suite(linted::cargo(&[])?, "local_kubernetes"))
        .context("the local cluster's test")?;
    on_own_cluster("end-to-end", python, &["--skip", LONG_RUN], &[])
}

/// Runs the one test that the suite skips.
pub(crate) fn long_run(python: &Path, variables: &[(&str, &str)]) -> Result<()> {
    on_own_cluster("reliability", python, &[LONG_RUN], variables)
}

/// Runs the tests of the suite that `filter` picks, on a new cluster with this name.
fn on_own_cluster(
    name: &str,
    python: &Path,
    filter: &[&str],
    variables: &[(&str, &str)],
) -> Result<()> {
    let pack = |tag: &str, out: Option<PathBuf>| {
        images::pack(&images::Options { profile: "dev".to_owned(), tag: tag.to_owned(), out })
    };
    let mut archives = pack(env!("CARGO_PKG_VERSION"), None)?;
    // For a rolling update: the same program in an image with another name.
    let next = pack(NEXT, Some(process::workspace_root().join("target/images/next")))?;
    archives.extend(next.into_iter().take(1));
    let state = cache_directory()?.join(name);
    let cluster = || {
        let mut command = local();
        command.arg("--state").arg(&state);
        command
    };
    process::run(cluster().arg("down"))
        .context("cannot remove the cluster of an earlier run that failed")?;
    process::run(cluster().arg("up"))?;
    let outcome = process::run(cluster().arg("load-image").args(archives)).and_then(|()| {
        let mut suite = suite_inside(cluster(), python)?;
        process::run(suite.args(filter).envs(variables.iter().copied())).context("end-to-end suite")
    });
    if outcome.is_err() {
        println!(
            "the cluster and the logs of its pods stay until the next run, or until \
             cargo xtask local-kubernetes --state {} down",
            state.display()
        );
        return outcome;
    }
    process::run(cluster().arg("down"))
}

/// `inside` is the command of a local cluster.
fn suite_inside(mut inside: Command, python: &Path) -> Result<Command> {
    let cargo = linted::cargo(&[])?;
    inside.args(["exec", "--"]).arg(cargo.get_program()).args(cargo.get_args());
    for (name, value) in cargo.get_envs() {
        inside.env(name, value.unwrap_or_default());
    }
    let next = format!("local/stator-{}:{NEXT}", process::PROGRAMS[0]);
    let mut suite = suite(inside, "kube");
    suite.env("STATOR_PYTHON", python);
    suite.env("STATOR_NEXT_STORAGE_NODE_IMAGE", next);
    Ok(suite)
}

/// The tests share one cluster, so they run one after another. Their output appears at once.
fn suite(mut command: Command, name: &str) -> Command {
    command.current_dir(process::workspace_root());
    command.args(["test", "--workspace", "--locked", "--offline", "--test", name]);
    command.args(["--", "--ignored", "--nocapture", "--test-threads=1"]);
    command
}

fn local() -> Command {
    Command::new(program_path("dev", "local-kubernetes"))
}
