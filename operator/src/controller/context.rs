//! What every reconcile uses.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{api::ObjectMeta, runtime::controller::Action};
use parking_lot::Mutex;
use stator_kit::{clock::SharedClock, rng::SharedRandom};

use super::{
    access::{grants::Reports, memory::Memory},
    lineage::Records,
    queues::Queues,
    report::Reported as _,
    rest::Rests,
    upgrades::Upgrades,
};
use crate::{
    apply::Kubernetes,
    children::secrets::KeyPair,
    crd::{DaxCluster, ScheduledBackup, StorageCluster, Table, condition::Condition},
    defaults::Defaults,
    metrics::{ClusterLabels, KindLabels, Metrics, ScheduleLabels, TableLabels},
    names::StorageNames,
    plan::{Health, grace, table::MUCH_LATER},
    service::Clients,
};

/// The uid and the generation of an object.
type SpecId = (Option<String>, Option<i64>);

/// Shared by all controllers.
pub struct Context {
    /// Reads and writes Kubernetes objects, and records Events.
    pub kubernetes: Kubernetes,
    /// The operator's own namespace.
    pub namespace: String,
    /// Clients of the storage nodes.
    pub clients: Arc<dyn Clients>,
    /// Used where a manifest says nothing.
    pub defaults: Defaults,
    /// For the times in conditions and certificates.
    pub clock: SharedClock,
    /// For access keys, and jitter.
    pub random: SharedRandom,
    /// The metrics that reconciles update.
    pub metrics: Metrics,
    /// After this time an object that needs no change is checked again.
    pub resync: Duration,
    /// By namespace, while it has objects that grant access.
    pub(super) access: Mutex<BTreeMap<String, Reports>>,
    /// The IAM entities that the last reconcile of each namespace has left.
    pub(super) access_memory: Memory,
    /// What the last whole reconcile of each cluster, and of access, has read.
    pub(super) rests: Rests,
    /// What the backup stores were last told about their clusters.
    pub(super) records: Records,
    /// Lets one Table of each guest at a time check the quotas and take its step.
    pub(super) guests: Queues,
    /// Lets one Table of each cluster at a time read the objects that they share.
    pub(super) cluster_reads: Queues,
    /// Which cluster restarts its pods for an upgrade.
    pub(super) upgrades: Upgrades,
    /// Failures in a row, by object. An object is removed when its reconcile succeeds.
    failures: Mutex<BTreeMap<String, u32>>,
    /// Since when the clusters are missing that Tables need; at most one entry for each cluster that a manifest names.
    /// It also records when each role lost its last grant, and since when an object has a trouble that may pass.
    missed: Mutex<BTreeMap<String, SystemTime>>,
    /// By object: the spec whose request the database has refused, and when that is repeated.
    pauses: Mutex<BTreeMap<String, (SpecId, SystemTime)>>,
    /// Objects whose condition `Degraded` is true, by kind.
    degraded: Mutex<BTreeMap<&'static str, BTreeSet<String>>>,
}

impl Context {
    /// Returns a context that remembers nothing about any object yet.
    pub fn new(
        (kubernetes, namespace): (Kubernetes, String),
        clients: Arc<dyn Clients>,
        defaults: Defaults,
        clock: SharedClock,
        random: SharedRandom,
        metrics: Metrics,
        resync: Duration,
    ) -> Self {
        Self {
            kubernetes,
            namespace,
            clients,
            defaults,
            clock,
            random,
            metrics,
            resync,
            access: Mutex::default(),
            access_memory: Memory::default(),
            rests: Rests::default(),
            records: Records::default(),
            guests: Queues::new(1),
            cluster_reads: Queues::new(1),
            upgrades: Upgrades::default(),
            failures: Mutex::default(),
            missed: Mutex::default(),
            pauses: Mutex::default(),
            degraded: Mutex::default(),
        }
    }

    /// For how long this process has found `object` missing.
    pub(super) fn missed_for(&self, object: &str) -> Duration {
        let now = self.clock.now();
        let mut missed = self.missed.lock();
        let since = missed.entry(object.to_owned()).or_insert(now);
        match now.duration_since(*since) {
            Ok(lasts) => lasts,
            // The clock was set back.
            Err(_) => {
                *since = now;
                Duration::ZERO
            }
        }
    }

    /// Returns the health to report. A transient problem is `Degraded` only after this process has seen it for the grace period.
    pub(super) fn with_grace(
        &self,
        kind: &'static str,
        object: &ObjectMeta,
        health: &Health,
        before: &[Condition],
    ) -> Health {
        let key = key_of(kind, object);
        // The plan of a storage cluster tells ordinary events from troubles by itself.
        if kind != StorageCluster::KIND && grace::may_pass(health, before) {
            return grace::judge(health.clone(), self.missed_for(&key));
        }
        self.found(&key);
        health.clone()
    }

    /// Holds back the next request for the present spec of an object.
    ///
    /// A request that is noted in the status causes writes, and each write causes a reconcile. So a requeue is no pause.
    pub(super) fn pause(&self, kind: &str, object: &ObjectMeta, pause: Duration) {
        let spec = (object.uid.clone(), object.generation);
        self.pauses.lock().insert(key_of(kind, object), (spec, self.clock.now() + pause));
    }

    /// Returns the time that is left of an object's [`Self::pause`].
    pub(super) fn rest_of_pause(&self, kind: &str, object: &ObjectMeta) -> Option<Duration> {
        let (spec, end) = self.pauses.lock().get(&key_of(kind, object)).cloned()?;
        // A longer rest means that the clock was set back.
        let rest = end.duration_since(self.clock.now()).ok().filter(|rest| *rest <= MUCH_LATER);
        rest.filter(|_| spec == (object.uid.clone(), object.generation))
    }

    /// Counts an object as degraded, or no longer.
    pub(super) fn note_health(&self, kind: &'static str, object: &ObjectMeta, health: &Health) {
        let is_degraded = health.is_degraded();
        let name = |part: &Option<String>| part.clone().unwrap_or_default();
        self.count_degraded(kind, &name(&object.namespace), &name(&object.name), is_degraded);
    }

    /// Shows in the metrics whether a Table has the condition `DataLost`.
    pub(super) fn note_loss(&self, table: &ObjectMeta, is_lost: bool) {
        let name = |part: &Option<String>| part.clone().unwrap_or_default();
        let labels = TableLabels { namespace: name(&table.namespace), table: name(&table.name) };
        if is_lost {
            self.metrics.lost_tables.get_or_create(&labels).set(1);
        } else {
            self.metrics.lost_tables.remove(&labels);
        }
    }

    /// Records in the metrics whether a storage cluster lacks its predecessor's data.
    pub(super) fn note_cluster_loss(&self, names: StorageNames, is_lost: bool) {
        let labels = ClusterLabels { namespace: names.namespace, stator_cluster: names.cluster };
        if is_lost {
            self.metrics.lost_clusters.get_or_create(&labels).set(1);
        } else {
            self.metrics.lost_clusters.remove(&labels);
        }
    }

    /// `None` removes the cluster from the metric.
    pub(super) fn note_availability(&self, names: StorageNames, is_available: Option<bool>) {
        let labels = ClusterLabels { namespace: names.namespace, stator_cluster: names.cluster };
        if let Some(is_available) = is_available {
            self.metrics.available.get_or_create(&labels).set(is_available.into());
        } else {
            self.metrics.available.remove(&labels);
        }
    }

    /// Removes a deleted object from all counts.
    pub(super) fn forget(&self, kind: &'static str, namespace: &str, name: &str) {
        self.failures.lock().remove(&format!("{kind}/{namespace}/{name}"));
        self.found(&trouble_key(kind, namespace, name));
        self.pauses.lock().remove(&trouble_key(kind, namespace, name));
        self.count_degraded(kind, namespace, name, false);
        if kind == StorageCluster::KIND {
            let names = || StorageNames::new(name, namespace);
            self.note_availability(names(), None);
            self.note_cluster_loss(names(), false);
            self.records.forget(&names());
        }
        if [StorageCluster::KIND, DaxCluster::KIND].contains(&kind) {
            self.rests.wake(Some(namespace));
        }
        if kind == Table::KIND {
            let (namespace, table) = (namespace.to_owned(), name.to_owned());
            self.metrics.lost_tables.remove(&TableLabels { namespace, table });
        }
        if kind == ScheduledBackup::KIND {
            let (namespace, schedule) = (namespace.to_owned(), name.to_owned());
            self.metrics.last_good_backups.remove(&ScheduleLabels { namespace, schedule });
        }
    }

    fn count_degraded(&self, kind: &'static str, namespace: &str, name: &str, is_degraded: bool) {
        let mut degraded = self.degraded.lock();
        let objects = degraded.entry(kind).or_default();
        let key = format!("{namespace}/{name}");
        if is_degraded {
            objects.insert(key);
        } else {
            objects.remove(&key);
        }
        let count = i64::try_from(objects.len()).unwrap_or(i64::MAX);
        let labels = KindLabels { kind };
        self.metrics.degraded.get_or_create(&labels).set(count);
    }

    /// Notes that `object` exists.
    pub(super) fn found(&self, object: &str) {
        self.missed.lock().remove(object);
    }

    /// The present time, as conditions have it.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp::try_from(self.clock.now()).unwrap_or(Timestamp::UNIX_EPOCH)
    }

    /// Has the object checked again after that time, or after the usual one.
    pub(super) fn again(&self, after: Option<Duration>) -> Action {
        Action::requeue(after.unwrap_or(self.resync))
    }

    /// The operator's access key for a storage cluster, if the Secret exists.
    pub(super) async fn operator_key(&self, names: &StorageNames) -> kube::Result<Option<KeyPair>> {
        let secrets = self.kubernetes.namespaced::<Secret>(&names.namespace);
        Ok(secrets.get_opt(&names.operator_secret()).await?.as_ref().and_then(KeyPair::from_secret))
    }

    /// Counts failures in a row.
    pub(super) fn note_result(&self, key: &str, is_ok: bool) {
        let mut failures = self.failures.lock();
        if is_ok {
            failures.remove(key);
        } else {
            let count = failures.entry(key.to_owned()).or_default();
            *count = count.saturating_add(1);
        }
    }

    /// Doubles with each failure in a row. A random part keeps many objects from being retried at the same moment.
    pub(super) fn retry_delay(&self, key: &str, min: Duration, max: Duration) -> Duration {
        let count = self.failures.lock().get(key).copied().unwrap_or(1);
        let factor = 1_u32 << count.saturating_sub(1).min(10);
        let delay = min.saturating_mul(factor).min(max);
        delay + self.random.jitter(delay / 4)
    }
}

fn trouble_key(kind: &str, namespace: &str, name: &str) -> String {
    format!("trouble of {kind}/{namespace}/{name}")
}

fn key_of(kind: &str, object: &ObjectMeta) -> String {
    let (namespace, name) = (object.namespace.as_deref(), object.name.as_deref());
    trouble_key(kind, namespace.unwrap_or_default(), name.unwrap_or_default())
}
