//! Where a cache keeps the attribute lists whose ids its DAX clients remember for ever (ADR 0097).

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};

use super::DaxError;
use crate::crd::{DaxCluster, storage_cluster::Volume};

/// The size of a claim that the spec does not describe.
const CLAIM_SIZE: &str = "1Gi";

/// Where the lists outlive the pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListStore {
    /// In the table [`crate::names::LIST_TABLE`] of the storage cluster. A pod can then start on any kube node.
    Table,
    /// On such a claim of each pod.
    Claims(Volume),
}

impl ListStore {
    /// Chooses for a cache with the StatefulSet `set`. `has_claims` says whether an earlier StatefulSet has left claims.
    ///
    /// An existing StatefulSet overrules the spec, because its claim templates are immutable. The two can differ: the CRD of
    /// release 0.5 adds `spec.volume` during a rollback, and a manifest that replaces the object removes it.
    ///
    /// # Errors
    ///
    /// [`DaxError::NeedsClaims`] if a cache without claims has got an upstream that is no storage cluster.
    pub fn choose(
        cluster: &DaxCluster,
        set: Option<&StatefulSet>,
        has_claims: bool,
    ) -> Result<Self, DaxError> {
        let (spec, has_table) = (&cluster.spec, cluster.storage_cluster_name().is_some());
        let claims =
            |template| Self::Claims(spec.volume.clone().unwrap_or_else(|| volume(template)));
        let Some(set) = set else {
            // The spec's own image may be of release 0.5, which would lose the lists with its pods.
            let needs_claims = has_claims || spec.volume.is_some() || spec.image.is_some();
            return Ok(if has_table && !needs_claims { Self::Table } else { claims(None) });
        };
        match set.spec.as_ref().and_then(|spec| spec.volume_claim_templates.as_ref()?.first()) {
            template @ Some(_) => Ok(claims(template)),
            None if has_table => Ok(Self::Table),
            None => Err(DaxError::NeedsClaims(set.metadata.name.clone().unwrap_or_default())),
        }
    }
}

/// The volume that a claim template describes, or else the default one.
fn volume(template: Option<&PersistentVolumeClaim>) -> Volume {
    let spec = template.and_then(|template| template.spec.as_ref());
    let size = spec.and_then(|spec| spec.resources.as_ref()?.requests.as_ref()?.get("storage"));
    Volume {
        size: size.map_or(CLAIM_SIZE, |size| &size.0).to_owned(),
        storage_class_name: spec.and_then(|spec| spec.storage_class_name.clone()),
    }
}
