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
mod guests;
mod lineage;
pub mod migration;
mod placement;
mod queues;
mod replacement;
mod replication;
mod report;
mod resize;
mod rest;
pub mod rest_gateway;
pub mod scheduled_backup;
mod scope;
mod secrets;
mod session_key;
pub mod storage_cluster;
mod surroundings;
pub mod table;
mod table_restore;
mod tls;
pub mod trigger;
mod upgrades;
mod volume_growth;
mod worker;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::{
    NamespaceResourceScope,
    api::apps::v1::{Deployment, StatefulSet},
};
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

use self::{queues::Scheduler, report::Reported};

pub use context::Context;
pub use scope::Scope;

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

/// Selects the objects that the operator has created.
const CHILDREN: &str = "app.kubernetes.io/managed-by=stator-operator";

/// Starts all controllers for each of `scopes`. They end when `tasks` shuts down.
pub fn start(context: &Arc<Context>, scopes: &[Scope], tasks: &TaskOwner) {
    for scope in scopes {
        let starter =
            Starter { context: Arc::clone(context), scope: scope.clone(), tasks: tasks.clone() };
        starter.tables();
        starter.clusters();
        starter.backups();
        starter.workers::<Trigger, _>(trigger::reconcile);
        starter.workers::<Migration, _>(migration::reconcile);
        starter.workers::<RestGateway, _>(rest_gateway::reconcile);
    }
    access::start(context, scopes, tasks);
}

/// Starts the controllers of one scope.
#[derive(Clone)]
struct Starter {
    context: Arc<Context>,
    scope: Scope,
    tasks: TaskOwner,
}

impl Starter {
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        self.scope.api(self.context.kubernetes.client())
    }

    fn controller<K: Reported + Send + Sync + 'static>(&self) -> Controller<DeserializeGuard<K>> {
        Controller::new(self.api(), watch_config())
    }

    fn tables(&self) {
        let Self { context, tasks, .. } = self;
        let tables = self.controller::<Table>();
        let (known, siblings, shared) = (tables.store(), tables.store(), Arc::clone(context));
        let tables = tables.watches(
            self.api::<DeserializeGuard<StorageCluster>>(),
            watch_config(),
            // Tables wait for their storage cluster.
            move |cluster| {
                surroundings::invalidate(cluster.meta(), &shared);
                neighbours(&known, cluster.meta())
            },
        );
        run(tables, context, tasks, move |object, context| {
            table::reconcile(object, siblings.state(), context)
        });
        let farewell = plan::deletion::farewell;
        deletions::follow::<Table>("deletions of tables", self.api(), farewell, context, tasks);

        let global_tables = self.controller::<GlobalTable>();
        let known = global_tables.store();
        let global_tables = global_tables.watches(
            self.api::<DeserializeGuard<Table>>(),
            watch_config(),
            // Global tables wait for their Tables.
            move |table| neighbours(&known, table.meta()),
        );
        run(global_tables, context, tasks, global_table::reconcile);
    }

    fn clusters(&self) {
        let Self { context, tasks, .. } = self;
        let children = watch_config().labels(CHILDREN);
        let (sets, owners) = (self.api::<StatefulSet>(), self.owners::<StorageCluster>());
        let clusters = self.controller::<StorageCluster>().watches(sets, children.clone(), owners);
        run(clusters, context, tasks, storage_cluster::reconcile);

        let (sets, owners) = (self.api::<StatefulSet>(), self.owners::<DaxCluster>());
        let caches = self.controller::<DaxCluster>().watches(sets, children, owners);
        let (known, shared) = (caches.store(), Arc::clone(context));
        let caches = caches.watches(
            self.api::<DeserializeGuard<StorageCluster>>(),
            watch_config(),
            // Caches hibernate and wake with their storage cluster.
            move |cluster| {
                shared.rests.caches.wake(cluster.meta().namespace.as_deref());
                neighbours(&known, cluster.meta())
            },
        );
        run(caches, context, tasks, dax_cluster::reconcile);
        rest::follow_services(self.api(), context, tasks);
    }

    /// Maps a StatefulSet that has changed to its owner of the kind `K`, whose next reconcile is then whole.
    fn owners<K: Reported + 'static>(
        &self,
    ) -> impl Fn(StatefulSet) -> Option<ObjectRef<DeserializeGuard<K>>> + Send + Sync + use<K> {
        let context = Arc::clone(&self.context);
        move |set| {
            let ObjectMeta { namespace, owner_references, .. } = set.metadata;
            let owner = owner_references?.into_iter().find(|owner| owner.kind == K::KIND)?;
            context.rests.wake(namespace.as_deref());
            Some(ObjectRef::new(&owner.name).within(&namespace?))
        }
    }

    fn backups(&self) {
        let Self { context, tasks, .. } = self;
        run(self.controller::<Backup>(), context, tasks, backup::reconcile);
        let farewell = plan::backup::farewell;
        deletions::follow::<Backup>("deletions of backups", self.api(), farewell, context, tasks);

        let schedules = self.controller::<ScheduledBackup>().watches(
            self.api::<DeserializeGuard<Backup>>(),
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

    /// Starts the controller of a kind with workers, once its CRD is installed.
    fn workers<K, F>(&self, reconcile: fn(Arc<DeserializeGuard<K>>, Arc<Context>) -> F)
    where
        K: Reported + Send + Sync + 'static,
        F: Future<Output = Result<Action, ReconcileError>> + Send + 'static,
    {
        let starter = self.clone();
        self.tasks.spawn("definitions", async move {
            let Self { context, tasks, .. } = &starter;
            let plural = K::plural(&()).into_owned();
            let is_installed = async {
                while !access::discovery::installed(context)
                    .await
                    .is_ok_and(|all| all.contains(&plural))
                {
                    tokio::time::sleep(plan::table::LATER).await;
                }
            };
            if tasks.token().run_until_cancelled(is_installed).await.is_none() {
                return;
            }
            let objects = starter.controller::<K>();
            let (of_table, of_cluster) = (objects.store(), objects.store());
            let objects = objects
                .owns(starter.api::<Deployment>(), watch_config().labels(CHILDREN))
                .watches(starter.api::<DeserializeGuard<Table>>(), watch_config(), move |table| {
                    neighbours(&of_table, table.meta())
                })
                .watches(
                    starter.api::<DeserializeGuard<StorageCluster>>(),
                    watch_config(),
                    move |cluster| neighbours(&of_cluster, cluster.meta()),
                );
            run(objects, context, tasks, reconcile);
        });
    }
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

/// Runs a controller as a task. An object that cannot be read stops neither the watch nor the other objects.
fn run<K, F>(
    controller: Controller<DeserializeGuard<K>>,
    context: &Arc<Context>,
    tasks: &TaskOwner,
    reconcile: impl Fn(Arc<DeserializeGuard<K>>, Arc<Context>) -> F + Send + Sync + 'static,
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
    let (queues, reconcile, token) =
        (Arc::new(Scheduler::new()), Arc::new(reconcile), tasks.token());
    let stream = controller.graceful_shutdown_on(tasks.token().cancelled_owned()).run(
        move |object, context| {
            let metrics = context.metrics.clone();
            let key = key_of(&object);
            let context_after = Arc::clone(&context);
            let (queues, reconcile, token) = (Arc::clone(&queues), Arc::clone(&reconcile), token.clone());
            let queue = queues::queue_of(&object);
            async move {
                let Some(_permit) = token.run_until_cancelled(queues.enter(queue)).await else {
                    return Ok(Action::await_change());
                };
                let start = tokio::time::Instant::now();
                let result = Box::pin(reconcile(object, context)).await;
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
