//! This node's view of the second store, to which backups are mirrored.

use std::time::Duration;

use parking_lot::Mutex;
use stator_backup_files::{BackupStore, StoreError};

/// The node's settings for the second store.
#[derive(Debug, Clone, Default)]
pub struct SecondStoreOptions {
    /// `None` if no second store is configured.
    pub store: Option<Result<BackupStore, StoreError>>,
    /// How long a mirror stays after its backup was deleted.
    pub keep_deleted: Duration,
}

/// The second store's settings, and what this node has last seen of it.
pub struct SecondStore {
    options: SecondStoreOptions,
    seen: Mutex<Seen>,
    /// The mark of the store and the hash of the list of tables that this node last wrote there. Writers of the list hold this lock,
    /// so that an older list never replaces a newer one.
    pub(crate) listed: tokio::sync::Mutex<Option<(Option<u64>, u64)>>,
}

/// The result of the last check or write.
#[derive(Debug, Default)]
struct Seen {
    /// Identifies the store: a hash of the token in `cluster.json`.
    mark: Option<u64>,
    problem: Option<String>,
}

impl SecondStore {
    pub(crate) fn new(options: SecondStoreOptions) -> Self {
        Self { options, seen: Mutex::default(), listed: tokio::sync::Mutex::default() }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.options.store.is_some()
    }

    pub(crate) fn keep_deleted(&self) -> Duration {
        self.options.keep_deleted
    }

    /// The store, whether it answers now or not.
    ///
    /// # Errors
    /// This node has none, or cannot use it.
    pub(crate) fn store(&self) -> Result<&BackupStore, StoreError> {
        match &self.options.store {
            Some(Ok(store)) => Ok(store),
            Some(Err(problem)) => Err(problem.clone()),
            None => Err(StoreError::Unavailable {
                store: "the second store".to_owned(),
                reason: "it is not configured on this storage node".to_owned(),
            }),
        }
    }

    /// The mark of the store. `None` while it cannot be used.
    pub fn mark(&self) -> Option<u64> {
        let seen = self.seen.lock();
        seen.mark.filter(|_| seen.problem.is_none())
    }

    /// Returns why the last check of the store or write to it failed, or `None` if it did not.
    pub fn problem(&self) -> Option<String> {
        self.seen.lock().problem.clone()
    }

    /// Records the result of a check of the store, or a failed write.
    pub fn note(&self, found: Result<u64, String>) {
        let mut seen = self.seen.lock();
        match found {
            Ok(mark) => {
                if seen.problem.take().is_some() || seen.mark != Some(mark) {
                    tracing::info!("the second store is available");
                }
                seen.mark = Some(mark);
            }
            Err(reason) => {
                if seen.problem.as_ref() != Some(&reason) {
                    tracing::warn!(reason, "the second store is unavailable");
                }
                seen.problem = Some(reason);
            }
        }
    }
}
