//! The phases of the default run.

use std::process::Command;

use anyhow::Result;

use super::junit;
use crate::process::{cargo, run};
use crate::{dax_clients, dependency_cache, kubernetes, linted, nextest, python, tools};

pub(super) fn build() -> Result<()> {
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    linted::build()?;
    dependency_cache::save()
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

pub(super) fn conformance(report: &str, arguments: &[&str]) -> Result<()> {
    run(pytest("conformance", report)?.args(arguments))
}

pub(super) fn dax_python() -> Result<()> {
    run(&mut pytest("dax", "dax-clients")?)
}

pub(super) fn kubernetes(target: kubernetes::Target) -> Result<()> {
    let python = python::environment(python::TESTS)?.join("python");
    kubernetes::end_to_end(target, &python, &junit::file("kubernetes"))
}
