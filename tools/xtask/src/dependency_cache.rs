//! Keeps compiled dependencies in the cache folder, so that a new clone compiles only our own crates.
//!
//! Clones get copies instead of sharing one build directory. Cargo tells by modification times whether a crate of the workspace is
//! up to date, so in a shared directory one clone could run the code of another. Cargo checks each restored file as it checks its
//! own, and compiles again what does not fit.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{self, cache_directory, fingerprint, output_of, run, workspace_root};

/// The folders of cargo whose entries have a hash in their names. The first has an entry `<package>-<hash>` for each compilation.
const FOLDERS: [&str; 3] = [".fingerprint", "build", "deps"];
/// Marks a build directory that has had its chance to get the cache. In the cache, the file says what the dependencies were built from.
const MARK: &str = "dependency-cache";

/// Fills a new target directory of cargo, such as that of a new clone, with the dependencies for `profile`.
pub(crate) fn restore(profile: &str, target: &Path) -> Result<()> {
    let (_lock, cache, own) =
        (process::lock(MARK)?, cache(profile)?, build_directory(profile, target));
    if own.join(MARK).exists() {
        return Ok(());
    }
    fs::create_dir_all(&own).context("cannot create the build directory")?;
    if cache.join(MARK).exists() {
        println!("copying compiled dependencies from {}", cache.display());
        // This also replaces the dependencies of xtask. Otherwise they would be newer than the crates that were built with them.
        copy(&cache, &own)?;
    }
    fs::write(own.join(MARK), "").context("cannot mark the build directory")
}

/// Replaces the cache of `profile`, if the dependencies, their profiles or the compiler have changed.
///
/// All targets that use the profile must have been built.
pub(crate) fn save(profile: &str) -> Result<()> {
    let (_lock, cache) = (process::lock(MARK)?, cache(profile)?);
    let mut sources = output_of(Command::new("rustc").arg("-vV"))?;
    for file in ["Cargo.lock", "Cargo.toml", ".cargo/config.toml"] {
        sources += &fs::read_to_string(workspace_root().join(file)).context(file)?;
    }
    let key = format!("{:016x}", fingerprint(&sources));
    if fs::read_to_string(cache.join(MARK)).is_ok_and(|saved| saved == key) {
        return Ok(());
    }
    if cache.exists() {
        fs::remove_dir_all(&cache).context("cannot remove old dependencies")?;
    }
    copy(&build_directory(profile, &process::target_directory()), &cache)?;
    fs::write(cache.join(MARK), key).context("cannot mark the dependencies as complete")
}

fn cache(profile: &str) -> Result<PathBuf> {
    Ok(cache_directory()?.join(format!("dependencies-{profile}")))
}

fn build_directory(profile: &str, target: &Path) -> PathBuf {
    target.join(process::profile_folder(profile))
}

/// Copies all that does not belong to a crate of the workspace, with its modification times.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let [compilations, ..] = FOLDERS;
    let compilations = names(&from.join(compilations))?;
    let is_ours = |name: &&String| name.starts_with("stator-") || name.starts_with("xtask-");
    let hashes: BTreeSet<_> =
        compilations.iter().filter(|name| !is_ours(name)).map(|name| hash(name)).collect();
    for folder in FOLDERS {
        let (from, to) = (from.join(folder), to.join(folder));
        fs::create_dir_all(&to).with_context(|| format!("cannot create {}", to.display()))?;
        let mut names = names(&from)?;
        names.retain(|name| hashes.contains(hash(name)));
        for some in names.chunks(500) {
            run(Command::new("cp").current_dir(&from).args(["-Rpf", "--"]).args(some).arg(&to))?;
        }
    }
    Ok(())
}

/// The hash in a name such as `libserde-0123abcd.rlib`.
fn hash(name: &str) -> &str {
    let stem = name.split('.').next().unwrap_or(name);
    stem.rsplit('-').next().unwrap_or(stem)
}

/// A folder that does not exist has none. That is the case if cargo is configured to build elsewhere.
fn names(folder: &Path) -> Result<Vec<String>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let name = |entry: std::io::Result<fs::DirEntry>| {
        Ok(entry?.file_name().to_string_lossy().into_owned())
    };
    fs::read_dir(folder)
        .with_context(|| format!("cannot list {}", folder.display()))?
        .map(name)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn dependencies_are_copied_with_their_times_and_our_own_crates_are_not() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let theirs = [
            ".fingerprint/serde-json-11/lib",
            "build/serde-json-11/output",
            "deps/libserde_json-11.rlib",
        ];
        let ours = [".fingerprint/stator-tests-22/test", "deps/kube-22", "deps/kube-22.d"];
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        for file in theirs.iter().chain(&ours).map(|file| from.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::File::create(file).unwrap().set_modified(time).unwrap();
        }
        copy(from.path(), to.path()).unwrap();
        for file in theirs {
            assert_eq!(fs::metadata(to.path().join(file)).unwrap().modified().unwrap(), time);
        }
        assert!(ours.iter().all(|file| !to.path().join(file).exists()));
    }
}
