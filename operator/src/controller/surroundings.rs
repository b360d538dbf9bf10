//! What the Tables of one storage cluster read alike from the API server.
//!
//! The operator may neither list nor watch Secrets, so it cannot take all of this from watches. It caches the reads instead (`rest`).

use std::sync::Arc;

use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, ResourceExt as _, api::ObjectMeta};

use super::{Context, ReconcileError, absence, database::Database, guests};
use crate::{
    crd::{StorageCluster, Table, table::DEFAULT_STORAGE_CLUSTER},
    names::StorageNames,
    plan::{
        absence::{Absence, MOMENT},
        deletion::NAMESPACE_POLICY_ANNOTATION,
        dependent::cluster_state,
        table::ClusterState,
    },
};

/// The objects around a `Table`.
pub(super) struct Surroundings {
    pub(super) namespace_deletion_policy: Option<String>,
    pub(super) cluster: Result<StorageCluster, Absence>,
    /// Set when the DaxCluster `default` is wanted and missing.
    pub(super) default_dax: Option<Absence>,
    /// `None` unless the cluster is available, and the operator has its key.
    pub(super) database: Option<Database>,
}

/// Drops the surroundings that were read before this change of a `StorageCluster`, also those of its guests.
pub(super) fn invalidate(cluster: &ObjectMeta, context: &Context) {
    let name = |part: &Option<String>| part.clone().unwrap_or_default();
    let changed = StorageNames::new(&name(&cluster.name), &name(&cluster.namespace));
    let cache = &context.rests.surroundings;
    cache.wake_if(|namespace, reference| StorageNames::referenced(reference, namespace) == changed);
}

/// Returns the surroundings that were read within the last resync period, if the cluster has not changed since.
pub(super) fn cached(table: &Table, context: &Context) -> Option<Arc<Surroundings>> {
    context.rests.surroundings.seen(&key(table), context)
}

/// Returns the surroundings from a read of the API server that began after this call.
///
/// The Tables of a cluster read one at a time, and all that have waited share the next read. So the reads of a burst do not grow
/// with its Tables, and each write still follows a fresh read.
pub(super) async fn read(
    table: &Table,
    context: &Context,
) -> Result<Arc<Surroundings>, ReconcileError> {
    let cache = &context.rests.surroundings;
    let earlier = cache.last_reading();
    let namespace = table.namespace().unwrap_or_default();
    let queue = format!("{namespace}/{}", table.spec.storage_cluster());
    let _permit = context.cluster_reads.enter(queue).await;
    match cache.read_after(&key(table), earlier) {
        Some(shared) => Ok(shared),
        None => fetch(table, context).await,
    }
}

/// Reads the surroundings from the API server, and keeps them for the other Tables of the cluster.
async fn fetch(table: &Table, context: &Context) -> Result<Arc<Surroundings>, ReconcileError> {
    let reading = context.rests.surroundings.begin(&key(table), context);
    let namespace = table.namespace().unwrap_or_default();
    let name = table.spec.storage_cluster().to_owned();
    let namespaces: Api<Namespace> = Api::all(context.kubernetes.client());
    let annotations = namespaces.get_opt(&namespace).await?.and_then(|it| it.metadata.annotations);
    let cluster = match StorageNames::of_host(&name) {
        // A guest creates no cluster, and learns nothing about what a deleted one has left.
        Some(_) => guests::cluster(&name, &namespace, context)
            .await?
            .ok_or(Absence { lasts: MOMENT, remains: None }),
        None => {
            absence::storage_cluster(table, &StorageNames::new(&name, &namespace), context).await?
        }
    };
    let default_dax = match name.as_str() {
        DEFAULT_STORAGE_CLUSTER => absence::default_dax(&namespace, context).await?,
        _ => None,
    };
    let database = match &cluster {
        Ok(cluster) if cluster_state(cluster) == ClusterState::Available => {
            Database::connect(cluster, context).await?
        }
        _ => None,
    };
    let namespace_deletion_policy =
        annotations.and_then(|mut annotations| annotations.remove(NAMESPACE_POLICY_ANNOTATION));
    let found =
        Arc::new(Surroundings { namespace_deletion_policy, cluster, default_dax, database });
    if found.cluster.is_ok() {
        reading.keep(&key(table), Arc::clone(&found));
    }
    Ok(found)
}

/// Stands for all Tables of the namespace that name the same storage cluster.
fn key(table: &Table) -> ObjectMeta {
    let name = Some(table.spec.storage_cluster().to_owned());
    ObjectMeta { namespace: table.namespace(), name, ..ObjectMeta::default() }
}
