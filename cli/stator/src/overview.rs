//! Looks at a cluster, finds what is wrong ([`findings`]), and puts both into [`text`] or JSON.

mod cached_tables;
mod findings;
mod objects;
mod text;

use anyhow::Result;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};
use stator_admin_api::{
    ClusterStatus, Commands, Finding, GlobalTableStatus, MetricsResponse, ProcessMetrics,
    ReplicationStatus, Severity,
};

use self::cached_tables::CachedTable;
use crate::global_tables;
use crate::kube::{Installation, Object};
use crate::target::{Link, Target};

/// All that could be learnt of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// As the node has sent it, with the members of releases that are newer than this program.
    answer: Value,
    /// `None` if no node could be asked.
    cluster: Option<ClusterStatus>,
    /// `None` also from a release that does not pass metrics on.
    pub(crate) metrics: Option<MetricsResponse>,
    /// Empty also from a release without global tables.
    global_tables: Vec<GlobalTableStatus>,
    /// What the rotation of the authority for replication waits for.
    rotation: Option<String>,
    pub(crate) kubernetes: Option<Objects>,
    /// Why no node could be asked. Only on Kubernetes, where there is more to show.
    silence: Option<String>,
}

/// The objects that belong to a StorageCluster.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    pub(crate) cluster: Object,
    pub(crate) caches: Vec<Object>,
    pub(crate) tables: Vec<Object>,
    /// Those of the storage nodes, and then those of the caches.
    pub(crate) pods: Vec<Object>,
    /// Why some of these lists are empty.
    pub(crate) gaps: Vec<String>,
}

/// A cache node, by its metrics.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Cache {
    name: String,
    is_primary: bool,
    /// Of all its caches, since its start.
    hits: u64,
    misses: u64,
    used_bytes: u64,
    capacity_bytes: u64,
}

/// The optional parts of the status for people.
#[derive(Clone, Copy, Default)]
pub(crate) struct Details {
    pub(crate) groups: bool,
    pub(crate) space: bool,
    pub(crate) hits: bool,
}

impl Seen {
    /// # Errors
    /// An endpoint does not answer. On Kubernetes that is only a finding.
    pub(crate) async fn look(target: &Target, link: Result<&Link, &anyhow::Error>) -> Result<Self> {
        let of_nodes = async {
            let link = link.map_err(|error| anyhow::anyhow!("{error:#}"))?;
            let (answer, metrics, replication) = futures::join!(
                link.admin.get::<Value>("/v1/cluster"),
                link.admin.get::<MetricsResponse>("/v1/metrics"),
                global_tables::status(&link.admin),
            );
            let answer = answer?;
            let cluster = Some(ClusterStatus::deserialize(&answer)?);
            let ReplicationStatus { tables: global_tables, rotation, .. } =
                replication.unwrap_or_default();
            anyhow::Ok(Self {
                answer,
                cluster,
                global_tables,
                rotation,
                metrics: metrics.ok(),
                ..Self::default()
            })
        };
        let Some(installation) = &target.installation else { return of_nodes.await };
        let (seen, objects) = futures::join!(of_nodes, Objects::of(installation));
        let seen = seen.unwrap_or_else(|error| Self {
            silence: Some(format!("{error:#}")),
            ..Self::default()
        });
        Ok(Self { kubernetes: Some(objects), ..seen })
    }

    /// Whether nothing needs attention.
    pub(crate) fn is_healthy(&self, commands: &Commands) -> bool {
        is_healthy(&findings::of(self, commands))
    }

    pub(crate) fn text(&self, commands: &Commands, details: Details) -> String {
        text::of(self, &findings::of(self, commands), details)
    }

    pub(crate) fn json(&self, commands: &Commands) -> Value {
        let findings = findings::of(self, commands);
        let summary =
            |object: &Object| json!({"name": object.name(), "status": object.0.get("status")});
        let kubernetes = self.kubernetes.as_ref().map(|objects| {
            json!({
                "namespace": objects.cluster.namespace(),
                "storageCluster": summary(&objects.cluster),
                "daxClusters": objects.caches.iter().map(summary).collect::<Vec<_>>(),
            })
        });
        json!({
            "isHealthy": is_healthy(&findings),
            "findings": findings,
            "cluster": self.answer,
            "caches": self.caches(),
            "cachedTables": self.cached_tables(),
            "globalTables": self.global_tables,
            "kubernetes": kubernetes,
        })
    }

    fn cached_tables(&self) -> Vec<CachedTable> {
        let processes = self.metrics.iter().flat_map(|metrics| &metrics.caches);
        cached_tables::of(processes.filter_map(|process| process.metrics.as_deref()))
    }

    /// Those that answer. The nodes know them by address; on Kubernetes they get the names of their pods.
    fn caches(&self) -> Vec<Cache> {
        let pods = self.kubernetes.iter().flat_map(|objects| &objects.pods);
        let named = |mut cache: Cache| {
            let host = cache.name.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
            let pod = pods.clone().find(|pod| host.is_some() && pod.text("/status/podIP") == host);
            if let Some(pod) = pod {
                pod.name().clone_into(&mut cache.name);
            }
            cache
        };
        let processes = self.metrics.iter().flat_map(|metrics| &metrics.caches);
        processes.filter_map(Cache::of).map(named).collect()
    }
}

impl Objects {
    async fn of(installation: &Installation) -> Self {
        let of_caches = async {
            let caches = installation.caches().await;
            let known = caches.as_deref().unwrap_or_default();
            let pods = installation.cache_objects("pods", known).await;
            (caches, pods)
        };
        let ((caches, cache_pods), tables, pods) = futures::join!(
            of_caches,
            installation.declared("tables"),
            installation.storage_objects("pods"),
        );
        let mut gaps = Vec::new();
        let [caches, cache_pods, tables, mut pods] = [caches, cache_pods, tables, pods]
            .map(|list| list.map_err(|error| gaps.push(format!("{error:#}"))).unwrap_or_default());
        pods.extend(cache_pods);
        Self { cluster: installation.cluster.clone(), caches, tables, pods, gaps }
    }
}

impl Cache {
    fn of(process: &ProcessMetrics) -> Option<Self> {
        let metrics = process.metrics.as_deref()?;
        let sum = |names: &[&str]| -> u64 {
            let samples = metrics.lines().filter_map(|line| {
                let (series, value) = line.strip_prefix("stator_dax_")?.rsplit_once(' ')?;
                let whole = value.split('.').next()?.parse::<u64>().ok()?;
                names.contains(&series.split('{').next()?).then_some(whole)
            });
            samples.fold(0, u64::saturating_add)
        };
        Some(Self {
            name: process.name.clone(),
            // A cache without peers has no such metric, and takes writes itself.
            is_primary: sum(&["cluster_primary"]) > 0
                || !metrics.contains("stator_dax_cluster_primary"),
            hits: sum(&[
                "item_cache_hits_total",
                "query_cache_hits_total",
                "scan_cache_hits_total",
            ]),
            misses: sum(&[
                "item_cache_misses_total",
                "query_cache_misses_total",
                "scan_cache_misses_total",
            ]),
            used_bytes: sum(&["item_cache_size_bytes", "query_cache_size_bytes"]),
            capacity_bytes: sum(&["cache_capacity_bytes"]),
        })
    }
}

pub(crate) fn groups_led_by(cluster: &ClusterStatus, node: &str) -> usize {
    cluster.groups.iter().filter(|group| group.leader.as_deref() == Some(node)).count()
}

fn is_healthy(findings: &[Finding]) -> bool {
    findings.iter().all(|finding| finding.severity == Severity::Note)
}
