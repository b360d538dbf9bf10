//! Checks that the store has the files that a manifest names.

use std::collections::BTreeMap;

use stator_kit::task::boxed;

use crate::entry::FileEntry;
use crate::manifest::{BackupManifest, load};
use crate::names;
use crate::read::{self, FileError};
use crate::store::{BackupStore, StoreError};

/// How much of each file a check looks at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// Its name and size, in a listing.
    Listing,
    /// Its checksum too, for which it is downloaded.
    Contents,
}

/// Checks files whose paths are relative to `folder`.
///
/// # Errors
/// [`FileError`] for the first one that is missing or damaged.
#[boxed]
pub async fn files(
    store: &BackupStore,
    folder: &str,
    entries: &[&FileEntry],
    depth: Depth,
) -> Result<(), FileError> {
    if entries.is_empty() {
        return Ok(());
    }
    let listed = store.list(folder).await?.into_iter();
    let sizes: BTreeMap<String, u64> = listed.map(|file| (file.path, file.size_bytes)).collect();
    for entry in entries {
        let path = names::within(folder, &entry.path);
        match sizes.get(&path) {
            None => return Err(StoreError::Missing { path }.into()),
            Some(size) if *size != entry.size_bytes => {
                let reason = format!("it has {size} bytes instead of {}", entry.size_bytes);
                return Err(FileError::Damaged { path, reason });
            }
            Some(_) => contents(store, &FileEntry { path, ..(*entry).clone() }, depth).await?,
        }
    }
    Ok(())
}

/// Checks a file that a listing has shown.
///
/// # Errors
/// [`FileError`] if it is damaged.
#[boxed]
pub async fn contents(
    store: &BackupStore,
    entry: &FileEntry,
    depth: Depth,
) -> Result<(), FileError> {
    match depth {
        // The name of a file of changes has no size, but no gzip file is empty.
        Depth::Listing if entry.size_bytes == 0 => {
            Err(FileError::Damaged { path: entry.path.clone(), reason: "it is empty".to_owned() })
        }
        Depth::Listing => Ok(()),
        Depth::Contents => read::check(entry, &store.get(&entry.path).await?),
    }
}

/// Checks the backup in `folder`.
///
/// # Errors
/// As [`files`], also for the manifest.
#[boxed]
pub async fn backup(store: &BackupStore, folder: &str, depth: Depth) -> Result<(), FileError> {
    let manifest: BackupManifest = load(store, &names::within(folder, "backup.json")).await?;
    files_of(store, folder, &manifest, depth).await
}

/// Checks the files that the manifest of the backup in `folder` names.
///
/// # Errors
/// As [`files`].
#[boxed]
pub async fn files_of(
    store: &BackupStore,
    folder: &str,
    manifest: &BackupManifest,
    depth: Depth,
) -> Result<(), FileError> {
    let entries =
        manifest.partitions.iter().flat_map(|part| part.items.iter().chain(&part.changes));
    files(store, folder, &Vec::from_iter(entries), depth).await
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::ItemFileWriter;

    #[tokio::test]
    async fn a_check_names_the_missing_or_damaged_file() {
        let store = BackupStore::in_memory();
        let file = ItemFileWriter::new("music").finish().named("items/1".to_owned());
        let check = async |depth| {
            files(&store, "b", &[&file.entry], depth).await.err().map(|error| error.to_string())
        };
        let missing = "b/items/1 is missing in the backup store";
        assert_eq!(check(Depth::Listing).await.unwrap(), missing);
        store.put("b/items/1", file.body.slice(1..)).await.unwrap();
        assert!(check(Depth::Listing).await.unwrap().starts_with("b/items/1 is damaged: it has"));
        store.put("b/items/1", Bytes::from(vec![0; file.body.len()])).await.unwrap();
        assert_eq!(check(Depth::Listing).await, None);
        assert!(check(Depth::Contents).await.unwrap().contains("SHA-256"));
        store.put("b/items/1", file.body.clone()).await.unwrap();
        assert_eq!(check(Depth::Contents).await, None);
    }
}
