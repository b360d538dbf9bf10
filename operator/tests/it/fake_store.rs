//! The folders of a backup store in memory, as the admin API shows them.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use stator_operator::{
    plan::lineage::{Folder, Origin, conclusion::Progress, search::Preview},
    service::ServiceError,
};

/// The store. Clones share it, also between the clusters of one test.
#[derive(Clone, Default)]
pub(crate) struct FakeStore(pub(crate) Arc<Mutex<State>>);

#[derive(Default)]
pub(crate) struct State {
    /// By name.
    pub(crate) folders: BTreeMap<String, Folder>,
    /// By the name of the folder. The others have no backups.
    pub(crate) previews: BTreeMap<String, Preview>,
    pub(crate) progress: Progress,
    pub(crate) is_away: bool,
    /// Requests about the store do not reach the node.
    pub(crate) is_node_away: bool,
}

impl State {
    /// Returns the folder of this name, which it creates if necessary.
    pub(crate) fn folder(&mut self, name: &str) -> &mut Folder {
        let (folder, location) = (name.to_owned(), format!("s3://bucket/{name}"));
        self.folders.entry(name.to_owned()).or_insert_with(|| Folder {
            folder,
            location,
            ..Folder::default()
        })
    }
}

impl FakeStore {
    fn answer<T>(&self, request: impl FnOnce(&mut State) -> T) -> Result<T, ServiceError> {
        let mut state = self.0.lock();
        if state.is_node_away {
            return Err(ServiceError::NotSent("no such name".to_owned()));
        }
        if state.is_away {
            return Err(ServiceError::Unreachable("the store is away".to_owned()));
        }
        Ok(request(&mut state))
    }

    pub(crate) fn folders(&self, own: &str) -> Result<Vec<Folder>, ServiceError> {
        let seen = |folder: &Folder| Folder { is_own: folder.folder == own, ..folder.clone() };
        self.answer(|state| state.folders.values().map(seen).collect())
    }

    pub(crate) fn record(&self, own: &str, origin: &Origin) -> Result<(), ServiceError> {
        self.answer(|state| state.folder(own).origin = Some(origin.clone()))
    }

    pub(crate) fn preview(&self, location: &str) -> Result<Preview, ServiceError> {
        let name = location.rsplit('/').next().unwrap();
        self.answer(|state| state.previews.get(name).cloned().unwrap_or_default())
    }

    pub(crate) fn progress(&self) -> Result<Progress, ServiceError> {
        self.answer(|state| state.progress.clone())
    }
}
