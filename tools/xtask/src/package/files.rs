//! The files that archive and Debian package have in common, and tools for folders.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::MANUALS;
use super::programs::{SHIPPED, Shipped};
use crate::process::{output_of, program_path, run, workspace_root};

/// Each has a unit `stator-<name>.service` and settings in `/etc/stator/<name>.env`.
pub(super) const SERVICES: [&str; 2] = ["storage-node", "dax-proxy"];

pub(super) const CHECKSUMS: &str = "SHA256SUMS";

/// A folder that is removed when this is dropped.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    /// Refuses a folder that exists.
    pub(super) fn new(path: PathBuf) -> Result<Self> {
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

/// Writes what lies below `/usr` or `/usr/local` alike.
pub(super) fn lay_out_common(stripped: &Path, prefix: &Path) -> Result<()> {
    let (bin, share) = (prefix.join("bin"), prefix.join("share"));
    create_folder(&bin)?;
    for Shipped { built, installed } in SHIPPED {
        fs::hard_link(stripped.join(built), bin.join(installed))?;
    }
    // By this name kubectl finds its plugin.
    symlink("stator", bin.join("kubectl-stator"))?;
    run(Command::new(program_path("dev", MANUALS)).arg(&share))?;
    write(&share.join("man/man1/kubectl-stator.1"), ".so man1/stator.1\n")?;
    write(&share.join("doc/stator/copyright"), source("LICENSE")?)?;
    write(&share.join("doc/stator/install.md"), source("docs/how-to/install.md")?)
}

pub(super) fn write_set_up(prefix: &Path) -> Result<()> {
    let set_up = prefix.join("lib/stator/set-up");
    write(&set_up, source("tools/packaging/set-up")?)?;
    make_executable(&set_up)
}

/// Writes the units, for programs that will be installed in `bin`.
pub(super) fn write_units(folder: &Path, bin: &str) -> Result<()> {
    let sandbox = source("tools/packaging/systemd/sandbox.conf")?;
    for service in SERVICES {
        let name = format!("stator-{service}.service");
        let unit = source(&format!("tools/packaging/systemd/{name}.in"))?;
        write(&folder.join(name), unit.replace("@BIN@", bin).replace("@SANDBOX@\n", &sandbox))?;
    }
    Ok(())
}

pub(super) fn write_settings(folder: &Path) -> Result<()> {
    for name in SERVICES.map(|service| format!("{service}.env")) {
        write(&folder.join(&name), source(&format!("tools/packaging/etc/{name}"))?)?;
    }
    Ok(())
}

/// A text file of the workspace.
pub(super) fn source(path: &str) -> Result<String> {
    fs::read_to_string(workspace_root().join(path)).with_context(|| format!("cannot read {path}"))
}

/// Writes a file, and creates its folder.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    create_folder(path.parent().context("a file without a folder")?)?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

pub(super) fn create_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

pub(super) fn make_executable(path: &Path) -> Result<()> {
    Ok(fs::set_permissions(path, Permissions::from_mode(0o755))?)
}

/// Lets everybody read a tree and only its owner write it, whatever the umask was.
pub(super) fn settle_modes(tree: &Path) -> Result<()> {
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(tree))
}

/// Copies a tree without copying the content of its files.
pub(super) fn link_tree(from: &Path, to: &Path) -> Result<()> {
    create_folder(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, target) = (entry.file_type()?, to.join(entry.file_name()));
        if kind.is_dir() {
            link_tree(&entry.path(), &target)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(entry.path())?, target)?;
        } else {
            fs::hard_link(entry.path(), target)?;
        }
    }
    Ok(())
}

/// One line for each of the files, as `sha256sum` prints it.
pub(super) fn checksums(folder: &Path, names: &[PathBuf]) -> Result<String> {
    let (program, flags): (_, &[&str]) =
        if cfg!(target_os = "macos") { ("shasum", &["-a", "256"]) } else { ("sha256sum", &[]) };
    output_of(Command::new(program).current_dir(folder).args(flags).args(names))
}

pub(super) fn write_checksums(folder: &Path) -> Result<()> {
    write(&folder.join(CHECKSUMS), checksums(folder, &below(folder)?)?)
}

/// The regular files below a folder, relative to it and sorted.
pub(super) fn below(folder: &Path) -> Result<Vec<PathBuf>> {
    let (mut found, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            if kind.is_dir() {
                folders.push(entry.path());
            } else if kind.is_file() {
                found.push(entry.path().strip_prefix(folder)?.to_owned());
            }
        }
    }
    found.sort();
    Ok(found)
}

pub(super) fn megabytes(file: &Path) -> Result<f64> {
    Ok(fs::metadata(file)?.len() as f64 / 1e6)
}
