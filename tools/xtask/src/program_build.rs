//! Builds single programs of the workspace, with any profile.

use std::process::Command;

use anyhow::Result;

use crate::process::{cargo, run};
use crate::{images, local_kubernetes, test_build};

/// The cargo packages that are shipped.
pub(crate) const PACKAGES: [&str; 4] =
    ["stator-storage-node", "stator-dax-proxy", "stator-operator", "stator"];

/// Builds these programs, and nothing that they do not need.
pub(crate) fn build(profile: &str, programs: &[&str]) -> Result<()> {
    run(&mut build_command(profile, programs))
}

/// Announces a build, and returns its command.
pub(crate) fn build_command(profile: &str, programs: &[&str]) -> Command {
    let duration = match profile {
        "dist" => "an hour",
        "release" => "20 minutes",
        _ => "some minutes",
    };
    println!(
        "building {} ({profile} profile: {duration} on two cores, the first time)",
        programs.join(", ")
    );
    if profile == "dev" {
        return test_build::command(programs);
    }
    // The selected packages decide the features of dependencies. With all four, each program reuses the build of the others.
    let mut command = cargo(&["build", "--locked", "--profile", profile]);
    command.args(PACKAGES.map(|package| format!("--package={package}")));
    if programs.iter().any(|program| [images::PACKER, local_kubernetes::PROGRAM].contains(program))
    {
        // This leaves out the S3 server of the tests.
        command.args(["--package=stator-tests", "--no-default-features", "--features=kubernetes"]);
    }
    if profile == "demo" && std::env::var_os("CFLAGS").is_none() {
        // Without optimisation, the C compiler spends much of its time on warnings, which cargo hides for dependencies.
        command.env("CFLAGS", "-w");
    }
    command.args(programs.iter().map(|program| format!("--bin={program}")));
    command
}
