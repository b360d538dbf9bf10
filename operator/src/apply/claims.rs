//! Writes the user's labels and annotations to volume claims. A StatefulSet cannot change those of its template.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    ResourceExt as _,
    api::{Patch, PatchParams},
};
use serde_json::json;

use super::Kubernetes;
use crate::{
    crd::storage_cluster::ClaimMetadata,
    diff,
    names::{STORAGE_CLUSTER_LABEL, StorageNames},
};

/// A field manager of its own, so that a write removes only what an earlier one has set.
const MANAGER: &str = "stator-operator-claim-metadata";
/// Holds the hash of the metadata, by which the operator notices that an entry was removed.
const HASH_ANNOTATION: &str = "stator.dev/metadata-hash";

impl Kubernetes {
    /// Gives `given` to each claim of a storage cluster that lacks it. `None` takes back what an earlier call has written.
    ///
    /// # Errors
    ///
    /// Those of the API server.
    pub async fn label_claims(
        &self,
        names: &StorageNames,
        given: Option<&ClaimMetadata>,
    ) -> kube::Result<()> {
        let namespace = &names.namespace;
        let selector = format!("{STORAGE_CLUSTER_LABEL}={}", names.cluster);
        let wanted = given.cloned().unwrap_or_default();
        let mut annotations = wanted.annotations.clone();
        annotations.insert(HASH_ANNOTATION.to_owned(), diff::hash(&json!(wanted)));
        let claims: Vec<PersistentVolumeClaim> = self.list(namespace, Some(&selector)).await?;
        for claim in claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
            // With the uid, the write cannot create a claim that was deleted meanwhile.
            let metadata = json!({"name": claim.name_any(), "uid": claim.uid(), "labels": wanted.labels, "annotations": annotations});
            let is_managed = given.is_some() || claim.annotations().contains_key(HASH_ANNOTATION);
            if is_managed && !diff::covers(&json!(claim.metadata), &metadata) {
                let body = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata});
                let api = self.namespaced::<PersistentVolumeClaim>(namespace);
                api.patch(
                    &claim.name_any(),
                    &PatchParams::apply(MANAGER).force(),
                    &Patch::Apply(&body),
                )
                .await?;
            }
        }
        Ok(())
    }
}
