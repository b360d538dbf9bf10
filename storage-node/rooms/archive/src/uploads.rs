//! Writes files into the backup store, and counts the changes that wait for it.

use bytes::Bytes;
use stator_backup_files::{BackupStore, StoreError};
use stator_kit::task::boxed;
use stator_replication::GroupId;

use super::Archive;

/// Records that wait for the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Waiting {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Waiting {
    #[must_use]
    pub(crate) fn and(self, other: Self) -> Self {
        Self { records: self.records + other.records, bytes: self.bytes + other.bytes }
    }
}

impl Archive {
    /// Whether this node has opened a backup store. The store may still be unreachable.
    pub fn has_store(&self) -> bool {
        self.store.is_some()
    }

    /// The folder in the store that is named after the cluster's id. Histories are in it and beside it.
    ///
    /// # Errors
    /// This node has none.
    pub fn store(&self) -> Result<&BackupStore, StoreError> {
        let away = |reason: &str| StoreError::Unavailable {
            store: "the backup store".to_owned(),
            reason: reason.to_owned(),
        };
        #[cfg(any(test, feature = "testing"))]
        if self.is_cut_off.load(std::sync::atomic::Ordering::Relaxed) {
            return Err(away("a test has cut it off"));
        }
        self.store.as_ref().ok_or_else(|| {
            let problem = self.store_state.report().problem;
            away(
                problem
                    .as_deref()
                    .unwrap_or("this storage node was started without --backup-store"),
            )
        })
    }

    /// Writes a file that belongs to no history.
    ///
    /// # Errors
    /// Those of the store, which are counted.
    #[boxed]
    pub async fn put(&self, path: &str, body: Bytes) -> Result<(), StoreError> {
        self.put_in(self.store()?, path, body).await
    }

    /// Writes a file into a folder of the store.
    ///
    /// # Errors
    /// Those of the store, which are counted.
    #[boxed]
    pub async fn put_in(
        &self,
        folder: &BackupStore,
        path: &str,
        body: Bytes,
    ) -> Result<(), StoreError> {
        let put = match self.store() {
            Ok(_) => folder.put(path, body).await,
            Err(problem) => Err(problem),
        };
        put.inspect_err(|problem| self.metrics.store_failed(problem))
    }

    /// Notes that this node does not lead a group.
    pub(crate) fn not_led(&self, group: GroupId, now_millis: u64) {
        self.note_waiting(group, None);
        self.metrics.reached(group, None, now_millis);
    }

    /// Records a group's backlog; `None` if this node no longer leads it. Returns the total backlog
    /// of the groups that this node leads.
    pub(crate) fn note_waiting(&self, group: GroupId, waiting: Option<Waiting>) -> Waiting {
        let mut by_group = self.waiting.lock();
        match waiting {
            Some(waiting) => by_group.insert(group, waiting),
            None => by_group.remove(&group),
        };
        let total = by_group.values().fold(Waiting::default(), |sum, one| sum.and(*one));
        self.metrics.waiting(total.records, total.bytes);
        total
    }
}
