//! The phases of the default run.

use std::process::Command;

use anyhow::Result;

use super::junit;
use crate::process::{cargo, run};
use crate::{dax_clients, dependency_cache, kubernetes, linted, nextest, python, tools};

/// The files of the conformance suite that the default run tests on one node, and the long run on three.
pub(super) const SLOW_ON_A_CLUSTER: [&str; 3] =
    ["test_clients.py", "test_item_collections.py", "test_partitions.py"];

pub(super) fn build() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    linted::build()?;
    dependency_cache::save("dev")
}

pub(super) fn downloads() -> Result<()> {
    nextest::program()?;
    python::environment(python::TESTS)?;
    tools::install()?;
    dax_clients::install()
}

pub(super) fn rust() -> Result<()> {
    run(&mut nextest::command(&junit::file("rust"))?)
}

/// A command that runs the tests in a folder of `tests`, and writes the report with this name.
pub(super) fn pytest(folder: &str, report: &str) -> Result<Command> {
    let mut command = python::pytest(&python::environment(python::TESTS)?, folder);
    command.arg("--junit-xml").arg(junit::file(report));
    Ok(command)
}

pub(super) fn conformance() -> Result<()> {
    run(&mut pytest("conformance", "conformance")?)
}

pub(super) fn conformance_cluster() -> Result<()> {
    let ignored = SLOW_ON_A_CLUSTER.map(|file| format!("--ignore={file}"));
    run(pytest("conformance", "conformance-cluster")?.arg("--cluster").args(ignored))
}

pub(super) fn tools() -> Result<()> {
    tools::lint()?;
    run(tools::tests(&junit::file("tools"))?.args(["-m", "not long"]))
}

pub(super) fn dax_python() -> Result<()> {
    run(&mut pytest("dax", "dax-clients")?)
}

pub(super) fn kubernetes(target: kubernetes::Target) -> Result<()> {
    let python = python::environment(python::TESTS)?.join("python");
    kubernetes::end_to_end(target, &python, &junit::file("kubernetes"))
}

pub(super) fn readme() -> Result<()> {
    kubernetes::readme(&python::environment(python::TESTS)?.join("python"), &junit::file("readme"))
}
