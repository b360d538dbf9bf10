//! The check at the start of a node: tries every kind of request that the product sends to a store, and verifies the responses.
//!
//! Each node has a folder of its own, `probe/<node>/`, with three fixed names. So nodes can run the check at the same time, and a
//! store that cannot delete keeps at most three small files for each node.

use std::fmt::Debug;

use bytes::Bytes;
use stator_kit::task::boxed;

use super::{BackupStore, StoreError, StoredFile};

const BODY: Bytes = Bytes::from_static(b"Stator checks its backup store with this file.\n");
const FIRST: &str = "1";
const SECOND: &str = "2";
const NESTED: &str = "3/1";

/// What a node needs to do in a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    /// Everything: the first store.
    Full,
    /// Create, read and list files: the second store.
    AppendOnly,
}

/// The first step of the check that has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the check of {store} failed at {step}: {reason}")]
pub struct ProbeFailure {
    store: String,
    step: &'static str,
    reason: String,
}

impl BackupStore {
    /// Checks that the store works with these rights. `node` is the name of this node. The check writes into this folder.
    ///
    /// # Errors
    /// [`ProbeFailure`].
    #[boxed]
    pub async fn probe(&self, rights: Rights, node: &str) -> Result<(), ProbeFailure> {
        let probe = Probe { store: self, folder: format!("probe/{node}") };
        Box::pin(probe.run(rights)).await
    }
}

struct Probe<'a> {
    store: &'a BackupStore,
    folder: String,
}

impl Probe<'_> {
    async fn run(&self, rights: Rights) -> Result<(), ProbeFailure> {
        let (store, folder) = (self.store, self.folder.as_str());
        // S3 answers 403 here if the key may not list the bucket.
        self.expect("reading a missing file", self.exists("missing").await, false)?;
        match rights {
            Rights::Full => self.write_and_replace().await?,
            Rights::AppendOnly => self.write_missing().await?,
        }
        for name in [FIRST, SECOND, NESTED] {
            self.expect("reading a file", store.get(&self.path(name)).await, BODY)?;
        }
        let first = self.path(FIRST);
        self.expect("reading a range", store.get_range(&first, 2..9).await, BODY.slice(2..9))?;
        self.expect("listing", store.list(folder).await, self.files(&[FIRST, SECOND, NESTED]))?;
        let rest = store.list_after(folder, &first, 2).await;
        self.expect("listing after a marker", rest, self.files(&[SECOND, NESTED]))?;
        self.expect("listing folders", store.folders(folder).await, vec!["3".to_owned()])?;
        let deleted = store.delete_folder(folder).await;
        if rights == Rights::AppendOnly {
            return Ok(());
        }
        self.expect("deleting files", deleted, ())?;
        self.expect("deleting a missing file", store.delete(&[first]).await, ())?;
        self.expect("reading a deleted file", self.exists(FIRST).await, false)?;
        self.expect("listing deleted files", store.list(folder).await, Vec::new())
    }

    async fn write_and_replace(&self) -> Result<(), ProbeFailure> {
        let (store, first) = (self.store, self.path(FIRST));
        self.expect("writing a file", store.put(&first, BODY.slice(..1)).await, ())?;
        self.expect("replacing a file", store.put(&first, BODY).await, ())?;
        self.expect("reading a replaced file", store.get(&first).await, BODY)?;
        self.expect("copying a file", store.copy(&first, &self.path(SECOND)).await, ())?;
        self.expect("a multipart upload", store.upload(&self.path(NESTED), BODY, true).await, ())
    }

    /// The files of an earlier check stay if the store cannot delete them.
    async fn write_missing(&self) -> Result<(), ProbeFailure> {
        for name in [FIRST, SECOND, NESTED] {
            if !self.step("reading a file", self.exists(name).await)? {
                self.expect("writing a file", self.store.put(&self.path(name), BODY).await, ())?;
            }
        }
        Ok(())
    }

    async fn exists(&self, name: &str) -> Result<bool, StoreError> {
        match self.store.get(&self.path(name)).await {
            Err(StoreError::Missing { .. }) => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn files(&self, names: &[&str]) -> Vec<StoredFile> {
        let size_bytes = BODY.len() as u64;
        names.iter().map(|name| StoredFile { path: self.path(name), size_bytes }).collect()
    }

    fn step<T>(
        &self,
        step: &'static str,
        outcome: Result<T, StoreError>,
    ) -> Result<T, ProbeFailure> {
        outcome.map_err(|problem| match problem {
            // The failure names the store already.
            StoreError::Refused { reason, .. } | StoreError::Unavailable { reason, .. } => {
                self.failure(step, reason)
            }
            problem => self.failure(step, problem.to_string()),
        })
    }

    fn expect<T: Debug + PartialEq>(
        &self,
        step: &'static str,
        outcome: Result<T, StoreError>,
        expected: T,
    ) -> Result<(), ProbeFailure> {
        let found = self.step(step, outcome)?;
        if found == expected {
            return Ok(());
        }
        // A wrong server may return a whole web page.
        let found = format!("{found:?}");
        Err(self.failure(step, format!("expected {expected:?}, got {found:.300}")))
    }

    fn failure(&self, step: &'static str, reason: String) -> ProbeFailure {
        ProbeFailure { store: self.store.to_string(), step, reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{MockS3, Quirk};

    #[tokio::test]
    async fn nodes_check_a_good_store_together_and_leave_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let on_disk = BackupStore::in_directory(directory.path()).unwrap();
        let server =
            MockS3::start(&[Quirk::NoConditionalPut, Quirk::NothingAfterEarlyMarker]).await;
        for store in [BackupStore::in_memory(), on_disk, server.store()] {
            for rights in [Rights::Full, Rights::AppendOnly] {
                tokio::try_join!(store.probe(rights, "a"), store.probe(rights, "b")).unwrap();
                assert_eq!(store.list("").await.unwrap(), []);
            }
        }
    }

    #[tokio::test]
    async fn the_check_names_the_step_that_fails() {
        let both = |step| [Some(step), Some(step)];
        for (quirk, expected) in [
            (Quirk::Gateway404, both("reading a missing file")),
            (Quirk::RequiresChecksum, both("writing a file")),
            (Quirk::NoRanges, both("reading a range")),
            (Quirk::NothingAfterAnyMarker, both("listing after a marker")),
            (Quirk::NoDelimiter, both("listing folders")),
            (Quirk::NoReplace, [Some("replacing a file"), None]),
            (Quirk::NoCopy, [Some("copying a file"), None]),
            (Quirk::NoMultipart, [Some("a multipart upload"), None]),
            (Quirk::NoDelete, [Some("deleting files"), None]),
        ] {
            let server = MockS3::start(&[quirk]).await;
            let store = server.store();
            let outcomes =
                [store.probe(Rights::Full, "a").await, store.probe(Rights::AppendOnly, "b").await];
            let steps = outcomes.each_ref().map(|outcome| outcome.as_ref().err().map(|at| at.step));
            assert_eq!(steps, expected, "{quirk:?}: {outcomes:?}");
        }
    }

    #[tokio::test]
    async fn a_store_that_only_appends_collects_no_files() {
        let server = MockS3::start(&[Quirk::NoReplace, Quirk::NoDelete]).await;
        let store = server.store();
        for _ in 0..3 {
            store.probe(Rights::AppendOnly, "a").await.unwrap();
            assert_eq!(store.list("").await.unwrap().len(), 3);
        }
    }
}
