//! What a second store has: mirrors of backups, and notes of those that were deleted.
//!
//! The folder of a cluster looks there as in the first store, so whoever reads backups also reads mirrors. A mirror outlives its backup for
//! some days. Until then `deleted/` has a note of the deletion. The name of a note begins with the time, so those that are due come first.
//!
//! The key of a second store may lack the rights to delete and to replace files. So every write here can be repeated without either.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use stator_kit::task::blocking;
use stator_kit::task::boxed;
use stator_model::operations::JobId;

use crate::entry::FileEntry;
use crate::envelope::{ANY_NAME, FileKey, Opener};
use crate::manifest::{BackupManifest, Manifest, read, write};
use crate::names;
use crate::read::{FileError, check};
use crate::store::{BackupStore, StoreError};

/// Files that are in memory side by side. Stator makes none of more than 16 MiB, before compression.
const FILES_AT_ONCE: usize = 4;
/// The list of a cluster's tables.
pub const TABLE_LIST: &str = "tables.json";
/// Its later versions, in a store that has refused to replace it. They are numbered, and the last one counts.
pub const TABLE_LISTS: &str = "table-lists";
const NOTES: &str = "deleted";
/// Notes that are read together.
const NOTES_AT_ONCE: usize = 1_000;

/// Why a backup is not mirrored.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The first store does not give it out as it was written.
    #[error(transparent)]
    Source(FileError),
    /// The second store does not take it.
    #[error(transparent)]
    Target(StoreError),
}

/// Mirrors a complete backup into the same folder of another store. It skips files that are there with the right checksum. The manifest comes last, so
/// a folder without it has no mirror.
///
/// # Errors
/// [`MirrorError`]. The next call goes on with the files that are missing.
#[boxed]
pub async fn mirror_backup(
    from: &BackupStore,
    to: &BackupStore,
    folder: &str,
) -> Result<(), MirrorError> {
    let path = names::within(folder, "backup.json");
    let text = from.get(&path).await.map_err(|problem| MirrorError::Source(problem.into()))?;
    let plain = Opener::new(from).open(&path, text.clone()).await.map_err(MirrorError::Source)?;
    let backup: BackupManifest = read(&path, &plain).map_err(MirrorError::Source)?;
    let there = to.list(folder).await.map_err(MirrorError::Target)?;
    let there: BTreeMap<String, u64> =
        there.into_iter().map(|file| (file.path, file.size_bytes)).collect();
    let files = backup.partitions.iter().flat_map(|part| part.items.iter().chain(&part.changes));
    let files =
        files.map(|file| FileEntry { path: names::within(folder, &file.path), ..file.clone() });
    for files in Vec::from_iter(files).chunks(FILES_AT_ONCE) {
        let is_listed = |file: &FileEntry| there.get(&file.path) == Some(&file.size_bytes);
        try_join_all(files.iter().map(|file| copy_file(from, to, file, is_listed(file)))).await?;
    }
    put_unless_equal(to, &path, &plain, text).await.map_err(MirrorError::Target)
}

/// `body` is `plain` as it is stored. No two encryptions of it are equal.
pub(crate) async fn put_unless_equal(
    store: &BackupStore,
    path: &str,
    plain: &Bytes,
    body: Bytes,
) -> Result<(), StoreError> {
    if has(store, path, plain).await? { Ok(()) } else { store.put(path, body).await }
}

async fn has(store: &BackupStore, path: &str, plain: &Bytes) -> Result<bool, StoreError> {
    match store.get(path).await {
        Ok(stored) => Ok(Opener::new(store).open(path, stored).await.is_ok_and(|it| it == plain)),
        Err(StoreError::Missing { .. }) => Ok(false),
        Err(problem) => Err(problem),
    }
}

/// The path of the current list of tables, in a first or a second store.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn table_list_path(store: &BackupStore) -> Result<String, StoreError> {
    Ok(last_table_list(store).await?.map_or_else(|| TABLE_LIST.to_owned(), numbered_table_list))
}

/// Makes `list` the current list of tables.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn put_table_list(
    store: &BackupStore,
    key: &FileKey,
    list: Bytes,
) -> Result<(), StoreError> {
    let last = last_table_list(store).await?;
    if let Some(last) = last
        && has(store, &numbered_table_list(last), &list).await?
    {
        return Ok(());
    }
    let body = key.seal(ANY_NAME, list.clone());
    // Release 0.2 reads only this file, so it is updated whenever the store allows that.
    match put_unless_equal(store, TABLE_LIST, &list, body.clone()).await {
        Ok(()) if last.is_none() => Ok(()),
        Ok(()) | Err(StoreError::Refused { .. }) => {
            store.put(&numbered_table_list(last.unwrap_or(0).saturating_add(1)), body).await
        }
        Err(problem) => Err(problem),
    }
}

async fn last_table_list(store: &BackupStore) -> Result<Option<u64>, StoreError> {
    let files = store.list(TABLE_LISTS).await?;
    let numbers = files.iter().filter_map(|file| {
        file.path.rsplit('/').next()?.strip_suffix(".json")?.parse::<u64>().ok()
    });
    Ok(numbers.max())
}

fn numbered_table_list(number: u64) -> String {
    format!("{TABLE_LISTS}/{number:010}.json")
}

async fn copy_file(
    from: &BackupStore,
    to: &BackupStore,
    file: &FileEntry,
    is_listed: bool,
) -> Result<(), MirrorError> {
    if is_listed {
        match get_verified(to, file).await {
            Ok(_) => return Ok(()),
            Err(FileError::Store(problem)) => return Err(MirrorError::Target(problem)),
            Err(damage) => tracing::warn!(%damage, "replacing a file in the second store"),
        }
    }
    let body = get_verified(from, file).await.map_err(MirrorError::Source)?;
    to.put(&file.path, body).await.map_err(MirrorError::Target)
}

async fn get_verified(store: &BackupStore, file: &FileEntry) -> Result<Bytes, FileError> {
    let (entry, body) = (file.clone(), store.get(&file.path).await?);
    // A hash of some megabytes is too long for a thread that serves requests.
    let checked = blocking::spawn(move || check(&entry, &body).map(|()| body)).await;
    checked.map_err(|problem| StoreError::Unavailable {
        store: store.to_string(),
        reason: problem.to_string(),
    })?
}

/// `deleted/<time>-<id>.json`: the note of a backup that was deleted and whose mirror is still there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeletionManifest {
    /// The ARN of the deleted backup.
    pub backup_arn: String,
    /// The name of the deleted backup.
    pub backup_name: String,
    /// When the backup was deleted, milliseconds since 1970.
    pub deleted_millis: u64,
}

impl Manifest for DeletionManifest {
    const FORMAT: &'static str = "stator-deletion";
}

/// Notes that a backup was deleted. Noting it again changes nothing.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn note_deletion(
    store: &BackupStore,
    key: &FileKey,
    id: JobId,
    note: &DeletionManifest,
) -> Result<(), StoreError> {
    let path = format!("{NOTES}/{:014}-{id}.json", note.deleted_millis);
    let plain = write(note);
    put_unless_equal(store, &path, &plain, key.seal(&path, plain.clone())).await
}

/// The time of a deletion and the backup, as the path of a note says it. `None` for other files.
fn parse_note(path: &str) -> Option<(u64, JobId)> {
    let name = path.strip_prefix(NOTES)?.strip_prefix('/')?.strip_suffix(".json")?;
    let (millis, id) = name.split_once('-')?;
    Some((millis.parse().ok()?, JobId::parse(id)?))
}

/// The folders of the mirrors whose backups were deleted.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn deleted_folders(store: &BackupStore) -> Result<BTreeSet<String>, StoreError> {
    let notes = store.list(NOTES).await?;
    let ids = notes.iter().filter_map(|note| parse_note(&note.path));
    Ok(ids.map(|(_, id)| names::backup(&id.to_string())).collect())
}

/// Removes the mirrors of backups that were deleted at `until_millis` or before. Returns their number.
///
/// # Errors
/// [`StoreError`]. Those that are left have their notes, so the next call removes them.
#[boxed]
pub async fn remove_deleted(store: &BackupStore, until_millis: u64) -> Result<u64, StoreError> {
    let (mut removed, mut last) = (0, String::new());
    loop {
        let notes = store.list_after(NOTES, &last, NOTES_AT_ONCE).await?;
        let Some(end) = notes.last() else { return Ok(removed) };
        last.clone_from(&end.path);
        for note in notes {
            let Some((deleted_millis, id)) = parse_note(&note.path) else { continue };
            if deleted_millis > until_millis {
                return Ok(removed);
            }
            store.delete_folder(&names::backup(&id.to_string())).await?;
            store.delete(&[note.path]).await?;
            removed += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document_test::backup;
    use crate::testing::{MockS3, Quirk};

    const FOLDER: &str = "backups/01489602797149-73d8d5bc";

    /// Two directories. The first has a backup.
    async fn stores() -> (tempfile::TempDir, BackupStore, BackupStore) {
        let root = tempfile::tempdir().unwrap();
        let store = |name: &str| BackupStore::in_directory(&root.path().join(name)).unwrap();
        let (first, second) = (store("first"), store("second"));
        let (manifest, files) = backup();
        for file in files {
            first.put(&names::within(FOLDER, &file.entry.path), file.body).await.unwrap();
        }
        first.put(&format!("{FOLDER}/backup.json"), write(&manifest)).await.unwrap();
        (root, first, second)
    }

    async fn files(store: &BackupStore) -> Vec<(String, Bytes)> {
        let mut files = Vec::new();
        for file in store.list("").await.unwrap() {
            let body = store.get(&file.path).await.unwrap();
            files.push((file.path, body));
        }
        files
    }

    #[tokio::test]
    async fn a_copy_has_the_same_files() {
        let (_root, first, second) = stores().await;
        mirror_backup(&first, &second, FOLDER).await.unwrap();
        assert_eq!(files(&second).await, files(&first).await);
    }

    #[tokio::test]
    async fn a_copied_file_with_a_flipped_bit_is_replaced() {
        let (_root, first, second) = stores().await;
        mirror_backup(&first, &second, FOLDER).await.unwrap();
        let path = format!("{FOLDER}/items/1.jsonl.gz");
        let mut body = second.get(&path).await.unwrap().to_vec();
        body[20] ^= 1;
        second.put(&path, Bytes::from(body)).await.unwrap();
        mirror_backup(&first, &second, FOLDER).await.unwrap();
        assert_eq!(files(&second).await, files(&first).await);
    }

    #[tokio::test]
    async fn a_store_that_cannot_replace_files_takes_every_write_twice_and_new_lists() {
        let (_root, first, _) = stores().await;
        let server = MockS3::start(&[Quirk::NoReplace, Quirk::NoDelete]).await;
        let second = server.store();
        let id = JobId::parse(FOLDER.rsplit('/').next().unwrap()).unwrap();
        let (backup_arn, backup_name) = ("arn".to_owned(), "b".to_owned());
        let note = DeletionManifest { backup_arn, backup_name, deleted_millis: 1 };
        for list in ["a", "a", "b", "b", "a"] {
            put_table_list(&second, &FileKey::default(), Bytes::from_static(list.as_bytes()))
                .await
                .unwrap();
            assert_eq!(second.get(&table_list_path(&second).await.unwrap()).await.unwrap(), list);
            mirror_backup(&first, &second, FOLDER).await.unwrap();
            note_deletion(&second, &FileKey::default(), id, &note).await.unwrap();
        }
        assert_eq!(second.list(TABLE_LISTS).await.unwrap().len(), 2);
    }

    #[tokio::test]
    async fn a_store_that_can_replace_files_has_one_list() {
        let store = BackupStore::in_memory();
        for list in ["a", "b"] {
            put_table_list(&store, &FileKey::default(), Bytes::from_static(list.as_bytes()))
                .await
                .unwrap();
        }
        assert_eq!(files(&store).await, [(TABLE_LIST.to_owned(), Bytes::from_static(b"b"))]);
    }

    #[tokio::test]
    async fn a_damaged_file_leaves_no_copy_and_the_next_attempt_goes_on() {
        let (_root, first, second) = stores().await;
        let damaged = format!("{FOLDER}/changes/1.jsonl.gz");
        let whole = first.get(&damaged).await.unwrap();
        let mut body = whole.to_vec();
        body[20] ^= 1;
        first.put(&damaged, Bytes::from(body)).await.unwrap();
        let refused = mirror_backup(&first, &second, FOLDER).await.unwrap_err();
        assert!(refused.to_string().starts_with(&format!("{damaged} is damaged")), "{refused}");
        let manifest = format!("{FOLDER}/backup.json");
        assert!(second.get(&manifest).await.is_err(), "no manifest, no copy");

        first.put(&damaged, whole).await.unwrap();
        // It is not read again, so it may be missing.
        let copied = format!("{FOLDER}/items/1.jsonl.gz");
        second.put(&copied, first.get(&copied).await.unwrap()).await.unwrap();
        first.delete(&[copied]).await.unwrap();
        mirror_backup(&first, &second, FOLDER).await.unwrap();
        assert!(second.get(&manifest).await.is_ok());
    }

    #[tokio::test]
    async fn a_copy_outlives_its_backup_until_its_time_is_over() {
        let (_root, first, second) = stores().await;
        mirror_backup(&first, &second, FOLDER).await.unwrap();
        let (later, id) =
            ("backups/01489602797150-00000001/backup.json", FOLDER.rsplit('/').next());
        second.put(later, Bytes::from_static(b"{}")).await.unwrap();
        let delete = async |id: &str, deleted_millis: u64| {
            let (backup_arn, backup_name) = ("arn".to_owned(), "b".to_owned());
            let note = DeletionManifest { backup_arn, backup_name, deleted_millis };
            note_deletion(&second, &FileKey::default(), JobId::parse(id).unwrap(), &note)
                .await
                .unwrap();
        };
        delete(id.unwrap(), 900).await;
        delete("01489602797150-00000001", 10_000).await;
        // Nobody is led to other folders by it.
        second.put("deleted/1-.json", Bytes::new()).await.unwrap();
        assert_eq!(remove_deleted(&second, 899).await.unwrap(), 0);
        assert_eq!(remove_deleted(&second, 9_999).await.unwrap(), 1);
        let left: Vec<String> = files(&second).await.into_iter().map(|(path, _)| path).collect();
        let note = "deleted/00000000010000-01489602797150-00000001.json";
        assert_eq!(left, [later, note, "deleted/1-.json"]);
    }
}
