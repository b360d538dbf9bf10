//! The phases of `cargo xtask test` that need a Kubernetes cluster.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::process::{self, cache_directory, program_path};
use crate::{images, linted, nextest};

/// The tag of the image that the end-to-end suite rolls out.
const NEXT: &str = "next";
/// The test that takes thirty minutes.
const LONG_RUN: &str = "test(long_run::)";
/// The address of the control plane within the private network of the local cluster. No test cuts it off from all nodes.
const CONTROL_ADDRESS: &str = "192.168.250.1";

/// Installs the system packages and the programs of the local cluster.
pub(crate) fn set_up() -> Result<()> {
    linted::build()?;
    process::run(local().arg("setup"))
}

/// Runs the test of the local cluster itself, and writes a JUnit report to `report`.
pub(crate) fn test_local_cluster(report: &Path) -> Result<()> {
    linted::build()?;
    process::run(&mut suite("local_kubernetes", report)?).context("the local cluster's test")
}

/// Runs the end-to-end suite on a cluster of its own. The user's own local cluster is not touched.
pub(crate) fn end_to_end(python: &Path, report: &Path) -> Result<()> {
    let mut suite = suite("kube", report)?;
    suite.args(["--filterset", &format!("not {LONG_RUN}")]);
    on_own_cluster("end-to-end", python, &suite)
}

/// Runs the one test that the suite skips.
pub(crate) fn long_run(python: &Path, variables: &[(&str, &str)]) -> Result<()> {
    let report = process::target_directory().join("test-reports/kubernetes-soak.xml");
    let mut suite = suite("kube", &report)?;
    suite.args(["--profile=long", "--no-capture", "--filterset", LONG_RUN]);
    on_own_cluster("reliability", python, suite.envs(variables.iter().copied()))
}

/// Runs `suite` on a new cluster with this name.
fn on_own_cluster(name: &str, python: &Path, suite: &Command) -> Result<()> {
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
        let store = S3Server::start(cluster(), &state.join("s3"))?;
        let mut suite = inside(cluster(), suite, python);
        process::run(suite.env("STATOR_S3_ENDPOINT", &store.endpoint)).context("end-to-end suite")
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

/// The backup store of the suite. It runs until it is dropped.
struct S3Server {
    process: Child,
    endpoint: String,
}

impl S3Server {
    /// Starts it inside `cluster`, the command of a local cluster, with the bucket `backups` in `folder`.
    fn start(mut cluster: Command, folder: &Path) -> Result<Self> {
        std::fs::create_dir_all(folder.join("backups")).context("cannot create the bucket")?;
        cluster.args(["exec", "--"]).arg(program_path("dev", "s3-server")).arg(folder);
        let process = cluster.args(["--address", CONTROL_ADDRESS]).stdout(Stdio::piped()).spawn();
        let process = process.context("cannot start the S3 server")?;
        let mut server = Self { process, endpoint: String::new() };
        let output = server.process.stdout.take().context("the S3 server has no output")?;
        let line = BufReader::new(output).lines().next().transpose()?;
        server.endpoint = line.unwrap_or_default();
        ensure!(!server.endpoint.is_empty(), "the S3 server has ended at its start");
        Ok(server)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        if let Err(problem) = self.process.kill().and_then(|()| self.process.wait()) {
            println!("cannot stop the S3 server: {problem}");
        }
    }
}

/// Makes `cluster`, the command of a local cluster, run `suite` inside that cluster.
fn inside(mut cluster: Command, suite: &Command, python: &Path) -> Command {
    cluster.args(["exec", "--"]).arg(suite.get_program()).args(suite.get_args());
    for (name, value) in suite.get_envs() {
        cluster.env(name, value.unwrap_or_default());
    }
    let next = format!("local/stator-{}:{NEXT}", process::PROGRAMS[0]);
    cluster.current_dir(process::workspace_root());
    cluster.env("STATOR_PYTHON", python).env("STATOR_NEXT_STORAGE_NODE_IMAGE", next);
    cluster
}

fn suite(name: &str, report: &Path) -> Result<Command> {
    let mut command = nextest::command(report)?;
    command.args(["--offline", "--run-ignored=only", "--status-level=pass", "--test", name]);
    Ok(command)
}

fn local() -> Command {
    Command::new(program_path("dev", "local-kubernetes"))
}
