//! Reconciling a `Backup`.

use std::sync::Arc;

use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};

use super::{
    Context, ReconcileError,
    database::Database,
    guests, live, readable,
    report::{Reported as _, note, report, report_failure},
};
use crate::{
    crd::{Backup, Reason, Table, TableSpec, backup::BackupStatus},
    plan::{
        Health,
        backup::{
            BackupObservation, BackupState, BackupStep, CopyState, FINALIZER, Home, Outcome,
            answered_since, awaits_report, conclude, home, older_sibling, plan, scratch_table,
            storage_cluster, table_name,
        },
        guests::{foreign_name, guest},
        table_changes::TableChange,
    },
    service::ServiceError,
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<Backup>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    Box::pin(reconcile_backup(&readable(&object)?, &context)).await
}

/// Observes, takes one step, and reports.
///
/// # Errors
///
/// Those of the API server. An error of the database becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again, and finds a note of a request whose answer got lost.
pub async fn reconcile_backup(seen: &Backup, context: &Context) -> Result<Action, ReconcileError> {
    let Some(backup) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    let result = Box::pin(converge(backup.clone(), context)).await;
    if let Err(error) = &result {
        let status = backup.status.clone().unwrap_or_default();
        report_failure(&backup, status, error, context).await;
    }
    result
}

async fn converge(backup: Backup, context: &Context) -> Result<Action, ReconcileError> {
    let (observed, database) = observe(backup, context).await?;
    let plan = plan(&observed);
    let before = &observed.backup;
    let noted = match plan.step {
        BackupStep::Create | BackupStep::Restore { .. } => {
            if let Some(rest) = context.rest_of_pause(Backup::KIND, &before.metadata) {
                return Ok(context.again(Some(rest)));
            }
            Some(note(before, plan.status.clone(), context).await?)
        }
        _ => None,
    };
    let backup = noted.as_ref().unwrap_or(before);
    let kubernetes = &context.kubernetes;
    let outcome = match (&plan.step, &database) {
        (BackupStep::AddFinalizer, _) => {
            kubernetes.add_finalizer(backup, FINALIZER).await?;
            Outcome::Done
        }
        (BackupStep::DropFinalizer, _) => {
            kubernetes.remove_finalizer(backup, FINALIZER).await?;
            Outcome::Done
        }
        (BackupStep::Report | BackupStep::RemoveFinalizer, _) => Outcome::Done,
        (step, Some(database)) => {
            ask(step, &observed, database).await.unwrap_or_else(Outcome::Failed)
        }
        (_, None) => {
            Outcome::Failed(ServiceError::Unreachable("no storage node is available".to_owned()))
        }
    };
    let is_refused = matches!(outcome, Outcome::Failed(ServiceError::Refused { .. }));
    let cluster = database.as_ref().map(|database| &*database.cluster);
    let found = conclude(&observed, &plan, outcome, cluster, context.now());
    if let Some(pause) = found.again.filter(|_| is_refused) {
        context.pause(Backup::KIND, &backup.metadata, pause);
    }
    for event in &found.events {
        kubernetes.publish(&backup.object_ref(&()), event).await;
    }
    if plan.step == BackupStep::RemoveFinalizer {
        kubernetes.remove_finalizer(backup, FINALIZER).await?;
        return Ok(Action::await_change());
    }
    report(backup, found.status, &found.health, context).await?;
    Ok(context.again(found.again))
}

/// Takes a step in the database.
async fn ask(
    step: &BackupStep,
    observed: &BackupObservation,
    database: &Database,
) -> Result<Outcome, ServiceError> {
    let Database { tables, backups, .. } = database;
    match step {
        BackupStep::Create => {
            let spec = &observed.backup.spec;
            let created = backups.create_backup(table_name(&observed.backup), &spec.backup_name);
            return Ok(Outcome::Created(Box::new(created.await?)));
        }
        BackupStep::Delete { arn } => backups.delete_backup(arn).await?,
        BackupStep::Restore { arn, table } => drop(backups.restore_backup(arn, table, None).await?),
        BackupStep::EndRecovery { table } => {
            let change = TableChange::Recovery { enabled: false, period_in_days: None };
            tables.update(table, &change).await?;
        }
        BackupStep::DeleteTable { table } => tables.delete(table).await?,
        BackupStep::Report
        | BackupStep::AddFinalizer
        | BackupStep::DropFinalizer
        | BackupStep::RemoveFinalizer => (),
    }
    Ok(Outcome::Done)
}

async fn observe(
    backup: Backup,
    context: &Context,
) -> Result<(BackupObservation, Option<Database>), ReconcileError> {
    let kubernetes = &context.kubernetes;
    let namespace = backup.metadata.namespace.clone().unwrap_or_default();
    let tables = match backup.stator_status() {
        Some(status) if status.storage_cluster.is_some() => Vec::new(),
        _ => kubernetes.list::<Table>(&namespace, None).await?,
    };
    let name = storage_cluster(&backup, &tables.iter().collect::<Vec<_>>());
    let cluster = guests::cluster(&name, &namespace, context).await?;
    let guest = cluster.as_ref().and_then(|cluster| guest(cluster, &namespace));
    let home = match guest.and_then(|it| foreign_name("spec.tableName", table_name(&backup), it)) {
        // Another prefix has taken the table from this guest. That must not keep the object from being deleted.
        Some(_) if backup.metadata.deletion_timestamp.is_some() => Home::Missing,
        Some(message) => Home::NotReady(Health::Terminal {
            available: false,
            reason: Reason::NotAllowed,
            message,
        }),
        None => home(&name, cluster.as_ref()),
    };
    let mut observed = BackupObservation {
        home,
        storage_cluster: name,
        backup,
        service: BackupState::Unknown,
        older_sibling: None,
        scratch: None,
        report: None,
        copy: match cluster.as_ref().and_then(|cluster| cluster.spec.backup.as_ref()) {
            Some(store) if store.copy_to.is_none() => CopyState::NotWanted,
            _ => CopyState::Unknown,
        },
        now: context.now(),
    };
    let database = match (&observed.home, &cluster) {
        (Home::Ready { .. }, Some(cluster)) => Database::connect(cluster, context).await?,
        _ => None,
    };
    if let (Some(database), Some(cluster)) = (&database, &cluster) {
        observed.service = match look(&mut observed, database, context).await? {
            Ok(BackupState::Missing) if observed.backup.arn().is_some() => {
                // A cluster that is new since the loss of all volumes does not know it, and its files are there all the same.
                match database.is_known(cluster, context).await? {
                    Ok(true) => BackupState::Missing,
                    Ok(false) => BackupState::Unknown,
                    Err(error) => BackupState::Unreachable(error.to_string()),
                }
            }
            Ok(state) => state,
            Err(error) => BackupState::Unreachable(error.to_string()),
        };
    }
    Ok((observed, database))
}

/// Asks the database for the backup, and for the table that it was restored into.
async fn look(
    observed: &mut BackupObservation,
    database: &Database,
    context: &Context,
) -> Result<Result<BackupState, ServiceError>, ReconcileError> {
    let backup = observed.backup.clone();
    let status = backup.status.clone().unwrap_or_default();
    if let Some(arn) = backup.arn() {
        if let Err(error) = look_at_check(observed, &status, database, context).await? {
            return Ok(Err(error));
        }
        look_at_copy(observed, arn, database, context).await?;
        let found = database.backups.describe_backup(arn).await;
        return Ok(found.map(|found| found.map_or(BackupState::Missing, BackupState::Found)));
    }
    let Some(since) = answered_since(&backup) else {
        let spec = TableSpec { table_name: table_name(&backup).to_owned(), ..TableSpec::default() };
        return Ok(database.tables.describe(&spec).await.map(|table| match table {
            Some(table) if matches!(table.status.as_str(), "ACTIVE" | "UPDATING") => {
                BackupState::Missing
            }
            _ => BackupState::NoTable,
        }));
    };
    let namespace = backup.metadata.namespace.as_deref().unwrap_or_default();
    let others = context.kubernetes.list::<Backup>(namespace, None).await?;
    observed.older_sibling = older_sibling(&backup, &others.iter().collect::<Vec<_>>());
    let (table, name) = (table_name(&backup), &backup.spec.backup_name);
    let found = database.backups.find_backups(table, name, since).await;
    let is_free = |arn: &str| others.iter().all(|other| other.arn() != Some(arn));
    Ok(found.map(|found| {
        let free = found.into_iter().find(|found| is_free(&found.arn));
        free.map_or(BackupState::Missing, BackupState::Found)
    }))
}

/// Asks for the copy in the second store. An error hides nothing of the backup itself, so it is none here.
async fn look_at_copy(
    observed: &mut BackupObservation,
    arn: &str,
    database: &Database,
    context: &Context,
) -> Result<(), ReconcileError> {
    if observed.copy == CopyState::NotWanted {
        return Ok(());
    }
    let id = arn.rsplit('/').next().unwrap_or_default();
    match database.admin(context).await?.backup_copy(id).await {
        Ok(copy) => observed.copy = CopyState::Found(copy),
        Err(error) => tracing::debug!(%error, arn, "cannot get the status of a backup's copy"),
    }
    Ok(())
}

async fn look_at_check(
    observed: &mut BackupObservation,
    status: &BackupStatus,
    database: &Database,
    context: &Context,
) -> Result<Result<(), ServiceError>, ReconcileError> {
    let Some(table) = scratch_table(status) else {
        return Ok(Ok(()));
    };
    let spec = TableSpec { table_name: table.to_owned(), ..TableSpec::default() };
    match database.tables.describe(&spec).await {
        Ok(found) => observed.scratch = found,
        Err(error) => return Ok(Err(error)),
    }
    if awaits_report(status) {
        match database.admin(context).await?.restored(table, true).await {
            Ok(report) => observed.report = report,
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(Ok(()))
}
