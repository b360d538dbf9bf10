//! The clusters in a backup store: whose they were, and which cluster has replaced which.

use http::Method;
use jiff::Timestamp;
use serde::Deserialize;
use stator_client::Client;

use super::{ANSWER_MAX, escaped};
use crate::output::grid;

/// The folder of one history of a cluster.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Folder {
    folder: String,
    location: String,
    is_own: bool,
    continued_in: Vec<String>,
    successors: Vec<String>,
    origin: Option<Origin>,
    damage: Option<String>,
}

/// What the Kubernetes operator has recorded about a cluster.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Origin {
    namespace: String,
    name: String,
    lineage: Option<String>,
    state: String,
    since_millis: i64,
}

/// The folders of other clusters directly below `location`.
///
/// It is empty after an error too: a node of release 0.4 lacks the route, and the request for the tables reports any other cause.
pub(super) async fn at(client: &Client, location: &str) -> Vec<Folder> {
    let mut folders = list(client, location).await;
    folders.retain(|folder| !folder.is_own);
    folders.sort_by_key(|folder| folder.origin.as_ref().map(|origin| origin.since_millis));
    folders
}

/// The folder that `location` is. `None` also if the store's credentials do not cover the folder around it.
pub(super) async fn named(client: &Client, location: &str) -> Option<Folder> {
    let (around, name) = location.trim_end_matches('/').rsplit_once('/')?;
    list(client, around).await.into_iter().find(|folder| folder.folder == name)
}

async fn list(client: &Client, location: &str) -> Vec<Folder> {
    #[derive(Deserialize)]
    struct Answer {
        folders: Vec<Folder>,
    }
    let path = format!("/v1/backup-store/folders?location={}", escaped(location));
    let answer = client.ask::<Answer>(Method::GET, &path, Vec::new(), ANSWER_MAX).await;
    answer.map(|answer| answer.folders).unwrap_or_default()
}

pub(super) fn table(folders: &[Folder]) -> String {
    let rows = folders.iter().map(|folder| {
        let origin = folder.origin.as_ref();
        let since = origin.and_then(|it| Timestamp::from_millisecond(it.since_millis).ok());
        let [namespace, name, lineage, since] = [
            origin.map(|origin| origin.namespace.clone()),
            origin.map(|origin| origin.name.clone()),
            origin.and_then(|origin| origin.lineage.clone()),
            since.map(|since| since.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()),
        ]
        .map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
        let successor = fate(folder).unwrap_or_else(|| "-".to_owned());
        [folder.location.clone(), namespace, name, lineage, since, successor]
    });
    grid(&["LOCATION", "NAMESPACE", "NAME", "LINEAGE", "SINCE", "SUCCESSOR"], rows)
}

/// Says whose folder this is, and warns if it is not the one to restore.
pub(super) fn sentences(folder: &Folder) -> Vec<String> {
    let owner = folder.origin.as_ref().map(|Origin { namespace, name, lineage, .. }| {
        let lineage = lineage.as_ref().map(|it| format!(" of the lineage {it}"));
        format!("This is the StorageCluster {namespace}/{name}{}", lineage.unwrap_or_default())
    });
    // The list of tables warns of a closed history.
    let fate = fate(folder).filter(|_| folder.continued_in.is_empty());
    owner.into_iter().chain(fate.map(|fate| format!("Its successor: {fate}"))).collect()
}

/// The folders with later data, or why the record does not tell.
fn fate(folder: &Folder) -> Option<String> {
    let later = [folder.continued_in.as_slice(), &folder.successors].concat();
    if !later.is_empty() {
        return Some(later.join(", "));
    }
    let is_restoring = folder.origin.as_ref().is_some_and(|origin| origin.state == "Restoring");
    let unfinished = is_restoring.then(|| "none, and its own restore is unfinished".to_owned());
    folder.damage.as_ref().map(|damage| format!("unknown: {damage}")).or(unfinished)
}
