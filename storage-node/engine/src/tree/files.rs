//! Reads the files of one keyspace without opening it.
//!
//! The format is that of lsm-tree 3. The file `current` names a version file `v<id>`, which lists the files in `tables/`. A version
//! file is an archive of named sections, with a table of contents and a trailer. Numbers are little-endian.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Buf as _;
use lsm_tree::{Cache, Checksum, Table};

use super::verify::is_loss;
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

/// Checks that the file of `version` and all its tables are there. Returns the sequence number of the newest row in them.
///
/// # Errors
/// [`EngineError::Incomplete`], with the problem `if_missing` if there is no such version.
pub(crate) fn check_version(
    folder: &Path,
    (version, checksum): (u64, u128),
    if_missing: &'static str,
) -> Result<Option<u64>, EngineError> {
    let path = version_path(folder, version);
    let Some(bytes) = if_found(fs::read(&path)).map_err(unreadable(&path))? else {
        return Err(incomplete(path, if_missing));
    };
    let is_intact = xxhash_rust::xxh3::xxh3_128(&bytes) == checksum;
    let Some(tables) = is_intact.then(|| tables(&bytes)).flatten() else {
        return Err(incomplete(path, "does not match its checksum"));
    };
    let (cache, mut newest) = (Arc::new(Cache::with_capacity_bytes(0)), None);
    for id in tables {
        let path = table_path(folder, id);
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

/// Whether `current` names this version.
pub(crate) fn is_current_version(folder: &Path, version: (u64, u128)) -> bool {
    fs::read(folder.join("current")).is_ok_and(|bytes| bytes == current_of(version))
}

/// Makes `current` name this version, atomically and durably.
pub(crate) fn set_current_version(folder: &Path, version: (u64, u128)) -> io::Result<()> {
    lsm_tree::file::rewrite_atomic(&folder.join("current"), &current_of(version))
}

fn current_of((version, checksum): (u64, u128)) -> Vec<u8> {
    const XXH3: u8 = 0;
    [&version.to_le_bytes()[..], &checksum.to_le_bytes(), &[XXH3]].concat()
}

pub(crate) fn version_path(folder: &Path, version: u64) -> PathBuf {
    folder.join(format!("v{version}"))
}

pub(crate) fn table_path(folder: &Path, id: u64) -> PathBuf {
    folder.join("tables").join(id.to_string())
}

/// The ids of the tables that a version file lists.
fn tables(version: &[u8]) -> Option<Vec<u64>> {
    let mut rest = section(version, b"tables")?;
    let mut ids = Vec::new();
    for _level in 0..rest.try_get_u8().ok()? {
        for _run in 0..rest.try_get_u8().ok()? {
            for _table in 0..rest.try_get_u32_le().ok()? {
                ids.push(rest.try_get_u64_le().ok()?);
                // The kind of the checksum, the checksum, and an offset of sequence numbers.
                rest = rest.get(1 + 16 + 8..)?;
            }
        }
    }
    Some(ids)
}

fn section<'a>(archive: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let from = |position: u64| archive.get(usize::try_from(position).ok()?..);
    // The trailer ends with the position and the length of the table of contents.
    let mut trailer = archive.last_chunk::<16>()?.as_slice();
    let mut contents = from(trailer.try_get_u64_le().ok()?)?.strip_prefix(b"TOC!")?;
    for _ in 0..contents.try_get_u32_le().ok()? {
        let position = contents.try_get_u64_le().ok()?;
        let _length = contents.try_get_u64_le().ok()?;
        let name_length = usize::from(contents.try_get_u16_le().ok()?);
        let (found, rest) = contents.split_at_checked(name_length)?;
        if found == name {
            return from(position);
        }
        contents = rest;
    }
    None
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
