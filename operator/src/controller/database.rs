//! Clients of the database behind a `StorageCluster`, under the operator's key.

use std::sync::Arc;

use stator_kit::sigv4::AccessKey;

use super::{Context, ReconcileError, tls};
use crate::{
    crd::StorageCluster,
    names::{STORAGE_CLUSTER_LABEL, StorageNames},
    observe,
    service::{
        AdminService, BackupService, Endpoint, IamService, ServiceError, StateService, TableService,
    },
};

pub(super) struct Database {
    pub(super) tables: Arc<dyn TableService>,
    pub(super) backups: Arc<dyn BackupService>,
    /// The object, as it was before the first request.
    pub(super) cluster: Box<StorageCluster>,
    names: StorageNames,
    endpoint: Endpoint,
    region: String,
    key: AccessKey,
}

impl Database {
    /// Nothing while there is no Secret with the operator's key.
    pub(super) async fn connect(
        cluster: &StorageCluster,
        context: &Context,
    ) -> Result<Option<Self>, ReconcileError> {
        let names = StorageNames::of(cluster);
        let Some(key) = context.operator_key(&names).await? else {
            return Ok(None);
        };
        let (key, region) = (key.access_key(), cluster.spec.region.clone());
        let endpoint = Endpoint::api(&names, tls::authority(cluster, context).await?);
        Ok(Some(Self {
            tables: context.clients.tables(&endpoint, &region, key.clone()),
            backups: context.clients.backups(&endpoint, &region, key.clone()),
            cluster: Box::new(cluster.clone()),
            names,
            endpoint,
            region,
            key,
        }))
    }

    pub(super) fn iam(&self, context: &Context) -> Arc<dyn IamService> {
        context.clients.iam(&self.endpoint, &self.region, self.key.clone())
    }

    pub(super) fn state(&self, context: &Context) -> Arc<dyn StateService> {
        context.clients.state(&self.endpoint, &self.region, self.key.clone())
    }

    /// Whether the storage nodes belong to the cluster that the operator knows. After the loss of all volumes they form another one,
    /// which knows nothing of the former tables and backups.
    pub(super) async fn is_known(
        &self,
        cluster: &StorageCluster,
        context: &Context,
    ) -> Result<Result<bool, ServiceError>, ReconcileError> {
        let known = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
        let answer = self.admin(context).await?.cluster().await;
        Ok(answer.map(|view| known.is_none_or(|known| known == view.cluster_id)))
    }

    /// The admin API of a storage node that is ready. Without any it is that of the first one, which will not answer.
    pub(super) async fn admin(
        &self,
        context: &Context,
    ) -> Result<Arc<dyn AdminService>, ReconcileError> {
        let label = (STORAGE_CLUSTER_LABEL, self.names.cluster.as_str());
        let pods = observe::pods(&context.kubernetes, &self.names.namespace, label).await?;
        let ready = pods.iter().find(|pod| pod.is_ready && !pod.is_terminating);
        let name = ready.or_else(|| pods.first()).map(|pod| pod.name.as_str()).unwrap_or_default();
        let endpoint = Endpoint::admin(&self.names, name, self.endpoint.authority.as_deref());
        Ok(context.clients.admin(&endpoint, &self.region, self.key.clone()))
    }
}
