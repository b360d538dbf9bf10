//! Reconciling a `GlobalTable`. The operator acts only on the storage clusters of the object's namespace.

use std::sync::Arc;

use kube::{Resource as _, ResourceExt as _, core::DeserializeGuard, runtime::controller::Action};

use super::{
    Context, ReconcileError, absence, live, readable,
    replication::Replicator,
    report::{Reported as _, report, report_failure},
};
use crate::{
    apply::Written,
    children,
    crd::{
        GlobalTable, Reason, StorageCluster, StorageClusterSpec, Table,
        replication::LocalReplicaStatus,
    },
    names::StorageNames,
    plan::{
        EventDraft, Health,
        global_table::{FINALIZER, GlobalObservation, LocalReplica},
        replication::{Wanted, recheck_after},
        table::is_read_only,
    },
};

pub(super) async fn reconcile(
    object: Arc<DeserializeGuard<GlobalTable>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    Box::pin(reconcile_global_table(&readable(&object)?, &context)).await
}

/// Creates the local tables, applies changes of the replication group, and reports.
///
/// # Errors
///
/// Those of the API server. An error of the database becomes a condition.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_global_table(
    seen: &GlobalTable,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let Some(object) = live(seen, context).await? else {
        return Ok(Action::await_change());
    };
    let result = Box::pin(converge(&object, context)).await;
    if let Err(error) = &result {
        report_failure(&object, object.status.clone().unwrap_or_default(), error, context).await;
    }
    result
}

async fn converge(object: &GlobalTable, context: &Context) -> Result<Action, ReconcileError> {
    let (kubernetes, namespace) = (&context.kubernetes, object.namespace().unwrap_or_default());
    let observed = GlobalObservation {
        global_tables: kubernetes.list(&namespace, None).await?,
        tables: kubernetes.list(&namespace, None).await?,
        clusters: kubernetes.list(&namespace, None).await?,
        object: object.clone(),
        default_region: context.defaults.storage_cluster.region.clone(),
        now: context.now(),
    };
    let mut replicas =
        object.status.clone().and_then(|status| status.stator).unwrap_or_default().replicas;
    for replica in &mut replicas {
        replica.peers.clear();
    }
    let mut pass = Pass { observed: &observed, replicas, context };
    let is_deleted = object.metadata.deletion_timestamp.is_some();
    let health = if is_deleted {
        Box::pin(pass.detach_except(&[])).await?
    } else {
        Box::pin(pass.apply()).await?
    };
    let has_finalizer = object.finalizers().contains(&FINALIZER.to_owned());
    if is_deleted && pass.replicas.is_empty() {
        if has_finalizer {
            kubernetes.remove_finalizer(object, FINALIZER).await?;
        }
        context.forget(GlobalTable::KIND, &namespace, &object.name_any());
        return Ok(Action::await_change());
    }
    if !is_deleted && !has_finalizer && !pass.replicas.is_empty() {
        kubernetes.add_finalizer(object, FINALIZER).await?;
    }
    report(object, observed.status(pass.replicas, &health), &health, context).await?;
    Ok(context.again(recheck_after(&health)))
}

/// One reconcile.
struct Pass<'a> {
    observed: &'a GlobalObservation,
    /// The replicas that the object manages, and must detach when it is deleted.
    replicas: Vec<LocalReplicaStatus>,
    context: &'a Context,
}

impl<'a> Pass<'a> {
    async fn apply(&mut self) -> Result<Health, ReconcileError> {
        let wanted = match self.observed.wanted() {
            Ok(wanted) => wanted,
            Err(health) => return Ok(health),
        };
        let mut health = self.detach_except(&wanted.regions).await?;
        let local = match self.observed.local_replicas(&wanted.regions) {
            Ok(local) => local,
            Err(problem) => return Ok(health.worse(problem)),
        };
        for replica in &local {
            health = health.worse(Box::pin(self.replicate(replica, &wanted)).await?);
        }
        let is_remote = |region: &&String| local.iter().all(|replica| replica.region != **region);
        if let Some(remote) = wanted.regions.iter().find(is_remote)
            && health.reason() == Reason::WaitingForPeer
        {
            health.append(&format!(
                "; if {remote} has no cluster elsewhere, add it to spec.stator.localRegions to run it in this namespace"
            ));
        }
        for known in &self.replicas {
            if local.iter().all(|replica| replica.region != known.region_name) {
                health = health.worse(self.observed.no_replica(&known.region_name));
            }
        }
        Ok(health)
    }

    async fn replicate(
        &mut self,
        replica: &LocalReplica,
        wanted: &Wanted,
    ) -> Result<Health, ReconcileError> {
        if let Some(conflict) = self.observed.conflict(&replica.cluster, &replica.region) {
            return Ok(conflict);
        }
        let mut health = self.observed.table_health(&replica.table);
        if !wanted.is_read_only && Box::pin(self.write_objects(replica)).await? == Written::Changed
        {
            let message = format!("Table {} has a new spec", replica.table);
            health = Health::Progressing {
                available: health.is_available(),
                reason: Reason::WaitingForTable,
                message,
            };
        }
        let Some(replicator) =
            self.replicator(&replica.cluster).filter(|_| health.allows_replication())
        else {
            return Ok(health);
        };
        let Some(status) = self.replicas.iter_mut().find(|known| {
            known.storage_cluster == replica.cluster && known.region_name == replica.region
        }) else {
            // The status and the finalizer are written before the first join, so that no deletion misses a replica.
            self.replicas.push(replicator.new_status());
            let message = format!("the table in {} is about to join", replica.region);
            return Ok(Health::Progressing {
                available: true,
                reason: Reason::UpdatingReplicas,
                message,
            });
        };
        let mut wanted = wanted.clone();
        wanted.is_read_only |= self.observed.table(&replica.table).is_some_and(is_read_only);
        Ok(replicator.converge(&wanted, status).await?.worse(health))
    }

    /// Writes the replica's `Table`, unless the user owns it. For a Region of `spec.stator.localRegions`, it also creates a missing cluster.
    async fn write_objects(&self, replica: &LocalReplica) -> Result<Written, ReconcileError> {
        let (object, context) = (&self.observed.object, self.context);
        let Some(spec) = self.observed.table_spec(replica) else {
            return Ok(Written::Unchanged);
        };
        let namespace = object.namespace().unwrap_or_default();
        if object.spec.local_regions().contains(&replica.region) {
            let names = StorageNames::new(&replica.cluster, &namespace);
            let found = absence::storage_cluster(&Table::default(), &names, context).await?;
            // If a deleted cluster has left volumes, the Table says how to bring it back.
            if found.is_err_and(|absence| absence.remains.is_none()) {
                let default = context.defaults.storage_cluster.encryption.as_ref();
                let spec = StorageClusterSpec {
                    encryption: default.or_else(|| self.observed.encryption()).cloned(),
                    reconciliation: self
                        .observed
                        .reconciliation()
                        .or(context.defaults.storage_cluster.reconciliation.as_ref())
                        .cloned(),
                    region: replica.region.clone(),
                    ..super::placement::default_spec(context).await?
                };
                let mut cluster = StorageCluster::new(&replica.cluster, spec);
                cluster.metadata.namespace = Some(namespace.clone());
                context.kubernetes.create_if_missing(&cluster).await?;
            }
        }
        let child = children::table::table(&spec, replica, &namespace);
        Ok(context.kubernetes.converge(&child).await?.1)
    }

    async fn detach_except(&mut self, regions: &[String]) -> Result<Health, ReconcileError> {
        let mut health = Health::Synced;
        for replica in std::mem::take(&mut self.replicas) {
            if !regions.contains(&replica.region_name) {
                match self.detach(&replica).await? {
                    Health::Synced => continue,
                    failed => health = health.worse(failed),
                }
            }
            self.replicas.push(replica);
        }
        Ok(health)
    }

    async fn detach(&self, replica: &LocalReplicaStatus) -> Result<Health, ReconcileError> {
        let (object, cluster) = (&self.observed.object, &replica.storage_cluster);
        if !self.observed.may_detach(replica) {
            return Ok(Health::Synced);
        }
        let name = &object.spec.global_table_name;
        if let Some(replicator) = self.replicator(cluster) {
            return replicator.detach(name).await;
        }
        let note = format!(
            "StorageCluster {cluster} is gone; if it returns, run `stator replica detach {name}` there"
        );
        self.context
            .kubernetes
            .publish(&object.object_ref(&()), &EventDraft::warning("NotDetached", note))
            .await;
        Ok(Health::Synced)
    }

    fn replicator(&self, cluster: &str) -> Option<Replicator<'a>> {
        Some(Replicator {
            cluster: self.observed.cluster(cluster)?,
            about: self.observed.object.object_ref(&()),
            context: self.context,
        })
    }
}
