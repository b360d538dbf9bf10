//! Restores the table of a `Table`: finds out what from, and asks the storage nodes.

use kube::Api;

use super::{Context, ReconcileError, database::Database};
use crate::{
    crd::{Backup, StorageCluster, TableSpec},
    observe::GetNamed as _,
    plan::{
        guests::{guest, may_restore},
        restore::{RestoreSource, source},
        table::{RestoreView, ServiceState, TableObservation, is_unfinished},
        table_changes::ServiceTable,
    },
    service::ServiceError,
};

/// Reads what matters for a Table whose manifest has `restore`.
pub(super) async fn observe(
    observed: &TableObservation,
    cluster: &StorageCluster,
    database: &Database,
    context: &Context,
) -> Result<Option<RestoreView>, ReconcileError> {
    let table = &observed.table;
    let Some(restore) = table.spec.stator.as_ref().and_then(|stator| stator.restore.as_ref())
    else {
        return Ok(None);
    };
    let source = if observed.service == ServiceState::Missing {
        let namespace = table.metadata.namespace.as_deref().unwrap_or_default();
        let backups: Api<Backup> = context.kubernetes.namespaced(namespace);
        let backup = match &restore.backup {
            Some(name) => backups.get_named(name).await?,
            None => None,
        };
        let status = cluster.status.as_ref();
        let folder = status.and_then(|status| status.backup_location.as_deref());
        match (guest(cluster, namespace), &backup) {
            (Some(guest), Some(backup)) if !may_restore(backup, &table.spec, guest) => Err(
                "spec.stator.restore.backup: a guest restores only backups of its own tables in this StorageCluster".to_owned(),
            ),
            _ => source(restore, backup.as_ref(), folder),
        }
    } else {
        Err("the table exists".to_owned())
    };
    let report = if is_unfinished(table) {
        let admin = database.admin(context).await?;
        // It only tells how far the restore is. The table itself says when it is complete.
        admin.restored(&table.spec.table_name, false).await.ok().flatten()
    } else {
        None
    };
    Ok(Some(RestoreView { source, report, now: context.now() }))
}

/// Has the storage nodes restore the table. Gives the new table, if they show it already.
pub(super) async fn restore(
    source: &RestoreSource,
    spec: &TableSpec,
    database: &Database,
    context: &Context,
) -> Result<Result<Option<ServiceTable>, ServiceError>, ReconcileError> {
    let name = &spec.table_name;
    let restored = match source {
        RestoreSource::Backup { arn } => {
            database.backups.restore_backup(arn, name, spec.key_name()).await.map(Some)
        }
        RestoreSource::Table { name: source, time } => {
            database.backups.restore_to_time(source, *time, name, spec.key_name()).await.map(Some)
        }
        RestoreSource::Location { url, time } => {
            let admin = database.admin(context).await?;
            match admin.restore_table(url, *time, name).await {
                Ok(()) => Ok(database.tables.describe(spec).await.ok().flatten()),
                Err(error) => Err(error),
            }
        }
    };
    Ok(restored)
}
