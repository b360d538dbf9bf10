//! Where fjall keeps the tree of each keyspace.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::tree::files::if_found;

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
