//! Looks for the clusters that Tables need, and for the Secrets and volumes that deleted ones have left.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::{
    Api,
    api::{ListParams, ObjectMeta},
};

use super::{Context, ReconcileError};
use crate::{
    crd::{DaxCluster, StorageCluster, StorageClusterSpec, Table, table::DEFAULT_STORAGE_CLUSTER},
    names::{DAX_CLUSTER_LABEL, DaxNames, RACK_LABEL, STORAGE_CLUSTER_LABEL, StorageNames},
    plan::absence::{Absence, Remains, SERVED_SPEC_ANNOTATION, VolumeView},
};

/// The StorageCluster of a Table, or since when it is missing and what it has left.
pub(super) async fn storage_cluster(
    table: &Table,
    names: &StorageNames,
    context: &Context,
) -> Result<Result<StorageCluster, Absence>, ReconcileError> {
    let api: Api<StorageCluster> = context.kubernetes.namespaced(&names.namespace);
    let key = format!("StorageCluster/{}/{}", names.namespace, names.cluster);
    if let Some(cluster) = api.get_opt(&names.cluster).await? {
        context.found(&key);
        return Ok(Ok(cluster));
    }
    let secret = metadata(names, &names.root_secret(), context).await?;
    let volumes = volumes(names, context).await?;
    let remains = if secret.is_none() && volumes.is_empty() {
        None
    } else {
        let status = table.status.as_ref();
        let home = status.and_then(|status| status.ack_resource_metadata.clone());
        Some(Box::new(Remains {
            secret: secret.and_then(|secret| secret.name),
            volumes,
            spec: served_spec(names, context).await?,
            home: home.map(|home| (home.region, home.owner_account_id)),
        }))
    };
    Ok(Err(Absence { lasts: context.missed_for(&key), remains }))
}

/// As [`storage_cluster`], for the DaxCluster `default`. Nothing when it exists, or when the chart's values want none.
pub(super) async fn default_dax(
    namespace: &str,
    context: &Context,
) -> Result<Option<Absence>, ReconcileError> {
    if !(context.defaults.create_default_clusters && context.defaults.dax_cluster.enabled) {
        return Ok(None);
    }
    let api: Api<DaxCluster> = context.kubernetes.namespaced(namespace);
    let key = format!("DaxCluster/{namespace}/{DEFAULT_STORAGE_CLUSTER}");
    if api.get_opt(DEFAULT_STORAGE_CLUSTER).await?.is_some() {
        context.found(&key);
        return Ok(None);
    }
    let names =
        DaxNames { cluster: DEFAULT_STORAGE_CLUSTER.to_owned(), namespace: namespace.to_owned() };
    let secrets = context.kubernetes.namespaced::<Secret>(namespace);
    let secret = secrets.get_opt(&names.peer_ca_secret()).await?;
    let selector = format!("{DAX_CLUSTER_LABEL}={}", names.cluster);
    let is_left = secret.is_some() || !claims(namespace, &selector, context).await?.is_empty();
    Ok(Some(Absence { lasts: context.missed_for(&key), remains: is_left.then(Box::default) }))
}

/// The spec that a storage cluster last served with. The operator keeps it in an annotation of a Secret.
pub(super) async fn served_spec(
    names: &StorageNames,
    context: &Context,
) -> Result<Option<StorageClusterSpec>, ReconcileError> {
    let metadata = metadata(names, &names.credentials_secret(), context).await?;
    let annotations = metadata.and_then(|metadata| metadata.annotations);
    let recorded = annotations.and_then(|mut map| map.remove(SERVED_SPEC_ANNOTATION));
    Ok(recorded.and_then(|text| serde_json::from_str(&text).ok()))
}

/// The volume claims of a storage cluster, by name, without those that are being deleted.
pub(super) async fn volumes(
    names: &StorageNames,
    context: &Context,
) -> Result<Vec<VolumeView>, ReconcileError> {
    let selector = format!("{STORAGE_CLUSTER_LABEL}={}", names.cluster);
    let claims = claims(&names.namespace, &selector, context).await?;
    let staying = claims.into_iter().filter(|claim| claim.metadata.deletion_timestamp.is_none());
    Ok(staying.map(volume_view).collect())
}

fn volume_view(claim: PersistentVolumeClaim) -> VolumeView {
    let labels = claim.metadata.labels.unwrap_or_default();
    let spec = claim.spec.unwrap_or_default();
    let requests = spec.resources.and_then(|resources| resources.requests);
    let size = requests.and_then(|mut requests| requests.remove("storage"));
    let status = claim.status.unwrap_or_default();
    let capacity = status.capacity.and_then(|mut capacity| capacity.remove("storage"));
    let conditions = status.conditions.unwrap_or_default();
    VolumeView {
        name: claim.metadata.name.unwrap_or_default(),
        rack: labels.get(RACK_LABEL).cloned().unwrap_or_default(),
        size: size.map(|size| size.0),
        capacity: capacity.map(|capacity| capacity.0),
        trouble: conditions.into_iter().find_map(|condition| condition.message),
        storage_class_name: spec.storage_class_name,
        created: claim.metadata.creation_timestamp.map(|time| time.0),
    }
}

async fn claims(
    namespace: &str,
    selector: &str,
    context: &Context,
) -> Result<Vec<PersistentVolumeClaim>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = context.kubernetes.namespaced(namespace);
    Ok(api.list(&ListParams::default().labels(selector)).await?.items)
}

async fn metadata(
    names: &StorageNames,
    secret: &str,
    context: &Context,
) -> Result<Option<ObjectMeta>, ReconcileError> {
    let secrets = context.kubernetes.namespaced::<Secret>(&names.namespace);
    Ok(secrets.get_opt(secret).await?.map(|secret| secret.metadata))
}
