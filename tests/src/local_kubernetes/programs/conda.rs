//! Installs the cluster's programs from conda-forge, which takes seconds where the build from source takes minutes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::local_kubernetes::processes;

/// Kubernetes and helm have the minor versions that `go.mod` pins. For etcd and CoreDNS these are the newest in conda-forge.
pub(super) const PACKAGES: [&str; 6] = [
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=3.19.0",
    "etcd=3.4.16",
    "coredns=1.8.4",
];

pub(super) fn is_available() -> bool {
    Command::new("micromamba").arg("--version").output().is_ok_and(|output| output.status.success())
}

/// Creates the environment `prefix`, which exists only once it is complete. The programs are in its folder `bin`.
pub(super) fn install(prefix: &Path) -> Result<()> {
    let partial = super::partial(prefix)?;
    processes::run(
        Command::new("micromamba")
            .args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"])
            .arg("--prefix")
            .arg(&partial)
            .args(PACKAGES),
    )?;
    fs::rename(&partial, prefix).with_context(|| prefix.display().to_string())
}
