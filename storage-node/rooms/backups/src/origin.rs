//! `origin.json`: whose folder this is, and which lost clusters that cluster has replaced (ADR 0078).
//!
//! The Kubernetes operator supplies the contents and draws the conclusions. Storage nodes only write the file and list it.

use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};
use stator_backup_files::manifest::{Manifest, load, write};
use stator_backup_files::writers::{exists, successors};
use stator_backup_files::{BackupStore, FileError, StoreError};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use tokio::time::Instant;

use crate::Backups;
use crate::describe::uuid_text;
use crate::request::into_api_error;
use crate::restore_cluster::inventory::READ_AT_ONCE;
use crate::retry::JobError;

const PATH: &str = "origin.json";

/// The contents of `origin.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    namespace: String,
    name: String,
    /// The name that the cluster shares with its predecessors and successors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<String>,
    state: OriginState,
    /// When the file was first written, milliseconds since 1970. The node sets it.
    #[serde(default)]
    since_millis: u64,
    /// The location from which the cluster's tables were restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored_from: Option<String>,
    /// The restore in the cluster's manifest, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    manifest_restore: Option<String>,
    /// Which data of its predecessors the cluster lacks, until somebody accepts that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    loss: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    predecessors: Vec<Predecessor>,
    /// The folders without this file that the store had when the cluster began.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unrelated: Vec<String>,
}

impl Manifest for Origin {
    const FORMAT: &'static str = "stator-origin";
    const IS_PLAIN: bool = true;
}

/// Whether a cluster has replaced its predecessors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum OriginState {
    /// Its restore has not finished, and it does not serve.
    Restoring,
    /// It serves, but its predecessors have data that it lacks.
    Provisional,
    /// It has replaced them.
    Established,
}

/// The folder of an earlier cluster, as it was when its successor began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Predecessor {
    folder: String,
    last_marker: u64,
}

/// The folders of clusters in a backup store.
#[derive(Debug, Serialize)]
pub struct Folders {
    folders: Vec<Folder>,
}

/// The folder of one history of a cluster.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Folder {
    /// The cluster's id, and the suffix of a later history.
    folder: String,
    location: String,
    /// Whether it is a history of the cluster that answers.
    is_own: bool,
    /// The sequence number of its newest marker, or 0. It grows whenever a cluster writes backups there.
    last_marker: u64,
    /// The folders in which the writers of a closed history have continued.
    continued_in: Vec<String>,
    /// The folders of the clusters that have replaced this one.
    successors: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<Origin>,
    /// Why `origin.json` cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    damage: Option<String>,
}

impl Backups {
    /// Writes `origin` into the folder of the current history, unless the folder has it already.
    ///
    /// # Errors
    /// The store cannot be used, or does not have the cluster's folder.
    #[boxed]
    pub async fn record_origin(&self, origin: Origin, deadline: Instant) -> Result<(), ApiError> {
        self.cluster.barrier(deadline).await?;
        let state = self.cluster.catalog.current();
        let recorded = async {
            let store = self.archive.history_store(&state)?;
            // The folder may be an empty mount point, or have another writer.
            if state.store_fault().is_some() || !exists(&store, "cluster.json").await? {
                return Err(JobError::Transient(format!("the cluster does not write {store} now")));
            }
            let before = read_origin(&store).await?.ok().flatten();
            let since_millis =
                before.as_ref().map_or_else(|| self.cluster.now_millis(), |it| it.since_millis);
            let origin = Origin { since_millis, ..origin };
            if before.as_ref() != Some(&origin) {
                store.put(PATH, write(&origin)).await?;
            }
            Ok::<_, JobError>(())
        };
        recorded.await.map_err(into_api_error)
    }

    /// Lists the folders of clusters directly below `location`, which defaults to this cluster's backup store.
    ///
    /// # Errors
    /// The store cannot be read.
    #[boxed]
    pub async fn folders(&self, location: Option<&str>) -> Result<Folders, ApiError> {
        let own_id = uuid_text(self.cluster.identity.founding.cluster_id);
        let listed = async {
            let own = self.archive.store()?.to_string();
            let around = own.rsplit_once('/').map_or("", |(around, _)| around);
            list(&self.store_at(location.unwrap_or(around))?, &own_id).await
        };
        let folders = listed.await.map_err(|problem| into_api_error(problem.into()))?;
        Ok(Folders { folders })
    }
}

async fn list(store: &BackupStore, own_id: &str) -> Result<Vec<Folder>, StoreError> {
    let mut names = store.folders("").await?;
    names.retain(|name| uuid::Uuid::try_parse(cluster_id(name)).is_ok());
    let reads = Vec::from_iter(names.into_iter().map(|name| read_folder(store, name, own_id)));
    let found: Vec<_> = futures::stream::iter(reads).buffered(READ_AT_ONCE).try_collect().await?;
    let mut folders = Vec::from_iter(found.into_iter().flatten());
    link(&mut folders);
    Ok(folders)
}

/// `None` for a folder into which no cluster has written.
async fn read_folder(
    around: &BackupStore,
    folder: String,
    own_id: &str,
) -> Result<Option<Folder>, StoreError> {
    let store = around.folder(&folder)?;
    let writers = store.list("writers").await?;
    let sequences = writers.iter().filter_map(|file| {
        file.path.strip_prefix("writers/")?.split_once('-')?.0.parse::<u64>().ok()
    });
    let last_marker = sequences.max().unwrap_or(0);
    let origin = read_origin(&store).await?;
    if last_marker == 0 && origin == Ok(None) && !exists(&store, "cluster.json").await? {
        return Ok(None);
    }
    Ok(Some(Folder {
        location: store.to_string(),
        is_own: cluster_id(&folder) == own_id,
        last_marker,
        continued_in: successors(&store).await?,
        successors: Vec::new(),
        damage: origin.as_ref().err().cloned(),
        origin: origin.ok().flatten(),
        folder,
    }))
}

/// The inner error says how the file is damaged.
async fn read_origin(store: &BackupStore) -> Result<Result<Option<Origin>, String>, StoreError> {
    match load::<Origin>(store, PATH).await {
        Ok(origin) => Ok(Ok(Some(origin))),
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(Ok(None)),
        Err(FileError::Store(problem)) => Err(problem),
        Err(damage) => Ok(Err(damage.to_string())),
    }
}

/// Gives a new history the origin of the one before it until it has its own, and names the successors of each folder.
/// `folders` are sorted by name, so the histories of a cluster are in the order of time.
fn link(folders: &mut [Folder]) {
    let mut before: Option<(String, Option<Origin>)> = None;
    for folder in folders.iter_mut() {
        let id = cluster_id(&folder.folder).to_owned();
        if let Some((_, origin)) = before.filter(|(other, _)| *other == id)
            && folder.origin.is_none()
            && folder.damage.is_none()
        {
            folder.origin = origin;
        }
        before = Some((id, folder.origin.clone()));
    }
    let mut links = Vec::new();
    for folder in folders.iter().filter(|folder| folder.continued_in.is_empty()) {
        let origin = folder.origin.iter().filter(|it| it.state == OriginState::Established);
        let predecessors = origin.flat_map(|origin| &origin.predecessors);
        links.extend(predecessors.map(|earlier| (earlier.folder.clone(), folder.folder.clone())));
    }
    for folder in folders {
        let own = links.iter().filter(|(earlier, _)| *earlier == folder.folder);
        folder.successors = own.map(|(_, later)| later.clone()).collect();
    }
}

fn cluster_id(folder: &str) -> &str {
    folder.split_once('.').map_or(folder, |(id, _)| id)
}
