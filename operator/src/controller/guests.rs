//! Reads what the decisions about guests need: the cluster of another namespace, and the tables in it.

use kube::ResourceExt as _;

use super::{
    Context, ReconcileError, database::Database, placement::unless_forbidden, session_key,
    storage_cluster::admin,
};
use crate::{
    children::secrets::Keys,
    crd::{Reason, StorageCluster, TableSpec, guest::Guest},
    names::StorageNames,
    observe::GetNamed as _,
    plan::{
        Health,
        guests::{
            self,
            enforcement::{self, Enforcement},
            quota::{self, Units},
        },
        storage_cluster::{Outcome, StorageObservation, StorageReport},
        table::{ServiceState, TableObservation, TablePlan, TableStep, effective_spec},
    },
    service::ServiceError,
};

/// Returns the `StorageCluster` that an object of `namespace` names, if it exists and that namespace may use it.
///
/// This is the only way to a cluster of another namespace. A controller that does not use it stays in its own.
pub(super) async fn cluster(
    reference: &str,
    namespace: &str,
    context: &Context,
) -> kube::Result<Option<StorageCluster>> {
    let names = StorageNames::referenced(reference, namespace);
    let found = context
        .kubernetes
        .namespaced::<StorageCluster>(&names.namespace)
        .get_named(&names.cluster)
        .await;
    if StorageNames::of_host(reference).is_none() {
        return found;
    }
    // The operator may be confined to other namespaces.
    Ok(unless_forbidden(found)?.flatten().filter(|host| guests::guest(host, namespace).is_some()))
}

/// Lists the tables of a cluster with guests, because a guest's prefix must not cover a table of somebody else.
pub(super) async fn list_tables(
    cluster: &StorageCluster,
    report: &StorageReport,
    context: &Context,
) -> Result<Outcome<'static>, ReconcileError> {
    let mut tables = Err(format!("StorageCluster {} does not serve", cluster.name_any()));
    if guests::has_candidates(cluster)
        && report.health.is_available()
        && report.has_its_tables(cluster)
        && let Some(database) = Database::connect(cluster, context).await?
    {
        tables = database.tables.names().await.map_err(|error| error.to_string());
    }
    Ok(Outcome::Tables(tables))
}

/// Gives the storage nodes the prefixes of the guests that `report` admits, and the key of their sessions.
pub(super) async fn enforce(
    observed: &StorageObservation,
    report: &StorageReport,
    keys: &Keys,
    context: &Context,
) -> Outcome<'static> {
    let ready = observed.pods.iter().find(|pod| pod.is_ready && !pod.is_terminating);
    let (Ok(view), Some(pod)) = (&observed.cluster, ready) else { return Outcome::AsPlanned };
    let cluster = &observed.object;
    let Enforcement { pins_session_key, prefixes } =
        enforcement::plan(cluster, &report.status.guests, view, report.is_settled());
    let admin = admin(cluster, &pod.name, keys, context);
    let given = async {
        if pins_session_key {
            let key = session_key::of(&StorageNames::of(cluster), context).await;
            let key = key.map_err(|error| error.to_string())?;
            admin.pin_session_key(key).await.map_err(|error| error.to_string())?;
        }
        let Some(prefixes) = prefixes else { return Ok(None) };
        let names = prefixes.iter().map(|it| it.prefix.clone()).collect();
        admin.set_table_prefixes(prefixes).await.map_err(|error| error.to_string())?;
        Ok(Some(names))
    };
    Outcome::Enforcement(given.await)
}

/// Returns the health of a guest's Table whose planned step would exceed a quota.
///
/// The caller holds the guest's turn until the step is done, so that two Tables do not both take what is left.
pub(super) async fn quota_refusal(
    guest: &Guest,
    observed: &TableObservation,
    plan: &TablePlan,
    database: &Database,
) -> Option<Health> {
    let may_raise = match &plan.step {
        TableStep::Create(_) | TableStep::Restore(_) => true,
        TableStep::Update { change, .. } => change.may_raise_capacity(),
        _ => false,
    };
    if !may_raise {
        return None;
    }
    let live = match &observed.service {
        ServiceState::Present(table) => Some(&**table),
        _ => None,
    };
    let spec = effective_spec(observed);
    let refusal = async {
        let mut names = database.tables.names().await?;
        names.retain(|name| name.starts_with(&guest.table_prefix) && *name != spec.table_name);
        let too_many = quota::of_tables(guest, names.len()).filter(|_| live.is_none());
        let Some(max) = guest.max_capacity_units.filter(|_| too_many.is_none()) else {
            return Ok(too_many);
        };
        let mut others = Units::default();
        for table_name in names {
            let other = TableSpec { table_name, ..TableSpec::default() };
            if let Some(table) = database.tables.describe(&other).await? {
                others = others.plus(Units::of(&table));
            }
        }
        Ok::<_, ServiceError>(quota::of_capacity(max, &spec, live, others))
    };
    refusal.await.unwrap_or_else(|error| {
        let (available, message) = (live.is_some(), error.to_string());
        Some(Health::Recoverable { available, reason: Reason::StorageUnreachable, message })
    })
}
