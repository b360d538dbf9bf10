//! The controllers. Each observes, plans, applies and reports; every decision is made in `plan`.

mod absence;
pub mod access;
pub mod adoption;
mod autoscaling;
pub mod backup;
mod backup_store;
pub mod certificates;
mod context;
mod database;
pub mod dax_cluster;
mod deletions;
mod disruption;
mod encryption;
pub mod global_table;
pub mod migration;
mod placement;
mod replacement;
mod replication;
mod report;
mod resize;
pub mod rest_gateway;
pub mod scheduled_backup;
mod secrets;
pub mod storage_cluster;
pub mod table;
mod table_restore;
mod tls;
pub mod trigger;
mod volume_growth;
mod worker;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use kube::{
    Api, Resource,
    core::{DeserializeGuard, ObjectMeta},
    runtime::{
        Controller,
        controller::Action,
        reflector::{ObjectRef, Store},
    },
};
use stator_kit::task::TaskOwner;
use thiserror::Error;

use crate::{
    apply::ConvergeError,
    client::watch_config,
    crd::{
        Backup, DaxCluster, GlobalTable, Migration, Reason, RestGateway, ScheduledBackup,
        StorageCluster, Table, Trigger,
    },
    names::{PAUSED_ANNOTATION, SCHEDULE_LABEL},
    plan::{self, Health},
};

use self::report::Reported;

pub use context::Context;

/// Why a reconcile failed. It is retried, with longer and longer pauses.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReconcileError {
    /// A call to the API server has failed.
    #[error("Kubernetes API: {0}")]
    Kubernetes(#[from] kube::Error),
    /// Somebody else's object has a name that the operator needs.
    #[error("{0}")]
    NameTaken(String),
    /// The object does not fit the schema of its kind.
    #[error("the object cannot be read: {0}")]
    Malformed(String),
    /// A certificate cannot be issued or read.
    #[error("certificates: {0}")]
    Certificates(#[from] stator_kit::tls::TlsError),
    /// A Secret of ours lacks a member.
    #[error(
        "Secret {name} lacks {member}; the operator never overwrites it: restore it, or delete it and the operator generates a new one"
    )]
    BrokenSecret {
        /// The name of the Secret.
        name: String,
        /// The key that is missing from its data.
        member: &'static str,
    },
}

impl ReconcileError {
    /// The label in metrics.
    fn name(&self) -> &'static str {
        match self {
            Self::Kubernetes(_) => "kubernetes",
            Self::NameTaken(_) => "name_taken",
            Self::Malformed(_) => "malformed",
            Self::Certificates(_) => "certificates",
            Self::BrokenSecret { .. } => "broken_secret",
        }
    }

    /// What the object's status says about the error. Nothing for a conflict, which the retry solves, and nothing when the API
    /// server does not answer, since then the status cannot be written either.
    fn health(&self, is_available: bool) -> Option<Health> {
        let message = match self {
            Self::Kubernetes(kube::Error::Api(status)) => {
                format!("Kubernetes API: {}", status.message)
            }
            _ => self.to_string(),
        };
        let (available, reason) = match self {
            Self::Kubernetes(kube::Error::Api(status)) if status.code != 409 => {
                (is_available, Reason::ApplyFailed)
            }
            Self::Kubernetes(_) => return None,
            // Clients would reach somebody else's pods.
            Self::NameTaken(_) => (false, Reason::NameTaken),
            Self::Malformed(_) | Self::Certificates(_) | Self::BrokenSecret { .. } => {
                (is_available, Reason::ApplyFailed)
            }
        };
        Some(Health::Recoverable { available, reason, message })
    }
}

impl From<ConvergeError> for ReconcileError {
    fn from(error: ConvergeError) -> Self {
        match error {
            ConvergeError::Kubernetes(error) => Self::Kubernetes(error),
            taken @ ConvergeError::NotOurs { .. } => Self::NameTaken(taken.to_string()),
        }
    }
}

/// The pause before the first retry. Each further one is twice as long.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest pause before a retry.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Reconciles of one kind that run at the same time. They mostly wait for answers. The bound keeps an operator that starts with
/// thousands of objects from flooding the API server.
const CONCURRENCY: u16 = 8;

/// Starts all controllers. They end when `tasks` shuts down.
pub fn start(context: &Arc<Context>, tasks: &TaskOwner) {
    let client = context.kubernetes.client();
    let config = || kube::runtime::controller::Config::default().concurrency(CONCURRENCY);

    let tables =
        Controller::new(Api::<DeserializeGuard<Table>>::all(client.clone()), watch_config());
    let store = tables.store();
    let siblings = tables.store();
    let tables = tables.with_config(config()).watches(
        Api::<DeserializeGuard<StorageCluster>>::all(client.clone()),
        watch_config(),
        // Tables wait for their storage cluster.
        move |cluster| neighbours(&store, cluster.meta()),
    );
    run(tables, context, tasks, move |object, context| {
        let known: Vec<Arc<DeserializeGuard<Table>>> = siblings.state();
        table::reconcile(object, known, context)
    });

    deletions::follow::<Table>("deletions of tables", plan::deletion::farewell, context, tasks);

    let children = watch_config().labels("app.kubernetes.io/managed-by=stator-operator");
    let clusters = Controller::new(
        Api::<DeserializeGuard<StorageCluster>>::all(client.clone()),
        watch_config(),
    )
    .with_config(config())
    .owns(Api::<StatefulSet>::all(client.clone()), children.clone());
    run(clusters, context, tasks, storage_cluster::reconcile);

    let caches =
        Controller::new(Api::<DeserializeGuard<DaxCluster>>::all(client.clone()), watch_config())
            .with_config(config())
            .owns(Api::<StatefulSet>::all(client.clone()), children);
    let known = caches.store();
    let caches = caches.watches(
        Api::<DeserializeGuard<StorageCluster>>::all(client.clone()),
        watch_config(),
        // Caches hibernate and wake with their storage cluster.
        move |cluster| neighbours(&known, cluster.meta()),
    );
    run(caches, context, tasks, dax_cluster::reconcile);

    let global_tables =
        Controller::new(Api::<DeserializeGuard<GlobalTable>>::all(client.clone()), watch_config())
            .with_config(config());
    let known = global_tables.store();
    let global_tables = global_tables.watches(
        Api::<DeserializeGuard<Table>>::all(client),
        watch_config(),
        // Global tables wait for their Tables.
        move |table| neighbours(&known, table.meta()),
    );
    run(global_tables, context, tasks, global_table::reconcile);
    start_backups(context, tasks);
    access::start(context, tasks);
    start_workers::<Trigger, _>(context, tasks, trigger::reconcile);
    start_workers::<Migration, _>(context, tasks, migration::reconcile);
    start_workers::<RestGateway, _>(context, tasks, rest_gateway::reconcile);
}

/// Starts the controller of a kind with workers, once its CRD is installed.
fn start_workers<K, F>(
    context: &Arc<Context>,
    tasks: &TaskOwner,
    reconcile: fn(Arc<DeserializeGuard<K>>, Arc<Context>) -> F,
) where
    K: Reported + Send + Sync + 'static,
    F: Future<Output = Result<Action, ReconcileError>> + Send + 'static,
{
    let (context, owner) = (Arc::clone(context), tasks.clone());
    tasks.spawn("definitions", async move {
        let plural = K::plural(&()).into_owned();
        let is_installed = async {
            while !access::discovery::installed(&context)
                .await
                .is_ok_and(|all| all.contains(&plural))
            {
                tokio::time::sleep(plan::table::LATER).await;
            }
        };
        if owner.token().run_until_cancelled(is_installed).await.is_none() {
            return;
        }
        let client = context.kubernetes.client();
        let objects =
            Controller::new(Api::<DeserializeGuard<K>>::all(client.clone()), watch_config());
        let (of_table, of_cluster) = (objects.store(), objects.store());
        let workers = watch_config().labels("app.kubernetes.io/managed-by=stator-operator");
        let objects = objects
            .with_config(kube::runtime::controller::Config::default().concurrency(CONCURRENCY))
            .owns(Api::<Deployment>::all(client.clone()), workers)
            .watches(
                Api::<DeserializeGuard<Table>>::all(client.clone()),
                watch_config(),
                move |table| neighbours(&of_table, table.meta()),
            )
            .watches(
                Api::<DeserializeGuard<StorageCluster>>::all(client),
                watch_config(),
                move |cluster| neighbours(&of_cluster, cluster.meta()),
            );
        run(objects, &context, &owner, reconcile);
    });
}

/// The objects in the namespace of another one.
fn neighbours<K>(known: &Store<K>, of: &ObjectMeta) -> Vec<ObjectRef<K>>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    let all = known.state();
    let near = all.iter().filter(|object| object.meta().namespace == of.namespace);
    near.map(|object| ObjectRef::from_obj(&**object)).collect()
}

fn start_backups(context: &Arc<Context>, tasks: &TaskOwner) {
    let client = context.kubernetes.client();
    let config = || kube::runtime::controller::Config::default().concurrency(CONCURRENCY);
    let backups =
        Controller::new(Api::<DeserializeGuard<Backup>>::all(client.clone()), watch_config())
            .with_config(config());
    run(backups, context, tasks, backup::reconcile);
    deletions::follow::<Backup>("deletions of backups", plan::backup::farewell, context, tasks);

    let all = Api::<DeserializeGuard<ScheduledBackup>>::all(client.clone());
    let schedules = Controller::new(all, watch_config()).with_config(config()).watches(
        Api::<DeserializeGuard<Backup>>::all(client),
        watch_config().labels(SCHEDULE_LABEL),
        // A schedule tells how its backups stand.
        |backup| {
            let meta = backup.meta();
            let schedule = meta.labels.as_ref().and_then(|labels| labels.get(SCHEDULE_LABEL));
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            schedule.map(|name| ObjectRef::new(name).within(namespace))
        },
    );
    run(schedules, context, tasks, scheduled_backup::reconcile);
}

/// Runs a controller as a task. An object that cannot be read stops neither the watch nor the other objects.
fn run<K, F>(
    controller: Controller<DeserializeGuard<K>>,
    context: &Arc<Context>,
    tasks: &TaskOwner,
    mut reconcile: impl FnMut(Arc<DeserializeGuard<K>>, Arc<Context>) -> F + Send + 'static,
) where
    K: Reported + Send + Sync + 'static,
    F: Future<Output = Result<Action, ReconcileError>> + Send + 'static,
{
    let kind = K::KIND;
    let key_of = move |object: &DeserializeGuard<K>| {
        let meta = object.meta();
        let (namespace, name) = (meta.namespace.as_deref(), meta.name.as_deref());
        format!("{kind}/{}/{}", namespace.unwrap_or_default(), name.unwrap_or_default())
    };
    let stop = tasks.token().cancelled_owned();
    let stream = controller.graceful_shutdown_on(stop).run(
        move |object, context| {
            let metrics = context.metrics.clone();
            let key = key_of(&object);
            let context_after = Arc::clone(&context);
            let future = reconcile(object, context);
            async move {
                let start = tokio::time::Instant::now();
                let result = future.await;
                metrics.durations.observe(start.elapsed().as_secs_f64());
                let label = result.as_ref().map_or_else(ReconcileError::name, |_| "ok");
                metrics.reconciles.get_or_create(&crate::metrics::ReconcileLabels { kind, result: label }).inc();
                context_after.note_result(&key, result.is_ok());
                result
            }
            .boxed()
        },
        move |object, error, context| {
            let key = key_of(&object);
            let delay = context.retry_delay(&key, RETRY_MIN, RETRY_MAX);
            tracing::warn!(%error, object = key, retry_seconds = delay.as_secs(), "cannot reconcile");
            Action::requeue(delay)
        },
        Arc::clone(context),
    );
    let context = Arc::clone(context);
    tasks.spawn(kind, async move {
        let mut stream = std::pin::pin!(stream);
        while let Some(result) = stream.next().await {
            match result {
                Ok((object, _)) => tracing::debug!(%object, "reconciled"),
                // The error policy has logged it.
                Err(kube::runtime::controller::Error::ReconcilerFailed(..)) => (),
                // The object was deleted. Its next reconcile was in the queue already and finds nothing.
                Err(kube::runtime::controller::Error::ObjectNotFound(object)) => {
                    let namespace = object.namespace.unwrap_or_default();
                    context.forget(kind, &namespace, &object.name);
                }
                Err(error) => tracing::warn!(%error, kind, "the watch failed and is restarted"),
            }
        }
    });
}

/// Whether the annotation `stator.dev/paused` stops all work on an object.
fn is_paused<K: Resource>(object: &K) -> bool {
    let annotations = object.meta().annotations.as_ref();
    annotations
        .and_then(|annotations| annotations.get(PAUSED_ANNOTATION))
        .is_some_and(|value| value == "true")
}

/// The object as it is now, since the watch may lag behind our own last write; nothing once it is gone.
async fn live<K: Reported>(seen: &K, context: &Context) -> Result<Option<K>, ReconcileError> {
    let namespace = seen.meta().namespace.as_deref().unwrap_or_default();
    let name = seen.meta().name.as_deref().unwrap_or_default();
    let live = context.kubernetes.namespaced::<K>(namespace).get_opt(name).await?;
    if live.is_none() {
        context.forget(K::KIND, namespace, name);
    }
    Ok(live)
}

/// As [`live`], for a cluster: one that is being deleted counts as gone. Kubernetes removes what it owns; its volumes and
/// Secrets stay.
async fn live_cluster<K: Reported>(
    seen: &K,
    context: &Context,
) -> Result<Option<K>, ReconcileError> {
    let live = live(seen, context).await?;
    if let Some(going) = live.as_ref().filter(|live| live.meta().deletion_timestamp.is_some()) {
        let meta = going.meta();
        let (namespace, name) = (meta.namespace.as_deref(), meta.name.as_deref());
        context.forget(K::KIND, namespace.unwrap_or_default(), name.unwrap_or_default());
        return Ok(None);
    }
    Ok(live)
}

fn readable<K: Clone>(object: &DeserializeGuard<K>) -> Result<K, ReconcileError> {
    match &object.0 {
        Ok(object) => Ok(object.clone()),
        Err(error) => Err(ReconcileError::Malformed(error.to_string())),
    }
}
