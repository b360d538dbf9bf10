//! The attribute lists whose ids this node has given to clients, kept for ever.
//!
//! A client remembers an id and its meaning for its whole life, so a list is on disk before the client gets its id.
//! With `--list-table` it is in that table of the upstream, too, because the disk may not outlast the process.
//! After a restart, an encrypted list is in memory only once a client has sent its id or its names.

mod file;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use stator_dax_cluster::{AllLists, Cluster};
use stator_dax_codec::native::{AttributeList, AttributeLists, ListId};
use stator_kit::task::TaskOwner;
use stator_model::{ApiError, ErrorCode};

use self::file::{KeepError, ListFile, Salt};
pub(crate) use self::table::ListTable;
use crate::identity::IdentityError;

/// Most bytes of names that are kept, with 64 more for each list. A table usually has a handful of lists. But a table
/// whose attribute names are data has as many lists as items, and would fill memory and disk.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// The quota of one user or role, counted since the start of the process.
const OWNER_BYTES_MAX: usize = BYTES_MAX / 8;

/// The lists in one answer to a replica, by [`size_bytes`].
const SLICE_BYTES: usize = 256 * 1024;
/// How often a node looks for a new session or new lists, and how long a replica waits for a slice of lists.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The pause after a failure to encrypt the file or to write the table.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Two lists have the same hash. No answer is better than a wrong one.
pub(crate) const SAME_ID: &str = "Two lists of attribute names have the same id; use DynamoDB JSON";

/// Shared by all connections.
pub(crate) struct ListRegistry {
    by_id: RwLock<BTreeMap<ListId, Arc<[String]>>>,
    bytes: AtomicUsize,
    quotas: Mutex<BTreeMap<String, Quota>>,
    /// Without a file, lists are lost when the process ends: for development.
    file: Option<Arc<Mutex<ListFile>>>,
    /// Only with `--list-table`.
    table: Option<ListTable>,
    /// The lists that this node knows, and that [`Self::backfill`] has still to write to `table`.
    unpublished: Mutex<BTreeSet<ListId>>,
    /// Held while lists are written, so that finding new lists and remembering them is one step.
    keeping: tokio::sync::Mutex<()>,
    tasks: TaskOwner,
}

#[derive(Default)]
struct Quota {
    used_bytes: usize,
    /// Retries and concurrent requests pay for a list once.
    charged: BTreeSet<ListId>,
}

impl AttributeLists for ListRegistry {
    fn names(&self, id: ListId) -> Option<Arc<[String]>> {
        if id == AttributeList::new(Vec::new()).id {
            return Some(Arc::default());
        }
        self.by_id.read().get(&id).cloned()
    }
}

impl ListRegistry {
    /// Lists that are lost when the process ends.
    pub(crate) fn in_memory(tasks: TaskOwner) -> Self {
        Self {
            by_id: RwLock::default(),
            bytes: AtomicUsize::new(0),
            quotas: Mutex::default(),
            file: None,
            table: None,
            unpublished: Mutex::default(),
            keeping: tokio::sync::Mutex::default(),
            tasks,
        }
    }

    /// Opens the lists of a data directory, which the caller has locked.
    ///
    /// # Errors
    /// The file cannot be read or written, is newer than this version, or is damaged elsewhere than at its end.
    pub(crate) fn open(
        directory: &Path,
        salt: Salt,
        tasks: TaskOwner,
    ) -> Result<Self, IdentityError> {
        let (file, lists) = ListFile::open(directory, salt)?;
        let registry = Self { file: Some(Arc::new(Mutex::new(file))), ..Self::in_memory(tasks) };
        lists.into_iter().for_each(|list| registry.remember(list));
        Ok(registry)
    }

    /// Makes the lists outlast the directory, in `table`.
    pub(crate) fn with_table(self, table: Option<ListTable>) -> Self {
        Self { table, ..self }
    }

    /// Writes lists to the table of `--list-table`, if there is one. A node that brings a new list into the cluster calls this
    /// before any other step, so the list is in the table before a client gets its id.
    pub(crate) async fn publish(&self, lists: &[AttributeList]) -> Result<(), ApiError> {
        let Some(table) = &self.table else { return Ok(()) };
        let new = self.new_of(lists)?;
        if self.bytes.load(Ordering::Relaxed) + new.iter().map(size_bytes).sum::<usize>()
            > BYTES_MAX
        {
            return Err(too_many());
        }
        table.put(&new).await
    }

    /// Writes each list that this node knows to the table of `--list-table`, once. Returns only if there is no such table.
    ///
    /// The file, or a peer without that flag, may have lists that [`Self::publish`] has never seen.
    pub(crate) async fn backfill(self: Arc<Self>) {
        let Some(table) = &self.table else { return };
        loop {
            let next = self.unpublished.lock().pop_first();
            let Some((id, names)) = next.and_then(|id| Some((id, self.names(id)?))) else {
                tokio::time::sleep(FOLLOW_EVERY).await;
                continue;
            };
            // No retry can store a list whose id means another one in the table.
            let same_id = ApiError::internal(SAME_ID);
            if table.put(&[AttributeList { id, names }]).await.is_err_and(|error| error != same_id)
            {
                self.unpublished.lock().insert(id);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Looks a list up in the table of `--list-table`, if there is one.
    pub(crate) async fn find_published(
        &self,
        id: ListId,
    ) -> Result<Option<AttributeList>, ApiError> {
        match &self.table {
            Some(table) => table.get(id).await,
            None => Ok(None),
        }
    }

    /// Returns the names of the next lists with an id above `id`.
    pub(crate) fn after(&self, id: ListId) -> Vec<Vec<String>> {
        let (mut slice, mut bytes) = (Vec::new(), 0);
        for (id, names) in self.by_id.read().range((Bound::Excluded(id), Bound::Unbounded)) {
            bytes += size_bytes(&AttributeList { id: *id, names: Arc::clone(names) });
            if bytes > SLICE_BYTES && !slice.is_empty() {
                break;
            }
            slice.push(names.to_vec());
        }
        slice
    }

    /// Copies the primary's lists in each session, because the pages that it sends refer to them. It never returns.
    pub(crate) async fn follow_primary(self: Arc<Self>, cluster: Arc<Cluster>) {
        let mut copied = None;
        loop {
            tokio::time::sleep(FOLLOW_EVERY).await;
            let session = cluster.session();
            if session != copied && self.copy_lists(&cluster).await.is_some() {
                copied = session;
            }
        }
    }

    async fn copy_lists(&self, cluster: &Cluster) -> Option<()> {
        let mut after = 0;
        loop {
            let slice = cluster.ask_primary(&AllLists { after }, FOLLOW_EVERY).await?;
            let lists: Vec<_> = slice.into_iter().map(AttributeList::new).collect();
            let Some(last) = lists.last().map(|list| list.id).filter(|last| *last > after) else {
                return Some(());
            };
            if let Err(error) = self.keep(lists).await {
                tracing::warn!(%error, "cannot keep the primary's attribute lists");
                return Some(());
            }
            after = last;
        }
    }

    /// Encrypts the stored lists and all later ones. Retries until that succeeds.
    pub(crate) async fn encrypt(&self) {
        while let Some(file) = self.file.clone()
            && let Ok(Err(error)) =
                self.tasks.spawn_blocking("attribute lists", move || file.lock().encrypt()).await
        {
            tracing::error!(%error, "cannot encrypt attribute lists");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// As [`AttributeLists::names`], but also looks into the file.
    pub(crate) async fn find(&self, id: ListId) -> Option<Arc<[String]>> {
        if let Some(names) = self.names(id) {
            return Some(names);
        }
        let file = Arc::clone(self.file.as_ref()?);
        let _keeping = self.keeping.lock().await;
        self.remember(
            self.tasks
                .spawn_blocking("attribute lists", move || file.lock().find(id))
                .await
                .ok()??,
        );
        self.names(id)
    }

    /// Counts the lists that are not stored yet against the quota of `owner`, so that one tenant cannot fill the registry.
    pub(crate) async fn charge(
        &self,
        owner: &str,
        lists: &[AttributeList],
    ) -> Result<(), ApiError> {
        for list in lists {
            self.find(list.id).await;
        }
        let mut new = self.new_of(lists)?;
        if new.is_empty() {
            return Ok(());
        }
        let mut quotas = self.quotas.lock();
        let quota = quotas.entry(owner.to_owned()).or_default();
        new.retain(|list| !quota.charged.contains(&list.id));
        let used_bytes = quota.used_bytes + new.iter().map(size_bytes).sum::<usize>();
        if used_bytes > OWNER_BYTES_MAX {
            return Err(too_many());
        }
        quota.used_bytes = used_bytes;
        quota.charged.extend(new.iter().map(|list| list.id));
        Ok(())
    }

    /// Writes lists to disk. Only then may clients get their ids.
    ///
    /// # Errors
    /// The lists could not be written, they are too many, or an id means another list already.
    pub(crate) async fn keep(&self, lists: Vec<AttributeList>) -> Result<(), ApiError> {
        if self.new_of(&lists)?.is_empty() {
            return Ok(());
        }
        let _keeping = self.keeping.lock().await;
        let new = self.new_of(&lists)?;
        if new.is_empty() {
            return Ok(());
        }
        let size: usize = new.iter().map(size_bytes).sum();
        if self.bytes.load(Ordering::Relaxed) + size > BYTES_MAX {
            return Err(too_many());
        }
        if let Some(file) = &self.file {
            let (file, new) = (Arc::clone(file), new.clone());
            let written = self
                .tasks
                .spawn_blocking("attribute lists", move || file.lock().keep(&new, BYTES_MAX));
            match written.await {
                Ok(Ok(())) => {}
                Ok(Err(KeepError::SameId)) => return Err(ApiError::internal(SAME_ID)),
                Ok(Err(KeepError::Full)) => return Err(too_many()),
                Ok(Err(KeepError::Io(error))) => {
                    // After a failed sync nobody knows what is in the file, so no client may get these ids.
                    tracing::error!(%error, "cannot persist attribute lists");
                    return Err(ApiError::internal("The cache cannot persist attribute lists."));
                }
                Err(_) => return Err(ApiError::internal("The request was cancelled.")),
            }
        }
        new.into_iter().for_each(|list| self.remember(list));
        Ok(())
    }

    /// The lists that this node does not know yet.
    fn new_of(&self, lists: &[AttributeList]) -> Result<Vec<AttributeList>, ApiError> {
        let mut new: Vec<AttributeList> = Vec::new();
        for list in lists {
            let same_id = new.iter().find(|other| other.id == list.id);
            let names = same_id.map(|other| Arc::clone(&other.names));
            match names.or_else(|| self.names(list.id)) {
                Some(names) if names == list.names => {}
                Some(_) => return Err(ApiError::internal(SAME_ID)),
                None => new.push(list.clone()),
            }
        }
        Ok(new)
    }

    fn remember(&self, list: AttributeList) {
        let size = size_bytes(&list);
        if self.by_id.write().insert(list.id, list.names).is_none() {
            self.bytes.fetch_add(size, Ordering::Relaxed);
            self.unpublished.lock().insert(list.id);
        }
    }
}

fn size_bytes(list: &AttributeList) -> usize {
    64 + list.names.iter().map(|name| name.len() + 24).sum::<usize>()
}

fn too_many() -> ApiError {
    ApiError::new(
        ErrorCode::LimitExceededException,
        "Too many different sets of attribute names for the native protocol; use DynamoDB JSON",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use stator_dax_codec::native::SAME;

    pub(super) fn list(names: &[&str]) -> AttributeList {
        AttributeList::new(names.iter().map(|name| (*name).to_owned()).collect())
    }

    fn owner() -> TaskOwner {
        TaskOwner::new("test")
    }

    fn open(directory: &tempfile::TempDir) -> ListRegistry {
        ListRegistry::open(directory.path(), [1; 16], owner()).unwrap()
    }

    #[tokio::test]
    async fn lists_outlive_the_process_and_a_cut_off_write() {
        for name in [file::PLAIN_FILE_NAME, file::FILE_NAME] {
            let directory = tempfile::tempdir().unwrap();
            let (first, second) = (list(&["a", "b"]), list(&["b", "a"]));
            let registry = open(&directory);
            registry.keep(vec![first.clone()]).await.unwrap();
            if name == file::FILE_NAME {
                registry.encrypt().await;
            }
            registry.keep(vec![first.clone(), second.clone()]).await.unwrap();
            let path = directory.path().join(name);
            let whole = std::fs::read(&path).unwrap();
            for length in (0..=whole.len()).rev() {
                std::fs::write(&path, &whole[..length]).unwrap();
                let registry = open(&directory);
                let is_known = registry.find(second.id).await == Some(Arc::clone(&second.names));
                assert_eq!(is_known, length == whole.len(), "{length}");
                // The list that was cut off is written again, behind the whole records.
                registry.keep(vec![first.clone(), second.clone()]).await.unwrap();
                assert_eq!(std::fs::read(&path).unwrap(), whole);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_encryption_is_retried_and_loses_no_list() {
        let (directory, added) = (tempfile::tempdir().unwrap(), list(&["a"]));
        let (registry, obstacle) = (open(&directory), directory.path().join(file::FILE_NAME));
        std::fs::create_dir(&obstacle).unwrap();
        tokio::join!(registry.encrypt(), async {
            tokio::time::sleep(RETRY_INTERVAL / 2).await;
            registry.keep(vec![added.clone()]).await.unwrap();
            std::fs::remove_dir(&obstacle).unwrap();
        });
        assert!(!directory.path().join(file::PLAIN_FILE_NAME).exists());
        assert_eq!(open(&directory).find(added.id).await, Some(added.names));
    }

    #[tokio::test]
    async fn a_quota_counts_each_new_list_once() {
        let directory = tempfile::tempdir().unwrap();
        let [stored, first, second] =
            ["x", "y", "z"].map(|letter| vec![list(&[&letter.repeat(OWNER_BYTES_MAX / 2)])]);
        let registry = open(&directory);
        registry.encrypt().await;
        registry.keep(stored.clone()).await.unwrap();
        let registry = open(&directory);
        for lists in [&stored, &first, &first] {
            registry.charge("a", lists).await.unwrap();
        }
        registry.charge("a", &second).await.unwrap_err();
        registry.charge("b", &second).await.unwrap();
    }

    /// Two names whose lists have the same id, found by trying 127 million.
    #[tokio::test]
    async fn of_two_lists_with_one_id_only_the_first_is_kept() {
        let [first, second] = SAME.map(|name| list(&[name]));
        assert_eq!(first.id, second.id);
        let registry = ListRegistry::in_memory(owner());
        registry.keep(vec![first.clone()]).await.unwrap();
        let refused = registry.keep(vec![second.clone()]).await.unwrap_err();
        assert_eq!(refused.message.as_deref(), Some(SAME_ID));
        assert_eq!(registry.names(first.id), Some(Arc::clone(&first.names)));
        // If both are in one answer, neither is kept.
        let registry = ListRegistry::in_memory(owner());
        let id = first.id;
        assert!(registry.keep(vec![first, second]).await.is_err());
        assert_eq!(registry.names(id), None);
    }

    #[tokio::test]
    async fn the_number_of_lists_is_bounded() {
        let registry = ListRegistry::in_memory(owner());
        registry.bytes.store(BYTES_MAX, Ordering::Relaxed);
        let error = registry.keep(vec![list(&["a"])]).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::LimitExceededException);
        assert!(registry.names(1).unwrap().is_empty());
    }
}
