//! Reads the files of one keyspace without opening it.
//!
//! The format is that of lsm-tree 3. The file `current` names a version file `v<id>`, which lists the files in `tables/`. A version
//! file is an archive of named sections, with a table of contents and a trailer. Numbers are little-endian.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Buf as _;

use super::creation::if_found;

/// The keyspace in which fjall lists the others.
pub(super) const OWN_KEYSPACE: u64 = 0;

pub(super) fn folder_of(directory: &Path, keyspace: u64) -> PathBuf {
    directory.join("keyspaces").join(keyspace.to_string())
}

/// The ids of all keyspaces that have a folder.
pub(super) fn keyspaces(directory: &Path) -> io::Result<Vec<u64>> {
    let mut ids = Vec::new();
    for entry in if_found(fs::read_dir(directory.join("keyspaces")))?.into_iter().flatten() {
        ids.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
    }
    Ok(ids)
}

/// The id of the current version, and the XXH3-128 of its file.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] for a truncated file, or any error of the file system.
pub(super) fn current_version(folder: &Path) -> io::Result<(u64, u128)> {
    let bytes = fs::read(folder.join("current"))?;
    let mut rest = bytes.as_slice();
    let read = rest.try_get_u64_le().ok().zip(rest.try_get_u128_le().ok());
    read.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// The ids of the tables that a version file lists.
pub(super) fn tables(version: &[u8]) -> Option<Vec<u64>> {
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
