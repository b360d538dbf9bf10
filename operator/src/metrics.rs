//! The operator's metrics.

use http::{Method, Request};
use kube::client::Body;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};

/// The labels of a write to the API server.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct WriteLabels {
    /// `POST`, `PUT`, `PATCH` or `DELETE`.
    pub method: String,
    /// The plural, and the subresource after a slash.
    pub resource: String,
}

/// The labels of a finished reconcile.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ReconcileLabels {
    /// The kind of the reconciled object.
    pub kind: &'static str,
    /// `ok` or the name of the error.
    pub result: &'static str,
}

/// The label of a gauge that counts objects by kind.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct KindLabels {
    /// The kind of the counted objects.
    pub kind: &'static str,
}

/// The labels that identify a storage cluster.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ClusterLabels {
    /// The namespace of the `StorageCluster`.
    pub namespace: String,
    /// The name of the `StorageCluster`.
    pub stator_cluster: String,
}

/// The labels that identify a `Table`.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct TableLabels {
    /// The namespace of the object.
    pub namespace: String,
    /// The name of the object.
    pub table: String,
}

/// The labels that identify a backup schedule.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ScheduleLabels {
    /// The namespace of the `ScheduledBackup`.
    pub namespace: String,
    /// Name of the `ScheduledBackup`.
    pub schedule: String,
}

/// The label of an answer of the admission webhook.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct AdmissionLabels {
    /// `untouched`, `injected`, `refused` or `unreadable`.
    pub outcome: &'static str,
}

/// Clones share the counters.
#[derive(Clone)]
pub struct Metrics {
    /// Requests to the API server that change something.
    pub writes: Family<WriteLabels, Counter>,
    /// Finished reconciles, by kind and result.
    pub reconciles: Family<ReconcileLabels, Counter>,
    /// The duration of each reconcile, in seconds.
    pub durations: Histogram,
    /// Answers of the admission webhook, by outcome.
    pub admissions: Family<AdmissionLabels, Counter>,
    /// The number of objects whose condition `Degraded` is true.
    pub degraded: Family<KindLabels, Gauge>,
    /// 1 while a storage cluster that is expected to serve is available, else 0.
    pub available: Family<ClusterLabels, Gauge>,
    /// 1 for each Table with the condition `DataLost`.
    pub lost_tables: Family<TableLabels, Gauge>,
    /// 1 for each storage cluster with the condition `DataLost`.
    pub lost_clusters: Family<ClusterLabels, Gauge>,
    /// In seconds since 1970.
    pub last_good_backups: Family<ScheduleLabels, Gauge>,
    /// 1 while this operator leads, else 0.
    pub leading: Gauge,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            writes: Family::default(),
            reconciles: Family::default(),
            // From a few reads of a millisecond each, to a call that reaches its deadline of 10 s.
            durations: Histogram::new([
                0.005, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0,
            ]),
            admissions: Family::default(),
            degraded: Family::default(),
            available: Family::default(),
            lost_tables: Family::default(),
            lost_clusters: Family::default(),
            last_good_backups: Family::default(),
            leading: Gauge::default(),
        }
    }
}

impl Metrics {
    /// Adds all metrics to `registry`, with their names and help texts.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "kubernetes_writes",
            "Requests to the Kubernetes API server that change something",
            self.writes.clone(),
        );
        registry.register("reconciles", "Reconciles by kind and result", self.reconciles.clone());
        registry.register_with_unit(
            "reconcile_duration",
            "Time from the start of a reconcile to its end",
            Unit::Seconds,
            self.durations.clone(),
        );
        registry.register(
            "admissions",
            "Pods that the webhook was asked about, by outcome",
            self.admissions.clone(),
        );
        registry.register(
            "degraded_objects",
            "Objects whose condition Degraded is true, as the leading operator sees them",
            self.degraded.clone(),
        );
        registry.register_with_unit(
            "last_good_backup_timestamp",
            "Time of the last good backup; the oldest among the schedule's tables",
            Unit::Seconds,
            self.last_good_backups.clone(),
        );
        registry.register(
            "storage_cluster_available",
            "1 while a storage cluster serves; absent while it is new, paused or hibernating",
            self.available.clone(),
        );
        registry.register(
            "table_data_lost",
            "1 while a Table's table has vanished, and nobody has restored it or accepted the loss",
            self.lost_tables.clone(),
        );
        registry.register(
            "storage_cluster_data_lost",
            "1 while a storage cluster lacks data of its predecessor, and nobody has restored it or accepted the loss",
            self.lost_clusters.clone(),
        );
        registry.register("leading", "1 while this operator holds the lease", self.leading.clone());
    }

    /// Counts a request to the API server if it is a write.
    pub fn observe_request(&self, request: &Request<Body>) {
        if matches!(*request.method(), Method::GET | Method::HEAD) {
            return;
        }
        let labels = WriteLabels {
            method: request.method().to_string(),
            resource: resource_of(request.uri().path()).to_owned(),
        };
        self.writes.get_or_create(&labels).inc();
    }
}

/// `/apis/GROUP/VERSION/namespaces/NS/RESOURCE/NAME/SUB`, or `/api/v1/...` without a group; names are left out.
fn resource_of(path: &str) -> &str {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let rest = match parts.as_slice() {
        ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
        _ => return "other",
    };
    match rest {
        ["namespaces", _, resource, ..] | [resource, ..] => resource,
        [] => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, expected: &str) {
        assert_eq!(resource_of(path), expected, "{path}");
    }

    #[test]
    fn resources_are_read_from_paths() {
        check("/api/v1/namespaces/shop/secrets/x", "secrets");
        check("/apis/apps/v1/namespaces/shop/statefulsets/x", "statefulsets");
        check("/apis/stator.dev/v1alpha1/namespaces/shop/tables/orders/status", "tables");
        check("/api/v1/nodes/n", "nodes");
        check("/version", "other");
    }

    #[test]
    fn only_writes_are_counted() {
        let metrics = Metrics::default();
        let request = |method: Method| {
            Request::builder()
                .method(method)
                .uri("/api/v1/namespaces/shop/secrets/x")
                .body(Body::empty())
                .unwrap()
        };
        metrics.observe_request(&request(Method::GET));
        metrics.observe_request(&request(Method::PATCH));
        let labels = WriteLabels { method: "PATCH".to_owned(), resource: "secrets".to_owned() };
        assert_eq!(metrics.writes.get_or_create(&labels).get(), 1);
        let labels = WriteLabels { method: "GET".to_owned(), resource: "secrets".to_owned() };
        assert_eq!(metrics.writes.get_or_create(&labels).get(), 0);
    }
}
