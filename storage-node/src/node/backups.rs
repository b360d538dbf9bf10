//! Where a node finds the stores for its backups.

use std::path::PathBuf;

use stator_backup_files::{BackupStore, StoreError, StoreSettings};
use stator_backups::second_store::state::SecondStoreOptions;

use crate::config::MirrorSettings;

/// Where backups go.
#[derive(Debug, Clone)]
pub enum BackupPlace {
    /// Nowhere: backups are refused.
    None,
    /// The store that `--backup-store` names.
    Store(StoreSettings),
    /// A folder, which is made when it is missing.
    Folder(PathBuf),
    /// They are lost when the process ends.
    Memory,
    /// Into the first place, and from there into a second store.
    Mirrored(Box<BackupPlace>, MirrorSettings),
}

impl BackupPlace {
    /// Adds a second store, if one is given, to which the backups of this place are mirrored.
    #[must_use]
    pub fn mirrored_to(self, mirror: Option<MirrorSettings>) -> Self {
        match mirror {
            Some(mirror) => Self::Mirrored(Box::new(self), mirror),
            None => self,
        }
    }

    /// The folder of one cluster in that place.
    pub(super) fn open(&self, cluster_id: u128) -> Result<Option<BackupStore>, StoreError> {
        let folder = folder_of(cluster_id);
        Ok(Some(match self {
            Self::None => return Ok(None),
            Self::Store(settings) => BackupStore::open(settings, &folder)?,
            Self::Folder(path) => BackupStore::in_directory(path)?.folder(&folder)?,
            Self::Memory => BackupStore::in_memory().folder(&folder)?,
            Self::Mirrored(place, _) => return place.open(cluster_id),
        }))
    }

    /// The folder of one cluster in the second store. If that cannot be used, the node serves all the same.
    pub(super) fn open_second(&self, cluster_id: u128) -> SecondStoreOptions {
        let Self::Mirrored(_, mirror) = self else { return SecondStoreOptions::default() };
        let opened = BackupStore::open(&mirror.store, &folder_of(cluster_id));
        if let Err(problem) = &opened {
            tracing::error!(%problem, "the second backup store cannot be used; restart the node when that is repaired");
        }
        SecondStoreOptions { store: Some(opened), keep_deleted: mirror.keep_deleted }
    }
}

fn folder_of(cluster_id: u128) -> String {
    uuid::Uuid::from_u128(cluster_id).to_string()
}
