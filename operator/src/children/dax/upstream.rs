//! The DynamoDB endpoint behind a `DaxCluster`: a storage cluster of the same namespace, or any other.

use thiserror::Error;

use crate::{
    crd::{DaxCluster, StorageCluster},
    names::StorageNames,
    plan::{guests::admitted, hibernation, tls},
};

/// The endpoint behind the cache, and what it takes to use it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedUpstream {
    /// URL of the DynamoDB API.
    pub endpoint: String,
    /// Secret with the CA of a storage cluster that serves TLS.
    pub authority_secret: Option<String>,
    /// The Region that requests to the endpoint are signed for.
    pub region: String,
    /// Part of the ARNs that policies name. Unknown for an endpoint that is no storage cluster.
    pub account_id: Option<String>,
    /// The storage cluster's `spec.wording`.
    pub wording: Option<String>,
    /// Secret with the access key for the endpoint. Without one, the nodes use the role of their service account.
    pub key_secret: Option<String>,
    /// Secret with the list of callers that the cache accepts.
    pub callers_secret: String,
    /// Whether the storage cluster hibernates. The cache then has no pods either.
    pub is_hibernating: bool,
    /// The namespaces that the storage cluster has admitted. Their sidecars may use the cache.
    pub guests: Vec<String>,
}

/// Why a DaxCluster has no children yet.
#[derive(Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum DaxError {
    /// The `StorageCluster` of this name, which the cache is to serve, does not exist.
    #[error("StorageCluster {0} does not exist")]
    NoStorageCluster(String),
    /// The StatefulSet of this name has no claims, and the upstream has no table for the attribute lists.
    #[error(
        "spec.upstream.endpoint needs claims, which StatefulSet {0} cannot get; delete the StatefulSet, and then restart the DAX clients"
    )]
    NeedsClaims(String),
    /// The CRD's schema should have refused this value.
    #[error("spec.{field}: {value:?} cannot be read")]
    BadValue {
        /// The path of the field below `spec`.
        field: &'static str,
        /// The text that cannot be read.
        value: String,
    },
}

/// Gathers what it takes to use the endpoint behind the cache. `storage` is the storage cluster that
/// [`DaxCluster::storage_cluster_name`] names.
///
/// # Errors
///
/// [`DaxError::NoStorageCluster`] when it does not exist.
pub fn resolve(
    cluster: &DaxCluster,
    storage: Option<&StorageCluster>,
) -> Result<ResolvedUpstream, DaxError> {
    if let Some(name) = cluster.storage_cluster_name() {
        let storage = storage.ok_or_else(|| DaxError::NoStorageCluster(name.clone()))?;
        let names = StorageNames::of(storage);
        return Ok(ResolvedUpstream {
            endpoint: tls::endpoint(storage),
            authority_secret: tls::is_preferred(storage).then(|| names.api_tls_secret()),
            region: storage.spec.region.clone(),
            account_id: Some(storage.spec.account_id.clone()),
            wording: storage.spec.wording.clone(),
            key_secret: Some(names.dax_secret()),
            callers_secret: names.credentials_secret(),
            is_hibernating: hibernation::of_dependent(storage).is_some(),
            guests: admitted(storage).map(|guest| guest.namespace.clone()).collect(),
        });
    }
    let upstream = cluster.spec.upstream.clone().unwrap_or_default();
    let need = |field: &'static str, value: Option<String>| {
        value.ok_or(DaxError::BadValue { field, value: String::new() })
    };
    Ok(ResolvedUpstream {
        endpoint: need("upstream.endpoint", upstream.endpoint)?,
        region: need("upstream.region", upstream.region)?,
        account_id: None,
        authority_secret: None,
        wording: None,
        key_secret: upstream.credentials_secret_name,
        callers_secret: need("upstream.callersSecretName", upstream.callers_secret_name)?,
        is_hibernating: false,
        guests: Vec::new(),
    })
}
