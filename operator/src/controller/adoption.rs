//! A `Table` without a spec: the operator writes one that describes an existing table.

use kube::{
    Api,
    api::{ApiResource, DynamicObject},
    runtime::controller::Action,
};

use super::{Context, ReconcileError, absence, database::Database, report::report, table};
use crate::{
    crd::{Reason, Table, TableSpec},
    names::StorageNames,
    plan::{
        Health,
        adoption::{spec_of, wanted_table},
        dependent::waiting_for,
        table::{ClusterState, LATER},
    },
};

/// Handles a Table that cannot be read. If only its spec is missing, the operator writes one that describes the table which the
/// annotations name.
///
/// # Errors
///
/// Those of the API server, and `unreadable` if something else is wrong with the object.
pub async fn adopt(
    namespace: &str,
    name: &str,
    unreadable: ReconcileError,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let resource = ApiResource::erase::<Table>(&());
    let client = context.kubernetes.client();
    let api: Api<DynamicObject> = Api::namespaced_with(client, namespace, &resource);
    let Some(object) = api.get_opt(name).await? else {
        return Ok(Action::await_change());
    };
    let spec = object.data.get("spec");
    if spec.is_some_and(|spec| !spec.is_null()) || object.metadata.deletion_timestamp.is_some() {
        return Err(unreadable);
    }
    let status = object.data.get("status").cloned();
    let mut adopted = Table::new(name, TableSpec::default());
    adopted.status = status.and_then(|status| serde_json::from_value(status).ok());
    adopted.metadata = object.metadata;

    let health = match describe(&mut adopted, context).await? {
        Ok(spec) => {
            context.kubernetes.write_spec(&adopted, &spec).await?;
            // The watch brings the object back with its spec.
            return Ok(Action::await_change());
        }
        Err(health) => health,
    };
    let status = adopted.status.clone().unwrap_or_default();
    report(&adopted, status, &health, context).await?;
    Ok(context.again(Some(LATER)))
}

/// The spec that describes the table to adopt, or why there is none yet.
async fn describe(
    adopted: &mut Table,
    context: &Context,
) -> Result<Result<TableSpec, Health>, ReconcileError> {
    let waits = |reason: Reason, message: String| {
        Ok(Err(Health::Recoverable { available: false, reason, message }))
    };
    let annotations = adopted.metadata.annotations.clone().unwrap_or_default();
    let name = match wanted_table(&annotations) {
        Ok(name) => name,
        Err(message) => {
            return Ok(Err(Health::Terminal {
                available: false,
                reason: Reason::InvalidSpec,
                message,
            }));
        }
    };
    adopted.spec.table_name.clone_from(&name);
    let namespace = adopted.metadata.namespace.clone().unwrap_or_default();
    let names = StorageNames::new(adopted.spec.storage_cluster(), &namespace);
    let cluster = absence::storage_cluster(adopted, &names, context).await?;
    let Ok(cluster) = cluster else {
        let message = format!("StorageCluster {} is not available", names.cluster);
        return waits(Reason::WaitingForStorageCluster, message);
    };
    if table::cluster_state(&cluster) != ClusterState::Available {
        return Ok(Err(waiting_for(&cluster)));
    }
    let Some(database) = Database::connect(&cluster, context).await? else {
        let message = format!("Secret {} is missing", names.operator_secret());
        return waits(Reason::WaitingForStorageCluster, message);
    };
    match database.tables.describe(&adopted.spec).await {
        Ok(Some(table)) => Ok(Ok(spec_of(&name, &table))),
        Ok(None) => waits(
            Reason::TableNotFound,
            format!("there is no table {name} to adopt, and a new one needs a spec"),
        ),
        Err(error) => waits(Reason::StorageUnreachable, error.to_string()),
    }
}
