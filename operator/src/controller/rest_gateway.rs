//! Reconciling a `RestGateway`. It has no role and no state, so Kubernetes removes all of it without a finalizer.

use std::sync::Arc;

use kube::{core::DeserializeGuard, runtime::controller::Action};
use serde_json::json;

use super::{
    Context, ReconcileError, live_cluster, readable,
    report::{report, report_failure, report_typos},
    table::cluster_state,
    worker::Workers,
};
use crate::{
    children::worker::gateway,
    crd::{RestGateway, Table, access::Role, rest_gateway::RestGatewayStatus},
    json::extend,
    names::WorkerNames,
    observe::GetNamed as _,
    plan::{
        Health, blank,
        dependent::waiting_for,
        table::ClusterState,
        worker::{
            gateway::{configure, role_arn},
            without_cluster,
        },
    },
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<RestGateway>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    Box::pin(reconcile_gateway(&readable(&object)?, &context)).await
}

/// Keeps the pods and the Service as the spec says. While the spec cannot be served, the previous pods keep running.
///
/// # Errors
///
/// Those of the API server.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_gateway(
    seen: &RestGateway,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(object) = &live_cluster(seen, context).await? else {
        return Ok(Action::await_change());
    };
    report_typos(object, &json!(object.spec), context).await;
    let workers = Workers { object, names: WorkerNames::of_gateway(object), context };
    match Box::pin(converge(&workers)).await {
        Ok(health) => {
            let status = RestGatewayStatus {
                endpoint: Some(gateway::endpoint(&workers.names)),
                ..Default::default()
            };
            report(object, status, &health, context).await.map(|()| workers.again(&health))
        }
        Err(error) => {
            report_failure(object, object.status.clone().unwrap_or_default(), &error, context)
                .await;
            Err(error)
        }
    }
}

async fn converge(workers: &Workers<'_, RestGateway>) -> Result<Health, ReconcileError> {
    let spec = &workers.object.spec;
    let tables: Vec<Table> =
        workers.context.kubernetes.list(&workers.names.namespace, None).await?;
    let (name, mut config) =
        match blank::check_gateway(workers.object).and_then(|()| configure(spec, &tables)) {
            Ok(configured) => configured,
            Err(health) => return Ok(health),
        };
    let Some(cluster) = workers.cluster(name).await? else {
        return Ok(without_cluster(name));
    };
    let database = if matches!(cluster_state(&cluster), ClusterState::Available) {
        Health::Synced
    } else {
        waiting_for(&cluster)
    };
    if matches!(database, Health::Hibernated { .. }) {
        return Ok(workers.stop(database).await?.health);
    }
    if let Some(role) = &spec.role {
        let roles = workers.context.kubernetes.namespaced::<Role>(&workers.names.namespace);
        match role_arn(role, roles.get_named(role).await?.as_ref(), name) {
            Ok(arn) => extend(&mut config, json!({"roleArn": arn})),
            Err(health) => return Ok(database.worse(health)),
        }
    }
    Ok(database.worse(workers.deploy(&gateway::workload(spec, &config, &cluster), &cluster).await?))
}
