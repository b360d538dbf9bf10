//! The file `trees/cut-N`: the version of each tree at the last moment at which all four were durable and agreed (ADR 0062).
//!
//! A flush writes a version for each tree in turn, so a crash can leave trees at different batches. Only this file counts. The versions
//! that it names stay on the disk until the next checkpoint has replaced it.
//!
//! N is the sum of the versions' ids, and a start takes the greatest. So an old copy that is laid over the folder changes nothing.
//! Under one name it would replace the checkpoint, and the start would remove all newer tables.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::each::Each;
use crate::tree::files::{self, MISSING, OUTDATED, if_found, incomplete, io_error, unreadable};
use crate::tree::version::Level;
use crate::{EngineError, Keyspace};

const ROOT: &str = "trees";
/// New trees are made here. Renaming the folder makes them count.
const FRESH_ROOT: &str = "trees.new";
const FILE_PREFIX: &str = "cut-";
const FRESH_FILE: &str = "cut.new";
const FORMAT_VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Checkpoint {
    format_version: u8,
    /// By the name of the tree's folder.
    trees: BTreeMap<String, Version>,
}

#[derive(Serialize, Deserialize)]
struct Version {
    id: u64,
    /// XXH3-128 of the version's file, in hexadecimal.
    checksum: String,
}

fn name(keyspace: Keyspace) -> &'static str {
    match keyspace {
        Keyspace::System => "system",
        Keyspace::Catalog => "catalog",
        Keyspace::Items => "items",
        Keyspace::Changes => "changes",
    }
}

/// The folder of all trees of the engine in `directory`.
pub(super) fn root(directory: &Path) -> PathBuf {
    directory.join(ROOT)
}

pub(super) fn folder(root: &Path, keyspace: Keyspace) -> PathBuf {
    root.join(name(keyspace))
}

/// Whether `directory` has trees. They may be incomplete.
pub(crate) fn exists(directory: &Path) -> io::Result<bool> {
    root(directory).try_exists()
}

/// Makes the trees of `directory`, all or none. `fill` makes the folder of one tree, and returns the id of its version.
pub(crate) fn create(
    directory: &Path,
    mut fill: impl FnMut(Keyspace, &Path) -> Result<u64, EngineError>,
) -> Result<(), EngineError> {
    let fresh = directory.join(FRESH_ROOT);
    if_found(fs::remove_dir_all(&fresh)).and_then(|_| fs::create_dir(&fresh)).map_err(io_error)?;
    let versions = Each::try_new(|keyspace| fill(keyspace, &folder(&fresh, keyspace)))?;
    let finish = || {
        Keyspace::ALL.iter().try_for_each(|keyspace| sync(&folder(&fresh, *keyspace)))?;
        record(&fresh, &versions)?;
        fs::rename(&fresh, root(directory))?;
        sync(directory)
    };
    finish().map_err(io_error)
}

/// Replaces the checkpoint, atomically and durably.
pub(super) fn record(root: &Path, versions: &Each<u64>) -> io::Result<()> {
    let mut checkpoint = Checkpoint { format_version: FORMAT_VERSION, trees: BTreeMap::new() };
    for keyspace in Keyspace::ALL {
        let id = *versions.of(keyspace);
        let bytes = fs::read(files::version_path(&folder(root, keyspace), id))?;
        let checksum = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&bytes));
        checkpoint.trees.insert(name(keyspace).to_owned(), Version { id, checksum });
    }
    let mut file = File::create(root.join(FRESH_FILE))?;
    file.write_all(&serde_json::to_vec(&checkpoint)?)?;
    file.sync_all()?;
    let number = versions.iter().sum();
    fs::rename(root.join(FRESH_FILE), path(root, number))?;
    sync(root)?;
    let mut others = numbers(root, FILE_PREFIX)?.into_iter().filter(|other| *other != number);
    others.try_for_each(|other| fs::remove_file(path(root, other)))
}

fn path(root: &Path, number: u64) -> PathBuf {
    root.join(format!("{FILE_PREFIX}{number}"))
}

/// The numbers that follow `prefix` in the names of a folder's files.
pub(super) fn numbers(folder: &Path, prefix: &str) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        numbers
            .extend(name.to_str().and_then(|name| name.strip_prefix(prefix)?.parse::<u64>().ok()));
    }
    Ok(numbers)
}

/// Returns the id and the levels of each version in the checkpoint, once all its files are known to be there.
///
/// # Errors
/// [`EngineError::Incomplete`], and then nothing has changed.
pub(super) fn restore(root: &Path) -> Result<Each<(u64, Vec<Level>)>, EngineError> {
    let Some(number) = numbers(root, FILE_PREFIX).map_err(unreadable(root))?.into_iter().max()
    else {
        return Err(incomplete(root.join(format!("{FILE_PREFIX}*")), MISSING));
    };
    let versions = read(&path(root, number))?;
    let versions = Each::try_new(|keyspace| {
        let if_missing = "is missing, or the file engine/trees/cut-* is outdated";
        let (folder, version) = (folder(root, keyspace), *versions.of(keyspace));
        let levels = files::read_version(&folder, version, if_missing)?;
        files::check_tables(&folder, &levels).map(|_| (version.0, levels))
    })?;
    // A killed process may have renamed the file without syncing its folder. Opening a tree removes the versions of the checkpoint before.
    sync(root).map_err(io_error)?;
    Ok(versions)
}

fn read(path: &Path) -> Result<Each<(u64, u128)>, EngineError> {
    let bytes = fs::read(path).map_err(unreadable(path))?;
    let damaged = || incomplete(path.to_owned(), OUTDATED);
    let checkpoint: Checkpoint = serde_json::from_slice(&bytes).map_err(|_| damaged())?;
    Each::try_new(|keyspace| {
        let version = checkpoint
            .trees
            .get(name(keyspace))
            .filter(|_| checkpoint.format_version == FORMAT_VERSION);
        let version = version.ok_or_else(damaged)?;
        Ok((version.id, u128::from_str_radix(&version.checksum, 16).map_err(|_| damaged())?))
    })
}

pub(super) fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}
