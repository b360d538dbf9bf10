//! The operator's defaults, for everything that a manifest leaves open. The Helm chart writes them into a ConfigMap
//! (`charts/stator/templates/configmap.yaml`).

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::crd::{DaxClusterSpec, StorageClusterSpec};

/// The file behind `--defaults-file`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Defaults {
    /// Image of the storage nodes of a cluster that names none.
    pub storage_node_image: String,
    /// Image of the cache nodes of a cluster that names none.
    pub dax_proxy_image: String,
    /// Image of workers. It comes from `--worker-image`, because an older operator would refuse the key.
    #[serde(skip)]
    pub worker_image: String,
    /// Pull policy of these images.
    pub image_pull_policy: String,
    /// Secrets with which kubelets pull these images.
    pub image_pull_secrets: Vec<Map<String, Value>>,
    /// Whether the pods of clusters get NetworkPolicies.
    pub network_policies: bool,
    /// The operator's namespace. NetworkPolicies let the operator reach the admin API.
    pub operator_namespace: String,
    /// The labels of the operator's pods.
    pub operator_pod_labels: BTreeMap<String, String>,
    /// The DNS domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// Settings for the pods of all clusters.
    pub pods: PodDefaults,
    /// Whether the first Table of a namespace creates the clusters `default`.
    pub create_default_clusters: bool,
    /// The spec of the StorageCluster `default`.
    pub storage_cluster: StorageClusterSpec,
    /// The DaxCluster `default`.
    pub dax_cluster: DefaultDaxCluster,
}

/// Settings for the pods of all clusters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PodDefaults {
    /// Further labels of each pod.
    pub labels: BTreeMap<String, String>,
    /// Further annotations of each pod.
    pub annotations: BTreeMap<String, String>,
    /// Empty for none.
    pub priority_class_name: String,
    /// Further environment variables, as in a container. The operator's own variables take precedence.
    pub env: Vec<Map<String, Value>>,
    /// Whether admission assigns user and group ids, as on OpenShift.
    pub platform_user_ids: bool,
    /// Whether a container gets limits for processor time and memory where it has none.
    pub default_limits: bool,
    /// Whether pods also listen on IPv6. `None` leaves it to [`Self::detect_ipv6`].
    pub ipv6: Option<bool>,
}

impl PodDefaults {
    /// Assumes that all pods have the address families of the operator's pod.
    pub fn detect_ipv6(&mut self, operator_ips: &[IpAddr]) {
        self.ipv6.get_or_insert_with(|| operator_ips.iter().any(IpAddr::is_ipv6));
    }

    /// The wildcard address with this port.
    ///
    /// The operator chooses the family, because older images have no fallback for a kernel without IPv6. `[::]` also accepts IPv4:
    /// a pod's network namespace starts with `net.ipv6.bindv6only=0`.
    pub fn listen(&self, port: u16) -> SocketAddr {
        match self.ipv6 {
            Some(true) => (Ipv6Addr::UNSPECIFIED, port).into(),
            _ => (Ipv4Addr::UNSPECIFIED, port).into(),
        }
    }
}

/// The DaxCluster `default`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct DefaultDaxCluster {
    /// Whether the operator creates one.
    pub enabled: bool,
    /// The spec that the operator creates it with.
    pub spec: DaxClusterSpec,
}

impl Default for DefaultDaxCluster {
    fn default() -> Self {
        let spec = DaxClusterSpec {
            replicas: 3,
            memory: "128Mi".to_owned(),
            coherent: true,
            fresh_queries: Some(true),
            ..DaxClusterSpec::default()
        };
        Self { enabled: true, spec }
    }
}

impl Default for Defaults {
    fn default() -> Self {
        let image = |program: &str| format!("local/stator-{program}:{}", env!("CARGO_PKG_VERSION"));
        Self {
            storage_node_image: image("storage-node"),
            dax_proxy_image: image("dax-proxy"),
            worker_image: image("operator"),
            image_pull_policy: "IfNotPresent".to_owned(),
            image_pull_secrets: Vec::new(),
            network_policies: true,
            operator_namespace: "stator-system".to_owned(),
            operator_pod_labels: BTreeMap::from([(
                "app.kubernetes.io/component".to_owned(),
                "operator".to_owned(),
            )]),
            cluster_domain: "cluster.local".to_owned(),
            pods: PodDefaults::default(),
            create_default_clusters: true,
            storage_cluster: StorageClusterSpec::default(),
            dax_cluster: DefaultDaxCluster::default(),
        }
    }
}

impl Defaults {
    /// The pull policy for `image`: the one that the manifest has `asked` for, else the default.
    ///
    /// Images without a registry are called `local/…` and are never pulled: a runtime would look for them at Docker Hub, where
    /// that name belongs to somebody else.
    pub fn pull_policy<'a>(&'a self, image: &str, asked: Option<&'a str>) -> &'a str {
        let otherwise = if image.starts_with("local/") { "Never" } else { &self.image_pull_policy };
        asked.unwrap_or(otherwise)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_file_is_all_defaults() {
        assert_eq!(stator_yaml::from_str::<Defaults>("{}").unwrap(), Defaults::default());
    }

    #[test]
    fn an_image_without_a_registry_is_never_pulled() {
        let defaults = Defaults::default();
        assert_eq!(defaults.pull_policy(&defaults.dax_proxy_image, None), "Never");
        let elsewhere = "registry.example.com/local/stator-dax-proxy:1";
        assert_eq!(defaults.pull_policy(elsewhere, None), "IfNotPresent");
        assert_eq!(defaults.pull_policy("local/mine", Some("Always")), "Always");
    }

    #[test]
    fn pods_listen_on_ipv6_if_the_operator_has_it_or_the_chart_says_so() {
        for (ipv6, ips, expected) in [
            (None, "10.0.0.1", "0.0.0.0:1"),
            (None, "fd00::1", "[::]:1"),
            (None, "10.0.0.1,fd00::1", "[::]:1"),
            (Some(false), "10.0.0.1,fd00::1", "0.0.0.0:1"),
            (Some(true), "10.0.0.1", "[::]:1"),
        ] {
            let mut pods = PodDefaults { ipv6, ..PodDefaults::default() };
            pods.detect_ipv6(&ips.split(',').map(|ip| ip.parse().unwrap()).collect::<Vec<_>>());
            assert_eq!(pods.listen(1).to_string(), expected, "{ipv6:?}, {ips}");
        }
    }

    #[test]
    fn an_unknown_member_is_refused() {
        assert!(stator_yaml::from_str::<Defaults>("storageNodeImages: x").is_err());
    }
}
