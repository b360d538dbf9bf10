//! A database on Kubernetes, as kubectl shows it.
//!
//! The program runs kubectl and links no client of its own, so every kind of kubeconfig and login works.
//! The names are those of `operator/resources/src/names.rs`, which never change.

mod forward;
mod kubectl;
mod object;

use anyhow::{Context as _, Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stator_kit::sigv4::AccessKey;
use stator_kit::task::TaskOwner;
use stator_kit::text::{decode, trimmed};

pub(crate) use self::forward::PortForward;
pub(crate) use self::kubectl::{Kubectl, last_words};
pub(crate) use self::object::Object;
use crate::config::KubernetesOptions;

const DEFAULT_CLUSTER: &str = "default";
const STORAGE_CLUSTERS: &str = "storageclusters.stator.dev";
const OPERATOR_PODS: &str =
    "--selector=app.kubernetes.io/name=stator,app.kubernetes.io/component=operator";
/// How many pods are tried for a port-forward. Kubernetes calls a pod ready for a while after its machine has died.
const FORWARD_ATTEMPTS_MAX: usize = 3;

/// One StorageCluster.
pub(crate) struct Installation {
    /// It works in the cluster's namespace.
    pub(crate) kubectl: Kubectl,
    pub(crate) cluster: Object,
}

impl Installation {
    pub(crate) async fn find(options: &KubernetesOptions) -> Result<Self> {
        let kubectl = Kubectl::new(options);
        let clusters = kubectl.list(&[STORAGE_CLUSTERS]).await.map_err(|error| {
            if error.to_string().contains("have a resource type") {
                anyhow!("Stator is not installed on this Kubernetes cluster. Is --context right?")
            } else {
                error
            }
        })?;
        if clusters.is_empty() {
            // Not everybody may look into other namespaces.
            let all = kubectl.list(&[STORAGE_CLUSTERS, "--all-namespaces"]).await;
            let all = all.unwrap_or_default();
            let mut namespaces: Vec<&str> = all.iter().map(Object::namespace).collect();
            namespaces.dedup();
            let next = match namespaces.as_slice() {
                [] => "Name another one with --namespace, or apply a Table".to_owned(),
                some => format!("With --namespace, choose one of: {}", some.join(", ")),
            };
            bail!("the namespace has no StorageCluster. {next}");
        }
        let cluster = choose(clusters, options.cluster.as_deref())?;
        Ok(Self { kubectl: kubectl.in_namespace(cluster.namespace()), cluster })
    }

    pub(crate) fn name(&self) -> &str {
        self.cluster.name()
    }

    pub(crate) fn region(&self) -> &str {
        self.cluster.text("/spec/region").unwrap_or("us-east-1")
    }

    pub(crate) fn root_secret(&self) -> String {
        format!("{}-root", self.name())
    }

    pub(crate) async fn root_key(&self) -> Result<AccessKey> {
        let name = self.root_secret();
        let secret = self.kubectl.get(&["secret", &name]).await.with_context(|| {
            format!("the Secret {name} cannot be read (to sign with another key, name a --profile)")
        })?;
        let part = |member: &str| {
            let bytes = secret.text(&format!("/data/{member}")).map(|text| BASE64.decode(text));
            let text = bytes.and_then(|bytes| Some(decode(&bytes.ok()?).ok()?.into_owned()));
            let text = text.with_context(|| format!("the Secret {name} has no {member}"))?;
            anyhow::Ok(trimmed(&text).to_owned())
        };
        Ok(AccessKey::new(part("AWS_ACCESS_KEY_ID")?, part("AWS_SECRET_ACCESS_KEY")?))
    }

    /// The CA certificates in a Secret, as PEM.
    pub(crate) async fn authorities(&self, secret: &str) -> Result<String> {
        let secret = self.kubectl.get(&["secret", secret]).await?;
        let encoded = secret.text("/data/ca.crt").filter(|text| !text.is_empty());
        let bytes = BASE64.decode(encoded.context("it has no ca.crt")?)?;
        // Some bundles have names in old encodings between the certificates.
        Ok(decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes)).into_owned())
    }

    /// The objects of a kind that the operator has made for the storage nodes.
    pub(crate) async fn storage_objects(&self, kind: &str) -> Result<Vec<Object>> {
        let selector = format!("--selector=stator.dev/storage-cluster={}", self.name());
        self.kubectl.list(&[kind, &selector]).await
    }

    /// The objects of a kind that the operator has made for these caches.
    pub(crate) async fn cache_objects(&self, kind: &str, caches: &[Object]) -> Result<Vec<Object>> {
        if caches.is_empty() {
            return Ok(Vec::new());
        }
        let names: Vec<&str> = caches.iter().map(Object::name).collect();
        let selector = format!("--selector=stator.dev/dax-cluster in ({})", names.join(","));
        self.kubectl.list(&[kind, &selector]).await
    }

    /// The DaxClusters in front of this cluster.
    pub(crate) async fn caches(&self) -> Result<Vec<Object>> {
        let mut caches = self.kubectl.list(&["daxclusters.stator.dev"]).await?;
        caches.retain(|cache| match cache.0.pointer("/spec/upstream") {
            Some(_) => cache.text("/spec/upstream/storageCluster") == Some(self.name()),
            None => cache.name() == self.name(),
        });
        Ok(caches)
    }

    /// The `tables`, `backups` or `scheduledbackups` of this cluster.
    pub(crate) async fn declared(&self, kind: &str) -> Result<Vec<Object>> {
        let mut objects = self.kubectl.list(&[&format!("{kind}.stator.dev")]).await?;
        objects.retain(|object| {
            let named = object.text("/spec/storageCluster");
            let named = named.or_else(|| object.text("/status/stator/storageCluster"));
            named.unwrap_or(DEFAULT_CLUSTER) == self.name()
        });
        Ok(objects)
    }

    /// They may be in any namespace.
    pub(crate) async fn operator_pods(&self) -> Result<Vec<Object>> {
        match self.kubectl.list(&["pods", OPERATOR_PODS, "--all-namespaces"]).await {
            Ok(pods) => Ok(pods),
            Err(refusal) => {
                let here = self.kubectl.list(&["pods", OPERATOR_PODS]).await;
                here.ok().filter(|pods| !pods.is_empty()).ok_or(refusal)
            }
        }
    }

    /// Forwards ports to a storage pod: the `asked` one, or else a ready one if there is any.
    ///
    /// A pod that is not ready can still tell what it waits for.
    pub(crate) async fn forward(
        &self,
        asked: Option<&str>,
        tasks: &TaskOwner,
    ) -> Result<PortForward> {
        let mut pods = self.storage_objects("pods").await?;
        pods.retain(|pod| pod.is_running() && asked.is_none_or(|name| pod.name() == name));
        pods.sort_by_key(|pod| !pod.is_ready());
        let name = asked.map(|name| format!("{name} ")).unwrap_or_default();
        let mut failure = anyhow!("no pod {name}of the StorageCluster {} runs", self.name());
        for pod in pods.iter().take(FORWARD_ATTEMPTS_MAX) {
            match PortForward::open(&self.kubectl, pod.name(), tasks).await {
                Ok(forward) => return Ok(forward),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

fn choose(clusters: Vec<Object>, asked: Option<&str>) -> Result<Object> {
    let names = clusters.iter().map(Object::name).collect::<Vec<_>>().join(", ");
    let takes_any = asked.is_none() && clusters.len() == 1;
    let wanted = asked.unwrap_or(DEFAULT_CLUSTER);
    let chosen = clusters.into_iter().find(|cluster| takes_any || cluster.name() == wanted);
    chosen.with_context(|| match asked {
        Some(name) => format!("the namespace has no StorageCluster {name:?}; it has {names}"),
        None => format!(
            "the namespace has several StorageClusters. With --cluster, choose one of {names}"
        ),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cluster_is_chosen_only_if_there_is_no_doubt() {
        let chosen = |names: &[&str], asked| {
            let named = |name: &&str| Object(json!({"metadata": {"name": name}}));
            let chosen = choose(names.iter().map(named).collect(), asked);
            chosen.ok().map(|cluster| cluster.name().to_owned())
        };
        assert_eq!(chosen(&["a"], None).as_deref(), Some("a"));
        assert_eq!(chosen(&["a", "default"], None).as_deref(), Some("default"));
        assert_eq!(chosen(&["a", "default"], Some("a")).as_deref(), Some("a"));
        assert_eq!(chosen(&["a", "b"], None), None);
        assert_eq!(chosen(&["default"], Some("a")), None);
    }
}
