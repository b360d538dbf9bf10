//! Decides when each namespace is reconciled. A kube `Controller` would stall all its watches while one CRD is absent.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use kube::{
    ResourceExt as _,
    api::{ApiResource, DynamicObject},
    runtime::watcher::{Event, watcher},
};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

use super::{discovery::installed, grants, note_edit, pods, reconcile_watched_access};
use crate::{
    client::watch_config,
    controller::{Context, ReconcileError, Scope, queues::PER_QUEUE},
    crd::{
        Migration, StorageCluster, Table, Trigger,
        access::{AccessKey, Policy, Role},
    },
    metrics::ReconcileLabels,
    names::StorageNames,
    plan::table::LATER,
};

/// Changes within this time share one reconcile.
const TICK: Duration = Duration::from_millis(500);

/// When each namespace is due.
type Due = Mutex<BTreeMap<String, Instant>>;

pub(in crate::controller) fn start(context: &Arc<Context>, scopes: &[Scope], tasks: &TaskOwner) {
    let scopes = scopes.to_vec();
    let (context, token) = (Arc::clone(context), tasks.token());
    tasks.spawn("access", async move {
        let due = Due::default();
        let kinds = [
            ApiResource::erase::<StorageCluster>(&()),
            ApiResource::erase::<Table>(&()),
            ApiResource::erase::<Role>(&()),
            ApiResource::erase::<Policy>(&()),
            ApiResource::erase::<AccessKey>(&()),
            ApiResource::erase::<Trigger>(&()),
            ApiResource::erase::<Migration>(&()),
        ];
        let mut loops = FuturesUnordered::new();
        for scope in &scopes {
            for kind in &kinds {
                loops.push(watch(kind, scope, &scopes, &due, &context).boxed());
            }
            loops.push(pods::follow(scope, &context).boxed());
        }
        loops.push(work(&due, &context).boxed());
        token.run_until_cancelled(loops.next()).await;
    });
}

/// The resync covers a deletion that falls between two watches.
async fn watch(kind: &ApiResource, scope: &Scope, scopes: &[Scope], due: &Due, context: &Context) {
    loop {
        if installed(context).await.is_ok_and(|plurals| plurals.contains(&kind.plural)) {
            let api = scope.dynamic_api(context.kubernetes.client(), kind);
            let mut events = watcher(api, watch_config()).boxed();
            while let Some(Ok(event)) = events.next().await {
                let is_deleted = matches!(event, Event::Delete(_));
                let (Event::Apply(object) | Event::InitApply(object) | Event::Delete(object)) =
                    event
                else {
                    // A new listing does not name the objects that were deleted since the last watch.
                    context.rests.access.wake(None);
                    continue;
                };
                let is_edited = is_deleted || has_new_generation(&object);
                for namespace in concerned(kind, &object, scopes, context) {
                    // Also the cache: a guest's namespace may be new, and lack the settings of sidecars.
                    context.rests.wake(Some(&namespace));
                    if is_edited {
                        note_edit(&namespace, context);
                    }
                    // The earliest change counts, so that further ones cannot put the reconcile off.
                    let now = Instant::now();
                    due.lock()
                        .entry(namespace)
                        .and_modify(|time| *time = now.min(*time))
                        .or_insert(now);
                }
            }
            context.rests.access.wake(None);
            tracing::debug!(kind = kind.kind, "the watch failed and is restarted");
        }
        sleep(LATER).await;
    }
}

/// Returns the namespaces whose reconciles read this object.
fn concerned(
    kind: &ApiResource,
    object: &DynamicObject,
    scopes: &[Scope],
    context: &Context,
) -> Vec<String> {
    let own = object.metadata.namespace.clone().unwrap_or_default();
    // A Trigger names only its Table, so its controller notes the cluster.
    let field = if kind.kind == "Trigger" {
        "/status/storageCluster"
    } else {
        "/spec/stator/storageCluster"
    };
    let host = object.data.pointer(field).and_then(|it| StorageNames::of_host(it.as_str()?));
    // The reconcile of the host's namespace plans the identities of its guests.
    let host =
        host.map(|it| it.namespace).filter(|it| scopes.iter().any(|scope| scope.contains(it)));
    if kind.kind != "Table" {
        // An edit may have taken the object out of another host's cluster.
        let former = grants::holders(&kind.kind, &own, &object.name_any(), context);
        return [own].into_iter().chain(host).chain(former).collect();
    }
    let namespace = host.unwrap_or(own);
    let has_grants = object.data.pointer("/spec/stator/access").is_some()
        || object.data.pointer("/status/stator/hasGrants").is_some()
        || context.access.lock().contains_key(&namespace);
    Vec::from_iter(has_grants.then_some(namespace))
}

/// Whether the spec has changed since the status was written. A deletion that waits for a finalizer raises the generation too.
fn has_new_generation(object: &DynamicObject) -> bool {
    let observed = object.data.pointer("/status/observedGeneration");
    observed.and_then(serde_json::Value::as_i64) != object.metadata.generation
}

async fn work(due: &Due, context: &Context) {
    let (mut running, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        let settled = Instant::now();
        tokio::select! {
            biased;
            Some(namespace) = running.next() => drop(busy.remove(&namespace)),
            () = sleep(TICK) => (),
        }
        while running.len() < PER_QUEUE {
            let mut times = due.lock();
            let ready = times
                .iter()
                .filter(|(namespace, time)| **time <= settled && !busy.contains(*namespace));
            let Some(namespace) =
                ready.min_by_key(|(_, time)| **time).map(|(namespace, _)| namespace.clone())
            else {
                break;
            };
            times.remove(&namespace);
            busy.insert(namespace.clone());
            running.push(reconcile(namespace, due, context).boxed());
        }
    }
}

async fn reconcile(namespace: String, due: &Due, context: &Context) -> String {
    let result = reconcile_watched_access(&namespace, context).await;
    let labels = ReconcileLabels {
        kind: "Access",
        result: result.as_ref().map_or_else(ReconcileError::name, |_| "ok"),
    };
    context.metrics.reconciles.get_or_create(&labels).inc();
    let again = match result {
        Ok(is_used) => is_used.then_some(context.resync),
        Err(error) => {
            tracing::warn!(%error, namespace, "cannot reconcile access");
            Some(LATER)
        }
    };
    if let Some(again) = again {
        due.lock().entry(namespace.clone()).or_insert_with(|| Instant::now() + again);
    }
    namespace
}
