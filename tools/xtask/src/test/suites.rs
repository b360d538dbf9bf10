//! The phases of the default and the extended tier.

use std::process::Command;

use anyhow::Result;

use super::phase::Phase;
use super::{junit, libtest};
use crate::process::{run, run_all};
use crate::tier::{self, Tier};
use crate::{dax_clients, dependency_cache, kubernetes, nextest, python, setup, test_build, tools};

pub(super) fn build() -> Result<()> {
    test_build::build()?;
    dependency_cache::save("dev")
}

/// Fetches what `phases` need beside Python's packages.
pub(super) fn downloads(phases: &[Phase]) -> Result<()> {
    use Phase::{
        DaxClients, Kind, Lint, Remainder, RustExtended, Sdks, Shipped, Soaks, Tools,
        TriggerTargets,
    };
    phases.iter().try_for_each(|phase| match phase {
        Lint => setup::packages(&tools::LINTERS),
        RustExtended | Kind => nextest::program().map(drop),
        Tools | Remainder => tools::install(),
        DaxClients => dax_clients::install(),
        Sdks | Shipped | Soaks | TriggerTargets => setup::packages(&dax_clients::TOOLS),
        _ => Ok(()),
    })
}

pub(super) fn rust() -> Result<()> {
    libtest::run(&[], &junit::file("rust"))
}

pub(super) fn clusters() -> Result<()> {
    // tools/features/Cargo.toml explains the last package.
    libtest::run(&["stator-tests", "xtask", "stator-features"], &junit::file("clusters"))
}

pub(super) fn rust_extended() -> Result<()> {
    let filter = tier::ignored_for(Tier::Extended.command())?;
    run(nextest::command(&junit::file("rust-extended"))?
        .args(["--run-ignored=only", "--filterset"])
        .arg(format!("{filter} - ({})", kubernetes::TESTS)))
}

/// A command that runs the tests in a folder of `tests`, and writes the report with this name.
pub(super) fn pytest(folder: &str, report: &str) -> Result<Command> {
    python::pytest(folder, &junit::file(report))
}

pub(super) fn conformance() -> Result<()> {
    run(pytest("conformance", "conformance")?.args(Tier::Default.pytest_flags()))
}

/// On three nodes, a conformance test runs one tier later than on one node.
pub(super) fn conformance_cluster() -> Result<()> {
    run_all([
        pytest("conformance", "conformance-extended")?.args(Tier::Extended.pytest_flags()),
        pytest("conformance", "conformance-cluster")?
            .arg("--cluster")
            .args(Tier::Default.pytest_flags()),
    ])
}

pub(super) fn clients() -> Result<()> {
    run_all([
        pytest("dax", "clients-dax")?.args(Tier::Default.pytest_flags()),
        pytest("tools", "clients-tools")?.args(Tier::Default.pytest_flags()),
    ])
}

pub(super) fn tools() -> Result<()> {
    // These tests mostly wait. The tests of a file share servers, so each file stays in one process.
    let processes = ["--numprocesses=2", "--dist=loadfile"];
    run(tools::tests(&junit::file("tools"))?.args(Tier::Extended.pytest_flags()).args(processes))
}

pub(super) fn dax_clients() -> Result<()> {
    let python = run(pytest("dax", "dax-clients")?.args(Tier::Extended.pytest_flags()));
    dax_clients::run_once().and(python)
}

pub(super) fn kind(target: kubernetes::Target) -> Result<()> {
    let python = python::environment(python::TESTS)?.join("python");
    kubernetes::on_one_node(target, &python, [&junit::file("readme"), &junit::file("kind")])
}
