//! What a table can be restored from, and whether the restored table is whole.

use jiff::Timestamp;

use crate::crd::{Backup, table::TableRestore};

/// What a table is restored from. Without a time it returns to the latest one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreSource {
    /// A backup of the same storage cluster.
    Backup {
        /// The ARN of the backup.
        arn: String,
    },
    /// A table of the same storage cluster with point-in-time recovery.
    Table {
        /// The name of the source table.
        name: String,
        /// The moment to return to. `None`: the latest one.
        time: Option<Timestamp>,
    },
    /// A folder in the object store.
    Location {
        /// The URL of the folder.
        url: String,
        /// The moment to return to. `None`: the latest one.
        time: Option<Timestamp>,
    },
}

/// How far a restore is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreState {
    /// The storage nodes are still filling the table.
    Running,
    /// The storage nodes have filled the table.
    Done,
    /// It has left no table, for this reason.
    Failed(String),
}

/// The items of a table, counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The number of items.
    pub items: i64,
    /// The sum of the items' sizes.
    pub size_bytes: i64,
    /// Over all items, in any order.
    pub checksum: String,
}

/// What a restore has done so far, as the storage nodes report it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreReport {
    /// Whether the restore runs, is done or has failed.
    pub state: RestoreState,
    /// What the files have, as far as they are read.
    pub files: Contents,
    /// What the storage nodes have read back from the new table. Absent until they have.
    pub table: Option<Contents>,
}

impl RestoreReport {
    /// Compares the table with the files: nothing while the nodes still read, else whether both have the same.
    ///
    /// The checksum of each file was checked when it was read. This one also covers the way into the table.
    pub fn comparison(&self) -> Option<Result<(), String>> {
        let table = self.table.as_ref()?;
        if *table == self.files {
            return Some(Ok(()));
        }
        Some(Err(format!(
            "the files have {} items ({} bytes, checksum {}), and the table that was restored from them has {} ({} bytes, \
             checksum {})",
            self.files.items,
            self.files.size_bytes,
            self.files.checksum,
            table.items,
            table.size_bytes,
            table.checksum
        )))
    }
}

/// A manifest's `restore` in words.
pub fn text(restore: &TableRestore) -> String {
    let place = restore.backup_arn.as_ref().or(restore.location.as_ref());
    let source = match (&restore.backup, place, &restore.source_table_name) {
        (Some(name), _, _) => format!("Backup {name}"),
        (None, Some(place), _) => place.clone(),
        (None, None, name) => format!("table {}", name.as_deref().unwrap_or_default()),
    };
    match &restore.restore_date_time {
        Some(time) => format!("{source} at {time}"),
        None => source,
    }
}

/// Whether a URL is below that of a folder.
pub(super) fn is_inside(location: &str, folder: &str) -> bool {
    let (cluster, _) = split_history(folder);
    location.strip_prefix(cluster).is_some_and(|rest| rest.starts_with(['/', '.']))
}

/// Splits the URL of a cluster's folder into the part up to the cluster's id, and the suffix of its history, which may be empty.
pub(super) fn split_history(folder: &str) -> (&str, &str) {
    let name = folder.rsplit('/').next().unwrap_or_default();
    folder.split_at(folder.len() - name.len() + name.find('.').unwrap_or(name.len()))
}

/// Finds out what to restore from. `backup` is the object that the manifest names, `folder` the URL of the storage cluster's own
/// backups.
///
/// # Errors
///
/// A sentence that says what is missing yet.
pub fn source(
    restore: &TableRestore,
    backup: Option<&Backup>,
    folder: Option<&str>,
) -> Result<RestoreSource, String> {
    let time = match restore.restore_date_time.as_deref().map(str::parse::<Timestamp>) {
        None => None,
        Some(Ok(time)) => Some(time),
        Some(Err(error)) => return Err(format!("spec.stator.restore.restoreDateTime: {error}")),
    };
    if let Some(arn) = &restore.backup_arn {
        return Ok(RestoreSource::Backup { arn: arn.clone() });
    }
    if let Some(url) = &restore.location {
        return Ok(RestoreSource::Location { url: url.clone(), time });
    }
    if let Some(name) = &restore.source_table_name {
        return Ok(RestoreSource::Table { name: name.clone(), time });
    }
    let name = restore.backup.as_deref().unwrap_or_default();
    let Some(backup) = backup else {
        return Err(format!("there is no Backup {name} in this namespace"));
    };
    let location = backup.stator_status().and_then(|status| status.location.as_deref());
    match (backup.arn(), location) {
        (Some(arn), Some(location)) if backup.is_available() => {
            let is_own = folder.is_some_and(|folder| is_inside(location, folder));
            // A cluster knows only the ARNs of its own backups. It can read the files of others.
            Ok(if is_own {
                RestoreSource::Backup { arn: arn.to_owned() }
            } else {
                RestoreSource::Location { url: location.to_owned(), time }
            })
        }
        _ => Err(format!("Backup {name} is not available")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{
        backup::{BackupSpec, BackupStatorStatus, BackupStatus},
        condition::AckResourceMetadata,
    };

    fn backup(status: &str) -> Backup {
        let mut backup = Backup::new("nightly", BackupSpec::default());
        backup.status = Some(BackupStatus {
            backup_status: Some(status.to_owned()),
            ack_resource_metadata: Some(AckResourceMetadata {
                arn: Some("arn".to_owned()),
                ..AckResourceMetadata::default()
            }),
            stator: Some(BackupStatorStatus {
                location: Some("s3://b/one/backups/1".to_owned()),
                ..BackupStatorStatus::default()
            }),
            ..BackupStatus::default()
        });
        backup
    }

    #[test]
    fn a_backup_of_another_cluster_is_read_from_its_files() {
        let restore =
            TableRestore { backup: Some("nightly".to_owned()), ..TableRestore::default() };
        let from = |backup: Option<&Backup>, folder| source(&restore, backup, folder);
        let available = backup("AVAILABLE");
        let own = RestoreSource::Backup { arn: "arn".to_owned() };
        assert_eq!(from(Some(&available), Some("s3://b/one")), Ok(own));
        let url = "s3://b/one/backups/1".to_owned();
        let foreign = Ok(RestoreSource::Location { url, time: None });
        assert_eq!(from(Some(&available), Some("s3://b/on")), foreign);
        assert_eq!(from(Some(&available), None), foreign);
        assert!(from(Some(&backup("CREATING")), None).unwrap_err().contains("not available"));
        assert!(from(None, None).unwrap_err().contains("no Backup nightly"));
    }

    #[test]
    fn a_time_is_to_the_second_that_the_manifest_names() {
        let mut restore = TableRestore {
            source_table_name: Some("orders".to_owned()),
            restore_date_time: Some("2026-01-02T03:04:05+01:00".to_owned()),
            ..TableRestore::default()
        };
        let time = Some("2026-01-02T02:04:05Z".parse().unwrap());
        let name = "orders".to_owned();
        assert_eq!(source(&restore, None, None), Ok(RestoreSource::Table { name, time }));
        assert_eq!(text(&restore), "table orders at 2026-01-02T03:04:05+01:00");
        restore.restore_date_time = Some("yesterday".to_owned());
        assert!(source(&restore, None, None).unwrap_err().contains("restoreDateTime"));
    }

    #[test]
    fn one_lost_item_is_a_difference() {
        let contents = |items: i64, checksum: &str| Contents {
            items,
            size_bytes: 10,
            checksum: checksum.to_owned(),
        };
        let report =
            |table| RestoreReport { state: RestoreState::Done, files: contents(2, "ab"), table };
        assert_eq!(report(None).comparison(), None);
        assert_eq!(report(Some(contents(2, "ab"))).comparison(), Some(Ok(())));
        for other in [contents(1, "ab"), contents(2, "cd")] {
            let difference = report(Some(other)).comparison().unwrap().unwrap_err();
            assert!(difference.contains("2 items"), "{difference}");
        }
    }
}
