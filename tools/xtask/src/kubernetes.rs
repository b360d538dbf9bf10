//! The phases of `cargo xtask test` that need a Kubernetes cluster.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::kind::Kind;
use crate::process::{self, PROGRAMS, cache_directory, program_path, workspace_root};
use crate::{images, linted, nextest};

/// The tag of the image that the end-to-end suite rolls out.
const NEXT: &str = "next";
/// The soak, and the test that runs nine storage nodes.
const LONG_RUN: &str = "test(/^long_run::|::one_manifest_creates/)";
/// Further paths and faults of features that the default run tests as well. On the local cluster they belong to the long run.
/// Other clusters have no long run, so their suite includes them.
const FURTHER: &str = "test(/^quiet::/) | test(faults::the_pod_that_leads) | test(faults::a_kube_node_is_cut_off) \
    | test(through_the_database_service) | test(refusals::every_manifest) | test(lifecycle::a_storage_cluster_object) \
    | test(sidecar::a_job) | test(workers::migrations)";
/// The address of the control plane within the private network of the local cluster. No test cuts it off from all nodes.
const CONTROL_ADDRESS: &str = "192.168.250.1";
/// The Service in `tests/tests/kube/s3.yaml`.
const S3_SERVICE: &str = "http://s3.stator-e2e-s3.svc:9000";

/// Where the end-to-end suite runs.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// The local Kubernetes. Needs root.
    Local,
    /// The local Kubernetes, treated like an outside cluster: through port-forwards, with the backup store in a pod.
    LocalForwarded,
    /// A new kind cluster, which is deleted at the end. Needs Docker, kind, kubectl and helm.
    Kind,
}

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
pub(crate) fn end_to_end(target: Target, python: &Path, report: &Path) -> Result<()> {
    let mut suite = suite("kube", report)?;
    if target == Target::Local {
        suite.args(["--filterset", &format!("not ({LONG_RUN} | {FURTHER})")]);
    } else {
        suite.args(["--filterset", &format!("not {LONG_RUN}")]);
        linted::build()?;
    }
    match target {
        Target::Local | Target::LocalForwarded => {
            on_local_cluster("end-to-end", target, python, &suite)
        }
        Target::Kind => on_kind(python, &suite, &report.with_file_name("kind-logs")),
    }
}

/// Runs the tests that the suite skips.
pub(crate) fn long_run(python: &Path, variables: &[(&str, &str)]) -> Result<()> {
    let report = process::target_directory().join("test-reports/kubernetes-soak.xml");
    let mut suite = suite("kube", &report)?;
    suite.args([
        "--profile=long",
        "--no-capture",
        "--filterset",
        &format!("{LONG_RUN} | {FURTHER}"),
    ]);
    on_local_cluster("reliability", Target::Local, python, suite.envs(variables.iter().copied()))
}

fn pack_images(target: Target, python: &Path) -> Result<Vec<PathBuf>> {
    let pack = |tag: &str, folder: &str, names: &[&str]| {
        let out = Some(workspace_root().join("target/images").join(folder));
        images::pack(
            &images::Options { profile: "dev".to_owned(), tag: tag.to_owned(), out },
            names,
        )
    };
    let mut archives = pack(env!("CARGO_PKG_VERSION"), "", &PROGRAMS)?;
    // For a rolling update: the same program in an image with another name.
    archives.extend(pack(NEXT, NEXT, &["storage-node"])?);
    let out = workspace_root().join("target/images/example");
    let mut packer = images::packer("dev", "example", &process::target_directory(), &out);
    process::run(packer.arg("session-app").env("STATOR_PYTHON", python))?;
    archives.push(out.join("session-app.tar"));
    if target != Target::Local {
        archives.extend(pack("test", "test", &["s3-server"])?);
    }
    Ok(archives)
}

/// Runs `suite` on a new kind cluster. After a failure, the cluster's logs are in `logs`.
fn on_kind(python: &Path, suite: &Command, logs: &Path) -> Result<()> {
    let archives = pack_images(Target::Kind, python)?;
    // Ctrl-C ends the running child. This process survives it, and deletes the cluster.
    ctrlc::set_handler(|| ()).context("no signal handler")?;
    let kind = Kind::new("e2e")?;
    let config = workspace_root().join("tests/tests/kube/kind.yaml");
    let outcome = kind.create(Some(&config)).and_then(|()| {
        kind.load(&archives)?;
        from_outside(|program| kind.command(program), suite, python).with_context(|| {
            match kind.export_logs(logs) {
                Ok(()) => format!("the cluster's logs are in {}", logs.display()),
                Err(_) => "kind could not export the cluster's logs".to_owned(),
            }
        })
    });
    let deleted = kind.delete();
    outcome.and(deleted)
}

/// Runs `suite` with no access but the kubeconfig. `command` starts a program with that kubeconfig.
fn from_outside(command: impl Fn(&OsStr) -> Command, suite: &Command, python: &Path) -> Result<()> {
    let kubectl = || command("kubectl".as_ref());
    let manifest = workspace_root().join("tests/tests/kube/s3.yaml");
    process::run(kubectl().args(["apply", "--filename"]).arg(manifest))?;
    let wait =
        ["rollout", "status", "deployment/s3", "--namespace=stator-e2e-s3", "--timeout=180s"];
    process::run(kubectl().args(wait))?;
    let mut runner = command(suite.get_program());
    runner.env("STATOR_PORT_FORWARD", "1");
    run_suite(runner, suite, python, S3_SERVICE)
}

/// Runs `suite` on a new local cluster with this name.
fn on_local_cluster(name: &str, target: Target, python: &Path, suite: &Command) -> Result<()> {
    let archives = pack_images(target, python)?;
    let state = cache_directory()?.join(name);
    let cluster = || {
        let mut command = local();
        command.arg("--state").arg(&state);
        command
    };
    let inside = |program: &OsStr| {
        let mut command = cluster();
        command.args(["exec", "--"]).arg(program);
        command
    };
    process::run(cluster().arg("down"))
        .context("cannot remove the cluster of an earlier run that failed")?;
    process::run(cluster().arg("up"))?;
    let outcome = process::run(cluster().arg("load-image").args(archives)).and_then(|()| {
        if target == Target::LocalForwarded {
            return from_outside(inside, suite, python);
        }
        let store = S3Server::start(cluster(), &state.join("s3"))?;
        run_suite(inside(suite.get_program()), suite, python, &store.endpoint)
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

/// `runner` starts the program of `suite` with access to a cluster.
fn run_suite(mut runner: Command, suite: &Command, python: &Path, s3_endpoint: &str) -> Result<()> {
    runner.args(suite.get_args()).current_dir(workspace_root());
    for (name, value) in suite.get_envs() {
        runner.env(name, value.unwrap_or_default());
    }
    runner.env("STATOR_PYTHON", python).env("STATOR_S3_ENDPOINT", s3_endpoint);
    runner.env("STATOR_NEXT_STORAGE_NODE_IMAGE", format!("local/stator-storage-node:{NEXT}"));
    process::run(&mut runner).context("end-to-end suite")
}

fn suite(name: &str, report: &Path) -> Result<Command> {
    let mut command = nextest::command(report)?;
    command.args(["--offline", "--run-ignored=only", "--status-level=pass", "--test", name]);
    Ok(command)
}

fn local() -> Command {
    Command::new(program_path("dev", "local-kubernetes"))
}
