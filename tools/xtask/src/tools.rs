//! The phase of `cargo xtask test` for what people use beside the API: console, command line, monitoring, packages, demo and
//! examples.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::package::publish;
use crate::process::{on_path, output_of, require, run, workspace_root};
use crate::setup::{self, Needed};
use crate::{conda, local_kubernetes, python};

const NEEDED: [Needed; 7] = [
    Needed {
        what: "Chromium",
        package: "chromium fonts-dejavu-core",
        found: || on_path("chromium"),
    },
    Needed {
        what: "Prometheus",
        package: "prometheus",
        found: || on_path("prometheus") && on_path("promtool"),
    },
    Needed { what: "man", package: "man-db", found: || on_path("man") },
    Needed { what: "systemd-analyze", package: "systemd", found: || on_path("systemd-analyze") },
    Needed { what: "ip", package: "iproute2", found: || on_path("ip") },
    Needed { what: "libfaketime", package: "faketime", found: || on_path("faketime") },
    setup::NODE_JS,
];

pub(crate) const LINTERS: [Needed; 2] = [
    Needed { what: "ShellCheck", package: "shellcheck", found: || on_path("shellcheck") },
    setup::NODE_JS,
];

/// The Python that `ruff.toml` holds for.
const PYTHON: [&str; 12] = [
    "examples",
    "tests/dax/caches.py",
    "tests/dax/large_cluster.py",
    "tests/dax/latency.py",
    "tests/dax/test_budget.py",
    "tests/dax/test_freshness.py",
    "tests/dax/test_lease_table.py",
    "tests/dax/test_memory.py",
    "tests/dax/test_roles.py",
    "tests/dax/test_stalls.py",
    "tests/src",
    "tests/tools",
];
/// Each group is one run of mypy, because two folders have a `conftest` module.
const TYPED_PYTHON: [&[&str]; 2] = [
    &[
        "tests/dax/latency.py",
        "tests/tools",
        "tests/tests/kube/access.py",
        "tests/tests/kube/todo.py",
        "tests/tests/kube/tutorial.py",
        "examples/session-app/app.py",
        "examples/session-app/todo/issuer.py",
    ],
    &[
        "tests/conformance/test_auto_scaling.py",
        "tests/conformance/test_console_routes.py",
        "tests/conformance/test_dev.py",
        "tests/conformance/test_global_tables.py",
        "tests/conformance/test_members.py",
        "tests/conformance/test_other_services.py",
        "tests/conformance/test_retries.py",
        "tests/conformance/test_sets.py",
        "tests/conformance/test_stream_long_poll.py",
        "tests/conformance/test_terraform.py",
        "tests/conformance/test_vectors.py",
    ],
];
const SCRIPTS: [&str; 12] = [
    "tests/kind/assemble-node",
    "tests/kind/install-engine",
    "tests/kind/run-engine",
    "tests/kind/node/usr/local/bin/prepare-kubelet",
    "tests/kind/node/usr/local/bin/start-node",
    "tests/kind/pods/etcd",
    ".ci/run",
    "tools/xtask/compiler",
    "tools/packaging/set-up",
    "tools/packaging/debian/postinst",
    "tools/packaging/debian/prerm",
    "tools/packaging/debian/postrm",
];

/// Checks for all that the tests need, and that [`install`] cannot provide.
pub(crate) fn check() -> Vec<Result<()>> {
    let mut checks = vec![setup::check(&NEEDED)];
    if !on_path("micromamba") {
        checks.push(require(&["go", "helm"]).context("needs micromamba, or else Go and helm"));
    }
    checks
}

pub(crate) fn install() -> Result<()> {
    setup::packages(&NEEDED)?;
    actionlint()?;
    publish::crane().map(drop)
}

fn actionlint() -> Result<PathBuf> {
    conda::go_tool("actionlint", "1.7.12", "github.com/rhysd/actionlint")
}

/// A command that runs the tests, and writes a JUnit report to `report`. The programs must have been built.
pub(crate) fn tests(report: &Path) -> Result<Command> {
    install()?;
    let mut command = python::pytest("tools", report)?;
    command
        .env("STATOR_ACTIONLINT", actionlint()?)
        .env("STATOR_CRANE", publish::crane()?)
        .env("STATOR_HELM", helm()?);
    Ok(command)
}

/// Lints and type-checks Python, shell scripts and the console.
pub(crate) fn lint() -> Result<()> {
    setup::packages(&LINTERS)?;
    let (root, bin) = (workspace_root(), python::environment(python::TESTS)?);
    let ruff = || Command::new(bin.join("ruff"));
    run(ruff().args(["check", "--no-cache"]).args(PYTHON).current_dir(&root))?;
    run(ruff().args(["format", "--no-cache", "--check"]).args(PYTHON).current_dir(&root))?;
    for files in TYPED_PYTHON {
        run(Command::new(bin.join("mypy"))
            .arg("--config-file=tests/mypy.toml")
            .args(files)
            .current_dir(&root))?;
    }
    run(Command::new("shellcheck").args(SCRIPTS).current_dir(&root))?;
    let npm = |arguments: &[&str]| {
        run(Command::new("npm")
            .args(arguments)
            .arg("--silent")
            .current_dir(root.join("libs/console")))
    };
    npm(&["ci", "--no-audit", "--no-fund"])?;
    npm(&["run", "lint"])
}

/// Returns the pinned helm, or without micromamba the user's.
fn helm() -> Result<PathBuf> {
    if !on_path("micromamba") {
        return Ok("helm".into());
    }
    let folder = output_of(local_kubernetes::program("dev").arg("programs"))?;
    Ok(Path::new(folder.trim_end()).join("helm"))
}
