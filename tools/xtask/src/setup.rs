//! System packages. As root on Debian this installs them; otherwise the error names them.

use std::process::Command;

use anyhow::{Result, bail, ensure};

use crate::process::{lock, on_path, run};

/// A tool that the machine must have, and its Debian packages.
pub(crate) struct Needed {
    /// Name of the tool in messages.
    pub(crate) what: &'static str,
    pub(crate) package: &'static str,
    /// Returns whether the tool is installed.
    pub(crate) found: fn() -> bool,
}

/// The tools that build the workspace and run the AWS clients.
const TO_BUILD: [Needed; 4] = [
    Needed { what: "a C compiler (cc)", package: "gcc libc6-dev", found: || on_path("cc") },
    Needed {
        what: "cmake and make",
        package: "cmake make",
        found: || on_path("cmake") && on_path("make"),
    },
    Needed { what: "python3", package: "python3", found: || on_path("python3") },
    Needed {
        what: "python3's venv and ensurepip",
        package: "python3-venv",
        found: || {
            let mut python = Command::new("python3");
            python.args(["-c", "import ensurepip, venv"]);
            python.output().is_ok_and(|output| output.status.success())
        },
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
    let named: Vec<_> = missing().map(|needed| needed.what).collect();
    if !(on_path("apt-get") && is_root()) {
        bail!("missing: {}; on Debian: apt-get install {packages}", named.join(", "));
    }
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
