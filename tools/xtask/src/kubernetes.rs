//! The phases of `cargo xtask test` that need a kind cluster or a Docker engine.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::local_kubernetes::{self, Cluster};
use crate::process::{self, PROGRAMS, program_path, workspace_root};
use crate::tier::{self, Tier};
use crate::{images, nextest, sdks, setup, test_build, upgrade};

/// The tag of the image that the end-to-end suite rolls out.
const NEXT: &str = "next";
/// The tag of the images of the last release.
const RELEASED: &str = "released";
/// The tests that other phases run, each on a new cluster.
const ON_OTHER_CLUSTERS: &str = "test(/^(readme|upgrade|sdks|network_policies)::/)";
/// The soak, and the test that runs nine storage nodes.
const LONG_RUN: &str = "test(/^long_run::|::one_manifest_creates/)";
/// The tests that need a kind cluster or a Docker engine.
pub(crate) const TESTS: &str = "binary_id(stator-tests::kube) | binary_id(stator-tests::kind)";
/// The Service in `tests/tests/kube/s3.yaml`.
const S3_SERVICE: &str = "http://s3.stator-e2e-s3.svc:9000";

/// The enforcer of NetworkPolicies.
const KUBE_ROUTER: &str = "github.com/cloudnativelabs/kube-router/v2/cmd/kube-router";
const KUBE_ROUTER_VERSION: &str = "v2.1.0";
/// The programs that kube-router calls.
pub(crate) const FILTERS: setup::Needed = setup::Needed {
    what: "ipset and iptables",
    package: "ipset iptables",
    found: || {
        ["ipset", "xtables-legacy-multi"].iter().all(|it| Path::new("/usr/sbin").join(it).exists())
    },
};

/// The server and the client in the pods that test our kind clusters.
pub(crate) const SOCAT: setup::Needed =
    setup::Needed { what: "socat", package: "socat", found: || process::on_path("socat") };

/// How the end-to-end suite reaches its cluster.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// A new kind cluster. For root the tests run in its network, and for other users they use port-forwards.
    #[value(alias = "local")]
    Kind,
    /// A new kind cluster, through port-forwards also for root.
    #[value(alias = "local-forwarded")]
    KindForwarded,
}

impl Target {
    /// The variable that makes the tests use port-forwards, if they have to.
    fn variable(self) -> Option<(&'static str, &'static str)> {
        (self == Self::KindForwarded || !setup::is_root()).then_some(("STATOR_PORT_FORWARD", "1"))
    }
}

/// Installs the programs and the node image.
pub(crate) fn set_up() -> Result<()> {
    test_build::build()?;
    process::run(local_kubernetes::program("dev").arg("setup"))
}

/// Runs the tests of our kind clusters themselves, and writes a JUnit report to `report`.
pub(crate) fn test_clusters(report: &Path) -> Result<()> {
    setup::packages(&[SOCAT])?;
    test_build::build()?;
    process::run(&mut suite("kind", "test(/^clusters::/)", report)?)
}

/// Builds the Dockerfile's targets, and starts the Compose file.
pub(crate) fn test_docker(python: &Path, report: &Path) -> Result<()> {
    test_build::build()?;
    process::run(suite("kind", "test(/^docker::/)", report)?.env("STATOR_PYTHON", python))
}

/// Runs the end-to-end suite on a new cluster with three zones.
pub(crate) fn end_to_end(target: Target, python: &Path, report: &Path) -> Result<()> {
    let mut suite = suite("kube", &format!("not ({ON_OTHER_CLUSTERS} | {LONG_RUN})"), report)?;
    suite.envs(target.variable());
    with_images("end-to-end", &[], python, &[suite])
}

/// Runs the soak, and the tests that the suite skips.
pub(crate) fn long_run(python: &Path, variables: &[(&str, &str)]) -> Result<()> {
    let report = process::target_directory().join("test-reports/kubernetes-soak.xml");
    let mut suite = suite("kube", LONG_RUN, &report)?;
    suite.args(["--profile=long", "--no-capture"]).envs(variables.iter().copied());
    with_images("reliability", &[], python, &[suite])
}

/// Follows the README on a new cluster of one node. Then it runs the other tests of the extended tier there.
pub(crate) fn on_one_node(target: Target, python: &Path, reports: [&Path; 2]) -> Result<()> {
    let readme = suite("kube", "test(/^readme::/)", reports[0])?;
    let extended = tier::ignored_for(Tier::Extended.command())?;
    let mut others = suite("kube", &format!("{extended} - {ON_OTHER_CLUSTERS}"), reports[1])?;
    others.envs(target.variable());
    with_images("readme", &["--one-node"], python, &[readme, others])
}

/// Upgrades the chart from the last release under writes, and rolls it back. Then it runs each SDK in a pod, and enforces the NetworkPolicies.
pub(crate) fn as_shipped(python: &Path, reports: [&Path; 3]) -> Result<()> {
    test_build::build()?;
    let [.., commit] = upgrade::RELEASES;
    let release = upgrade::release_for_kubernetes(commit)?;
    let out = workspace_root().join("target/images").join(RELEASED);
    process::run(images::packer("dev", RELEASED, &release, &out).args(PROGRAMS))?;
    let mut upgrade = suite("kube", "test(/^upgrade::/)", reports[0])?;
    upgrade.env("STATOR_RELEASED_CHART", release.join("charts/stator"));
    upgrade.env("STATOR_RELEASED_IMAGES", out);
    let mut sdks = suite("kube", "test(/^sdks::/)", reports[1])?;
    sdks.env("STATOR_SDKS", sdks::build_for_pods()?);
    let mut policies = suite("kube", "test(/^network_policies::/)", reports[2])?;
    policies.env("STATOR_KUBE_ROUTER", kube_router()?);
    with_images("shipped", &[], python, &[upgrade, sdks, policies])
}

fn kube_router() -> Result<PathBuf> {
    setup::packages(&[FILTERS])?;
    let folder = process::cached(&format!("kube-router-{KUBE_ROUTER_VERSION}"), |folder| {
        let package = format!("{KUBE_ROUTER}@{KUBE_ROUTER_VERSION}");
        let mut install = Command::new("go");
        process::run(
            install.args(["install", &package]).env("GOBIN", folder).env("CGO_ENABLED", "0"),
        )
    })?;
    Ok(folder.join("kube-router"))
}

/// Runs the suites one after another on a new cluster called `name`. The cluster gets a backup store and all images.
fn with_images(name: &str, flags: &[&str], python: &Path, suites: &[Command]) -> Result<()> {
    test_build::build()?;
    let mut archives = pack(name, env!("CARGO_PKG_VERSION"), &PROGRAMS, python)?;
    // For a rolling update: the same program in an image with another name.
    archives.extend(pack(name, NEXT, &["storage-node"], python)?);
    archives.extend(pack(name, "example", &["session-app"], python)?);
    archives.extend(pack(name, "test", &["s3-server"], python)?);
    on_new_cluster(name, flags, |cluster| {
        cluster.load(&archives)?;
        let manifest = workspace_root().join("tests/tests/kube/s3.yaml");
        process::run(cluster.exec("kubectl").args(["apply", "--filename"]).arg(manifest))?;
        let wait =
            ["rollout", "status", "deployment/s3", "--namespace=stator-e2e-s3", "--timeout=180s"];
        process::run(cluster.exec("kubectl").args(wait))?;
        suites.iter().try_for_each(|suite| run_suite(cluster, suite, python))
    })
}

/// Packs images into a folder of the cluster with this name, because phases run side by side.
fn pack(cluster: &str, tag: &str, names: &[&str], python: &Path) -> Result<Vec<PathBuf>> {
    let out = workspace_root().join("target/images").join(cluster).join(tag);
    let mut packer = images::packer("dev", tag, &program_path("dev", ""), &out);
    process::run(packer.args(names).env("STATOR_PYTHON", python))?;
    Ok(names.iter().map(|name| out.join(format!("{name}.tar"))).collect())
}

/// Runs `work` on a new cluster, and deletes that. After a failure the cluster stays, and its logs are among the reports.
fn on_new_cluster(
    name: &str,
    flags: &[&str],
    work: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    // Ctrl-C ends the running child. This process survives it, and deletes the cluster.
    let interrupted = process::catch_ctrl_c()?;
    let cluster = Cluster::named(name, "dev")?;
    cluster.down().context("cannot remove the cluster of an earlier run that failed")?;
    let outcome = cluster.up(flags).and_then(|()| work(&cluster));
    if outcome.is_ok() || interrupted() {
        let deleted = cluster.down();
        return outcome.and(deleted);
    }
    let logs = process::target_directory().join(format!("test-reports/{name}-logs"));
    match cluster.export_logs(&logs) {
        Ok(()) => println!("the cluster's logs are in {}", logs.display()),
        Err(problem) => println!("cannot save the cluster's logs: {problem:#}"),
    }
    println!("the cluster stays until the next run, or until {} down", cluster.typed());
    outcome
}

fn run_suite(cluster: &Cluster, suite: &Command, python: &Path) -> Result<()> {
    let mut runner = cluster.exec(suite.get_program());
    runner.args(suite.get_args()).current_dir(workspace_root());
    for (name, value) in suite.get_envs() {
        runner.env(name, value.unwrap_or_default());
    }
    runner.env("STATOR_PYTHON", python).env("STATOR_S3_ENDPOINT", S3_SERVICE);
    runner.env("STATOR_NEXT_STORAGE_NODE_IMAGE", format!("local/stator-storage-node:{NEXT}"));
    process::run(&mut runner).context("end-to-end suite")
}

fn suite(program: &str, filter: &str, report: &Path) -> Result<Command> {
    let mut command = nextest::command(report)?;
    command.args(["--offline", "--run-ignored=only", "--status-level=pass", "--test", program]);
    command.args(["--filterset", filter]);
    Ok(command)
}
