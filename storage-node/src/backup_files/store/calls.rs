//! What can be done with the files of a store.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{Error as Cause, ObjectStore, ObjectStoreExt as _, PutMode};
use stator_kit::task::blocking;

use super::place::{Service, joined};
use super::refusal::explain;
use super::upload::{ABORT_TIME, in_parts, is_large};
use super::{BackupStore, StoreError, refused};

/// Stator writes no file of this size.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// A month of changes in one folder, with a file every three seconds, has fewer.
const FILES_MAX: usize = 1_000_000;
/// Files that are deleted together.
const FILES_AT_ONCE: usize = 10_000;

/// For a call with a small body. It is longer than all retries together.
const CALL_TIME: Duration = Duration::from_secs(90);
/// For going through a folder.
const LIST_TIME: Duration = Duration::from_secs(600);
/// Slower connections count as broken.
const BYTES_PER_SECOND_MIN: u64 = 1024 * 1024;

/// A file in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Relative to the folder of the [`BackupStore`].
    pub path: String,
    pub size_bytes: u64,
}

type Client = Arc<dyn ObjectStore>;

impl BackupStore {
    /// Writes a file, which appears whole or not at all. An older one is replaced.
    ///
    /// # Errors
    /// [`StoreError`].
    ///
    /// # Cancel safety
    /// A large file goes in parts. If the future is dropped meanwhile, they stay in the bucket until its lifecycle removes them.
    pub async fn put(&self, path: &str, body: Bytes) -> Result<(), StoreError> {
        let at = self.path(path)?;
        let time = time_for(body.len() as u64);
        let is_in_parts = is_large(body.len()) && self.bucket.place.service != Service::Directory;
        self.call(path, time + ABORT_TIME, move |client| {
            let (at, body) = (at.clone(), body.clone());
            async move {
                if is_in_parts {
                    return in_parts(&*client, &at, &body, time).await;
                }
                client.put(&at, body.into()).await.map(|_| ())
            }
            .boxed()
        })
        .await
    }

    /// Writes a small file unless there is one. Returns whether it did.
    ///
    /// A store that cannot do this in one step replaces the file of somebody who writes at the same moment. So read the file
    /// afterwards.
    ///
    /// # Errors
    /// [`StoreError`]. The file may have been written.
    pub async fn put_new(&self, path: &str, body: Bytes) -> Result<bool, StoreError> {
        let at = self.path(path)?;
        let put = self.call(path, CALL_TIME, |client| {
            let (at, body) = (at.clone(), body.clone());
            async move {
                match client.put_opts(&at, body.into(), PutMode::Create.into()).await {
                    Ok(_) => Ok(Some(true)),
                    Err(Cause::AlreadyExists { .. }) => Ok(Some(false)),
                    Err(error) if is_unable(&error) => Ok(None),
                    Err(error) => Err(error),
                }
            }
            .boxed()
        });
        if let Some(is_new) = put.await? {
            return Ok(is_new);
        }
        match self.get(path).await {
            Ok(_) => Ok(false),
            Err(StoreError::Missing { .. }) => self.put(path, body).await.map(|()| true),
            Err(error) => Err(error),
        }
    }

    /// Reads a whole file, at most 256 MiB.
    ///
    /// # Errors
    /// [`StoreError::Missing`], [`StoreError::TooLarge`], and others.
    pub async fn get(&self, path: &str) -> Result<Bytes, StoreError> {
        let at = self.path(path)?;
        let found = self.call(path, time_for(FILE_BYTES_MAX), |client| {
            let at = at.clone();
            async move {
                let found = client.get(&at).await?;
                if found.meta.size > FILE_BYTES_MAX {
                    return Ok(None);
                }
                found.bytes().await.map(Some)
            }
            .boxed()
        });
        found.await?.ok_or_else(|| self.too_large(path, "256 MiB"))
    }

    /// Reads a part of a file: how to read one that does not fit into memory.
    ///
    /// # Errors
    /// [`StoreError::Missing`], and others. The range must lie in the file.
    pub async fn get_range(&self, path: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let at = self.path(path)?;
        let time = time_for(range.end.saturating_sub(range.start));
        self.call(path, time, |client| {
            let (at, range) = (at.clone(), range.clone());
            async move { client.get_range(&at, range).await }.boxed()
        })
        .await
    }

    /// All files in a folder and in those below it, in ascending order of their paths.
    ///
    /// # Errors
    /// [`StoreError`]. A folder that is missing is empty.
    pub async fn list(&self, folder: &str) -> Result<Vec<StoredFile>, StoreError> {
        let files = self.list_after(folder, "", FILES_MAX + 1).await?;
        if files.len() > FILES_MAX {
            return Err(self.too_large(folder, "a million files"));
        }
        Ok(files)
    }

    /// The first `limit` files of [`Self::list`] whose paths are greater than `after`.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn list_after(
        &self,
        folder: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<StoredFile>, StoreError> {
        let (at, after) = (self.path(folder)?, self.path(after)?);
        let is_sorted = self.bucket.place.service != Service::Directory;
        let found = self.call(folder, LIST_TIME, |client| {
            let (at, after) = (at.clone(), after.clone());
            async move {
                let files = match after.as_ref() {
                    "" => client.list(Some(&at)),
                    _ => client.list_with_offset(Some(&at), &after),
                };
                // Not every server heeds the offset.
                let files = files.try_filter(|file| std::future::ready(file.location > after));
                let files = files.map_ok(|file| (file.location, file.size));
                if is_sorted {
                    return files.take(limit).try_collect::<Vec<_>>().await;
                }
                let mut files: Vec<_> = files.try_collect().await?;
                files.sort();
                files.truncate(limit);
                Ok(files)
            }
            .boxed()
        });
        let own = if self.folder.is_empty() { 0 } else { self.folder.len() + 1 };
        let files = found.await?.into_iter().map(|(path, size_bytes)| StoredFile {
            path: path.as_ref().get(own..).unwrap_or_default().to_owned(),
            size_bytes,
        });
        Ok(files.collect())
    }

    /// Copies a file within the store. Its bytes do not come here.
    ///
    /// # Errors
    /// [`StoreError::Missing`], and others.
    pub async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let (at, target) = (self.path(from)?, self.path(to)?);
        let copied = self.call(from, time_for(FILE_BYTES_MAX), |client| {
            let (at, target) = (at.clone(), target.clone());
            async move { client.copy(&at, &target).await }.boxed()
        });
        match copied.await {
            // In a directory a copy is another link to the file, which not every file system knows.
            Err(error)
                if self.bucket.place.service == Service::Directory
                    && !matches!(error, StoreError::Missing { .. }) =>
            {
                self.put(to, self.get(from).await?).await
            }
            outcome => outcome,
        }
    }

    /// Deletes all files in a folder and in those below it. Those directly in it go first, so that a manifest never outlives what it
    /// names.
    ///
    /// # Errors
    /// [`StoreError`]. Some files may be gone then.
    pub async fn delete_folder(&self, folder: &str) -> Result<(), StoreError> {
        let at = self.path(folder)?;
        let direct = self.call(folder, LIST_TIME, |client| {
            let at = at.clone();
            async move { client.list_with_delimiter(Some(&at)).await }.boxed()
        });
        let direct = direct.await?.objects.into_iter().map(|file| file.location);
        self.delete_at(folder, direct.collect()).await?;
        let mut last = String::new();
        loop {
            let files = self.list_after(folder, &last, FILES_AT_ONCE).await?;
            let paths: Vec<_> = files.into_iter().map(|file| file.path).collect();
            let Some(path) = paths.last() else { break };
            last.clone_from(path);
            self.delete(&paths).await?;
        }
        if self.bucket.place.service == Service::Directory && !at.as_ref().is_empty() {
            let directory = joined(&self.bucket.place.bucket, at.as_ref());
            let removed = blocking::spawn(move || std::fs::remove_dir_all(directory)).await;
            // What is left are empty directories and files that a crash has left half-written.
            tracing::debug!(folder, ?removed, "removed a directory of the backup store");
        }
        Ok(())
    }

    /// Deletes files. Those that are missing are no error.
    ///
    /// # Errors
    /// The first [`StoreError`]. All other files are gone then.
    pub async fn delete(&self, paths: &[String]) -> Result<(), StoreError> {
        let at = paths.iter().map(|path| self.path(path)).collect::<Result<Vec<_>, _>>()?;
        self.delete_at(paths.first().map_or("", String::as_str), at).await
    }

    async fn delete_at(&self, name: &str, paths: Vec<Path>) -> Result<(), StoreError> {
        self.call(name, LIST_TIME, |client| {
            let paths: Vec<_> = paths.iter().cloned().map(Ok).collect();
            async move {
                let mut deleted = client.delete_stream(futures::stream::iter(paths).boxed());
                let mut first = Ok(());
                while let Some(one) = deleted.next().await {
                    let outcome = match one {
                        Ok(_) | Err(Cause::NotFound { .. }) => Ok(()),
                        Err(error) => Err(error),
                    };
                    first = first.and(outcome);
                }
                first
            }
            .boxed()
        })
        .await
    }

    /// Does `work` within `time`. If the store refuses the key and the Secret has a new one, it tries that.
    async fn call<T>(
        &self,
        path: &str,
        time: Duration,
        work: impl Fn(Client) -> BoxFuture<'static, object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        let client = self.bucket.client(false).await;
        let outcome = self.attempt(path, time, work(Arc::clone(&client))).await;
        if matches!(outcome, Err(StoreError::Refused { .. })) {
            let renewed = self.bucket.client(true).await;
            if !Arc::ptr_eq(&client, &renewed) {
                return self.attempt(path, time, work(renewed)).await;
            }
        }
        outcome
    }

    async fn attempt<T>(
        &self,
        path: &str,
        time: Duration,
        work: BoxFuture<'static, object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        let store = || self.bucket.place.to_string();
        match tokio::time::timeout(time, work).await {
            Ok(outcome) => outcome.map_err(|error| explain(&store(), path, &error)),
            Err(_) => {
                let reason = format!("no answer within {time:?}");
                Err(StoreError::Unavailable { store: store(), reason })
            }
        }
    }

    /// The path within the bucket.
    fn path(&self, path: &str) -> Result<Path, StoreError> {
        Path::parse(joined(&self.folder, path))
            .map_err(|error| refused(&self.to_string(), error.to_string()))
    }

    fn too_large(&self, path: &str, limit: &str) -> StoreError {
        StoreError::TooLarge {
            store: self.to_string(),
            path: path.to_owned(),
            limit: limit.to_owned(),
        }
    }
}

/// The deadline of a call that moves so many bytes.
fn time_for(size_bytes: u64) -> Duration {
    CALL_TIME + Duration::from_secs(size_bytes / BYTES_PER_SECOND_MIN)
}

/// Whether the store does not know how to write only what is new: older servers, and file systems without links.
fn is_unable(error: &Cause) -> bool {
    let text = error.to_string();
    matches!(error, Cause::NotImplemented { .. } | Cause::NotSupported { .. })
        || ["NotImplemented", "Operation not permitted", "Operation not supported"]
            .iter()
            .any(|mark| text.contains(mark))
}
