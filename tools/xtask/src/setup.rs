//! System packages. As root on Debian this installs them; otherwise the error names them.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::process::{lock, on_path, run, succeeds};

/// A tool that the machine must have, and its Debian packages.
pub(crate) struct Needed {
    /// Name of the tool in messages.
    pub(crate) what: &'static str,
    pub(crate) package: &'static str,
    /// Returns whether the tool is installed.
    pub(crate) found: fn() -> bool,
}

/// The tools that build the workspace and run the AWS clients.
const TO_BUILD: [Needed; 3] = [
    Needed { what: "a C compiler (cc)", package: "gcc libc6-dev", found: || on_path("cc") },
    Needed {
        what: "python3, in version 3.10 or newer",
        package: "python3",
        found: || python_runs("import sys; sys.exit(sys.version_info < (3, 10))"),
    },
    Needed {
        what: "python3's venv and ensurepip",
        package: "python3-venv",
        found: || python_runs("import ensurepip, venv"),
    },
];

pub(crate) const NODE_JS: Needed = Needed {
    what: "Node.js and npm",
    package: "nodejs npm",
    found: || on_path("node") && on_path("npm"),
};

/// Makes sure that the workspace can be built.
pub(crate) fn build_tools() -> Result<()> {
    packages(&TO_BUILD)
}

fn python_runs(script: &str) -> bool {
    succeeds(Command::new("python3").args(["-c", script]))
}

/// Fails if a tool is missing, and [`packages`] could not install it.
pub(crate) fn check(needed: &[Needed]) -> Result<()> {
    let missing = needed.iter().filter(|needed| !(needed.found)());
    let (names, packages): (Vec<_>, Vec<_>) = missing.map(|tool| (tool.what, tool.package)).unzip();
    ensure!(
        names.is_empty() || (on_path("apt-get") && is_root()),
        "missing: {}; on Debian: apt-get install {}",
        names.join(", "),
        packages.join(" ")
    );
    Ok(())
}

/// Installs the tools that are missing.
pub(crate) fn packages(needed: &[Needed]) -> Result<()> {
    // Phases that run side by side would fail at the lock of apt.
    let _lock = lock("packages")?;
    let missing = || needed.iter().filter(|needed| !(needed.found)());
    let packages: Vec<_> = missing().map(|needed| needed.package).collect();
    if packages.is_empty() {
        return Ok(());
    }
    let packages = packages.join(" ");
    check(needed)?;
    println!("installing {packages}");
    run(Command::new("apt-get").args(["update", "-qq"]))?;
    run(Command::new("apt-get")
        .env("DEBIAN_FRONTEND", "noninteractive")
        // The packages must not start their services: that of Prometheus would take the ops port.
        .envs([("RUNLEVEL", "1"), ("SYSTEMD_OFFLINE", "1")])
        .args(["install", "-qq", "-y", "--no-install-recommends"])
        .args(packages.split(' ')))?;
    let named: Vec<_> = missing().map(|needed| needed.what).collect();
    ensure!(
        named.is_empty(),
        "still missing after apt-get install {packages}: {}",
        named.join(", ")
    );
    Ok(())
}

pub(crate) fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|output| output.stdout.starts_with(b"0\n"))
}
