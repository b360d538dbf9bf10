//! The object store of a storage cluster, and the tables of a lost cluster that come back from it.

use jiff::Timestamp;

use super::{ClusterView, Health, StorageObservation};
use crate::crd::{
    Reason, StorageCluster, StorageClusterSpec,
    backup_store::{ClusterRestore, ClusterRestoreStatus, LostTable, RestoredFromBackup},
    condition::{BACKUPS_DEGRADED, Condition, find},
};
use crate::{names::LIST_TABLE, restore::split_history};

/// Longest list of tables in the status.
pub(crate) const TABLES_MAX: usize = 100;

/// The answer of the storage nodes to the restore of a lost cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReturningCluster {
    /// The tables of the lost cluster, including those that do not come back.
    pub tables: Vec<ReturningTable>,
    /// Warnings about missing files, and about other histories of the cluster.
    pub warnings: Vec<String>,
}

/// A table of a lost cluster that comes back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReturningTable {
    /// The name that the table had in the lost cluster.
    pub table_name: String,
    /// The moment to which it returns.
    pub time: Option<Timestamp>,
    /// Whether it had no point-in-time recovery, and so returns to its last backup.
    pub is_from_backup: bool,
    /// Why it does not come back.
    pub problem: Option<String>,
    /// Whether the problem is another table of this name.
    pub is_name_taken: bool,
}

/// `spec.restore`, or else the restore that the operator has chosen, until the storage nodes have accepted it.
pub fn due_restore(cluster: &StorageCluster) -> Option<&ClusterRestore> {
    let lineage = cluster.lineage();
    let obsolete = lineage.and_then(|lineage| lineage.obsolete_restore.as_ref());
    let given = cluster.spec.restore.as_ref().filter(|given| Some(*given) != obsolete);
    let wanted = given.or_else(|| lineage?.restore.as_ref())?;
    let done = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
    let is_done = done.is_some_and(|done| done.restore == *wanted);
    (!is_done).then_some(wanted)
}

/// Whether the volumes have had `spec.restore` already. Then the object was deleted and applied again, and a restore would bring back
/// tables that were deleted since. `served` is the last spec with which the volumes served.
pub fn was_restored(cluster: &StorageCluster, served: Option<&StorageClusterSpec>) -> bool {
    let before = served.and_then(|served| served.restore.as_ref());
    due_restore(cluster).is_some_and(|due| before == Some(due))
}

/// Why the storage nodes have to be asked again: a table that could come back did not, and is not there either.
pub fn unfinished(tables: &[ReturningTable]) -> Option<String> {
    tables.iter().find_map(|table| {
        let problem = table.problem.as_ref()?;
        // Without a time there is nothing that it could return to.
        let is_final = table.time.is_none() || table.is_name_taken;
        (!is_final).then(|| format!("table {} cannot be restored yet: {problem}", table.table_name))
    })
}

/// The status after the storage nodes have accepted a restore.
pub fn accepted(
    restore: &ClusterRestore,
    tables: &[ReturningTable],
    now: Timestamp,
) -> ClusterRestoreStatus {
    let back = tables.iter().filter(|table| table.problem.is_none());
    let from_backups = back.clone().filter_map(|table| {
        let time = table.time.filter(|_| table.is_from_backup)?;
        let table_name = table.table_name.clone();
        Some(RestoredFromBackup { table_name, restore_date_time: time.to_string() })
    });
    // The caches create their table again, so its absence is no loss for which the cluster should wait.
    let not_restored =
        tables.iter().filter(|table| table.table_name != LIST_TABLE).filter_map(|table| {
            let (table_name, reason) = (table.table_name.clone(), table.problem.clone()?);
            Some(LostTable { table_name, reason })
        });
    // The storage nodes warn of an archive that ends earlier than the others.
    let from_archives = back.clone().filter(|table| !table.is_from_backup);
    let restored_to = from_archives.filter_map(|table| table.time).max();
    ClusterRestoreStatus {
        restore: restore.clone(),
        accepted_at: format!("{now:.0}"),
        restored_to: restored_to.map(|time| time.to_string()),
        tables: i64::try_from(back.count()).unwrap_or(i64::MAX),
        from_backups: from_backups.take(TABLES_MAX).collect(),
        not_restored: not_restored.take(TABLES_MAX).collect(),
    }
}

/// Returns why the table `name` is among the `lost` ones. If the status had no space for all of them, any table may be one.
pub fn why_not_restored<'a>(lost: &'a [LostTable], name: &str) -> Option<&'a str> {
    let found = lost.iter().find(|table| table.table_name == name);
    let doubt = "it may be one of more lost tables than the cluster's status lists";
    let doubt = (lost.len() >= TABLES_MAX).then_some(doubt);
    found.map(|table| table.reason.as_str()).or(doubt)
}

/// URL of the folder that the cluster with this id writes, or wrote last. `view` is what the storage nodes say now.
pub fn location(cluster: &StorageCluster, id: &str, view: Option<&ClusterView>) -> Option<String> {
    let store = cluster.spec.backup.as_ref()?;
    let said = view.and_then(|view| view.store_location.as_deref());
    let before = cluster.status.as_ref().and_then(|status| status.backup_location.as_deref());
    let mut known = said.into_iter().chain(before).map(split_history);
    let history = known.find(|(folder, _)| folder.ends_with(id)).map_or("", |(_, history)| history);
    Some(format!("{}/{id}{history}", store.destination.trim_end_matches('/')))
}

/// The health of a cluster that is well otherwise.
pub(super) fn health(observed: &StorageObservation) -> Health {
    if let Some(restore) = due_restore(&observed.object) {
        let message = format!("the tables of {} are being restored", restore.location);
        return Health::Progressing { available: true, reason: Reason::Restoring, message };
    }
    let said = observed.cluster.as_ref().ok().and_then(|cluster| cluster.store_problem.clone());
    match observed.store_trouble.clone().or(said) {
        None => Health::Synced,
        Some(message) => {
            Health::Recoverable { available: true, reason: Reason::BackupStoreNotUsable, message }
        }
    }
}

/// `BackupsDegraded`, while the storage nodes warn of something. It leaves `Ready` alone, because a warning may last for days.
pub(super) fn backups_degraded(observed: &StorageObservation) -> Option<Condition> {
    let Ok(ClusterView { store_warnings: Some(warnings), .. }) = &observed.cluster else {
        let status = observed.object.status.as_ref()?;
        return find(&status.conditions, BACKUPS_DEGRADED).cloned();
    };
    let warnings = warnings.join("; ");
    (!warnings.is_empty())
        .then(|| Condition::new(BACKUPS_DEGRADED, true, "BackupWarnings", &warnings))
}

/// How to go on after the volumes of the cluster `lost` were replaced by empty ones.
pub(super) fn way_back(cluster: &StorageCluster, lost: &str) -> String {
    let (name, namespace) =
        (cluster.metadata.name.as_deref(), cluster.metadata.namespace.as_deref());
    let (name, namespace) = (name.unwrap_or_default(), namespace.unwrap_or_default());
    let anew = "to start over without them, delete this StorageCluster and apply it again";
    match location(cluster, lost, None) {
        Some(location) => {
            let patch = serde_json::json!({"spec": {"restore": {"location": location}}});
            format!(
                "no table is created meanwhile. To restore the tables: kubectl patch storagecluster {name} \
                 --namespace={namespace} --type=merge --patch='{patch}'; {anew}"
            )
        }
        None => format!("no table is created meanwhile; {anew}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{backup_store::BackupStore, storage_cluster::StorageClusterStatus};

    #[test]
    fn a_restore_is_due_until_it_was_accepted_and_another_one_is_due_again() {
        let restore = |location: &str| ClusterRestore {
            location: location.to_owned(),
            restore_date_time: None,
        };
        let mut cluster = StorageCluster::new("default", StorageClusterSpec::default());
        assert_eq!(due_restore(&cluster), None);
        cluster.spec.restore = Some(restore("s3://b/one"));
        assert_eq!(due_restore(&cluster), Some(&restore("s3://b/one")));
        let table = |name: &str, is_from_backup| ReturningTable {
            table_name: name.to_owned(),
            time: Some(Timestamp::UNIX_EPOCH),
            is_from_backup,
            problem: None,
            is_name_taken: false,
        };
        let why = Some("it had neither recovery nor a backup".to_owned());
        let lost = ReturningTable { problem: why, time: None, ..table("logs", false) };
        let later = ReturningTable { time: Some(Timestamp::MAX), ..table("carts", true) };
        let lists = ReturningTable { table_name: LIST_TABLE.to_owned(), ..lost.clone() };
        let tables = [table("orders", false), later, lists, lost];
        let done = accepted(&restore("s3://b/one"), &tables, Timestamp::UNIX_EPOCH);
        assert_eq!((done.tables, done.from_backups.len()), (2, 1));
        assert_eq!(done.restored_to.as_deref(), Some("1970-01-01T00:00:00Z"));
        assert_eq!(done.from_backups[0].table_name, "carts");
        assert_eq!(Vec::from_iter(done.not_restored.iter().map(|it| &it.table_name)), ["logs"]);
        cluster.status =
            Some(StorageClusterStatus { restore: Some(done), ..StorageClusterStatus::default() });
        assert_eq!(due_restore(&cluster), None);
        cluster.spec.restore = Some(restore("s3://b/two"));
        assert!(due_restore(&cluster).is_some());
    }

    #[test]
    fn volumes_are_restored_once() {
        let mut cluster = StorageCluster::new("default", StorageClusterSpec::default());
        assert!(!was_restored(&cluster, Some(&cluster.spec)), "nothing is asked for");
        let location = "s3://b/one".to_owned();
        cluster.spec.restore = Some(ClusterRestore { location, restore_date_time: None });
        assert!(!was_restored(&cluster, None));
        assert!(!was_restored(&cluster, Some(&StorageClusterSpec::default())));
        assert!(was_restored(&cluster, Some(&cluster.spec)));
    }

    #[test]
    fn a_table_that_could_still_come_back_is_asked_for_again() {
        let check = |time: Option<Timestamp>,
                     problem: Option<&str>,
                     is_name_taken: bool,
                     expected: bool| {
            let table = ReturningTable {
                table_name: "orders".to_owned(),
                time,
                is_from_backup: false,
                problem: problem.map(str::to_owned),
                is_name_taken,
            };
            assert_eq!(unfinished(&[table]).is_some(), expected, "{problem:?}");
        };
        let time = Some(Timestamp::UNIX_EPOCH);
        check(time, None, false, false);
        check(time, Some("InternalServerError: no leader"), false, true);
        check(time, Some("TableAlreadyExistsException: Table already exists: orders"), true, false);
        check(None, Some("it had neither recovery nor a backup"), false, false);
    }

    #[test]
    fn the_way_back_is_a_command() {
        let mut cluster = StorageCluster::new("default", StorageClusterSpec::default());
        cluster.metadata.namespace = Some("shop".to_owned());
        assert!(!way_back(&cluster, "id").contains("kubectl patch"));
        let destination = "s3://bucket/prefix/".to_owned();
        cluster.spec.backup = Some(BackupStore { destination, ..BackupStore::default() });
        let text = way_back(&cluster, "id");
        let patch: serde_json::Value =
            serde_json::from_str(text.split('\'').nth(1).unwrap()).unwrap();
        assert_eq!(patch["spec"]["restore"]["location"], "s3://bucket/prefix/id");
    }
}
