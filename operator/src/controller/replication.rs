//! Applies the replication plan of one table to one storage cluster.

use std::sync::Arc;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Resource as _, ResourceExt as _};
use stator_admin_api::{Peer, ReplicationChange};

use super::{Context, ReconcileError, database::Database, table::cluster_state};
use crate::{
    crd::{Reason, StorageCluster, Table, replication::LocalReplicaStatus},
    names::StorageNames,
    plan::{
        EventDraft, Health,
        replication::{Wanted, event, holders, is_attached, pairing, plan},
        table::{ClusterState, TablePlan, TableReport, TableStep, is_read_only, with_replicas},
    },
    service::{AdminService, ServiceError},
};

pub(super) struct Replicator<'a> {
    pub(super) cluster: &'a StorageCluster,
    /// The object that gets the Events.
    pub(super) about: ObjectReference,
    pub(super) context: &'a Context,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Reconcile(#[from] ReconcileError),
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl Replicator<'_> {
    pub(super) fn new_status(&self) -> LocalReplicaStatus {
        LocalReplicaStatus {
            storage_cluster: self.cluster.name_any(),
            region_name: self.cluster.spec.region.clone(),
            ..LocalReplicaStatus::default()
        }
    }

    pub(super) async fn converge(
        &self,
        wanted: &Wanted,
        status: &mut LocalReplicaStatus,
    ) -> Result<Health, ReconcileError> {
        self.health(Box::pin(self.try_converge(wanted, status)).await)
    }

    /// Returns [`Health::Synced`] once the table no longer replicates.
    pub(super) async fn detach(&self, table_name: &str) -> Result<Health, ReconcileError> {
        self.health(Box::pin(self.try_detach(table_name)).await)
    }

    async fn try_converge(
        &self,
        wanted: &Wanted,
        status: &mut LocalReplicaStatus,
    ) -> Result<Health, Failure> {
        let admin = connect(self.cluster, self.context).await?;
        let Some(live) = admin.replication().await? else {
            let message = format!(
                "the image of StorageCluster {} is too old for global tables",
                status.storage_cluster
            );
            return Ok(Health::Recoverable { available: true, reason: Reason::Refused, message });
        };
        let plan = plan(wanted, status, &live);
        for change in &plan.changes {
            self.change(admin.as_ref(), &wanted.table_name, change).await?;
        }
        *status = plan.status;
        for region in &plan.pair {
            if let Some(peer) = self.local_peer(&wanted.table_name, region, &live.peers).await? {
                admin.add_peer(&peer).await?;
                let note =
                    format!("{} now trusts {region} at {}", status.region_name, peer.address);
                self.context
                    .kubernetes
                    .publish(&self.about, &EventDraft::normal("Paired", note))
                    .await;
            }
        }
        Ok(plan.health)
    }

    async fn try_detach(&self, table_name: &str) -> Result<Health, Failure> {
        let admin = connect(self.cluster, self.context).await?;
        if admin.replication().await?.is_some_and(|live| is_attached(table_name, &live)) {
            self.change(admin.as_ref(), table_name, &ReplicationChange::Detach).await?;
        }
        Ok(Health::Synced)
    }

    async fn change(
        &self,
        admin: &dyn AdminService,
        table_name: &str,
        change: &ReplicationChange,
    ) -> Result<(), ServiceError> {
        admin.change_replication(table_name, change).await?;
        self.context
            .kubernetes
            .publish(&self.about, &event(change, &self.cluster.spec.region))
            .await;
        Ok(())
    }

    /// The peer to add, if a running cluster of this namespace holds the table in `region`.
    async fn local_peer(
        &self,
        table_name: &str,
        region: &str,
        known: &[Peer],
    ) -> Result<Option<Peer>, Failure> {
        let (kubernetes, namespace) =
            (&self.context.kubernetes, self.cluster.namespace().unwrap_or_default());
        let clusters: Vec<StorageCluster> =
            kubernetes.list(&namespace, None).await.map_err(ReconcileError::from)?;
        let tables: Vec<Table> =
            kubernetes.list(&namespace, None).await.map_err(ReconcileError::from)?;
        let other = match holders(table_name, region, &clusters, &tables).as_slice() {
            [(other, _)] if cluster_state(other) == ClusterState::Available => *other,
            _ => return Ok(None),
        };
        let identity = connect(other, self.context).await?.replication_identity().await?;
        Ok(pairing(identity, &StorageNames::of(other), known))
    }

    /// No refusal is terminal: the remedy, such as a higher format level, is often outside the manifest.
    fn health(&self, result: Result<Health, Failure>) -> Result<Health, ReconcileError> {
        match result {
            Ok(health) => Ok(health),
            Err(Failure::Reconcile(error)) => Err(error),
            Err(Failure::Service(error)) => Ok(Health::Recoverable {
                available: cluster_state(self.cluster) == ClusterState::Available,
                reason: match error {
                    ServiceError::Refused { .. } => Reason::Refused,
                    ServiceError::NotSent(_) | ServiceError::Unreachable(_) => {
                        Reason::StorageUnreachable
                    }
                },
                message: error.to_string(),
            }),
        }
    }
}

async fn connect(
    cluster: &StorageCluster,
    context: &Context,
) -> Result<Arc<dyn AdminService>, Failure> {
    let database = Database::connect(cluster, context).await?;
    let Some(database) = database.filter(|_| cluster_state(cluster) == ClusterState::Available)
    else {
        return Err(ServiceError::Unreachable(format!(
            "StorageCluster {} is not available",
            cluster.name_any()
        ))
        .into());
    };
    Ok(database.admin(context).await?)
}

/// Applies `spec.tableReplicas` once the table itself needs no step. Returns the report with the outcome.
pub(super) async fn table_replicas(
    table: &Table,
    plan: &TablePlan,
    report: TableReport,
    context: &Context,
) -> Result<TableReport, ReconcileError> {
    let spec = &table.spec;
    let before = report.status.stator.as_ref().and_then(|stator| stator.replication.clone());
    let mut replica = before
        .filter(|_| spec.table_replicas.is_some())
        .map(|before| LocalReplicaStatus { peers: Vec::new(), ..before });
    let is_due = (spec.lists_replicas() || replica.is_some())
        && plan.step == TableStep::Report
        && report.health.allows_replication()
        && table.metadata.deletion_timestamp.is_none();
    let clusters =
        context.kubernetes.namespaced::<StorageCluster>(&table.namespace().unwrap_or_default());
    let mut outcome = None;
    if is_due && let Some(cluster) = clusters.get_opt(spec.storage_cluster()).await? {
        let replicator = Replicator { cluster: &cluster, about: table.object_ref(&()), context };
        let wanted = wanted_by(table);
        let health = if spec.lists_replicas() || wanted.is_read_only {
            let replica = replica.get_or_insert_with(|| replicator.new_status());
            replicator.converge(&wanted, replica).await?
        } else {
            let health = replicator.detach(&spec.table_name).await?;
            replica.take_if(|_| health == Health::Synced);
            health
        };
        outcome = Some(health);
    }
    Ok(with_replicas(report, replica, outcome))
}

fn wanted_by(table: &Table) -> Wanted {
    let replicas = table.spec.table_replicas.iter().flatten();
    Wanted {
        table_name: table.spec.table_name.clone(),
        regions: replicas.filter_map(|replica| replica.region_name.clone()).collect(),
        merge: table.spec.merges(),
        is_read_only: is_read_only(table),
    }
}
