//! A namespace with the operator's controllers, an API server and a database, all in memory.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use serde_json::{Value, json};
use stator_kit::{
    clock::{ManualWallClock, SystemWallClock, WallClock as _},
    rng::SeededRandom,
};
use stator_operator::{
    apply::Kubernetes,
    controller::{
        Context, backup::reconcile_backup, dax_cluster::reconcile_dax_cluster,
        scheduled_backup::reconcile_scheduled_backup, storage_cluster::reconcile_storage_cluster,
        table::reconcile_table,
    },
    crd::{Backup, DaxCluster, ScheduledBackup, StorageCluster, Table},
    defaults::Defaults,
    metrics::Metrics,
};

use crate::{fake_api::FakeApi, fake_database::FakeDatabase, fake_store::FakeStore};

pub(crate) const TABLE: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/tables/orders";
pub(crate) const STORAGE: &str =
    "/apis/stator.dev/v1alpha1/namespaces/shop/storageclusters/default";
pub(crate) const DAX: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/daxclusters/default";
pub(crate) const BACKUPS: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/backups/";
pub(crate) const SCHEDULES: &str = "/apis/stator.dev/v1alpha1/namespaces/shop/scheduledbackups/";
pub(crate) const SETS: &str = "/apis/apps/v1/namespaces/shop/statefulsets/";
pub(crate) const PODS: &str = "/api/v1/namespaces/shop/pods/";
pub(crate) const CLAIMS: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/";
pub(crate) const SECRETS: &str = "/api/v1/namespaces/shop/secrets/";
const NODES: [&str; 3] = ["default-storage-a-0", "default-storage-b-0", "default-storage-c-0"];

/// A namespace with the operator's controllers, whose passes the test calls one by one.
pub(crate) struct World {
    pub(crate) api: FakeApi,
    pub(crate) clock: ManualWallClock,
    pub(crate) database: FakeDatabase,
    pub(crate) context: Context,
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with_store(&FakeStore::default())
    }

    pub(crate) fn with_store(store: &FakeStore) -> Self {
        let api = FakeApi::default();
        let mut database = FakeDatabase::default();
        database.store = store.clone();
        let clock = ManualWallClock::new(SystemWallClock.now());
        let context = Context::new(
            (
                Kubernetes::new(api.client(), Some("operator-0".to_owned())),
                "stator-system".to_owned(),
            ),
            Arc::new(database.clone()),
            Defaults::default(),
            Arc::new(clock.clone()),
            Arc::new(SeededRandom::new(7)),
            Metrics::default(),
            Duration::from_secs(30),
        );
        Self { api, clock, database, context }
    }

    pub(crate) fn apply_orders(&self) {
        let text = include_str!("../../../examples/orders.yaml");
        let mut table: Value = stator_yaml::from_str(text).unwrap();
        table["metadata"]["namespace"] = json!("shop");
        self.api.put(TABLE, table);
    }

    /// Lets the time pass in which the operator waits for the user's own clusters.
    pub(crate) fn a_moment_passes(&self) {
        self.clock.advance(Duration::from_secs(6));
    }

    /// One pass of each controller over its objects, without errors.
    pub(crate) async fn pass(&self) {
        assert_eq!(self.troubled_pass().await, Vec::<String>::new());
    }

    /// One pass of each controller over its objects. Returns the errors.
    pub(crate) async fn troubled_pass(&self) -> Vec<String> {
        let mut results = Vec::new();
        if let Some(table) = self.api.get(TABLE) {
            let table: Table = serde_json::from_value(table).unwrap();
            results.push(Box::pin(reconcile_table(&table, None, &self.context)).await);
        }
        if let Some(cluster) = self.api.get(STORAGE) {
            let cluster: StorageCluster = serde_json::from_value(cluster).unwrap();
            results.push(Box::pin(reconcile_storage_cluster(&cluster, &self.context)).await);
        }
        if let Some(cluster) = self.api.get(DAX) {
            let cluster: DaxCluster = serde_json::from_value(cluster).unwrap();
            results.push(Box::pin(reconcile_dax_cluster(&cluster, &self.context)).await);
        }
        for path in self.api.paths(SCHEDULES) {
            let schedule: ScheduledBackup =
                serde_json::from_value(self.api.get(&path).unwrap()).unwrap();
            results.push(Box::pin(reconcile_scheduled_backup(&schedule, &self.context)).await);
        }
        for path in self.api.paths(BACKUPS) {
            let backup: Backup = serde_json::from_value(self.api.get(&path).unwrap()).unwrap();
            results.push(Box::pin(reconcile_backup(&backup, &self.context)).await);
        }
        let errors = results.into_iter().filter_map(Result::err);
        errors.map(|error| error.to_string()).collect()
    }

    /// Does the work of Kubernetes' own controllers and kubelets: observes StatefulSets, creates missing pods, which are ready, with their
    /// volume claims, and ends those that are too many.
    pub(crate) fn kubernetes_catches_up(&self) {
        let mut pods = BTreeSet::new();
        for path in self.api.paths("/statefulsets/") {
            let set = self.api.get(&path).unwrap();
            let name = path.rsplit('/').next().unwrap();
            let container = &set["spec"]["template"]["spec"]["containers"][0];
            let revision =
                format!("rev-{}", container["image"].as_str().unwrap().replace([':', '/'], "-"));
            let replicas = set["spec"]["replicas"].as_u64().unwrap();
            self.api.change(&path, json!({"status": {
                "replicas": replicas, "readyReplicas": replicas, "updatedReplicas": replicas, "updateRevision": revision,
                "observedGeneration": set["metadata"]["generation"],
            }}));
            for ordinal in 0..replicas {
                let pod = format!("{name}-{ordinal}");
                self.start_pod(&pod, &set, &revision);
                pods.insert(pod);
            }
        }
        let names = |part: &str| {
            let paths = self.api.paths(part).into_iter();
            paths.map(|path| (path.rsplit('/').next().unwrap().to_owned(), path))
        };
        for (_, path) in names("/pods/").filter(|(name, _)| !pods.contains(name)) {
            self.api.remove(&path);
        }
        for (name, path) in names(CLAIMS) {
            let is_deleted =
                self.api.get(&path).unwrap()["metadata"].get("deletionTimestamp").is_some();
            if is_deleted && !pods.contains(name.trim_start_matches("data-")) {
                self.api.remove(&path);
            }
        }
    }

    /// Creates a pod and its volume claim, unless they exist. A claim that is being deleted has to go first.
    fn start_pod(&self, name: &str, set: &Value, revision: &str) {
        let path = format!("{PODS}{name}");
        if self.api.get(&path).is_some() {
            return;
        }
        let claim_path = format!("{CLAIMS}data-{name}");
        let claim = self.api.get(&claim_path);
        let is_deleted = |claim: &Value| claim["metadata"].get("deletionTimestamp").is_some();
        if claim.as_ref().is_none_or(is_deleted)
            && let Some(template) = set["spec"]["volumeClaimTemplates"].get(0)
        {
            let mut claim = template.clone();
            claim["metadata"]["name"] = json!(format!("data-{name}"));
            claim["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection"]);
            self.api.put(&claim_path, claim);
        }
        let mut labels = set["spec"]["template"]["metadata"]["labels"].clone();
        labels["controller-revision-hash"] = json!(revision);
        if let Some(gates) = set["spec"]["template"]["spec"].get("schedulingGates") {
            let metadata = json!({"name": name, "namespace": "shop", "labels": labels});
            let spec = json!({"containers": [], "schedulingGates": gates});
            let pod =
                json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
            return self.api.put(&path, pod);
        }
        let container = &set["spec"]["template"]["spec"]["containers"][0]["name"];
        self.api.put(&path, json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "shop", "labels": labels},
            "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "containerStatuses": [{"name": container, "image": "x", "imageID": "x", "ready": true, "restartCount": 0,
                    "state": {"running": {}}}],
            },
        }));
    }

    /// So many passes, with the work of Kubernetes after each.
    pub(crate) async fn passes(&self, number: usize) {
        for _ in 0..number {
            self.pass().await;
            self.kubernetes_catches_up();
        }
    }

    /// Sets an annotation of the storage cluster; `None` removes it.
    pub(crate) fn annotate(&self, name: &str, value: Option<&str>) {
        self.api.change(STORAGE, json!({"metadata": {"annotations": {name: value}}}));
    }

    /// The reason and the message of the condition `Ready`.
    pub(crate) fn ready(&self, path: &str) -> (Value, String) {
        let ready = self.condition(path, "Ready");
        (ready["reason"].clone(), ready["message"].as_str().unwrap_or_default().to_owned())
    }

    /// The reason of the conditions, and whether `Degraded` is true.
    pub(crate) fn degraded(&self, path: &str) -> (String, bool) {
        let degraded = self.condition(path, "Degraded");
        (degraded["reason"].as_str().unwrap().to_owned(), degraded["status"] == "True")
    }

    /// Asserts what [`Self::degraded`] returns.
    #[track_caller]
    pub(crate) fn check(&self, path: &str, reason: &str, is_degraded: bool) {
        assert_eq!(self.degraded(path), (reason.to_owned(), is_degraded), "{:?}", self.ready(path));
    }

    /// Lets the time pass in which a trouble may end by itself.
    pub(crate) fn a_minute_passes(&self) {
        self.clock.advance(Duration::from_secs(61));
    }

    /// What was deleted since the last look at the writes.
    pub(crate) fn deleted(&self) -> Vec<String> {
        let writes = self.api.take_writes().into_iter();
        writes.filter_map(|write| write.strip_prefix("DELETE ").map(str::to_owned)).collect()
    }

    pub(crate) fn condition(&self, path: &str, kind: &str) -> Value {
        let object = self.api.get(path).unwrap();
        let conditions = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.into_iter().find(|condition| condition["type"] == kind).unwrap_or_default()
    }

    /// Runs everything until the table of the example is ready, in a cluster that keeps backups in a bucket.
    pub(crate) async fn bring_up_with_backups(&self) {
        self.bring_up().await;
        let backup = json!({"spec": {"backup": {"destination": "s3://bucket"}}});
        self.api.change(STORAGE, backup);
        self.pass().await;
        self.kubernetes_catches_up();
        self.pass().await;
    }

    /// Applies an object in the name of a user.
    pub(crate) fn apply(&self, path: &str, kind: &str, spec: Value) -> String {
        let name = path.rsplit('/').next().unwrap();
        let object = json!({
            "apiVersion": "stator.dev/v1alpha1", "kind": kind,
            "metadata": {"name": name, "namespace": "shop"}, "spec": spec,
        });
        self.api.put(path, object);
        path.to_owned()
    }

    /// Applies the example and runs everything until its table is ready.
    pub(crate) async fn bring_up(&self) {
        self.apply_orders();
        self.pass().await;
        self.pass().await;
        self.a_moment_passes();
        for _ in 0..3 {
            self.pass().await;
        }
        self.kubernetes_catches_up();
        self.database.form(&NODES);
        for _ in 0..4 {
            self.pass().await;
        }
        for path in [TABLE, STORAGE, DAX] {
            assert_eq!(self.condition(path, "Ready")["status"], "True", "{:?}", self.api.get(path));
        }
    }
}
