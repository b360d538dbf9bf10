//! Reconciling a `Migration`. The operator never deletes or changes its tables.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::{core::DeserializeGuard, runtime::controller::Action};
use stator_kit::sigv4::{self, AccessKey};

use super::{
    Context, ReconcileError, live, readable,
    report::{report, report_failure, report_typos},
    worker::{StateAccess, Workers},
};
use crate::{
    children::{
        secrets::{ACCESS_KEY_ID, SECRET_ACCESS_KEY},
        worker::migration::{secrets, workload},
    },
    crd::{Migration, StorageCluster},
    names::WorkerNames,
    plan::{
        Health,
        worker::migration::{ENTRY, Remote, plan, remote},
    },
    service::{Endpoint, StateService},
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<Migration>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    Box::pin(reconcile_migration(&readable(&object)?, &context)).await
}

/// Keeps the worker as the spec says, and copies its progress into the status.
///
/// # Errors
///
/// Those of the API server. An error of a database becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_migration(
    seen: &Migration,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(migration) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    report_typos(&migration, &serde_json::json!(migration.spec), context).await;
    let result = Box::pin(converge(&migration, context)).await;
    if let Err(error) = &result {
        let (status, _) = plan(&migration, &Health::Synced.into(), context.now());
        report_failure(&migration, status, error, context).await;
    }
    result
}

async fn converge(migration: &Migration, context: &Context) -> Result<Action, ReconcileError> {
    let workers =
        Workers { object: migration, names: WorkerNames::of_migration(migration), context };
    let cluster = &migration.spec.storage_cluster;
    let admitted = match remote(migration) {
        Ok(remote) => workers.secrets(&secrets(remote)).await?.map(|secrets| {
            (remote, (!remote.is_source).then(|| remote_state(remote, &secrets, context)))
        }),
        Err(health) => Err(health),
    };
    if migration.metadata.deletion_timestamp.is_some() {
        let state = match admitted {
            Ok((_, Some(state))) => StateAccess::Remote(state),
            Err(why) if migration.spec.source.is_none() => {
                StateAccess::Never(why.words().1.to_owned())
            }
            _ => workers.local_state(cluster).await?,
        };
        let Some(health) = Box::pin(workers.finalize(state)).await? else {
            return Ok(Action::await_change());
        };
        let (status, _) = plan(migration, &health.clone().into(), context.now());
        report(migration, status, &health, context).await?;
        return Ok(workers.again(&health));
    }
    let observed = match admitted {
        Ok((remote, state)) => {
            let workload = |cluster: &StorageCluster| workload(migration, remote, cluster);
            Box::pin(workers.run(cluster, workload, state, ENTRY)).await?
        }
        Err(health) => workers.stop(health).await?,
    };
    let (status, health) = plan(migration, &observed, context.now());
    report(migration, status, &health, context).await?;
    Ok(workers.again(&health))
}

/// Uses the user's key, never the operator's. `secrets` are in the order of [`secrets`].
fn remote_state(
    remote: Remote<'_>,
    secrets: &[Secret],
    context: &Context,
) -> Arc<dyn StateService> {
    let text = |index: usize, member: &str| {
        let bytes = secrets.get(index)?.data.as_ref()?.get(member)?;
        Some(stator_kit::text::trimmed(&String::from_utf8_lossy(&bytes.0)).to_owned())
    };
    let key = AccessKey {
        session_token: text(0, "AWS_SESSION_TOKEN")
            .filter(|it| !it.is_empty())
            .map(sigv4::Secret::new),
        ..AccessKey::new(
            text(0, ACCESS_KEY_ID).unwrap_or_default(),
            text(0, SECRET_ACCESS_KEY).unwrap_or_default(),
        )
    };
    let endpoint = Endpoint { url: remote.table.endpoint.clone(), authority: text(1, "ca.crt") };
    context.clients.remote_state(&endpoint, &remote.table.region, key)
}
