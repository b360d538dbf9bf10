//! Decides what a cluster does about the earlier clusters that it finds in its backup store.

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::{
    Folder, Origin,
    family::{Family, Latest, is_same_object},
    is_accepted, restore_text, some_of, waits,
};
use crate::{
    EventDraft,
    crd::{
        StorageCluster,
        backup_store::ClusterRestore,
        lineage::{LineageStatus, Phase},
    },
    storage_cluster::due_restore,
};

/// What a restore of a folder to its latest time would do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// The tables, each with the time to which it would return. `None`: it has neither a backup nor an archive.
    pub tables: Vec<(String, Option<Timestamp>)>,
    /// Why the result may be older or less complete than the backups were.
    pub damage: Vec<String>,
}

/// Whether the operator has to list the store. An edit of the manifest may name a lineage, and so end a false alarm.
pub fn is_due(cluster: &StorageCluster, status: &LineageStatus) -> bool {
    let seen = cluster.status.as_ref().and_then(|status| status.observed_generation);
    match status.phase {
        Phase::Searching | Phase::Unrecorded => true,
        Phase::Provisional => {
            seen != cluster.metadata.generation
                && status.loss.is_some()
                && cluster.spec.restore.is_none()
        }
        Phase::Restoring | Phase::Established => false,
    }
}

/// One search in the folders of a store.
pub struct Search<'a> {
    cluster: &'a StorageCluster,
    before: &'a LineageStatus,
    /// The record of this very cluster, which an earlier `StorageCluster` object has written.
    own: Option<&'a Origin>,
    family: Family<'a>,
}

impl<'a> Search<'a> {
    /// Begins the search of `cluster`, whose status is `before`.
    pub fn new(cluster: &'a StorageCluster, before: &'a LineageStatus, all: &'a [Folder]) -> Self {
        let own = all.iter().rfind(|folder| folder.is_own).and_then(|it| it.origin.as_ref());
        // An unfinished restore is simply chosen again.
        let own =
            own.filter(|it| it.state != Phase::Restoring && before.phase != Phase::Provisional);
        Self { cluster, before, own, family: Family::of(cluster, all) }
    }

    /// The location whose [`Preview`] the outcome depends on.
    pub fn location(&self) -> Option<&'a str> {
        match self.latest() {
            Latest::One(folder, _) => Some(folder.location.as_str()),
            Latest::Nobody | Latest::Unknown(_) => None,
        }
    }

    /// Returns the next status, and a Warning about predecessors that have nothing to restore.
    pub fn outcome(&self, preview: &Preview) -> (LineageStatus, Option<EventDraft>) {
        let Self { cluster, before, family, .. } = self;
        if let Some(own) = self.own {
            return (self.recalled(own), None);
        }
        let mut status = LineageStatus {
            predecessors: family.predecessors(),
            unrelated: family.unrelated(),
            loss: None,
            ..LineageStatus::clone(before)
        };
        let loss = match self.latest() {
            Latest::Nobody => return (self.without_loss(status), None),
            Latest::One(folder, _) if *preview == Preview::default() => {
                let note = format!("the earlier cluster {} has no backups", folder.location);
                let event = EventDraft::warning("NothingToRestore", note);
                return (self.without_loss(status), Some(event));
            }
            Latest::One(folder, origin) => match self.obstacle(origin, preview) {
                None if before.phase == Phase::Searching && cluster.spec.restores_latest() => {
                    let location = folder.location.clone();
                    status.restore = Some(ClusterRestore { location, restore_date_time: None });
                    status.obsolete_restore.clone_from(&cluster.spec.restore);
                    return (LineageStatus { phase: Phase::Restoring, ..status }, None);
                }
                obstacle => self.offer(folder, preview, obstacle),
            },
            Latest::Unknown(why) => self.doubt(&why),
        };
        if !self.holds() {
            // As in release 0.4, the manifest's restore is carried out again.
            status.phase = Phase::Provisional;
            status.restore.clone_from(&cluster.spec.restore);
            status.obsolete_restore.clone_from(&cluster.spec.restore);
        }
        (LineageStatus { loss: Some(loss), ..status }, None)
    }

    fn holds(&self) -> bool {
        self.before.phase == Phase::Searching && waits(self.cluster)
    }

    /// [`Latest::Nobody`] also if a person has decided: by the annotation, or by a restore that no earlier cluster has had.
    fn latest(&self) -> Latest<'a> {
        let restore = self.cluster.spec.restore.as_ref();
        if self.own.is_some()
            || is_accepted(self.cluster, self.before)
            || restore.is_some_and(|restore| !self.family.has_had(restore))
        {
            return Latest::Nobody;
        }
        self.family.latest(self.holds())
    }

    fn recalled(&self, own: &Origin) -> LineageStatus {
        let is_over = own.state == Phase::Established || own.loss.is_some();
        let restore = self.cluster.spec.restore.clone();
        LineageStatus {
            phase: own.state,
            obsolete_restore: restore
                .filter(|it| is_over && own.manifest_restore == Some(restore_text(it))),
            predecessors: own.predecessors.clone(),
            unrelated: own.unrelated.clone(),
            loss: own.loss.clone(),
            ..self.before.clone()
        }
    }

    /// The status of a cluster that needs nothing but the manifest's restore, if that has one.
    fn without_loss(&self, status: LineageStatus) -> LineageStatus {
        let phase = match due_restore(self.cluster) {
            None => Phase::Established,
            Some(_) if self.holds() => Phase::Restoring,
            Some(_) => Phase::Provisional,
        };
        LineageStatus { phase, ..status }
    }

    /// Why the operator would not restore this predecessor by itself.
    fn obstacle(&self, origin: &Origin, preview: &Preview) -> Option<String> {
        if !preview.damage.is_empty() {
            return Some(format!(
                "its files are unreadable or damaged ({})",
                some_of(&preview.damage)
            ));
        }
        if preview.tables.iter().all(|(_, time)| time.is_none()) {
            return Some("none of its tables has a backup or an archive".to_owned());
        }
        if !is_same_object(self.cluster, origin) {
            return Some(format!("it was the StorageCluster {}/{}", origin.namespace, origin.name));
        }
        (self.cluster.spec.restores_latest() && origin.lineage.is_none())
            .then(|| "it had no lineage, so it may belong to another environment".to_owned())
    }

    fn offer(&self, folder: &Folder, preview: &Preview, obstacle: Option<String>) -> String {
        let location = &folder.location;
        let mut text = format!("this cluster lacks the data of its predecessor {location}");
        let tables = preview.tables.iter();
        let tables =
            tables.filter_map(|(name, time)| Some(format!("{name} as of {:.0}", (*time)?)));
        let tables = some_of(tables);
        if !tables.is_empty() {
            text += &format!(", which has {tables}");
        }
        if let Some(obstacle) = obstacle {
            text += &format!("; {obstacle}");
        }
        if self.cluster.spec.restore.is_some() {
            text += "; spec.restore names an older state";
        }
        let patch = serde_json::json!({"spec": {"restore": {"location": location, "restoreDateTime": null}}});
        format!(
            "{text}. To restore the tables that do not exist here: kubectl patch -n {} storagecluster/{} --type=merge --patch='{patch}'",
            self.cluster.namespace().unwrap_or_default(),
            self.cluster.name_any()
        )
    }

    fn doubt(&self, why: &str) -> String {
        let store = self.cluster.spec.backup.as_ref().map_or("", |store| &store.destination);
        format!(
            "{why}. Set spec.restore.location to one of the folders in: kubectl stator -n {} --cluster {} recover {store} --list",
            self.cluster.namespace().unwrap_or_default(),
            self.cluster.name_any()
        )
    }
}
