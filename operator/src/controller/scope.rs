//! The part of the Kubernetes cluster that one set of watches covers.

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Client, Resource,
    api::{ApiResource, DynamicObject},
};

/// All namespaces, or one. Kubernetes cannot watch a list of them, so each has its own watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// It needs a ClusterRole.
    All,
    /// It needs only a Role in this namespace.
    Namespace(String),
}

impl Scope {
    /// Returns one scope for each distinct namespace, or [`Self::All`] for none.
    pub fn of(mut namespaces: Vec<String>) -> Vec<Self> {
        namespaces.sort();
        namespaces.dedup();
        if namespaces.is_empty() {
            return vec![Self::All];
        }
        namespaces.into_iter().map(Self::Namespace).collect()
    }

    pub(super) fn contains(&self, namespace: &str) -> bool {
        match self {
            Self::All => true,
            Self::Namespace(own) => own == namespace,
        }
    }

    pub(super) fn api<K>(&self, client: Client) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match self {
            Self::All => Api::all(client),
            Self::Namespace(namespace) => Api::namespaced(client, namespace),
        }
    }

    pub(super) fn dynamic_api(&self, client: Client, kind: &ApiResource) -> Api<DynamicObject> {
        match self {
            Self::All => Api::all_with(client, kind),
            Self::Namespace(namespace) => Api::namespaced_with(client, namespace, kind),
        }
    }
}
