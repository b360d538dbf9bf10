//! Reconciling a `Table`.

use std::sync::Arc;

use kube::{Resource as _, core::DeserializeGuard, runtime::controller::Action};

use super::{
    Context, ReconcileError,
    access::grants::grants_health,
    adoption,
    database::Database,
    guests::quota_refusal,
    live, placement, readable, replication,
    report::{Reported as _, is_reported, note, report, report_failure},
    surroundings::{self, Surroundings},
    table_restore,
};
use crate::{
    crd::{DaxCluster, StorageCluster, Table, table::DEFAULT_STORAGE_CLUSTER},
    names::StorageNames,
    plan::{
        EventDraft, creation_order, grace,
        guests::{Objection, guest, objection},
        table::{
            ClusterState, FINALIZER, Outcome, ServiceState, TableObservation, TablePlan,
            TableReport, TableStep, cache, conclude, grants,
            loss::{self, LossView},
            plan, removed, status,
        },
    },
    service::ServiceError,
};

pub(super) use crate::plan::dependent::cluster_state;

/// `known` are all Tables that the watch has seen.
pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<Table>>,
    known: Vec<Arc<DeserializeGuard<Table>>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    let table = match readable(&object) {
        Ok(table) => table,
        Err(unreadable) => {
            let name = |part: &Option<String>| part.clone().unwrap_or_default();
            let meta = object.meta();
            let (namespace, name) = (name(&meta.namespace), name(&meta.name));
            return adoption::adopt(&namespace, &name, unreadable, &context).await;
        }
    };
    let others: Vec<&Table> = known.iter().filter_map(|other| other.0.as_ref().ok()).collect();
    let older = older_sibling(&table, &others);
    drop(known);
    reconcile_watched_table(&table, older, &context).await
}

/// As [`reconcile_table`], for the watch's copy of an object. It asks the API server nothing about a Table that needs nothing.
///
/// # Errors
///
/// Those of the API server.
pub async fn reconcile_watched_table(
    seen: &Table,
    older_sibling: Option<String>,
    context: &Context,
) -> Result<Action, ReconcileError> {
    match Box::pin(at_rest(seen, older_sibling.clone(), context)).await {
        Some(action) => Ok(action),
        None => reconcile_table(seen, older_sibling, context).await,
    }
}

/// Returns when to check again, if the cached objects and the database show that there is nothing to do or to report.
async fn at_rest(
    table: &Table,
    older_sibling: Option<String>,
    context: &Context,
) -> Option<Action> {
    let is_seen = table.status.as_ref()?.observed_generation == table.metadata.generation;
    let replicates =
        table.spec.table_replicas.is_some() || table.stator_status()?.replication.is_some();
    if !is_seen || replicates {
        return None;
    }
    let surroundings = surroundings::cached(table, context)?;
    // The next attempt reports an error.
    let observed = observe(table.clone(), older_sibling, &surroundings, context).await.ok()?;
    let plan = plan(&observed);
    let found = conclude(table, &plan, Outcome::Done(None), None, context.now());
    let found = grants::wait(found, table, grants_health(table, context));
    let action = next_check(table, &found, context);
    let is_at_rest = plan.step == TableStep::Report
        && found.events.is_empty()
        && !cache::may_wait(table, &found.health, context.now())
        && is_reported(table, found.status, &found.health, context);
    is_at_rest.then_some(action)
}

fn next_check(table: &Table, found: &TableReport, context: &Context) -> Action {
    let before =
        table.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    context.again(found.again.map(|pause| {
        pause.max(grace::backoff(&found.health, before, context.now()).min(context.resync))
    }))
}

/// Observes, takes one step, and reports.
///
/// # Errors
///
/// Those of the API server. An error of the database becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_table(
    seen: &Table,
    older_sibling: Option<String>,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(table) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    let result = Box::pin(converge(table.clone(), older_sibling, context)).await;
    if let Err(error) = &result {
        let status = table.status.clone().unwrap_or_default();
        report_failure(&table, status, error, context).await;
    }
    result
}

async fn converge(
    table: Table,
    older_sibling: Option<String>,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let surroundings = Box::pin(surroundings::read(&table, context)).await?;
    let database = surroundings.database.as_ref();
    let observed = Box::pin(observe(table, older_sibling, &surroundings, context)).await?;
    let (plan, turn) = Box::pin(plan_within_quota(&observed, database, context)).await;
    let before = &observed.table;
    if matches!(plan.step, TableStep::Restore(_))
        && let Some(rest) = context.rest_of_pause(Table::KIND, &before.metadata)
    {
        return Ok(context.again(Some(rest)));
    }
    let noted = match plan.is_noted() {
        true => Some(note(before, status(before, &plan, context.now()), context).await?),
        false => None,
    };
    let table = noted.as_ref().unwrap_or(before);
    let outcome = do_step(&plan, table, database, context).await?;
    drop(turn);
    if plan.defers_report(&outcome) {
        return Ok(context.again(plan.again));
    }
    let is_refused = matches!(outcome, Outcome::Failed(ServiceError::Refused { .. }));
    let cluster = database.map(|database| &*database.cluster);
    let found = conclude(before, &plan, outcome, cluster, context.now());
    if let Some(pause) = found.again.filter(|_| is_refused && plan.is_noted()) {
        context.pause(Table::KIND, &table.metadata, pause);
    }
    for event in &found.events {
        context.kubernetes.publish(&table.object_ref(&()), event).await;
    }
    if plan.step == TableStep::RemoveFinalizer {
        context.kubernetes.remove_finalizer(table, FINALIZER).await?;
        return Ok(Action::await_change());
    }
    let found = Box::pin(replication::table_replicas(table, &plan, found, context)).await?;
    let found = grants::wait(found, table, grants_health(table, context));
    let found = Box::pin(await_cache(&observed, found, context)).await?;
    let action = next_check(table, &found, context);
    report(table, found.status, &found.health, context).await?;
    Ok(action)
}

/// Returns the plan, without its step if that would exceed a guest's quota.
///
/// For a guest it also returns a permit. The caller holds it until the step is done, so that two Tables cannot take the same quota.
async fn plan_within_quota<'a>(
    observed: &TableObservation,
    database: Option<&Database>,
    context: &'a Context,
) -> (TablePlan, Option<impl Send + 'a>) {
    let plan = plan(observed);
    let namespace = observed.table.metadata.namespace.as_deref().unwrap_or_default();
    let host = database.and_then(|it| Some((it, guest(&it.cluster, namespace)?)));
    let Some((database, guest)) = host else { return (plan, None) };
    let queue = format!("{namespace}/{}", observed.table.spec.storage_cluster());
    let turn = context.guests.enter(queue).await;
    match quota_refusal(guest, observed, &plan, database).await {
        Some(health) => (plan.withheld(health), Some(turn)),
        None => (plan, Some(turn)),
    }
}

async fn await_cache(
    observed: &TableObservation,
    found: TableReport,
    context: &Context,
) -> Result<TableReport, ReconcileError> {
    let table = &observed.table;
    if !cache::may_wait(table, &found.health, context.now()) {
        return Ok(found);
    }
    let namespace = table.metadata.namespace.as_deref().unwrap_or_default();
    let caches = context.kubernetes.namespaced::<DaxCluster>(namespace);
    let default = caches.get_opt(DEFAULT_STORAGE_CLUSTER).await?;
    Ok(cache::wait(found, default.as_ref(), observed.default_dax.as_ref()))
}

async fn observe(
    table: Table,
    older_sibling: Option<String>,
    surroundings: &Surroundings,
    context: &Context,
) -> Result<TableObservation, ReconcileError> {
    let Surroundings { namespace_deletion_policy, cluster, default_dax, database } = surroundings;
    let objection = cluster.as_ref().ok().and_then(|cluster| objection(&table, cluster));
    let lacks_data = cluster.as_ref().ok().and_then(|cluster| loss::not_restored(&table, cluster));
    let mut observed = TableObservation {
        cluster: match cluster {
            Ok(cluster) => cluster_state(cluster),
            Err(absence) => ClusterState::Missing(absence.clone()),
        },
        table,
        namespace_deletion_policy: namespace_deletion_policy.clone(),
        older_sibling,
        objection,
        default_dax: default_dax.clone(),
        defaults: context.defaults.storage_cluster.clone(),
        creates_default: context.defaults.create_default_clusters,
        service: ServiceState::Unknown,
        restore: None,
        loss: None,
        lacks_data,
        is_strict: cluster.as_ref().is_ok_and(|cluster| cluster.spec.is_strict()),
        global: None,
    };
    if let Some(Objection::Name(_)) = observed.objection {
        return Ok(observed);
    }
    let is_available = observed.cluster == ClusterState::Available;
    let Some(cluster) = cluster.as_ref().ok().filter(|_| is_available) else {
        return Ok(observed);
    };
    let Some(database) = database else {
        let secret = StorageNames::of(cluster).operator_secret();
        observed.cluster = ClusterState::NotAvailable(format!("Secret {secret} is missing"));
        return Ok(observed);
    };
    // With the settings of removed fields, which the status lists.
    let spec = removed::with_defaults(&observed.table);
    observed.service = match database.tables.describe(&spec).await {
        Ok(Some(table)) => ServiceState::Present(Box::new(table)),
        Ok(None) => ServiceState::Missing,
        Err(error) => ServiceState::Unreachable(error.to_string()),
    };
    if observed.service == ServiceState::Missing {
        // The other reads decide whether to create the table, which a deleted object never does.
        if observed.table.metadata.deletion_timestamp.is_some() {
            return Ok(observed);
        }
        check_identity(&mut observed, cluster, database, context).await?;
    }
    if observed.service == ServiceState::Missing
        && observed.cluster == ClusterState::Available
        && loss::expects_table(&observed.table)
    {
        match database.backups.newest_backup(&spec.table_name).await {
            Ok(backup) => observed.loss = Some(LossView { backup, now: context.now() }),
            Err(error) => observed.service = ServiceState::Unreachable(error.to_string()),
        }
    }
    // After DescribeTable, so that the origin of each described setting is known.
    if matches!(&observed.service, ServiceState::Present(table) if table.has_replicas) {
        match database.admin(context).await?.replication().await {
            Ok(live) => {
                let mut tables = live.unwrap_or_default().tables.into_iter();
                observed.global = tables.find(|table| table.name == observed.table.spec.table_name);
            }
            Err(error) => observed.service = ServiceState::Unreachable(error.to_string()),
        }
    }
    observed.restore = table_restore::observe(&observed, cluster, database, context).await?;
    Ok(observed)
}

/// Before a table is made: the volumes may have been lost since the last look at the storage cluster. Then an empty table would take
/// the name of one that can still come back.
async fn check_identity(
    observed: &mut TableObservation,
    cluster: &StorageCluster,
    database: &Database,
    context: &Context,
) -> Result<(), ReconcileError> {
    match database.is_known(cluster, context).await? {
        Ok(false) => {
            let why = "the cluster ID of its storage nodes has changed".to_owned();
            observed.cluster = ClusterState::Degraded(why);
        }
        Ok(true) => (),
        Err(error) => observed.service = ServiceState::Unreachable(error.to_string()),
    }
    Ok(())
}

/// Another object for the same table that was created earlier. Within the same second the uid decides.
fn older_sibling(table: &Table, others: &[&Table]) -> Option<String> {
    let age = |table: &Table| creation_order(&table.metadata);
    others
        .iter()
        .filter(|other| {
            other.metadata.namespace == table.metadata.namespace
                && other.metadata.uid != table.metadata.uid
                && other.spec.table_name == table.spec.table_name
                && other.spec.storage_cluster() == table.spec.storage_cluster()
                && age(other) < age(table)
        })
        .filter_map(|other| other.metadata.name.clone())
        .next()
}

async fn do_step(
    plan: &TablePlan,
    table: &Table,
    database: Option<&Database>,
    context: &Context,
) -> Result<Outcome, ReconcileError> {
    let kubernetes = &context.kubernetes;
    let service = database.map(|database| database.tables.as_ref());
    let refused = |result: Result<(), ServiceError>, event: Option<EventDraft>| match result {
        Ok(()) => Outcome::Done(event),
        Err(error) => Outcome::Failed(error),
    };
    let silent = || ServiceError::Unreachable("the storage cluster is not available".to_owned());
    Ok(match &plan.step {
        // The finalizer is removed last, after the Events.
        TableStep::Report | TableStep::RemoveFinalizer => Outcome::Done(None),
        TableStep::AddFinalizer => {
            kubernetes.add_finalizer(table, FINALIZER).await?;
            Outcome::Done(None)
        }
        TableStep::DropFinalizer => {
            kubernetes.remove_finalizer(table, FINALIZER).await?;
            Outcome::Done(None)
        }
        TableStep::MakeDefaultStorageCluster => {
            let spec = placement::default_spec(context).await?;
            let mut cluster = StorageCluster::new(DEFAULT_STORAGE_CLUSTER, spec);
            cluster.metadata.namespace.clone_from(&table.metadata.namespace);
            kubernetes.create_if_missing(&cluster).await?;
            Outcome::Done(None)
        }
        TableStep::MakeDefaultDaxCluster => {
            let spec = context.defaults.dax_cluster.spec.clone();
            let mut cluster = DaxCluster::new(DEFAULT_STORAGE_CLUSTER, spec);
            cluster.metadata.namespace.clone_from(&table.metadata.namespace);
            kubernetes.create_if_missing(&cluster).await?;
            Outcome::Done(None)
        }
        TableStep::Create(spec) => match service {
            None => Outcome::Failed(silent()),
            Some(service) => match service.create(spec).await {
                Ok(created) => Outcome::Created(Box::new(created)),
                Err(error) => Outcome::Failed(error),
            },
        },
        TableStep::Restore(source) => match database {
            None => Outcome::Failed(silent()),
            Some(database) => {
                match table_restore::restore(source, &table.spec, database, context).await? {
                    Ok(found) => Outcome::Restoring(found.map(Box::new)),
                    Err(error) => Outcome::Failed(error),
                }
            }
        },
        TableStep::Update { table_name, change } => match service {
            None => Outcome::Failed(silent()),
            Some(service) => {
                let note = format!("{} of table {table_name} is changed", change.field());
                let event = EventDraft::normal("Updated", note);
                match service.update(table_name, change).await {
                    // The operator cannot resolve an alias, so it may request the table's current key.
                    Err(error) if error.is_same_key() => Outcome::Done(None),
                    result => refused(result, Some(event)),
                }
            }
        },
        TableStep::Delete { table_name } => match service {
            None => Outcome::Failed(silent()),
            Some(service) => refused(service.delete(table_name).await, None),
        },
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

    use super::*;
    use crate::plan::testing::orders;

    fn table(name: &str, created: i64, table_name: &str) -> Table {
        let mut table = Table::new(name, orders());
        table.spec.table_name = table_name.to_owned();
        table.metadata.namespace = Some("shop".to_owned());
        table.metadata.uid = Some(name.to_owned());
        table.metadata.creation_timestamp = Some(Time(Timestamp::from_second(created).unwrap()));
        table
    }

    #[test]
    fn the_elder_of_two_is_found() {
        let (old, young) = (table("old", 1, "orders"), table("young", 2, "orders"));
        assert_eq!(older_sibling(&young, &[&old, &young]).as_deref(), Some("old"));
        assert_eq!(older_sibling(&old, &[&old, &young]), None);
    }

    #[test]
    fn within_a_second_the_uid_decides() {
        let (one, two) = (table("a", 1, "orders"), table("b", 1, "orders"));
        assert_eq!(older_sibling(&two, &[&one, &two]).as_deref(), Some("a"));
        assert_eq!(older_sibling(&one, &[&one, &two]), None);
    }

    #[test]
    fn other_tables_are_no_siblings() {
        let (one, two) = (table("a", 1, "orders"), table("b", 2, "customers"));
        assert_eq!(older_sibling(&two, &[&one, &two]), None);
    }
}
