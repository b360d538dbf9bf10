//! Finds the latest of a cluster's predecessors among the folders of its backup store.

use kube::ResourceExt as _;

use super::{Folder, Origin, restore_text, some_of};
use crate::crd::{
    StorageCluster,
    backup_store::ClusterRestore,
    lineage::{Phase, Predecessor},
};

/// Both lists of a record fit into one admin request. A folder that a list omits can only make a successor wait.
const FOLDERS_MAX: usize = 300;

/// The folders of a store, from the view of one cluster.
pub(super) struct Family<'a> {
    all: &'a [Folder],
    /// The folders of earlier clusters with its lineage, or with its namespace and name where one of the two has no lineage.
    members: Vec<(&'a Folder, &'a Origin)>,
    /// The folders with backups that name no owner.
    unnamed: Vec<&'a Folder>,
}

/// The predecessor with the newest data.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Latest<'a> {
    Nobody,
    One(&'a Folder, &'a Origin),
    /// The store does not tell, for this reason.
    Unknown(String),
}

impl<'a> Family<'a> {
    pub(super) fn of(cluster: &StorageCluster, all: &'a [Folder]) -> Self {
        let lineage = cluster.spec.lineage.as_ref().map(|lineage| &lineage.name);
        let is_kin = |origin: &Origin| match (lineage, &origin.lineage) {
            (Some(own), Some(other)) => own == other,
            _ => is_same_object(cluster, origin),
        };
        let goes_on =
            |folder: &Folder| all.iter().any(|it| folder.continued_in.contains(&it.folder));
        let others = all.iter().filter(|folder| !folder.is_own && !goes_on(folder));
        let named = others.clone().filter_map(|folder| Some((folder, folder.origin.as_ref()?)));
        let unnamed = others.filter(|folder| folder.origin.is_none() && folder.last_marker > 0);
        Self {
            all,
            members: named.filter(|(_, origin)| is_kin(origin)).collect(),
            unnamed: unnamed.collect(),
        }
    }

    pub(super) fn predecessors(&self) -> Vec<Predecessor> {
        let folders = self.members.iter().map(|(folder, _)| Predecessor {
            folder: folder.folder.clone(),
            last_marker: folder.last_marker,
        });
        folders.take(FOLDERS_MAX).collect()
    }

    pub(super) fn unrelated(&self) -> Vec<String> {
        self.unnamed.iter().take(FOLDERS_MAX).map(|folder| folder.folder.clone()).collect()
    }

    /// Whether an earlier cluster has served with this restore in its manifest.
    pub(super) fn has_had(&self, restore: &ClusterRestore) -> bool {
        let text = Some(restore_text(restore));
        let mut origins = self.members.iter().map(|(_, origin)| origin);
        origins.any(|origin| origin.state != Phase::Restoring && origin.manifest_restore == text)
    }

    /// Returns the one member that has served and that nobody has replaced.
    ///
    /// With `is_careful`, a folder without an owner is a doubt until a member has listed it. It may belong to a cluster of release 0.4,
    /// or have lost its record.
    pub(super) fn latest(&self, is_careful: bool) -> Latest<'a> {
        let mut strangers = self.unnamed.iter().filter(|folder| !self.is_known(folder));
        if let Some(folder) = strangers.find(|folder| is_careful || folder.damage.is_some()) {
            let why = folder.damage.as_deref().unwrap_or("it has no origin.json");
            return Latest::Unknown(format!("{} may be a predecessor: {why}", folder.location));
        }
        let heads = self.members.iter().filter(|(folder, origin)| {
            origin.state != Phase::Restoring && !self.is_replaced(folder)
        });
        let locations = |members: &[&(&Folder, &Origin)]| {
            some_of(members.iter().map(|(folder, _)| folder.location.as_str()))
        };
        match Vec::from_iter(heads).as_slice() {
            [] if self.members.is_empty() => Latest::Nobody,
            [] => Latest::Unknown(format!(
                "each earlier cluster was replaced or never finished its restore, and the folder of the latest one is missing: {}",
                locations(&Vec::from_iter(&self.members))
            )),
            [(folder, _)] if !folder.continued_in.is_empty() => Latest::Unknown(format!(
                "{} is a closed history, and the folder in which it goes on is missing",
                folder.location
            )),
            [(folder, origin)] => Latest::One(folder, origin),
            several => Latest::Unknown(format!(
                "the lineage has forked, and each of these has data that the others may lack: {}",
                locations(several)
            )),
        }
    }

    /// A cluster that has written since its successor began is not replaced.
    fn is_replaced(&self, folder: &Folder) -> bool {
        let origins = self.all.iter().filter_map(|other| other.origin.as_ref());
        let established = origins.filter(|origin| origin.state == Phase::Established);
        established.flat_map(|origin| &origin.predecessors).any(|earlier| {
            earlier.folder == folder.folder && earlier.last_marker >= folder.last_marker
        })
    }

    fn is_known(&self, folder: &Folder) -> bool {
        let mut origins = self.members.iter().map(|(_, origin)| origin);
        self.is_replaced(folder)
            || origins
                .any(|it| it.state == Phase::Established && it.unrelated.contains(&folder.folder))
    }
}

pub(super) fn is_same_object(cluster: &StorageCluster, origin: &Origin) -> bool {
    cluster.namespace().as_ref() == Some(&origin.namespace) && cluster.name_any() == origin.name
}
