//! Reads the files of one keyspace without opening it.
//!
//! A version file `v<id>` lists the files in `tables/`. In a store of fjall, the file `current` names the version.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Buf as _;
use lsm_tree::{Cache, Checksum, Table};

use super::verify::is_loss;
use super::version::{self, Level};
use crate::EngineError;

pub(crate) const MISSING: &str = "is missing";
pub(crate) const OUTDATED: &str = "is truncated or outdated";

/// The id of the current version, and the XXH3-128 of its file.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] for a truncated file, or any error of the file system.
pub(crate) fn current_version(folder: &Path) -> io::Result<(u64, u128)> {
    let bytes = fs::read(folder.join("current"))?;
    let mut rest = bytes.as_slice();
    let read = rest.try_get_u64_le().ok().zip(rest.try_get_u128_le().ok());
    read.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// Returns the levels that the file of `version` lists.
///
/// # Errors
/// [`EngineError::Incomplete`], with the problem `if_missing` if there is no such version.
pub(crate) fn read_version(
    folder: &Path,
    (version, checksum): (u64, u128),
    if_missing: &'static str,
) -> Result<Vec<Level>, EngineError> {
    let path = version_path(folder, version);
    let Some(bytes) = if_found(fs::read(&path)).map_err(unreadable(&path))? else {
        return Err(incomplete(path, if_missing));
    };
    if xxhash_rust::xxh3::xxh3_128(&bytes) != checksum {
        return Err(incomplete(path, "does not match its checksum"));
    }
    version::decode(&bytes).ok_or_else(|| incomplete(path, "has an unknown format"))
}

/// Checks that all tables of a version are there. Returns the sequence number of the newest row in them.
pub(crate) fn check_tables(folder: &Path, levels: &[Level]) -> Result<Option<u64>, EngineError> {
    let (cache, mut newest) = (Arc::new(Cache::with_capacity_bytes(0)), None);
    for entry in levels.iter().flatten().flatten() {
        let path = table_path(folder, entry.id);
        let (unused, cache) = (Checksum::from_raw(0), Arc::clone(&cache));
        match Table::recover(path.clone(), unused, 0, 0, cache, None, false, false) {
            Ok(table) => newest = newest.max(Some(table.get_highest_seqno())),
            // A file that is shorter than its trailer fails with `InvalidInput`.
            Err(lsm_tree::Error::Io(cause)) if cause.kind() != io::ErrorKind::InvalidInput => {
                return Err(unreadable(&path)(cause));
            }
            Err(_) => return Err(incomplete(path, "is truncated or damaged")),
        }
    }
    Ok(newest)
}

pub(crate) fn version_path(folder: &Path, version: u64) -> PathBuf {
    folder.join(format!("v{version}"))
}

pub(crate) fn table_path(folder: &Path, id: u64) -> PathBuf {
    folder.join("tables").join(id.to_string())
}

pub(crate) fn incomplete(path: PathBuf, problem: &'static str) -> EngineError {
    EngineError::Incomplete { path, problem }
}

pub(crate) fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> EngineError {
    move |cause| match cause.kind() {
        io::ErrorKind::NotFound => incomplete(path.to_owned(), MISSING),
        io::ErrorKind::UnexpectedEof => incomplete(path.to_owned(), OUTDATED),
        _ if is_loss(&cause) => incomplete(path.to_owned(), "cannot be read"),
        _ => io_error(cause),
    }
}

pub(crate) fn io_error(cause: io::Error) -> EngineError {
    EngineError::Io(Box::new(cause))
}

pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
