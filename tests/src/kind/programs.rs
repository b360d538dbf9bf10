//! The programs of a cluster. They are installed once, into a cache outside of the repository.
//!
//! The name of each folder has a checksum of what it was made from, so another version is installed beside the old one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::processes::{on_path, run};
use super::{Progress, machine};

/// Packages of conda-forge for every cluster.
const CLIENTS: [&str; 3] =
    ["kubernetes-kind=0.31.0", "kubernetes-client=1.34.3", "kubernetes-helm=3.19.0"];
/// Packages of conda-forge for the node image, and the clients of Docker.
pub(super) const FOR_OWN_ENGINE: [&str; 7] = [
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "coredns=1.8.4",
    "docker-cli=29.5.2",
    "docker-buildx=0.34.1",
    "docker-compose=5.5.1",
];

/// Returns the cache outside of the repository: `STATOR_CACHE`, else `XDG_CACHE_HOME/stator`, else `~/.cache/stator`.
///
/// # Errors
///
/// If the environment names none of them.
pub fn cache_directory() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(directory) = variable("STATOR_CACHE") {
        // The processes of one run have different working directories.
        return Ok(Path::new(env!("STATOR_WORKSPACE")).join(directory));
    }
    if let Some(directory) = variable("XDG_CACHE_HOME") {
        return Ok(PathBuf::from(directory).join("stator"));
    }
    let home = std::env::var_os("HOME").context("neither STATOR_CACHE nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/stator"))
}

/// Returns the folder with the pinned kind, kubectl and helm. Without micromamba it returns `None`, and those of the `PATH` serve.
///
/// # Errors
///
/// If they cannot be installed, and are not on the `PATH` either.
pub fn clients(progress: Progress<'_>) -> Result<Option<PathBuf>> {
    if on_path("micromamba") {
        return conda("kind, kubectl and helm", &CLIENTS, progress).map(Some);
    }
    let missing: Vec<_> =
        ["kind", "kubectl", "helm"].into_iter().filter(|name| !on_path(name)).collect();
    ensure!(
        missing.is_empty(),
        "not on the PATH: {}; micromamba would install them",
        missing.join(", ")
    );
    Ok(None)
}

/// Returns the folder with Kubernetes, CoreDNS and the clients of Docker.
pub(super) fn for_own_engine(progress: Progress<'_>) -> Result<PathBuf> {
    conda("Kubernetes, CoreDNS and the clients of Docker", &FOR_OWN_ENGINE, progress)
}

/// Returns the root file system of an engine of its own.
pub(super) fn engine_root(progress: Progress<'_>) -> Result<PathBuf> {
    cached("docker", &contents(source("install-engine").as_ref())?, |folder| {
        machine::install_packages(progress)?;
        progress("installing Docker from Debian's packages into the cache");
        run(Command::new(source("install-engine")).arg(folder))
    })
}

/// Returns the archive with the files of the assembled node image.
pub(super) fn node_files(progress: Progress<'_>) -> Result<PathBuf> {
    let (programs, engine) = (for_own_engine(progress)?, engine_root(progress)?);
    let mut recipe = FOR_OWN_ENGINE.concat().into_bytes();
    for name in ["install-engine", "assemble-node", "node", "pods"] {
        recipe.extend(contents(source(name).as_ref())?);
    }
    let folder = cached("node", &recipe, |folder| {
        machine::install_packages(progress)?;
        progress("assembling a node image from packages");
        run(Command::new(source("assemble-node")).args([folder, &programs, &engine]))
    })?;
    Ok(folder.join("node.tar"))
}

/// Returns the path of a file in `tests/kind`.
pub(super) fn source(name: &str) -> String {
    format!("{}/tests/kind/{name}", env!("STATOR_WORKSPACE"))
}

/// Returns the bytes of a file, or of all files below a folder.
fn contents(path: &Path) -> Result<Vec<u8>> {
    if !path.is_dir() {
        return fs::read(path).with_context(|| path.display().to_string());
    }
    let mut files =
        fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files.iter().map(|file| contents(file)).collect::<Result<Vec<_>>>()?.concat())
}

fn conda(what: &str, packages: &[&str], progress: Progress<'_>) -> Result<PathBuf> {
    let prefix = cached("conda", packages.concat().as_bytes(), |prefix| {
        progress(&format!("installing {what} from conda-forge"));
        run(Command::new("micromamba")
            .args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"])
            .arg("--prefix")
            .arg(prefix)
            .args(packages))
    })?;
    Ok(prefix.join("bin"))
}

/// Returns a folder of the cache. If it is missing, `create` has to create and fill the folder that it gets.
fn cached(name: &str, recipe: &[u8], create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let all = cache_directory()?.join("programs");
    let folder = all.join(format!("{name}-{:016x}", checksum(recipe)));
    if folder.exists() {
        return Ok(folder);
    }
    // Another process that comes meanwhile waits, and then finds the folder.
    fs::create_dir_all(&all).with_context(|| all.display().to_string())?;
    let lock = fs::File::create(all.join("lock")).context("the lock of the programs")?;
    lock.lock().context("the lock of the programs")?;
    if !folder.exists() {
        // The folder gets its name last, so an interruption leaves no incomplete one.
        let partial = all.join("partial");
        if partial.exists() {
            fs::remove_dir_all(&partial).with_context(|| partial.display().to_string())?;
        }
        create(&partial)?;
        fs::rename(&partial, &folder).with_context(|| folder.display().to_string())?;
    }
    Ok(folder)
}

/// 64-bit FNV-1a, which is the same on every machine and in every release.
pub(super) fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
