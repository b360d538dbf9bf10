//! Lists the files and folders of a store.

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::ObjectMeta;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use stator_kit::task::boxed;
use stator_object_store::Service;

use super::calls::LIST_TIME;
use super::{BackupStore, StoreError};

/// The limit of one listing. It exceeds a month of change files, at one file every three seconds.
const FILES_MAX: usize = 1_000_000;

/// A file in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Relative to the folder of the [`BackupStore`].
    pub path: String,
    /// The size of the file as it is stored.
    pub size_bytes: u64,
}

/// The key of a file within its bucket, and its size.
type Entry = (String, u64);

impl BackupStore {
    /// All files in a folder and in those below it, in ascending order of their paths.
    ///
    /// # Errors
    /// [`StoreError`]. A folder that is missing is empty.
    #[boxed]
    pub async fn list(&self, folder: &str) -> Result<Vec<StoredFile>, StoreError> {
        let files = self.list_after(folder, "", FILES_MAX + 1).await?;
        self.within_limit(folder, files)
    }

    /// The first `limit` files of [`Self::list`] whose paths are greater than `after`.
    ///
    /// # Errors
    /// [`StoreError`].
    #[boxed]
    pub async fn list_after(
        &self,
        folder: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<StoredFile>, StoreError> {
        let (at, after) = (self.path(folder)?, self.path(after)?);
        let prefix = as_prefix(at.as_ref());
        // SeaweedFS lists nothing after a marker that sorts before the prefix.
        let has_marker = after != at && after.as_ref().starts_with(&prefix);
        // A directory is walked in no order, so its first files are known only at the end.
        let wanted =
            if self.bucket.place.service == Service::Directory { usize::MAX } else { limit };
        let found = self.call(LIST_TIME, |client| {
            let files = match has_marker {
                true => client.store.list_with_offset(Some(&at), &after),
                false => client.store.list(Some(&at)),
            };
            let (prefix, after) = (prefix.clone(), after.to_string());
            // Some servers ignore the marker, and some list the folder itself.
            let files = files.map_ok(entry).try_filter(move |(key, _)| {
                std::future::ready(*key > after && key.starts_with(&prefix))
            });
            files.take(wanted).try_collect::<Vec<Entry>>().boxed()
        });
        let mut files = self.sorted(found.await?);
        files.truncate(limit);
        Ok(files)
    }

    /// The files whose paths begin with `prefix`, which may end within a name, in ascending order. An object store is asked for no
    /// other keys, because one key that the client cannot parse fails a whole listing.
    ///
    /// # Errors
    /// [`StoreError`].
    #[boxed]
    pub async fn list_with_prefix(&self, prefix: &str) -> Result<Vec<StoredFile>, StoreError> {
        let folder = self.path(prefix.rsplit_once('/').map_or("", |(folder, _)| folder))?;
        let whole = as_prefix(&self.folder) + prefix;
        let mut asked = whole.clone();
        // The client for Azure drops the blob whose name equals the prefix.
        if self.bucket.place.service == Service::Azure && !asked.ends_with('/') {
            asked.pop();
        }
        let found = self.call(LIST_TIME, |client| {
            let (folder, asked) = (folder.clone(), asked.clone());
            async move {
                match &client.pages {
                    Some(pages) => list_pages(&**pages, &asked).await,
                    None => client.store.list(Some(&folder)).map_ok(entry).try_collect().await,
                }
            }
            .boxed()
        });
        let mut found = self.within_limit(prefix, found.await?)?;
        found.retain(|(key, _)| key.starts_with(&whole));
        Ok(self.sorted(found))
    }

    /// The names of the folders directly in `folder`, in ascending order. In a directory, a folder may be empty.
    ///
    /// # Errors
    /// [`StoreError`]. A folder that is missing is empty.
    #[boxed]
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let at = self.path(folder)?;
        let found = self.call(LIST_TIME, |client| {
            let at = at.clone();
            async move { client.store.list_with_delimiter(Some(&at)).await }.boxed()
        });
        let (found, prefix) = (found.await?.common_prefixes, as_prefix(at.as_ref()));
        let names = found.iter().filter_map(|path| path.as_ref().strip_prefix(&prefix));
        let mut names: Vec<String> =
            names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    fn sorted(&self, mut entries: Vec<Entry>) -> Vec<StoredFile> {
        entries.sort();
        let own = as_prefix(&self.folder);
        let files = entries.into_iter().filter_map(|(key, size_bytes)| {
            Some(StoredFile { path: key.strip_prefix(&own)?.to_owned(), size_bytes })
        });
        files.collect()
    }

    fn within_limit<T>(&self, folder: &str, files: Vec<T>) -> Result<Vec<T>, StoreError> {
        if files.len() > FILES_MAX {
            return Err(self.too_large(folder, "a million files"));
        }
        Ok(files)
    }
}

/// What all keys in a folder begin with.
fn as_prefix(folder: &str) -> String {
    if folder.is_empty() { String::new() } else { format!("{folder}/") }
}

fn entry(file: ObjectMeta) -> Entry {
    (file.location.into(), file.size)
}

/// Stops after the page that exceeds [`FILES_MAX`].
async fn list_pages(
    store: &dyn PaginatedListStore,
    prefix: &str,
) -> object_store::Result<Vec<Entry>> {
    let prefix = Some(prefix).filter(|prefix| !prefix.is_empty());
    let (mut entries, mut page_token) = (Vec::new(), None);
    loop {
        let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
        let page = store.list_paginated(prefix, options).await?;
        entries.extend(page.result.objects.into_iter().map(entry));
        page_token = page.page_token.filter(|token| !token.is_empty());
        if page_token.is_none() || entries.len() > FILES_MAX {
            return Ok(entries);
        }
    }
}
