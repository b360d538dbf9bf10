//! Checks what an engine of its own needs of the machine, and names what is missing.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::processes::{on_path, output_of, run};
use super::{Progress, cgroups};

/// Checks for root, micromamba, namespaces, overlay mounts and control groups.
pub(super) fn check() -> Result<()> {
    ensure!(
        is_root() && on_path("micromamba"),
        "kind needs a running Docker with its node image, or else root and micromamba to start a Docker of its own"
    );
    let namespaces = ["--mount", "--net", "--pid", "--fork", "--kill-child"];
    // The mount exists only in the new namespace, and ends with it.
    run(Command::new("unshare").args(namespaces).args(["mount", "-t", "tmpfs", "tmpfs", "/mnt"])).context(
        "Docker needs network, mount and PID namespaces, which this machine does not allow (in a container: run it privileged)",
    )?;
    let filesystems = fs::read_to_string("/proc/filesystems").context("/proc/filesystems")?;
    // It may be a module that was not loaded yet.
    ensure!(
        filesystems.lines().any(|line| line.ends_with("\toverlay"))
            || run(Command::new("modprobe").arg("overlay")).is_ok(),
        "containers need the overlay file system, which this kernel does not have"
    );
    cgroups::check_writable()
}

/// Installs the program that makes root file systems from Debian's packages, if it is missing.
pub(super) fn install_packages(progress: Progress<'_>) -> Result<()> {
    let packages = "mmdebstrap debian-archive-keyring";
    if on_path("mmdebstrap") && Path::new("/usr/share/keyrings/debian-archive-keyring.gpg").exists()
    {
        return Ok(());
    }
    ensure!(
        on_path("apt-get"),
        "a Docker of its own needs these packages (Debian's names): {packages}"
    );
    progress(&format!("installing {packages}"));
    let script =
        format!("apt-get update -qq; apt-get install -qq -y --no-install-recommends {packages}");
    run(Command::new("sh").args(["-ec", &script]).env("DEBIAN_FRONTEND", "noninteractive"))
}

pub(super) fn is_root() -> bool {
    output_of(Command::new("id").arg("-u")).is_ok_and(|id| id == "0")
}
