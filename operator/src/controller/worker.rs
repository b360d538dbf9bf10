//! What the controllers of `Trigger`, `Migration` and `RestGateway` share: starting, observing and removing workers.

use std::sync::Arc;

use k8s_openapi::api::{apps::v1::Deployment, core::v1::Secret};
use kube::{ResourceExt as _, runtime::controller::Action};

use super::{
    Context, ReconcileError, access::grants::role_health, database::Database, guests,
    report::Reported, table::cluster_state, tls,
};
use crate::{
    children::{
        identity::guest_settings,
        owner,
        worker::{self, Workload},
    },
    crd::{Reason, StorageCluster},
    names::{STATE_TABLE, StorageNames, WORKER_OPS_PORT, WorkerNames},
    observe::{self, AddressedPod, GetNamed as _},
    plan::{
        EventDraft, Health,
        dependent::waiting_for,
        storage_cluster::PodView,
        table::ClusterState,
        worker::{
            Observation, SecretUse, admit, is_overdue, problem, recheck_after, rollout, starting,
            without_cluster,
        },
    },
    service::{ServiceError, StateService},
};

/// The workers of one object.
pub(super) struct Workers<'a, K> {
    pub(super) object: &'a K,
    pub(super) names: WorkerNames,
    pub(super) context: &'a Context,
}

/// The state table of an object that is being deleted.
pub(super) enum StateAccess {
    Local(Arc<dyn StateService>),
    Remote(Arc<dyn StateService>),
    /// It may become reachable.
    Later(Health),
    /// It is out of reach for good, for this reason.
    Never(String),
}

impl<K: Reported> Workers<'_, K> {
    /// Returns the Secrets if workers may have all of them.
    pub(super) async fn secrets(
        &self,
        wanted: &[SecretUse],
    ) -> Result<Result<Vec<Secret>, Health>, ReconcileError> {
        let api = self.context.kubernetes.namespaced::<Secret>(&self.names.namespace);
        let mut all = Vec::new();
        for secret in wanted {
            all.push(admit(secret, api.get_named(&secret.name).await?));
        }
        Ok(all.into_iter().collect())
    }

    /// Removes the Deployment. The checkpoints stay.
    pub(super) async fn stop(&self, why: Health) -> Result<Observation, ReconcileError> {
        self.context.kubernetes.remove(&worker::stopped(&self.names)).await?;
        Ok(why.into())
    }

    /// Writes the children, and reads the entry `entry`: from `remote`, or else from the storage cluster.
    pub(super) async fn run(
        &self,
        cluster: &str,
        workload: impl FnOnce(&StorageCluster) -> Workload,
        remote: Option<Arc<dyn StateService>>,
        entry: &str,
    ) -> Result<Observation, ReconcileError> {
        let Self { object, names, context } = self;
        let Some(cluster) = self.cluster(cluster).await? else {
            return self.stop(without_cluster(cluster)).await;
        };
        let database = match self.connect(&cluster).await? {
            Ok(database) => database,
            Err(asleep @ Health::Hibernated { .. }) => return self.stop(asleep).await,
            // Running workers ride out an outage.
            Err(health) => return Ok(health.into()),
        };
        let is_remote = remote.is_some();
        let state = remote.unwrap_or_else(|| database.state(context));
        let (entry, reading) = match state.entry(&names.partition_key(), entry).await {
            Ok(entry) => (entry, Health::Synced),
            // The worker creates a remote table.
            Err(error) if error.is("ResourceNotFoundException") && is_remote => {
                (None, Health::Synced)
            }
            Err(error) if error.is("ResourceNotFoundException") => {
                return Ok(create_state_table(&cluster, &database, context).await?.into());
            }
            Err(error) => (None, unreadable(&error)),
        };
        let role = role_health(&StorageNames::of(&cluster).namespace, object.meta(), context);
        if role != Some(Health::Synced) && !self.is_deployed().await? {
            return Ok(role
                .unwrap_or_else(|| starting("the workers' role is being created"))
                .into());
        }
        if !self.has_finalizer() {
            context.kubernetes.add_finalizer(*object, &finalizer::<K>()).await?;
        }
        let health = self.deploy(&workload(&cluster), &cluster).await?;
        Ok(Observation {
            health: role.unwrap_or(Health::Synced).worse(health).worse(reading),
            entry,
        })
    }

    /// Writes the children, and returns how their rollout stands.
    pub(super) async fn deploy(
        &self,
        workload: &Workload,
        cluster: &StorageCluster,
    ) -> Result<Health, ReconcileError> {
        let Self { object, names, context } = self;
        if cluster.metadata.namespace.as_ref() != Some(&names.namespace) {
            let authority = tls::authority(cluster, context).await?;
            let settings = guest_settings(cluster, &names.namespace, authority.as_deref());
            context.kubernetes.converge(&settings).await?;
        }
        let children =
            worker::children(names, owner(*object).as_ref(), workload, cluster, &context.defaults);
        let live = context.kubernetes.converge_all(&children).await?;
        let deployment: Deployment = live.of_kind("Deployment")?.pop().unwrap_or_default();
        Ok(match rollout(&deployment, &[]) {
            Health::Synced => Health::Synced,
            _ => rollout(&deployment, &self.explained_pods().await?),
        })
    }

    /// The state table of a storage cluster.
    pub(super) async fn local_state(&self, cluster: &str) -> Result<StateAccess, ReconcileError> {
        let Some(cluster) = self.cluster(cluster).await? else {
            return Ok(StateAccess::Never(format!(
                "StorageCluster {cluster} is gone, or admits this namespace no more"
            )));
        };
        Ok(match self.connect(&cluster).await? {
            Ok(database) => StateAccess::Local(database.state(self.context)),
            Err(health) => StateAccess::Later(health),
        })
    }

    /// Removes the workers, then their entries, then the finalizer. Returns what it waits for. The role goes after the object.
    pub(super) async fn finalize(
        &self,
        state: StateAccess,
    ) -> Result<Option<Health>, ReconcileError> {
        let Self { object, names, context } = self;
        if !self.has_finalizer() {
            return Ok(None);
        }
        let deleting = |message: &str| {
            let message = message.to_owned();
            Ok(Some(Health::Progressing { available: false, reason: Reason::Deleting, message }))
        };
        context.kubernetes.remove(&worker::stopped(names)).await?;
        // A worker saves its checkpoints when it stops.
        if !self.pods().await?.is_empty() {
            return deleting("the workers are stopping");
        }
        let (key, is_remote) = (names.partition_key(), matches!(state, StateAccess::Remote(_)));
        let obstacle = match state {
            StateAccess::Never(why) => Some(why),
            StateAccess::Later(health) => return Ok(Some(held::<K>(health))),
            StateAccess::Local(state) | StateAccess::Remote(state) => {
                match state.delete_some(&key).await {
                    Ok(true) => None,
                    Ok(false) => return deleting("the checkpoints are being deleted"),
                    // After a migration, its key is often revoked.
                    Err(error @ ServiceError::Refused { .. }) if is_remote => {
                        Some(error.to_string())
                    }
                    Err(error) => return Ok(Some(held::<K>(unreadable(&error)))),
                }
            }
        };
        if let Some(why) = obstacle {
            let note = format!("the entries of {key} stay in the table {STATE_TABLE}: {why}");
            let event = EventDraft::warning("StateNotDeleted", note);
            context.kubernetes.publish(&object.object_ref(&()), &event).await;
        }
        context.kubernetes.remove_finalizer(*object, &finalizer::<K>()).await?;
        context.forget(K::KIND, &names.namespace, &names.name);
        Ok(None)
    }

    pub(super) fn again(&self, health: &Health) -> Action {
        self.context.again(recheck_after(health))
    }

    fn has_finalizer(&self) -> bool {
        self.object.finalizers().contains(&finalizer::<K>())
    }

    async fn is_deployed(&self) -> Result<bool, ReconcileError> {
        let api = self.context.kubernetes.namespaced::<Deployment>(&self.names.namespace);
        Ok(api.get_opt(&self.names.deployment()).await?.is_some())
    }

    async fn pods(&self) -> kube::Result<Vec<PodView>> {
        let names = &self.names;
        observe::pods(&self.context.kubernetes, &names.namespace, (&names.label(), &names.name))
            .await
    }

    /// Returns the worker's pods. It asks the first pod that stays unready for the cause, because a worker cannot report through a database
    /// that it is waiting for.
    async fn explained_pods(&self) -> kube::Result<Vec<PodView>> {
        let Self { names, context, .. } = self;
        let key = names.label();
        let label = (key.as_str(), names.name.as_str());
        let mut pods =
            observe::addressed_pods(&context.kubernetes, &names.namespace, label).await?;
        let overdue = pods.iter_mut().find(|pod| is_overdue(&pod.view, pod.started, context.now()));
        if let Some(AddressedPod { view, address: Some(address), .. }) = overdue {
            let why = match context.clients.readiness((*address, WORKER_OPS_PORT).into()).await {
                Ok(why) => why,
                Err(error) => Some(format!("not ready, and does not answer the operator: {error}")),
            };
            view.trouble = why.map(|why| format!("{}: {why}", view.name));
        }
        Ok(pods.into_iter().map(|pod| pod.view).collect())
    }

    /// A cluster that is being deleted counts as gone.
    pub(super) async fn cluster(&self, name: &str) -> kube::Result<Option<StorageCluster>> {
        let found = guests::cluster(name, &self.names.namespace, self.context).await?;
        Ok(found.filter(|it| it.metadata.deletion_timestamp.is_none()))
    }

    async fn connect(
        &self,
        cluster: &StorageCluster,
    ) -> Result<Result<Database, Health>, ReconcileError> {
        Ok(match cluster_state(cluster) {
            ClusterState::Available => {
                Database::connect(cluster, self.context).await?.ok_or_else(|| waiting_for(cluster))
            }
            _ => Err(waiting_for(cluster)),
        })
    }
}

async fn create_state_table(
    cluster: &StorageCluster,
    database: &Database,
    context: &Context,
) -> Result<Health, ReconcileError> {
    let created = match database.is_known(cluster, context).await? {
        Ok(true) => database.state(context).create_table().await,
        // An empty table would take the name of one that a restore can bring back.
        Ok(false) => return Ok(waiting_for(cluster)),
        Err(error) => Err(error),
    };
    Ok(match created {
        // The reconcile of another worker may have been first.
        Err(error) if !error.is("ResourceInUseException") => unreadable(&error),
        _ => starting("the state table is being created"),
    })
}

fn finalizer<K: Reported>() -> String {
    format!("finalizers.stator.dev/{}", K::KIND)
}

fn held<K: Reported>(mut health: Health) -> Health {
    health.append(&format!(
        "; to delete the object and leave its state, remove {}",
        finalizer::<K>()
    ));
    health
}

fn unreadable(error: &ServiceError) -> Health {
    problem(
        Reason::StatusUnknown,
        format!("the operator cannot use the table {STATE_TABLE}: {error}"),
    )
}
